// A preloaded library that records the writes, syncs and directory changes of its process, on x86-64 Linux.
//
//   POWER_LOSS_ROOT       The directory whose contents are recorded, without a trailing slash.
//   POWER_LOSS_RECORDING  The file to which the events are appended. Several processes can share it.
//
// lsm-tree renames its manifest with a direct system call, which a wrapper of libc would miss. A seccomp filter
// therefore turns the system calls into SIGSYS, and the signal handler performs them. It holds a lock on the recording
// from the call until its event is written, so the events have the order of the calls.

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <ucontext.h>
#include <unistd.h>

// The sixth argument of the handler's own system calls, which the filter allows. No trapped call has six arguments.
#define OWN_CALL 0x5eac4a96
// A sync does not reach the device, but it lasts long enough for other threads to overtake it.
#define SYNC_MICROSECONDS 1000

// These values and the header are those of power_loss_recording.py.
enum kind { CREATE, MKDIR, LINK, RENAME, REMOVE, WRITE, TRUNCATE, SYNC_BEGIN, SYNC_END };
struct header {
    uint64_t kind, inode, number, path_bytes, data_bytes;
};

static const char *root;
static int recording;
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;

static void fail(const char *what) {
    syscall(SYS_write, STDERR_FILENO, what, strlen(what), 0, 0, OWN_CALL);
    abort();
}

// Returns the result of the call, or the negated error number.
static long perform(long number, const long *arguments) {
    long result = syscall(number, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4], OWN_CALL);
    return result < 0 ? -errno : result;
}

static void lock(void) {
    pthread_mutex_lock(&mutex);
    if (flock(recording, LOCK_EX) != 0) fail("cannot lock the recording\n");
}

static void unlock(void) {
    flock(recording, LOCK_UN);
    pthread_mutex_unlock(&mutex);
}

static void record(enum kind kind, const char *path, uint64_t inode, uint64_t number, const void *data, size_t size) {
    struct header header = {kind, inode, number, strlen(path), size};
    struct iovec parts[] = {{&header, sizeof header}, {(void *)path, header.path_bytes}, {(void *)data, size}};
    size_t written = syscall(SYS_writev, recording, parts, 3, 0, 0, OWN_CALL);
    if (written != sizeof header + header.path_bytes + size) fail("cannot append to the recording\n");
}

// Stores the path of `name` in the directory `fd`, or of `fd` if `name` is empty. Returns whether it is recorded.
static bool resolve(int fd, const char *name, char path[PATH_MAX]) {
    ssize_t length = 0;
    if (*name != '/') {
        char link[32];
        snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
        if ((length = readlink(fd == AT_FDCWD ? "/proc/self/cwd" : link, path, PATH_MAX - 1)) < 0) return false;
    }
    snprintf(path + length, PATH_MAX - length, "%s%s", length && *name ? "/" : "", name);
    size_t prefix = strlen(root);
    return strncmp(path, root, prefix) == 0 && (path[prefix] == '/' || !path[prefix]);
}

// Performs a call that changes the entry `name` in the directory `fd`. A link or a rename also has a source.
static long change_entry(enum kind kind, long number, const long *arguments, int fd, long name, int from_fd,
                         long from) {
    char path[PATH_MAX], source[PATH_MAX] = "";
    bool has_recorded_source = from && resolve(from_fd, (char *)from, source);
    if (!resolve(fd, (char *)name, path) && !has_recorded_source) return perform(number, arguments);
    lock();
    long result = perform(number, arguments);
    if (result >= 0) {
        struct stat status = {0};
        lstat(path, &status);
        record(kind, path, status.st_ino, 0, source, strlen(source));
        long flags = arguments[number == SYS_open ? 1 : 2];
        if (kind == CREATE && flags & O_TRUNC) record(TRUNCATE, path, status.st_ino, 0, NULL, 0);
    }
    unlock();
    return result;
}

// Performs a write, a truncation or a sync of the descriptor in the first argument.
static long change_file(long number, long *arguments) {
    int fd = arguments[0];
    char path[PATH_MAX];
    struct stat status;
    bool is_file = fstat(fd, &status) == 0 && (S_ISREG(status.st_mode) || S_ISDIR(status.st_mode));
    bool is_recorded = is_file && resolve(fd, "", path), is_sync = number == SYS_fsync || number == SYS_fdatasync;
    if (!is_recorded) return is_file && is_sync ? 0 : perform(number, arguments);
    long result = 0;
    lock();
    if (is_sync) {
        record(SYNC_BEGIN, path, status.st_ino, gettid(), NULL, 0);
        unlock();
        usleep(SYNC_MICROSECONDS);
        lock();
        record(SYNC_END, path, status.st_ino, gettid(), NULL, 0);
    } else if (number == SYS_ftruncate) {
        if ((result = perform(number, arguments)) == 0) record(TRUNCATE, path, status.st_ino, arguments[1], NULL, 0);
    } else if ((result = perform(number, arguments)) > 0) {
        off_t offset = number == SYS_pwrite64 ? arguments[3] : lseek(fd, 0, SEEK_CUR) - result;
        struct iovec whole = {(void *)arguments[1], result};
        const struct iovec *part = number == SYS_writev ? (void *)arguments[1] : &whole;
        for (size_t left = result; left; part++) {
            size_t size = part->iov_len < left ? part->iov_len : left;
            record(WRITE, path, status.st_ino, offset + result - left, part->iov_base, size);
            left -= size;
        }
    }
    unlock();
    return result;
}

static long dispatch(long number, long *a) {
    switch (number) {
    case SYS_open: return change_entry(CREATE, number, a, AT_FDCWD, a[0], 0, 0);
    case SYS_openat: return change_entry(CREATE, number, a, a[0], a[1], 0, 0);
    case SYS_mkdir: return change_entry(MKDIR, number, a, AT_FDCWD, a[0], 0, 0);
    case SYS_mkdirat: return change_entry(MKDIR, number, a, a[0], a[1], 0, 0);
    case SYS_link: return change_entry(LINK, number, a, AT_FDCWD, a[1], AT_FDCWD, a[0]);
    case SYS_linkat: return change_entry(LINK, number, a, a[2], a[3], a[0], a[1]);
    case SYS_rename: return change_entry(RENAME, number, a, AT_FDCWD, a[1], AT_FDCWD, a[0]);
    case SYS_renameat:
    case SYS_renameat2: return change_entry(RENAME, number, a, a[2], a[3], a[0], a[1]);
    case SYS_rmdir:
    case SYS_unlink: return change_entry(REMOVE, number, a, AT_FDCWD, a[0], 0, 0);
    case SYS_unlinkat: return change_entry(REMOVE, number, a, a[0], a[1], 0, 0);
    default: return change_file(number, a);
    }
}

static void handle(int signal, siginfo_t *info, void *context) {
    int saved_errno = errno;
    greg_t *cpu = ((ucontext_t *)context)->uc_mcontext.gregs;
    long arguments[] = {cpu[REG_RDI], cpu[REG_RSI], cpu[REG_RDX], cpu[REG_R10], cpu[REG_R8]};
    cpu[REG_RAX] = dispatch(info->si_syscall, arguments);
    errno = saved_errno;
}

#define LOAD(field) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field))
#define RETURN(action) BPF_STMT(BPF_RET | BPF_K, action)
#define RETURN_IF(value, action) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, value, 0, 1), RETURN(action)
#define TRAP(call) RETURN_IF(SYS_##call, SECCOMP_RET_TRAP)
#define TRAP_OPEN(call, flags)                                                             \
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_##call, 0, 4), LOAD(flags),                    \
    BPF_JUMP(BPF_JMP | BPF_JSET | BPF_K, O_CREAT | O_TRUNC, 0, 1), RETURN(SECCOMP_RET_TRAP), \
    RETURN(SECCOMP_RET_ALLOW)
// Rust's standard library then copies with reads and writes.
#define DISABLE(call) RETURN_IF(SYS_##call, SECCOMP_RET_ERRNO | ENOSYS)

__attribute__((constructor)) static void install(void) {
    root = getenv("POWER_LOSS_ROOT");
    recording = open(getenv("POWER_LOSS_RECORDING"), O_WRONLY | O_APPEND | O_CLOEXEC);
    if (recording < 0) fail("cannot open the recording\n");
    struct sigaction action = {.sa_sigaction = handle, .sa_flags = SA_SIGINFO};
    sigfillset(&action.sa_mask);
    sigaction(SIGSYS, &action, NULL);
    struct sock_filter rules[] = {
        LOAD(args[5]), RETURN_IF(OWN_CALL, SECCOMP_RET_ALLOW),
        LOAD(nr),
        TRAP(write), TRAP(writev), TRAP(pwrite64), TRAP(ftruncate), TRAP(fsync), TRAP(fdatasync),
        TRAP_OPEN(open, args[1]), TRAP_OPEN(openat, args[2]), TRAP(mkdir), TRAP(mkdirat), TRAP(link), TRAP(linkat),
        TRAP(rename), TRAP(renameat), TRAP(renameat2), TRAP(rmdir), TRAP(unlink), TRAP(unlinkat),
        DISABLE(copy_file_range), DISABLE(sendfile),
        RETURN(SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) != 0)
        fail("cannot install the seccomp filter\n");
}
