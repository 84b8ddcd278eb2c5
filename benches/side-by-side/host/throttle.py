"""Limits a broker's disk write bandwidth with a temporary cgroup: `blkio` in cgroup v1, or `io.max` in v2. Needs root."""

import os
import re
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Self

UNIFIED = Path("/sys/fs/cgroup")
BLKIO = UNIFIED / "blkio"
WRITEBACK_INTERVAL_S = 0.05


def disk_of(directory: str) -> str:
    """MAJOR:MINOR of the whole disk that holds the directory; a partition cannot be throttled."""
    number = os.stat(directory).st_dev
    device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve(strict=True)
    return ((device.parent if (device / "partition").exists() else device) / "dev").read_text().strip()


class WriteThrottle:
    """A context manager that keeps a process in the cgroup, and moves it back afterwards."""

    def __init__(self, pid: int, directory: str, bytes_per_s: int) -> None:
        self.pid, self.directory, self.bytes_per_s = pid, directory, bytes_per_s
        self.is_v1 = BLKIO.is_dir()
        self.root = BLKIO if self.is_v1 else UNIFIED
        self.group = self.root / f"jangbu-bench-{os.getpid()}"

    def __enter__(self) -> Self:
        try:
            self.disk = disk_of(self.directory)
            self.origin = self.current_group()
            self.group.mkdir()
            if self.is_v1:
                (self.group / "blkio.throttle.write_bps_device").write_text(f"{self.disk} {self.bytes_per_s}")
            else:
                (self.group / "io.max").write_text(f"{self.disk} wbps={self.bytes_per_s}")
            (self.group / "cgroup.procs").write_text(str(self.pid))
        except OSError as error:
            with suppress(OSError):
                self.group.rmdir()
            raise RuntimeError(f"cannot throttle writes with a cgroup: {error.strerror or error}") from error
        return self

    def __exit__(self, *_: object) -> None:
        with suppress(ProcessLookupError):
            (self.origin / "cgroup.procs").write_text(str(self.pid))
        self.group.rmdir()

    def current_group(self) -> Path:
        controller = "blkio" if self.is_v1 else ""
        for line in Path(f"/proc/{self.pid}/cgroup").read_text().splitlines():
            _, controllers, path = line.split(":", 2)
            if controller in controllers.split(","):
                return self.root / path.lstrip("/")
        raise OSError("no I/O controller is mounted")

    def written_bytes(self) -> int:
        """Bytes that have passed through the throttle."""
        name, field = ("blkio.throttle.io_service_bytes", "Write ") if self.is_v1 else ("io.stat", ".*wbytes=")
        found = re.search(rf"^{self.disk} {field}(\d+)", (self.group / name).read_text(), re.MULTILINE)
        return int(found[1]) if found else 0

    def flush(self) -> None:
        """Writes the directory's dirty pages from within the cgroup. Files may be deleted meanwhile, so errors are ignored."""
        script = 'echo $$ >"$1/cgroup.procs" && exec find "$2" -type f -size +0 -exec sync --data {} +'
        subprocess.run(["sh", "-c", script, "sh", self.group, self.directory], check=False, stderr=subprocess.DEVNULL)

    @contextmanager
    def writing_back(self) -> Iterator[None]:
        """Flushes continuously, and completely on exit, in place of the kernel's writeback, which cgroup v1 does not limit."""
        finished = threading.Event()

        def flush_until_finished() -> None:
            while not finished.wait(WRITEBACK_INTERVAL_S):
                self.flush()

        thread = threading.Thread(target=flush_until_finished)
        thread.start()
        try:
            yield
        finally:
            finished.set()
            thread.join()
        self.flush()
