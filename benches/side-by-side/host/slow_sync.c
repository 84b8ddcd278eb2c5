/* Preloaded into a broker to delay fsync and fdatasync. SLOW_SYNC names a file with one `struct control`, through which
 * slow_sync.py changes the delay while the broker runs. Reads and writes are not intercepted.
 */
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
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

static int delayed(long call, int fd) {
        int64_t delay_us = control->delay_us;
        if (delay_us) {
                control->delayed_syncs++;
                usleep(delay_us);
        }
        return syscall(call, fd);
}

int fsync(int fd) { return delayed(SYS_fsync, fd); }

int fdatasync(int fd) { return delayed(SYS_fdatasync, fd); }
