"""A node that sizes its buckets for a small volume but stores any amount on the real disk.

The data directory is a tmpfs of the chosen size, and its folders `store` and `payloads` are bind mounts from the disk.
"""

import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from brokers.jangbu import Jangbu
from brokers.launch import running
from brokers.sides import TIMEOUT_S

MIB = 1 << 20
OWN_MOUNTS = "JANGBU_BENCH_OWN_MOUNTS"


def enter_own_mounts() -> None:
    """Runs this program again in a mount namespace. Needs root or user namespaces."""
    if OWN_MOUNTS not in os.environ:
        command = ["unshare", "-rm" if os.getuid() else "-m", sys.executable, *sys.argv]
        os.execvpe("unshare", command, {**os.environ, OWN_MOUNTS: "1"})


class Node(Jangbu):
    def settle(self, quiet_s: float) -> None:
        """Waits until the node has neither written nor freed a MiB for that long."""
        start = changed_at = time.monotonic()
        written, used = self.written_bytes(), self.used_bytes()
        while time.monotonic() < changed_at + quiet_s:
            time.sleep(0.1)
            if self.written_bytes() - written + abs(self.used_bytes() - used) > MIB:
                written, used, changed_at = self.written_bytes(), self.used_bytes(), time.monotonic()
            if changed_at > start + TIMEOUT_S:
                raise RuntimeError(f"reclamation did not finish in {TIMEOUT_S} s")


@contextmanager
def on_small_volume(binary: str, work: str, volume_mib: int, config: str = "") -> Iterator[Node]:
    with ExitStack() as cleanup:
        home = Path(cleanup.enter_context(tempfile.TemporaryDirectory(dir=work)))
        data = home / "data"
        (home / "node.toml").write_text(config)
        data.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={volume_mib}m", "tmpfs", data], check=True)
        cleanup.callback(subprocess.run, ["umount", "--lazy", str(data)])
        # A node initializes only an empty data directory.
        node = cleanup.enter_context(running(Node("jangbu", str(home), binary, "--config", str(home / "node.toml"))))
        node.stop()
        for name in ("store", "payloads"):
            (data / name).mkdir(exist_ok=True)
            shutil.move(data / name, home / name)
            (data / name).mkdir()
            subprocess.run(["mount", "--bind", home / name, data / name], check=True)
        node.start_until_ready()
        yield node
