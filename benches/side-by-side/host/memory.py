"""Free memory that is ready for use. `python3 memory.py COMMAND...` provides it to another benchmark.

A virtual machine can return free blocks of 2 MiB to its host, and then pays a host fault for each page that it uses
again. That slows writes to the page cache tenfold, but not direct writes, so it distorts a comparison of the two.
"""

import ctypes
import fcntl
import mmap
import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress

BLOCK_BYTES = 2 << 20
RESIDENT_BYTES_MAX = 8 << 30
PIPE_PAGES = 128


def pin(addresses: Sequence[int], stack: ExitStack) -> None:
    """Holds the pages at these addresses in a pipe, where the kernel can neither free nor move them."""
    reader, writer = os.pipe()
    stack.callback(os.close, reader)
    stack.callback(os.close, writer)
    fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, PIPE_PAGES * mmap.PAGESIZE)
    vectors = (ctypes.c_size_t * (2 * len(addresses)))(*(field for address in addresses for field in (address, 1)))
    if ctypes.CDLL(None, use_errno=True).vmsplice(writer, vectors, ctypes.c_size_t(len(addresses)), 0) < 0:
        raise OSError(ctypes.get_errno(), "cannot pin memory")


@contextmanager
def resident() -> Iterator[None]:
    """Touches up to half of the free memory, and frees all but one page of each block, which keeps it from the host."""
    size = min(RESIDENT_BYTES_MAX, os.sysconf("SC_AVPHYS_PAGES") * mmap.PAGESIZE // 2)
    with ExitStack() as stack:
        with mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS) as memory:
            with suppress(OSError):  # a kernel without transparent huge pages
                memory.madvise(mmap.MADV_NOHUGEPAGE)
            for offset in range(0, size, mmap.PAGESIZE):
                memory[offset] = 1
            start = ctypes.addressof(ctypes.c_char.from_buffer(memory))
            blocks = range(start, start + size, BLOCK_BYTES)
            for first in range(0, len(blocks), PIPE_PAGES):
                pin(blocks[first : first + PIPE_PAGES], stack)
        yield


if __name__ == "__main__":
    with resident():
        sys.exit(subprocess.call(sys.argv[1:]))
