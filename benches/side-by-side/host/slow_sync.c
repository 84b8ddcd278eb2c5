/* Preloaded into a broker to delay its syncs: the calls that sync, and writes with O_DSYNC, O_SYNC or their RWF flags. SLOW_SYNC
 * names a file with one `struct control`, through which slow_sync.py changes the delay while the broker runs.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <unistd.h>

static struct control {
        _Atomic int64_t delay_us, delayed_syncs;
} *control;

__attribute__((constructor)) static void map_control(void) {
        const char *path = getenv("SLOW_SYNC");
        int fd = path ? open(path, O_RDWR) : -1;
        control = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
        if (control == MAP_FAILED) {
                perror("cannot map SLOW_SYNC");
                _exit(70);
        }
        close(fd);
}

static void delay(void) {
        int saved = errno;
        control->delayed_syncs++;
        usleep(control->delay_us);
        errno = saved;
}

/* O_SYNC includes O_DSYNC. */
static int writes_through(int fd) {
        int flags = fcntl(fd, F_GETFL);
        return flags != -1 && flags & O_DSYNC;
}

/* Constructors of other libraries may write before ours has run. */
#define DELAYED(type, name, is_sync, parameters, ...)                                                                        \
        type name parameters {                                                                                               \
                static type(*_Atomic next) parameters;                                                                       \
                if (!next) next = dlsym(RTLD_NEXT, #name);                                                                   \
                if (control && control->delay_us && (is_sync)) delay();                                                      \
                return next(__VA_ARGS__);                                                                                    \
        }
#define DELAYED_WRITE(name, parameters, ...) DELAYED(ssize_t, name, writes_through(fd), parameters, fd, __VA_ARGS__)
#define DELAYED_PWRITEV2(name)                                                                                               \
        DELAYED(ssize_t, name, flags & (RWF_DSYNC | RWF_SYNC) || writes_through(fd),                                         \
                (int fd, const struct iovec *parts, int count, off_t at, int flags), fd, parts, count, at, flags)

DELAYED(int, fsync, 1, (int fd), fd)
DELAYED(int, fdatasync, 1, (int fd), fd)
DELAYED(int, syncfs, 1, (int fd), fd)
DELAYED(int, msync, flags & MS_SYNC, (void *start, size_t size, int flags), start, size, flags)
DELAYED_WRITE(write, (int fd, const void *bytes, size_t size), bytes, size)
DELAYED_WRITE(writev, (int fd, const struct iovec *parts, int count), parts, count)
DELAYED_WRITE(pwrite, (int fd, const void *bytes, size_t size, off_t at), bytes, size, at)
DELAYED_WRITE(pwrite64, (int fd, const void *bytes, size_t size, off_t at), bytes, size, at)
DELAYED_WRITE(pwritev, (int fd, const struct iovec *parts, int count, off_t at), parts, count, at)
DELAYED_WRITE(pwritev64, (int fd, const struct iovec *parts, int count, off_t at), parts, count, at)
DELAYED_PWRITEV2(pwritev2)
DELAYED_PWRITEV2(pwritev64v2)
