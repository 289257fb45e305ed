// The parts of the C library that would call an operating system. They replace those of wasi-libc.
#include <stdio.h>
#include <stdlib.h>
#include <sys/time.h>
#include <time.h>

#include "abi.h"
#include "bindings.h"
#include "heap.h"
#include "messages.h"

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
    uint64_t time_ms = 0;
    // Some packages, such as Lodash, read the clock while they load, without depending on its value.
    if (heap_snapshot_bytes() > 0 || !is_package_loading()) {
        require_call("the current time");
        time_ms = host_time();
    }
    *now = (struct timeval){.tv_sec = (time_t)(time_ms / 1000), .tv_usec = (suseconds_t)(time_ms % 1000 * 1000)};
    return 0;
}

// The time zone is UTC. QuickJS reads only the offset.
struct tm *localtime_r(const time_t *restrict time, struct tm *restrict fields) {
    *fields = (struct tm){0};
    return fields;
}

// This seeds the hash tables. Math.random does not use it.
int getentropy(void *bytes, size_t length) {
    static uint64_t state;
    for (size_t i = 0; i < length; i++) {
        state = state * 6364136223846793005u + 1442695040888963407u;
        ((uint8_t *)bytes)[i] = (uint8_t)(state >> 56);
    }
    return 0;
}

void abort(void) {
    trap("the JavaScript interpreter aborted");
}

// QuickJS prints only before it aborts, so its output is discarded. The three functions after this one implement stderr.
int printf(const char *restrict format, ...) {
    return 0;
}

size_t __stdio_write(FILE *file, const unsigned char *bytes, size_t length) {
    return length;
}

off_t __stdio_seek(FILE *file, off_t offset, int origin) {
    return -1;
}

int __stdio_close(FILE *file) {
    return 0;
}

void *malloc(size_t size) {
    return heap_allocate(size);
}

void *calloc(size_t count, size_t size) {
    size_t total;
    if (__builtin_mul_overflow(count, size, &total))
        total = SIZE_MAX;
    return memset(heap_allocate(total), 0, total);
}

void *realloc(void *block, size_t size) {
    return heap_resize(block, size);
}

void free(void *block) {
    heap_free(block);
}
