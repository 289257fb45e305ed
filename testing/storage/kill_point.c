// A preloaded library that kills its process immediately before a chosen file operation.
//
//   KILL_ROOT      The data directory, with a trailing slash.
//   KILL_PREFIXES  Colon-separated prefixes of the paths in it whose operations are counted.
//   KILL_ARMED_BY  Counting starts once this path exists.
//   KILL_TRACE     The file that receives a line "KIND PATH" for each counted operation, and finally "killed".
//   KILL_PATTERN   A shell pattern for such lines.
//   KILL_AT        The number of the fatal match, starting at 1. With 0, the process is not killed.
//
// lsm-tree renames its manifest with a direct system call, which cannot be intercepted. The syncs immediately before and
// after that rename are counted, so both outcomes are tested.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

static bool is_watched(const char *path) {
    for (const char *prefix = getenv("KILL_PREFIXES");; prefix++) {
        size_t length = strcspn(prefix, ":");
        if (strncmp(path, prefix, length) == 0) return true;
        prefix += length;
        if (!*prefix) return false;
    }
}

// Selects the first, the second and every 64th of a thread's consecutive writes to one file, and all other operations.
static bool is_sampled(const char *kind, const char *path) {
    static __thread char previous[2 * PATH_MAX];
    static __thread unsigned writes;
    if (strcmp(kind, "write") != 0) {
        writes = 0;
        return true;
    }
    writes = strcmp(path, previous) == 0 ? writes + 1 : 1;
    strcpy(previous, path);
    return writes <= 2 || writes % 64 == 0;
}

static void count(const char *kind, const char *path) {
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    static FILE *trace;
    static long matches;
    pthread_mutex_lock(&mutex);
    // The stdio functions do not call the wrappers below.
    if (!trace && access(getenv("KILL_ARMED_BY"), F_OK) == 0 && !(trace = fopen(getenv("KILL_TRACE"), "a"))) abort();
    if (trace && is_sampled(kind, path)) {
        char line[3 * PATH_MAX];
        snprintf(line, sizeof line, "%s %s", kind, path);
        bool is_fatal = fnmatch(getenv("KILL_PATTERN"), line, FNM_PATHNAME) == 0 && ++matches == atol(getenv("KILL_AT"));
        fprintf(trace, "%s\n%s", line, is_fatal ? "killed\n" : "");
        fflush(trace);
        if (is_fatal) kill(getpid(), SIGKILL);
    }
    pthread_mutex_unlock(&mutex);
}

// Counts an operation on `name` in the directory `fd`, or on `fd` itself if `name` is empty.
static void observe(const char *kind, int fd, const char *name) {
    int saved_errno = errno;
    char link[32], path[2 * PATH_MAX];
    ssize_t length = 0;
    if (*name != '/') {
        snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
        length = readlink(fd == AT_FDCWD ? "/proc/self/cwd" : link, path, PATH_MAX);
    }
    if (length >= 0) {
        snprintf(path + length, PATH_MAX, "%s%s", length && *name ? "/" : "", name);
        const char *root = getenv("KILL_ROOT");
        if (strncmp(path, root, strlen(root)) == 0 && is_watched(path + strlen(root))) count(kind, path + strlen(root));
    }
    errno = saved_errno;
}

#define FORWARD(function, arguments)                \
    static __thread __typeof__(function) *real;     \
    if (!real) real = dlsym(RTLD_NEXT, #function);  \
    return real arguments

#define WRAP(type, function, parameters, arguments, kind, fd, name) \
    type function parameters {                                      \
        observe(kind, fd, name);                                    \
        FORWARD(function, arguments);                               \
    }

#define WRAP_OPEN(function, parameters, arguments, fd)                                            \
    int function parameters {                                                                     \
        va_list rest;                                                                             \
        va_start(rest, flags);                                                                    \
        mode_t mode = flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(rest, mode_t) : 0; \
        va_end(rest);                                                                             \
        if (flags & (O_CREAT | O_TRUNC)) observe("create", fd, path);                             \
        FORWARD(function, arguments);                                                             \
    }

WRAP_OPEN(open, (const char *path, int flags, ...), (path, flags, mode), AT_FDCWD)
WRAP_OPEN(open64, (const char *path, int flags, ...), (path, flags, mode), AT_FDCWD)
WRAP_OPEN(openat64, (int fd, const char *path, int flags, ...), (fd, path, flags, mode), fd)
WRAP(ssize_t, write, (int fd, const void *data, size_t size), (fd, data, size), "write", fd, "")
WRAP(ssize_t, writev, (int fd, const struct iovec *parts, int size), (fd, parts, size), "write", fd, "")
WRAP(ssize_t, pwrite64, (int fd, const void *data, size_t size, off64_t at), (fd, data, size, at), "write", fd, "")
WRAP(int, ftruncate64, (int fd, off64_t size), (fd, size), "truncate", fd, "")
WRAP(int, fsync, (int fd), (fd), "sync", fd, "")
WRAP(int, fdatasync, (int fd), (fd), "sync", fd, "")
WRAP(int, mkdir, (const char *path, mode_t mode), (path, mode), "mkdir", AT_FDCWD, path)
WRAP(int, rmdir, (const char *path), (path), "rmdir", AT_FDCWD, path)
WRAP(int, unlink, (const char *path), (path), "unlink", AT_FDCWD, path)
WRAP(int, unlinkat, (int fd, const char *path, int flags), (fd, path, flags), flags ? "rmdir" : "unlink", fd, path)
WRAP(int, rename, (const char *from, const char *to), (from, to), "rename", AT_FDCWD, to)
WRAP(int, linkat, (int from_fd, const char *from, int fd, const char *to, int flags), (from_fd, from, fd, to, flags),
     "link", fd, to)
