"""An ext4 file system on a disk with a volatile write cache (write_cache.c).

A cut loses the page cache, and any of the sectors that were written since the disk's last flush. So it also shows a direct write
that is never synced, and writes that reach the disk out of order.
"""

import os
import random
import signal
import subprocess
import time
from pathlib import Path

from disk import Disk, DiskFailed, run

SECTOR_BYTES = (512, 4096)
PATIENCE_SECONDS = 30


class CachedDisk(Disk):
    """Each mount has a device process of its own."""

    def __init__(self, size: str = "8G") -> None:
        super().__init__(size=size)
        self.program, self.device = f"{self.home}/write_cache", f"{self.home}/device"
        self.process: subprocess.Popen[str] | None = None
        self.lost_sectors = 0
        Path(self.device).touch()
        source = str(Path(__file__).with_name("write_cache.c"))
        run("cc", "-std=gnu23", "-O1", "-Wall", "-I/usr/include/fuse3", source, "-o", self.program, "-lfuse3")

    def mount(self) -> None:
        options = [str(random.choice(SECTOR_BYTES)), str(random.getrandbits(31))]
        command = [self.program, self.image, self.device, *options]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not os.path.getsize(self.device):
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise DiskFailed("cannot mount the disk with a write cache; it needs /dev/fuse")
            time.sleep(0.005)
        # The kernel would go on zeroing inode tables after every mount.
        run("mount", "-o", "loop,noinit_itable", self.device, self.root)

    def cut(self) -> None:
        """Every write and flush from now on fails."""
        assert self.process
        self.process.send_signal(signal.SIGUSR1)

    def unmount(self) -> None:
        assert self.process
        deadline = time.monotonic() + PATIENCE_SECONDS
        # The loop device lets go of its file a little later.
        for point in (self.root, self.device):
            while (done := subprocess.run(["umount", point], capture_output=True, text=True, check=False)).returncode:
                if time.monotonic() > deadline:
                    raise DiskFailed(done.stderr.strip())
                time.sleep(0.02)
        printed, _ = self.process.communicate(timeout=PATIENCE_SECONDS)
        if self.process.returncode:
            raise DiskFailed(f"the disk with a write cache has exited with code {self.process.returncode}")
        self.lost_sectors += int(printed)
        self.process = None

    def remove(self) -> None:
        try:
            if self.process:
                self.unmount()
        except DiskFailed:
            subprocess.run(["umount", "--lazy", self.root, self.device], capture_output=True, check=False)
            if self.process:
                self.process.kill()
        super().remove()
