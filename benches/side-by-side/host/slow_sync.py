"""Slows down the syncs of running brokers, so that a warm JVM need not restart. slow_sync.c is the preloaded part."""

import mmap
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

DELAY_US, DELAYED_SYNCS = range(2)  # the fields of `struct control`


class SlowSync:
    """Controls the processes that were started with `environment`."""

    def __init__(self, directory: str) -> None:
        library, control = Path(directory, "slow_sync.so"), Path(directory, "slow_sync.control")
        subprocess.run(
            ["gcc", "-std=c23", "-O2", "-shared", "-fPIC", "-o", library, Path(__file__).with_suffix(".c")], check=True
        )
        control.write_bytes(bytes(16))
        with control.open("r+b") as file:
            self.control = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
        self.environment = {"LD_PRELOAD": str(library.resolve()), "SLOW_SYNC": str(control.resolve())}

    @contextmanager
    def delay(self, milliseconds: int) -> Iterator[None]:
        self.control[DELAY_US], self.control[DELAYED_SYNCS] = milliseconds * 1000, 0
        try:
            yield
        finally:
            self.control[DELAY_US] = 0

    def delayed_syncs(self) -> int:
        """The count since the last `delay` began."""
        return self.control[DELAYED_SYNCS]


def check_interceptable(pid: int) -> None:
    """Requests of io_uring do not pass through the C library, so they would escape the delay."""
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            if "io_uring" in os.readlink(descriptor):
                raise RuntimeError(f"process {pid} uses io_uring, whose syncs cannot be delayed")
