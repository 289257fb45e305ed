// A preloaded library that advances the clocks of its process, because the intervals of a backup are at least an hour.
// The file CLOCK_OFFSET_FILE contains the offset in seconds as a native 64-bit integer, which may grow at any time.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define REAL(function)                          \
    static __thread __typeof__(function) *real; \
    if (!real) real = dlsym(RTLD_NEXT, #function)

static const volatile int64_t *offset_seconds = &(int64_t){0};

__attribute__((constructor)) static void map_offset(void) {
    int fd = open(getenv("CLOCK_OFFSET_FILE"), O_RDONLY);
    offset_seconds = mmap(NULL, sizeof *offset_seconds, PROT_READ, MAP_SHARED, fd, 0);
    if (offset_seconds == MAP_FAILED) abort();
    close(fd);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    REAL(clock_gettime);
    int result = real(clock, time);
    if (clock == CLOCK_REALTIME || clock == CLOCK_MONOTONIC) time->tv_sec += *offset_seconds;
    return result;
}

// Rust's standard library passes absolute deadlines to futexes, which must be converted back to the kernel's time.
long syscall(long number, ...) {
    REAL(syscall);
    long arguments[6];
    va_list rest;
    va_start(rest, number);
    for (int i = 0; i < 6; i++) arguments[i] = va_arg(rest, long);
    va_end(rest);
    struct timespec deadline;
    if (number == SYS_futex && ((int)arguments[1] & FUTEX_CMD_MASK) == FUTEX_WAIT_BITSET && arguments[3]) {
        deadline = *(struct timespec *)arguments[3];
        deadline.tv_sec -= *offset_seconds;
        if (deadline.tv_sec < 0) deadline.tv_sec = 0;
        arguments[3] = (long)&deadline;
    }
    return real(number, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4], arguments[5]);
}
