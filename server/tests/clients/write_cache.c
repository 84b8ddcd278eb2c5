/* A disk with a volatile write cache, as one FUSE file for a loop device. write_cache.py builds and controls it.
 *
 * Usage: write_cache IMAGE FILE SECTOR_BYTES SEED
 *
 * Writes go through to IMAGE, and what they overwrite is kept until the next flush. SIGUSR1 cuts the power: every later write and
 * flush fails. When FILE is unmounted after a cut, each unflushed sector may get an earlier content back. The program then prints
 * how many writes of a sector it has undone.
 */
#define FUSE_USE_VERSION 31
#include <errno.h>
#include <fcntl.h>
#include <fuse.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* Long enough that cuts fall within flushes. */
#define FLUSH_MICROSECONDS 500

struct overwritten {
    struct overwritten *earlier;
    off_t offset;
    size_t size;
    char bytes[];
};

static int image;
static struct overwritten *newest;
static volatile sig_atomic_t is_cut;

static void cut_power(int number) { is_cut = number; }

static int disk_getattr(const char *path, struct stat *status, struct fuse_file_info *file) {
    return fstat(image, status) ? -errno : 0;
}

static int disk_open(const char *path, struct fuse_file_info *file) {
    /* The kernel must not add a cache of its own. */
    file->direct_io = 1;
    return 0;
}

static int disk_read(const char *path, char *bytes, size_t size, off_t offset, struct fuse_file_info *file) {
    ssize_t count = pread(image, bytes, size, offset);
    return count < 0 ? -errno : count;
}

static int disk_write(const char *path, const char *bytes, size_t size, off_t offset, struct fuse_file_info *file) {
    struct overwritten *kept = is_cut ? NULL : malloc(sizeof *kept + size);
    if (!kept || pread(image, kept->bytes, size, offset) != (ssize_t)size) {
        free(kept);
        return -EIO;
    }
    kept->earlier = newest;
    kept->offset = offset;
    kept->size = size;
    newest = kept;
    return pwrite(image, bytes, size, offset) == (ssize_t)size ? (int)size : -EIO;
}

static int disk_flush(const char *path, int only_data, struct fuse_file_info *file) {
    usleep(FLUSH_MICROSECONDS);
    if (is_cut) return -EIO;
    for (struct overwritten *earlier; newest; newest = earlier) {
        earlier = newest->earlier;
        free(newest);
    }
    return 0;
}

/* Newest first, so that a sector ends up with any one of its versions. Returns how many it has undone, or -1. */
static long undo_writes(size_t sector_bytes) {
    /* Losing all hides reordering, and losing few leaves the longest intact runs behind a gap. */
    static const double shares[] = {1, 0.5, 0.1, 0.01};
    double share = shares[lrand48() % 4];
    long undone = 0;
    for (struct overwritten *write = newest; write; write = write->earlier) {
        for (size_t at = 0; at < write->size; at += sector_bytes) {
            size_t size = write->size - at < sector_bytes ? write->size - at : sector_bytes;
            if (drand48() >= share) continue;
            if (pwrite(image, write->bytes + at, size, write->offset + at) != (ssize_t)size) return -1;
            undone++;
        }
    }
    return undone;
}

int main(int count, char **arguments) {
    static const struct fuse_operations operations = {
        .getattr = disk_getattr, .open = disk_open, .read = disk_read, .write = disk_write, .fsync = disk_flush};
    if (count != 5 || (image = open(arguments[1], O_RDWR)) < 0) {
        fputs("usage: write_cache IMAGE FILE SECTOR_BYTES SEED\n", stderr);
        return 2;
    }
    srand48(atol(arguments[4]));
    signal(SIGUSR1, cut_power);
    /* In the foreground, and on one thread. */
    char *options[] = {arguments[0], "-f", "-s", arguments[2], NULL};
    if (fuse_main(4, options, &operations, NULL)) return 1;
    long undone = is_cut ? undo_writes(strtoul(arguments[3], NULL, 10)) : 0;
    printf("%ld\n", undone);
    return undone < 0;
}
