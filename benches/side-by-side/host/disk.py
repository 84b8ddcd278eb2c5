"""The disk under the brokers: its synced write rate, its free space, and the size of their files."""

import ctypes
import mmap
import os
import shutil
import tempfile
import time
from contextlib import suppress
from pathlib import Path

WRITE_SIZE = 1 << 20
HUGE_PAGE = 2 << 20
SAMPLES = 3
SAMPLE_BYTES_MAX = 2 << 30
SPACE_TIMEOUT_S = 120  # jangbu reclaims the space of deleted topics every 30 s, and then frees it gradually


def huge_page_buffer() -> memoryview:
    """Random bytes within one huge page. A direct write from it is one contiguous segment, which can double the rate."""
    memory = mmap.mmap(-1, 2 * HUGE_PAGE, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
    offset = -ctypes.addressof(ctypes.c_char.from_buffer(memory)) % HUGE_PAGE
    with suppress(OSError):  # a kernel without transparent huge pages
        memory.madvise(mmap.MADV_HUGEPAGE, offset, HUGE_PAGE)
    buffer = memoryview(memory)[offset : offset + WRITE_SIZE]
    buffer[:] = os.urandom(WRITE_SIZE)
    return buffer


def append_rate(path: str, buffer: memoryview, seconds: float) -> float:
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_DIRECT, 0o600)
    try:
        start, written = time.monotonic(), 0
        while time.monotonic() - start < seconds and written < SAMPLE_BYTES_MAX:
            written += os.write(descriptor, buffer)
            os.fdatasync(descriptor)
        return written / (time.monotonic() - start) / 1e6
    finally:
        os.close(descriptor)


def synced_write_rate(directory: str, seconds: float) -> float:
    """MB/s of 1 MiB direct writes appended to a new file, each followed by fdatasync. A limit, so the best sample."""
    os.sync()
    buffer = huge_page_buffer()
    with tempfile.TemporaryDirectory(dir=directory) as folder:
        return max(append_rate(os.path.join(folder, str(n)), buffer, seconds / SAMPLES) for n in range(SAMPLES))


def await_space(directory: str, size: float) -> None:
    """Waits until `size` bytes fit above jangbu's default disk reserve."""
    deadline = time.monotonic() + SPACE_TIMEOUT_S
    while True:
        usage = shutil.disk_usage(directory)
        needed = size + min(usage.total / 20, 5 << 30)
        if usage.free >= needed:
            return
        if time.monotonic() > deadline:
            raise RuntimeError(f"needs {needed / 1e9:.1f} GB of disk space, but {usage.free / 1e9:.1f} GB is free")
        time.sleep(1)


def size_of(directory: str, *patterns: str) -> int:
    """The total length of the matching files."""
    return sum(path.stat().st_size for pattern in patterns for path in Path(directory).glob(pattern))
