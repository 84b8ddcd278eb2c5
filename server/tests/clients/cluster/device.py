"""A node's disk: an ext4 file system (disk.py) that can also be slow, hung, unreadable or full (device.c)."""

import contextlib
import ctypes
import enum
import mmap
import os
from collections.abc import Iterator
from pathlib import Path

from disk import Disk
from harness import Failed, wait_until

from cluster.network import run

SECTOR_BYTES = 4096
HUNG = -1
NEXT_READ = -1


class Field(enum.IntEnum):
    """The fields of `struct control` in device.c."""

    SYNC_DELAY_MS = 0
    SYNCS_RUNNING = 1
    BAD_INODE = 2
    BAD_START = 3
    BAD_END = 4
    READS_FAILED = 5
    QUOTA_BYTES = 6


def build_library(directory: Path) -> Path:
    library, source = directory / "device.so", Path(__file__).with_suffix(".c")
    run("cc", "-std=c23", "-O1", "-Wall", "-shared", "-fPIC", str(source), "-o", str(library), "-ldl")
    return library


class Injector:
    """A process that runs under `wrapper` is subject to these faults, on any file system."""

    def __init__(self, library: Path, root: str, path: Path) -> None:
        self.root = root
        path.write_bytes(bytes(8 * len(Field)))
        with path.open("r+b") as file:
            self.control = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
        self.wrapper = ["env", f"LD_PRELOAD={library}", f"DEVICE_CONTROL={path}"]

    def delay_syncs(self, delay_ms: int) -> None:
        self.control[Field.SYNC_DELAY_MS] = delay_ms

    def hang(self) -> None:
        """After this returns, no sync makes anything durable until `delay_syncs` is called."""
        self.delay_syncs(HUNG)
        wait_until(lambda: self.control[Field.SYNCS_RUNNING] == 0, "running syncs return", 60)

    def set_quota(self, size: int) -> None:
        """Writes beyond so many more bytes fail with ENOSPC, although the file system reports free space. 0 lifts it."""
        self.control[Field.QUOTA_BYTES] = size

    def forget_process(self) -> None:
        """A process that was killed during a sync is still counted."""
        self.control[Field.SYNCS_RUNNING] = 0

    @contextlib.contextmanager
    def bad_range(self, inode: int, start: int, end: int) -> Iterator[None]:
        self.control[Field.READS_FAILED] = 0
        self.control[Field.BAD_START], self.control[Field.BAD_END] = start, end
        self.control[Field.BAD_INODE] = inode
        try:
            yield
        finally:
            self.control[Field.BAD_INODE] = 0

    @contextlib.contextmanager
    def bad_sector(self, path: Path, offset: int) -> Iterator[None]:
        """Reads of the sector at this offset fail with EIO until it is written again."""
        start = offset - offset % SECTOR_BYTES
        # An open file keeps its inode number from being reused.
        with path.open("rb") as file, self.bad_range(os.fstat(file.fileno()).st_ino, start, start + SECTOR_BYTES):
            yield

    def bad_next_sector(self) -> contextlib.AbstractContextManager[None]:
        """The next read fails with EIO, and so does every later read of the same place."""
        return self.bad_range(NEXT_READ, 0, 0)

    def reads_failed(self) -> int:
        return self.control[Field.READS_FAILED]


class Device(Disk, Injector):
    """A mounted file system with injected faults."""

    def __init__(self, library: Path) -> None:
        Disk.__init__(self, "cluster-disk-")
        Injector.__init__(self, library, self.root, Path(self.home, "control"))
        self.mount()

    def flush(self) -> None:
        """Makes everything that was written so far durable, as the kernel's writeback may at any time."""
        if ctypes.CDLL(None, use_errno=True).syncfs(self.handle):
            raise Failed(f"syncfs: {os.strerror(ctypes.get_errno())}")

    def remount(self) -> None:
        self.unmount()
        self.mount()
