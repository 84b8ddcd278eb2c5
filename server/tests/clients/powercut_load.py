"""The load of powercut.py, which alternates between the engine's two ways of making a write durable."""

import os
import random
import subprocess
import time
from pathlib import Path

from crash import Writer

# Phase: the weights of small, compressible and large incompressible records.
PHASES = [(1, 0, 0), (0, 0, 1), (6, 1, 1), (1, 1, 0)]
PHASE_SECONDS = (0.02, 0.3)
LARGE_BYTES = (20_000, 150_000)
# Keeps the volume of 200 cuts within the test's file system.
BYTES_PER_SECOND = 8_000_000
# Substrings of the paths whose syncs `--skip-sync` removes.
SKIPPABLE = {"payloads": "/payloads/bucket-", "wal": ".log"}


class MixedWriter(Writer):
    """Sends phases of small records, which go through the WAL, of large ones, which go to payload files, and of both."""

    def run(self) -> None:
        noise = os.urandom(LARGE_BYTES[1])
        while not self.stopping.is_set():
            weights, end = random.choice(PHASES), time.monotonic() + random.uniform(*PHASE_SECONDS)
            while time.monotonic() < end:
                paddings = [b"." * 200, b"." * 5000, noise[: random.randint(*LARGE_BYTES)]]
                self.send(random.choices(paddings, weights)[0])
        if left := self.producer.flush(120):
            self.failed.append(f"{left} records were never acknowledged")

    def send(self, padding: bytes) -> None:
        partition = random.randrange(len(self.next))
        value = b"%012d" % self.next[partition] + padding
        try:
            self.producer.produce(self.topic, value, b"%d" % partition, partition, on_delivery=self.delivered)
            self.next[partition] += 1
        except BufferError:
            self.producer.poll(0.05)
        self.producer.poll(0)
        time.sleep(len(value) / BYTES_PER_SECOND)


def without_sync(kind: str, directory: str) -> list[str]:
    """A command prefix under which syncs of one kind of file do nothing."""
    library, source = Path(directory, "skip_sync.so"), Path(__file__).with_name("skip_sync.c")
    subprocess.run(["cc", "-std=c23", "-O1", "-Wall", "-shared", "-fPIC", source, "-o", library, "-ldl"], check=True)
    return ["env", f"LD_PRELOAD={library}", f"SKIP_SYNC={SKIPPABLE[kind]}"]
