// A preloaded library that rejects hard links, as some network and FUSE file systems do.

#include <errno.h>

int linkat(int from_directory, const char *from, int to_directory, const char *to, int flags) {
    return errno = EPERM, -1;
}
