/* Preloaded into a node to make its disk slow, hung, unreadable or full. device.py builds and controls it.
 *
 * DEVICE_CONTROL names a file that holds one `struct control`, shared with the test through mmap.
 * Only syncs are delayed: buffered writes do not wait for a real disk either.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

/* The order of the fields is that of `Field` in device.py. */
struct control {
    _Atomic int64_t sync_delay_ms; /* Negative: syncs hang. */
    _Atomic int64_t syncs_running; /* Past the delay, and not yet returned. */
    _Atomic int64_t bad_inode;     /* 0: none. -1: the sector that is read next. */
    _Atomic int64_t bad_start, bad_end;
    _Atomic int64_t reads_failed;
    _Atomic int64_t quota_bytes; /* What may still be written. 0: no limit. */
};

static struct control unmapped, *control = &unmapped;

__attribute__((constructor)) static void map_control(void) {
    const char *path = getenv("DEVICE_CONTROL");
    int fd = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
    void *mapped = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (mapped == MAP_FAILED) {
        perror("cannot map DEVICE_CONTROL");
        _exit(70);
    }
    control = mapped;
    close(fd);
}

static int64_t now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* The delay comes first, so that a power cut during it loses the data. A changed delay applies to waiting syncs too. */
static int delayed(int (*sync)(int), int fd) {
    for (int64_t start = now_ms();; usleep(10000)) {
        control->syncs_running++;
        int64_t delay = control->sync_delay_ms;
        if (delay >= 0 && now_ms() - start >= delay) break;
        control->syncs_running--;
    }
    int result = sync(fd);
    control->syncs_running--;
    return result;
}

static int touches_bad_range(int fd, size_t count, off64_t offset) {
    struct stat file;
    if (!control->bad_inode || offset >= control->bad_end || offset + (off64_t)count <= control->bad_start) return 0;
    return !fstat(fd, &file) && S_ISREG(file.st_mode) && (int64_t)file.st_ino == control->bad_inode;
}

/* A disk remaps a bad sector when it is written. */
static void remap(int fd, size_t count, off64_t offset) {
    if (touches_bad_range(fd, count, offset)) control->bad_inode = 0;
}

static int unreadable(int fd, size_t count, off64_t offset) {
    struct stat file;
    int64_t next = -1;
    if (control->bad_inode == next && !fstat(fd, &file) &&
        atomic_compare_exchange_strong(&control->bad_inode, &next, (int64_t)file.st_ino)) {
        control->bad_start = offset;
        control->bad_end = offset + 1;
        /* An open file keeps its inode number from being reused. */
        fcntl(fd, F_DUPFD_CLOEXEC, 0);
    }
    if (!touches_bad_range(fd, count, offset)) return 0;
    control->reads_failed++;
    errno = EIO;
    return 1;
}

static int over_quota(int fd, size_t count) {
    struct stat file;
    if (!control->quota_bytes || fstat(fd, &file) || !S_ISREG(file.st_mode)) return 0;
    if ((int64_t)count < control->quota_bytes) {
        control->quota_bytes -= count;
        return 0;
    }
    errno = ENOSPC;
    return 1;
}

#define REAL(name) ({ static __typeof__(&name) _Atomic real; if (!real) real = dlsym(RTLD_NEXT, #name); real; })

int fsync(int fd) { return delayed(REAL(fsync), fd); }

int fdatasync(int fd) { return delayed(REAL(fdatasync), fd); }

ssize_t pread(int fd, void *buffer, size_t count, off_t offset) {
    return unreadable(fd, count, offset) ? -1 : REAL(pread)(fd, buffer, count, offset);
}

ssize_t pread64(int fd, void *buffer, size_t count, off64_t offset) {
    return unreadable(fd, count, offset) ? -1 : REAL(pread64)(fd, buffer, count, offset);
}

ssize_t read(int fd, void *buffer, size_t count) {
    if (control->bad_inode > 0 && unreadable(fd, count, lseek64(fd, 0, SEEK_CUR))) return -1;
    return REAL(read)(fd, buffer, count);
}

/* RocksDB reads its WAL and MANIFEST with this, and the C library's own calls of `read` cannot be intercepted. */
#undef fread_unlocked
size_t fread_unlocked(void *buffer, size_t size, size_t count, FILE *file) {
    if (control->bad_inode > 0 && unreadable(fileno(file), size * count, ftello64(file))) return 0;
    return REAL(fread_unlocked)(buffer, size, count, file);
}

/* Log messages are slow after a failed write, so that RocksDB's threads can react before the node exits, as they do
 * on a busy machine. */
ssize_t write(int fd, const void *buffer, size_t count) {
    static _Atomic int has_failed;
    if (has_failed && fd == STDERR_FILENO) usleep(200000);
    if (control->bad_inode > 0) remap(fd, count, lseek64(fd, 0, SEEK_CUR));
    if (!over_quota(fd, count)) return REAL(write)(fd, buffer, count);
    has_failed = 1;
    return -1;
}

ssize_t pwrite(int fd, const void *buffer, size_t count, off_t offset) {
    remap(fd, count, offset);
    return over_quota(fd, count) ? -1 : REAL(pwrite)(fd, buffer, count, offset);
}

ssize_t pwrite64(int fd, const void *buffer, size_t count, off64_t offset) {
    remap(fd, count, offset);
    return over_quota(fd, count) ? -1 : REAL(pwrite64)(fd, buffer, count, offset);
}
