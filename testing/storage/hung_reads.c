// A preloaded library that blocks the reads of table files by the threads whose names contain HANG_THREAD, for as long as the
// file HANG_WHILE exists. It appends to that file when a read is blocked.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

static void hang(int fd) {
    int saved_errno = errno, flag;
    char thread[16], link[32], path[PATH_MAX] = "";
    prctl(PR_GET_NAME, thread);
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (strstr(thread, getenv("HANG_THREAD")) && readlink(link, path, PATH_MAX - 1) > 0 && strstr(path, "/tree/tables/") &&
        (flag = open(getenv("HANG_WHILE"), O_WRONLY | O_APPEND)) >= 0) {
        dprintf(flag, "%s\n", path);
        close(flag);
        while (access(getenv("HANG_WHILE"), F_OK) == 0) usleep(10000);
    }
    errno = saved_errno;
}

ssize_t pread64(int fd, void *data, size_t size, off64_t at) {
    hang(fd);
    return ((__typeof__(pread64) *)dlsym(RTLD_NEXT, "pread64"))(fd, data, size, at);
}

ssize_t read(int fd, void *data, size_t size) {
    hang(fd);
    return ((__typeof__(read) *)dlsym(RTLD_NEXT, "read"))(fd, data, size);
}
