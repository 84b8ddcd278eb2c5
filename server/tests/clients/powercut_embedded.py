"""Power cuts under an embedded store: whatever a reader has seen is still there.

The program is the writer of `jangbu bench engine --workload recovery`. At each start it verifies every record, and then it prints
how many a reader can see while it appends. Only what it has printed before a cut counts.
"""

import os
import random
import subprocess
import time
from collections.abc import Sequence

from crash import report
from write_cache import CachedDisk

# Batch size and appends a second: through the journal, and through payload files.
LOADS = [("700", "3000"), ("40KiB", "200")]
# Every start reads the whole store, so each takes only this many cuts.
CUTS_PER_STORE = 10


def cut_once(disk: CachedDisk, command: Sequence[str], seen: int, is_early: bool) -> tuple[int, str | None]:
    """Starts the writer and cuts. Returns how many records have been seen, and what is wrong."""
    disk.mount()
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as writer:
        assert writer.stdout and writer.stderr
        try:
            if is_early:
                time.sleep(random.uniform(0, 0.5))
                return seen, None
            if not (first := writer.stdout.readline()):
                return seen, writer.stderr.read().strip()
            if int(first) < seen:
                return seen, f"{seen} records were seen, and {int(first)} are left"
            seen, end = int(first), time.monotonic() + random.uniform(0.05, 1)
            while time.monotonic() < end:
                if not (line := writer.stdout.readline()):
                    return seen, writer.stderr.read().strip()
                seen = int(line)
            return seen, None
        finally:
            disk.cut()
            writer.kill()
            writer.wait()
            disk.unmount()


def check(binary: str, launcher: Sequence[str], disk: CachedDisk, cuts: int) -> bool:
    """Returns whether it has failed."""
    seen = total = 0
    for made in range(cuts):
        store, number = divmod(made, CUTS_PER_STORE)
        batch, rate = LOADS[store % len(LOADS)]
        if number == 0:
            seen, total = 0, total + seen
        flags = ["--workload=recovery", "--partitions=4", f"--batch={batch}", f"--rate={rate}"]
        command = [*launcher, binary, "bench", "engine", "--child", *flags, os.path.join(disk.root, str(store))]
        seen, problem = cut_once(disk, command, seen, is_early=number % 4 == 2)
        if problem:
            return bool(report("acknowledged-records-of-an-embedded-store-survive", f"cut {made}: {problem}"))
    print(f"# {cuts} cuts, {total + seen} records seen, {disk.lost_sectors} sector writes lost")
    problem = None if total + seen else "nothing was appended"
    return bool(report("acknowledged-records-of-an-embedded-store-survive", problem))
