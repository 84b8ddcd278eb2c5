"""Counts what a jangbu node executes: instructions with callgrind, and system calls with strace."""

import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from brokers.jangbu import Jangbu

Work = Callable[[], object]


class Counted(Jangbu):
    """A node that runs under callgrind."""

    def command(self) -> list[str]:
        options = ["--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes", f"--vgdb-prefix={self.directory}/vgdb"]
        return ["valgrind", *options, f"--callgrind-out-file={self.directory}/profile", *super().command()]

    def control(self, *words: str) -> None:
        command = ["vgdb", f"--vgdb-prefix={self.directory}/vgdb", f"--pid={self.pid}", "--max-invoke-ms=0", *words]
        subprocess.run(command, check=True, capture_output=True, timeout=120)

    def count(self, work: Work, kept: Path | None = None) -> tuple[int, float]:
        """The instructions and seconds of `work`."""
        self.control("zero")
        began = time.monotonic()
        work()
        seconds = time.monotonic() - began
        self.control("dump")
        (profile,) = Path(self.directory).glob("profile.*")
        total = re.search(r"^totals: (\d+)$", profile.read_text(errors="replace"), re.M)
        if not total:
            raise RuntimeError("callgrind wrote no total")
        if kept:
            shutil.copy(profile, kept)
        profile.unlink()
        return int(total[1]), seconds


def system_calls(node: Jangbu, work: Work, kept: Path | None = None) -> tuple[int, float]:
    """The system calls of all threads during `work`, and its seconds."""
    summary = kept or Path(node.directory, "strace")
    command = ["strace", "-f", "-c", "-U", "calls,name", "-o", str(summary), "-p", str(node.pid)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as tracer:
        try:
            assert tracer.stderr
            if "attached" not in (line := tracer.stderr.readline()):
                raise RuntimeError(f"strace cannot attach to the node: {line.strip()}")
            began = time.monotonic()
            work()
            seconds = time.monotonic() - began
        finally:
            tracer.send_signal(signal.SIGINT)
            tracer.communicate()
    total = re.search(r"^ *(\d+) total$", summary.read_text(), re.M)
    return int(total[1]) if total else 0, seconds
