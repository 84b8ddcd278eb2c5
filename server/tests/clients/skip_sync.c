/* Preloaded into a node to show that powercut.py detects a missing sync: syncs of files whose path contains SKIP_SYNC
 * report success and do nothing. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int sync_unless_skipped(const char *function, int fd) {
    char link[64], path[PATH_MAX] = "";
    const char *skipped = getenv("SKIP_SYNC");
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (skipped && readlink(link, path, sizeof path - 1) > 0 && strstr(path, skipped)) return 0;
    return ((int (*)(int))dlsym(RTLD_NEXT, function))(fd);
}

int fsync(int fd) { return sync_unless_skipped("fsync", fd); }

int fdatasync(int fd) { return sync_unless_skipped("fdatasync", fd); }
