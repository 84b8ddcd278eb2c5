"""Power cuts during hole punching, relocation and erasure: for powercut.py, which holds the node, its disk and the wire.

Each round writes drawn topics, deletes much of one, and cuts while the node reclaims the space. The store is then
verified, and every partition is compared with the model of the disk space test.
"""

import collections
import os
import random
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster.history import conclude
from harness import PATIENCE_SECONDS, Failed
from space.batches import Shape
from space.client import Client
from space.workload import Workload

# Buckets are a fraction of the disk, so a small one closes several in each round.
DISK_SIZE, CAPACITY_BYTES = "192M", 32 << 20
RECLAIMED, RELOCATED = "jangbu_disk_reclaimed_bytes_total", "jangbu_disk_relocated_bytes_total"
ERASED = "jangbu_disk_erased_before_timestamp_seconds"
# Extra cuts after which a run fails if one of the three has never advanced.
EXTRA_CUTS_MAX = 20
TRIGGER_SECONDS, TRIGGER_BYTES = 3, 256 << 10


class Rounds:
    def __init__(self, rig, options, seed: int) -> None:
        self.rig, self.options, self.draw = rig, options, random.Random(seed)
        self.client = Client({1: rig.address}, rig.node.check_running, PATIENCE_SECONDS)
        self.load = Workload(self.client, self.draw, CAPACITY_BYTES, lambda text: print(text, file=sys.stderr))
        self.config = Path(rig.disk.home, "node.toml")
        rig.node.flags += ["--config", str(self.config)]
        self.cuts, self.started_at = 0, 0.0
        # The rounds in which each metric advanced.
        self.active: collections.Counter[str] = collections.Counter()

    def start(self) -> None:
        deadline_ms = self.draw.choice([1000, 2000, 604_800_000])
        self.config.write_text(f"retention_check_ms = 100\nerase_deadline_ms = {deadline_ms}\n")
        self.started_at = time.time()
        self.rig.node.start_listening()

    def note_activity(self) -> None:
        lines = self.rig.node.get("/metrics", timeout=60).splitlines()
        values = dict(line.rpartition(" ")[::2] for line in lines)
        floors = {RECLAIMED: 0, RELOCATED: 0, ERASED: self.started_at}
        self.active.update(name for name, floor in floors.items() if float(values[name]) > floor)

    def await_reclamation(self) -> None:
        """Returns shortly after space is freed or a copy takes some. The metrics would only show a finished pass."""
        root, end = self.rig.disk.root, time.monotonic() + TRIGGER_SECONDS
        for _ in range(self.draw.randint(1, 4)):
            before = shutil.disk_usage(root).used
            while abs(shutil.disk_usage(root).used - before) < TRIGGER_BYTES and time.monotonic() < end:
                time.sleep(0.001)
        time.sleep(self.draw.choice([0, 0.01, 0.1]) * self.draw.random())

    def commit_journal(self) -> None:
        """Makes punched holes and unlinks durable, as any other program's fsync would, but not the node's WAL."""
        with open(f"{self.rig.disk.root}/bystander", "ab", buffering=0) as file:
            file.write(b".")
            os.fsync(file.fileno())

    def cut(self) -> None:
        """Half of the cuts have no concurrent writes, whose syncs would hide a missing one."""
        topic = self.load.create("trickle", Shape(2000), {})
        stopping, draw = threading.Event(), random.Random(self.draw.random())

        def trickle() -> None:
            while not stopping.wait(0.01):
                self.client.offer(self.client.draw_request(draw, [topic]))

        self.note_activity()
        self.load.shrink(self.load.largest())
        with ThreadPoolExecutor() as pool:
            writers = [pool.submit(trickle) for _ in range(self.draw.randrange(2))]
            try:
                self.await_reclamation()
                self.rig.node.check_running()
                if self.draw.random() < 0.7:
                    self.commit_journal()
                self.cuts += self.rig.cut_somehow(self.cuts)
            finally:
                stopping.set()
        for writer in writers:
            writer.result()

    def round(self) -> None:
        # Needles are not searched for here, and would add up over a long run.
        self.client.origins.clear()
        self.load.write()
        self.load.reconfigure()
        self.load.make_room(CAPACITY_BYTES / 2)
        self.client.write(self.draw, self.load.create_pair(), CAPACITY_BYTES / 2)
        self.cut()
        if problem := self.rig.node.verify():
            raise Failed(problem)
        self.start()
        for log in self.client.logs():
            self.client.read(log)

    def run(self) -> None:
        self.rig.disk.mount()
        self.start()
        self.client.configure_brokers({"log.cleaner.backoff.ms": "100"})
        end = time.monotonic() + 60 * self.options.minutes
        while self.cuts < self.options.cuts or time.monotonic() < end:
            self.round()
        while idle := {RECLAIMED, RELOCATED, ERASED} - self.active.keys():
            if self.cuts > self.options.cuts + EXTRA_CUTS_MAX:
                raise Failed(f"{idle} never advanced, so the cuts prove nothing")
            self.round()
        print(f"# {self.cuts} cuts; rounds in which a metric advanced: {dict(self.active)}")


def check(rig, options) -> bool:
    """Whether something was wrong."""
    rounds, advice = Rounds(rig, options, options.seed), f"(replay with --reclaim --seed {options.seed})"
    if conclude("power-cuts-during-reclamation-lose-nothing", rounds.run, advice):
        return False
    if rig.node.process:
        rig.node.kill()
        kept = tempfile.mkdtemp(prefix="jangbu-powercut-")
        subprocess.run(["cp", "-a", f"{rig.disk.root}/data", kept])
        print(f"# the data directory is in {kept}")
    return True
