// A preloaded library that fails the reads of the middle block of the file to which BAD_FILE is a hard link. While the file
// BAD_DEVICE exists, every direct read fails instead.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

// A medium error reaches a direct read as ENODATA.
static int medium_error(int fd) {
    return errno = fcntl(fd, F_GETFL) & O_DIRECT ? ENODATA : EIO, -1;
}

static int fails(int fd, off64_t at, size_t size) {
    struct stat opened, bad;
    if (fstat(fd, &opened) || !S_ISREG(opened.st_mode)) return 0;
    if (access(getenv("BAD_DEVICE"), F_OK) == 0) return fcntl(fd, F_GETFL) & O_DIRECT;
    if (stat(getenv("BAD_FILE"), &bad) || opened.st_ino != bad.st_ino || opened.st_dev != bad.st_dev) return 0;
    off64_t block = bad.st_size / 2 / 4096 * 4096;
    if (at < 0) at = lseek(fd, 0, SEEK_CUR);
    return at < block + 4096 && at + (off64_t)size > block;
}

ssize_t pread64(int fd, void *data, size_t size, off64_t at) {
    if (fails(fd, at, size)) return medium_error(fd);
    return ((__typeof__(pread64) *)dlsym(RTLD_NEXT, "pread64"))(fd, data, size, at);
}

ssize_t read(int fd, void *data, size_t size) {
    if (fails(fd, -1, size)) return medium_error(fd);
    return ((__typeof__(read) *)dlsym(RTLD_NEXT, "read"))(fd, data, size);
}
