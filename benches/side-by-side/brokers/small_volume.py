"""A node that sizes its buckets for a small volume but stores any amount on the real disk, and its load.

The data directory is a tmpfs of the chosen size, and its folders `store` and `payloads` are bind mounts from the disk.
"""

import json
import os
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from sides import JangbuWithHttp, Side

MIB = 1 << 20
DELETE_RECORDS = 21
TIMEOUT_S = 300
OWN_MOUNTS = "JANGBU_BENCH_OWN_MOUNTS"


def enter_own_mounts() -> None:
    """Runs this program again in a mount namespace. Needs root or user namespaces."""
    if OWN_MOUNTS not in os.environ:
        command = ["unshare", "-rm" if os.getuid() else "-m", sys.executable, *sys.argv]
        os.execvpe("unshare", command, {**os.environ, OWN_MOUNTS: "1"})


class Node(JangbuWithHttp):
    def call(self, verb: str, *arguments: object) -> dict[str, float]:
        """Runs load.c, which is built in the parent of the node's directory."""
        command = [str(Path(self.directory).with_name("load")), verb, *map(str, [self.address, *arguments])]
        done = subprocess.run([*command, "idempotent=0"], capture_output=True, text=True, timeout=TIMEOUT_S)
        if done.returncode:
            raise RuntimeError(f"`{verb}` failed: {done.stderr.strip()[-500:]}")
        return dict(json.loads(done.stdout) or {})

    def get(self, path: str) -> str:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.http_port}{path}", timeout=TIMEOUT_S) as response:
            return str(response.read().decode())

    def metric(self, name: str) -> float:
        return sum(float(line.split()[-1]) for line in self.get("/metrics").splitlines() if line.startswith(f"{name} "))

    def start_until_ready(self) -> float:
        """Returns the seconds until every partition has a leader."""
        start = time.monotonic()
        self.start()
        while not self.ended() and time.monotonic() < start + TIMEOUT_S:
            try:
                self.get("/readyz")
                return time.monotonic() - start
            except OSError:
                time.sleep(0.01)
        raise RuntimeError(f"the node is not ready: {Path(self.directory, 'server.log').read_text()[-500:]}")

    def cpu(self) -> float:
        """Reads the clock of clock_getcpuclockid(3), because an idle node uses only a few ticks."""
        assert self.pid, "the node runs"
        return time.clock_gettime(~self.pid << 3 | 2)

    def used_bytes(self) -> int:
        return sum(size for path, size in Side.file_sizes(self).items() if "/store/" in path or "/payloads/" in path)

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

    def empty_partitions(self, topic: str, count: int) -> None:
        """DeleteRecords 1 up to the high watermark, for the first `count` partitions."""
        request = struct.pack(f">hhihih{len(topic)}si", DELETE_RECORDS, 1, 0, 0, 1, len(topic), topic.encode(), count)
        request += b"".join(struct.pack(">iq", index, -1) for index in range(count)) + struct.pack(">i", 60_000)
        with socket.create_connection(("127.0.0.1", self.port), TIMEOUT_S) as link, link.makefile("rb") as stream:
            link.sendall(struct.pack(">i", len(request)) + request)
            response = stream.read(int.from_bytes(stream.read(4)))
        codes = [code for _, _, code in struct.iter_unpack(">iqh", response[18 + len(topic) :])]
        if codes != [0] * count:
            raise RuntimeError(f"DeleteRecords returned the error codes {codes}")


@contextmanager
def running(binary: str, work: str, volume_mib: int, config: str = "") -> Iterator[Node]:
    with ExitStack() as cleanup:
        home = Path(cleanup.enter_context(tempfile.TemporaryDirectory(dir=work)))
        node, data = Node("jangbu", str(home), binary), home / "data"
        (home / "node.toml").write_text(config)
        node.extra = [*node.extra, "--config", str(home / "node.toml")]
        data.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={volume_mib}m", "tmpfs", data], check=True)
        cleanup.callback(subprocess.run, ["umount", "--lazy", str(data)])
        cleanup.callback(node.end)
        # A node initializes only an empty data directory.
        node.start_until_ready()
        node.stop()
        for name in ("store", "payloads"):
            (data / name).mkdir(exist_ok=True)
            shutil.move(data / name, home / name)
            (data / name).mkdir()
            subprocess.run(["mount", "--bind", home / name, data / name], check=True)
        node.start_until_ready()
        yield node
