// Delays each pread by SLOW_READ_US microseconds. Like a page cache of 8 MiB, it spares blocks that were read recently.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

enum { SLOTS = 2048 };

static _Atomic uint64_t recent[SLOTS];
static ssize_t (*real_pread)(int, void *, size_t, off64_t);
static useconds_t delay_us;

__attribute__((constructor)) static void start(void) {
    real_pread = (ssize_t (*)(int, void *, size_t, off64_t))dlsym(RTLD_NEXT, "pread64");
    delay_us = (useconds_t)atoi(getenv("SLOW_READ_US"));
}

ssize_t pread64(int file, void *to, size_t bytes, off64_t at) {
    uint64_t block = ((uint64_t)file << 48 ^ (uint64_t)at) * 0x9e3779b97f4a7c15;
    _Atomic uint64_t *slot = &recent[(block >> 32) % SLOTS];
    if (*slot != block) {
        usleep(delay_us);
        *slot = block;
    }
    return real_pread(file, to, bytes, at);
}
