"""A jangbu node that runs under callgrind, with a simulated cache."""

import subprocess
from pathlib import Path

from brokers.jangbu import Jangbu
from reports.profile import ALLOCATING

# The last level has the size of a core's own L2, because a virtual machine shares its L3 with other tenants.
CACHE = ["--cache-sim=yes", "--I1=32768,8,64", "--D1=32768,8,64", "--LL=1048576,16,64"]
CALLERS = 12  # of an allocation: enough to leave the standard library


class Counted(Jangbu):
    def command(self) -> list[str]:
        options = ["--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes", f"--vgdb-prefix={self.directory}/vgdb"]
        output = [f"--callgrind-out-file={self.directory}/profile", "--compress-strings=no", "--compress-pos=no"]
        callers = [f"--separate-callers{CALLERS}={function}" for function in ALLOCATING]
        return ["valgrind", *options, *CACHE, *output, *callers, *super().command()]

    def control(self, *words: str) -> None:
        command = ["vgdb", f"--vgdb-prefix={self.directory}/vgdb", f"--pid={self.pid}", "--max-invoke-ms=0", *words]
        subprocess.run(command, check=True, capture_output=True, timeout=120)

    def start_counting(self) -> None:
        self.control("instrumentation", "on")

    def profile(self) -> str:
        """What it has executed since `start_counting`."""
        self.control("dump")
        (path,) = Path(self.directory).glob("profile.*")
        return path.read_text(errors="replace")
