"""The brokers that are measured: how each starts, stops, and what it has used.

Every side is a process group of its own on loopback with a directory of its own. What each acknowledges, and after which sync,
is said in README.md; a side changes nothing else of its broker's defaults.

Not here: each broker's command line (jangbu.py, kafka.py), three nodes of one side (cluster.py).
"""

import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from host.tools import free_port

TIMEOUT_S = 300


class Side:
    """A broker: how it starts, stops, and what it has used."""

    def __init__(self, name: str, directory: str) -> None:
        self.name, self.directory, self.pid, self.address = name, directory, 0, ""
        self.environment: dict[str, str] = dict(os.environ)

    def start(self) -> None:
        """Returns once the broker accepts connections."""
        raise NotImplementedError

    def ended(self) -> bool:
        raise NotImplementedError

    def is_ready(self) -> bool:
        return True

    def start_until_ready(self) -> float:
        """Returns the seconds that it took."""
        since = time.monotonic()
        self.start()
        self.wait_until("it was ready", self.is_ready)
        return time.monotonic() - since

    def wait_until(self, what: str, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + TIMEOUT_S
        while not condition():
            if self.ended() or time.monotonic() > deadline:
                raise RuntimeError(f"{self.name} {'exited' if self.ended() else 'timed out'} before {what}")
            time.sleep(0.002)

    def log_tail(self) -> str:
        """The last lines that each of its processes has logged."""
        logs = sorted(Path(self.directory).glob("**/server.log"))
        return "\n".join(f"{log.parent.name}: {line}" for log in logs for line in log.read_text(errors="replace").splitlines()[-10:])

    def pids(self) -> str:
        """Comma-separated, for the pids= option of traffic.c."""
        return str(self.pid)

    def cpu(self) -> float:
        """Reads the clock of clock_getcpuclockid(3), because an idle node uses only a few ticks."""
        return time.clock_gettime(~self.pid << 3 | 2)

    def compiler_cpu(self) -> float:
        """The part of `cpu` that went into JIT compilation."""
        return 0

    def written_bytes(self) -> int:
        """Bytes that the process has written to storage, directly or by dirtying pages."""
        with open(f"/proc/{self.pid}/io") as f:
            return next(int(line.split()[1]) for line in f if line.startswith("write_bytes"))

    def read_bytes(self) -> int:
        """Bytes that the process has read from storage, not counting the page cache."""
        with open(f"/proc/{self.pid}/io") as f:
            return next(int(line.split()[1]) for line in f if line.startswith("read_bytes"))

    def file_sizes(self) -> dict[str, int]:
        """Allocated bytes of each file in the data directory, except the ballast."""
        sizes = {}
        for folder, _, names in os.walk(os.path.join(self.directory, "data")):
            for path in (os.path.join(folder, name) for name in names if name != "ballast"):
                try:
                    sizes[path] = os.stat(path).st_blocks * 512
                except FileNotFoundError:
                    pass
        return sizes

    def is_deleting(self) -> bool:
        """Whether files of deleted topics are about to be removed."""
        return False

    def end(self) -> None:
        """Kills it if it runs."""
        if self.pid and os.path.exists(f"/proc/{self.pid}"):
            self.kill()

    def revive(self) -> None:
        """Starts it again if it has ended by itself."""
        if self.ended():
            self.start()

    def rss_mb(self, field: str = "VmRSS") -> float:
        """The resident size, or with `VmHWM` its peak."""
        with open(f"/proc/{self.pid}/status") as f:
            return next(int(line.split()[1]) for line in f if line.startswith(field)) * 1024 / 1e6

    def cool(self) -> None:
        """Takes what it stored out of the page cache. What is mapped into its memory stays."""
        os.sync()
        self.evict()

    def evict(self) -> None:
        """Drops the clean pages of its files from the page cache."""
        for folder, _, names in os.walk(self.directory):
            for name in names:
                try:
                    with open(os.path.join(folder, name), "rb") as f:
                        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                except OSError:
                    pass  # deleted since


class Server(Side):
    """One that is a child of this process, and listens at `port`."""

    def __init__(self, name: str, directory: str) -> None:
        super().__init__(name, directory)
        self.port, self.process = free_port(), None
        self.address = f"127.0.0.1:{self.port}"

    def start(self) -> None:
        os.makedirs(self.directory, exist_ok=True)
        command = self.command()
        with open(os.path.join(self.directory, "server.log"), "ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=self.environment)
        self.pid = self.process.pid
        self.wait_until("it listened", self.is_listening)

    def is_listening(self):
        with socket.socket() as probe:
            probe.settimeout(1)
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def ended(self) -> bool:
        return self.process.poll() is not None

    def kill(self):
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

    def stop(self) -> None:
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(timeout=120)
