"""The faults of mixed.py, and one round of them.

Faults of one round overlap, and hit the same node unless they are cluster-wide, so a majority survives all but a total
power cut. Damage to stored data gets a round of its own and is repaired in it: damage that accumulated on several
nodes could destroy every copy of a record.
"""

import contextlib
import random
import signal
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from harness import Failed, wait_while

from cluster import direct, replicas
from cluster.device import HUNG
from cluster.load import Load
from cluster.network import both_ways
from cluster.rig import Rig, Server

# In the order in which overlapping faults begin.
OVERLAPPING = ["full", "slow-all", "slow", "hang", "partition", "pause", "kill", "power", "power-two", "power-all"]
DAMAGE = ["eio", "eio-start", "flip", "flip-wal", "wipe"]
NAMES = [*OVERLAPPING, "stop", *DAMAGE]
# Writes may wait while these last: a node with a full disk rejects them, and the others leave no majority.
BLOCKING = {"full", "power-two", "power-all"}
FLOOD, FLOOD_RECORDS, FLOOD_RECORD_BYTES = ("flood", 0), 24, 900_000


def plan(names: Sequence[str], rng: random.Random) -> Iterator[list[str]]:
    """The faults of each round. Every fault leads a round once before any does so again."""
    companions = [name for name in names if name in OVERLAPPING]
    while True:
        for name in rng.sample(names, len(names)):
            if name in OVERLAPPING:
                more = rng.choices(companions, k=rng.choice([0, 0, 0, 1, 1, 2]))
                yield sorted({name, *more}, key=OVERLAPPING.index)
            else:
                yield [name]


class Round:
    """Faults around one victim. Each registers its reversal in `undo`."""

    def __init__(self, rig: Rig, load: Load, rng: random.Random, note: Callable[[str], None]) -> None:
        self.rig, self.load, self.rng, self.note = rig, load, rng, note
        self.victim, self.undo = rng.choice(rig.nodes), contextlib.ExitStack()
        self.began = time.monotonic()
        self.may_be_down: set[Server] = set()

    def run(self, names: Sequence[str]) -> None:
        if names[0] not in OVERLAPPING:
            self.rig.settle()
        with self.undo:
            for name in names:
                self.load.rush(0.7)
                time.sleep(self.rng.uniform(0.2, 0.6))
                getattr(self, name.replace("-", "_"))()
            if not BLOCKING.intersection(names):
                self.load.progress()
            time.sleep(self.rng.uniform(0, 5))
        self.restart()
        self.load.progress(consumers=True)
        # Otherwise the next fault hits while replicas may still be catching up.
        if self.rng.random() < 0.7:
            self.rig.settle()

    def restart(self) -> None:
        down = [node for node in self.rng.sample(self.rig.nodes, 3) if node in self.may_be_down and not node.runs()]
        last_waits = self.rng.random() < 0.5
        for node in down:
            if len(down) > 1 and node is down[-1] and last_waits:
                self.load.progress()
            self.note(f"start {node}")
            self.rig.start([node])
        self.rig.wait_ready()

    def kill(self) -> None:
        self.note(f"kill {self.victim}")
        self.may_be_down.add(self.victim)
        self.rig.kill([self.victim])

    def stop(self) -> None:
        self.note(f"stop {self.victim} with SIGTERM")
        self.may_be_down.add(self.victim)
        self.victim.terminate()

    def pause(self) -> None:
        self.note(f"pause {self.victim}")
        self.victim.send(signal.SIGSTOP)
        self.undo.callback(self.victim.send, signal.SIGCONT)

    def partition(self) -> None:
        pairs = both_ways(self.victim.place.number, [node.place.number for node in self.rig.others(self.victim)])
        shapes = {"all": pairs, "outgoing": pairs[::2], "incoming": pairs[1::2], "one peer's": pairs[:2]}
        shape = self.rng.choice(list(shapes))
        self.note(f"drop {shape} peer traffic of {self.victim}")
        self.rig.network.cut(shapes[shape])
        self.undo.callback(self.rig.network.heal)

    def delay(self, nodes: Sequence[Server], delay_ms: int) -> None:
        self.note(f"syncs take {delay_ms} ms on {', '.join(map(str, nodes))}")
        for node in nodes:
            node.device.delay_syncs(delay_ms)
            self.undo.callback(node.device.delay_syncs, 0)

    def slow(self) -> None:
        self.delay([self.victim], self.rng.choice([200, 600, 3000]))

    def slow_all(self) -> None:
        self.delay(self.rig.nodes, self.rng.choice([100, 600, 1500]))

    def hang(self) -> None:
        self.note(f"syncs hang on {self.victim}")
        self.victim.device.delay_syncs(HUNG)
        self.undo.callback(self.victim.device.delay_syncs, 0)

    def full(self) -> None:
        """Fills the disk, and may send the node more than its ballast holds."""
        leader, device = self.rig.others(self.victim)[0], self.victim.device
        self.rig.create_topic(FLOOD[0], [leader], {"retention.ms": "1000"})
        replicas.move_leaders(self.rig, {FLOOD: leader})
        self.note(f"fill the disk of {self.victim}")
        self.may_be_down.add(self.victim)
        device.fill()
        self.undo.callback(self.make_room)
        for _ in range(self.rng.choice([0, FLOOD_RECORDS])):
            if self.victim.runs():
                with contextlib.suppress(OSError):
                    direct.produce(leader.kafka, FLOOD, self.rng.randbytes(FLOOD_RECORD_BYTES), 2)

    def make_room(self) -> None:
        """A node either resumes by itself or, if a write has failed, exits and is restarted."""
        victim = self.victim
        victim.device.make_room()
        if victim.runs():
            self.load.progress()
            wait_while(
                lambda: "neither" if victim.runs() and not victim.readiness()[0] else None, f"{victim} resumes or exits"
            )
        self.note(f"free the disk of {victim}, which {'still runs' if victim.runs() else 'is down'}")

    def cut_power(self, nodes: Sequence[Server]) -> None:
        """Some of the disks stop syncing shortly before, so that the nodes lose different amounts."""
        stalled = [node for node in nodes if self.rng.random() < 0.7 and node.runs()]
        self.note(f"cut the power of {', '.join(map(str, nodes))}; syncs stall on {[n.number for n in stalled]}")
        self.load.rush(1)
        for node in stalled:
            node.device.delay_syncs(HUNG)
        time.sleep(self.rng.uniform(0.05, 0.5))
        self.may_be_down.update(nodes)
        self.rig.cut_power(nodes)
        if len(nodes) > 1:
            # Responses that were under way reach the clients before the period at risk ends.
            time.sleep(1.5)
            self.load.risk(self.began)

    def power(self) -> None:
        self.cut_power([self.victim])

    def power_two(self) -> None:
        self.cut_power([self.victim, self.rng.choice(self.rig.others(self.victim))])

    def power_all(self) -> None:
        self.cut_power(self.rig.nodes)

    def reopen(self) -> None:
        """Restarts the victim, which moves its WAL into SST files and empties its caches."""
        self.kill()
        self.restart()
        self.rig.settle()

    def stored_byte(self, pattern: str) -> tuple[Path, int]:
        """A random byte of a random file, so that small files are hit too."""
        paths = [path for path in sorted(self.victim.data.glob(pattern)) if path.stat().st_size]
        if not paths:
            raise Failed(f"{self.victim} has no data in {pattern}")
        path = paths[int(self.rng.random() * len(paths))]
        # Damage to the filler behind the last WAL record would test nothing.
        size = len(path.read_bytes().rstrip(b"\xff")) if path.suffix == ".log" else path.stat().st_size
        return path, int(self.rng.random() * size)

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        """Keeps the victim from deleting the file that is being chosen."""
        self.victim.send(signal.SIGSTOP)
        time.sleep(0.1)
        try:
            yield
        finally:
            self.victim.send(signal.SIGCONT)

    def eio(self) -> None:
        # After a clean shutdown the node reads little at startup, so the audit's reads miss the block cache.
        self.stop()
        self.restart()
        self.rig.settle()
        self.note(f"the next sector that {self.victim} reads is bad")
        with self.victim.device.bad_next_sector():
            self.repair()
        self.note(f"{self.victim.device.reads_failed()} reads failed")

    def eio_start(self) -> None:
        self.reopen()
        with contextlib.ExitStack() as sector:
            with self.frozen():
                path, offset = self.stored_byte("store/*.sst")
                sector.enter_context(self.victim.device.bad_sector(path, offset))
            self.note(f"reads of byte {offset} of {path.name} fail on {self.victim}")
            self.kill()
            self.rig.start([self.victim])
            self.repair()
        self.note(f"{self.victim.device.reads_failed()} reads failed")

    def flip(self) -> None:
        # Early in a run, no batch may have been large enough for a payload file.
        has_payloads = any(path.stat().st_size for path in self.victim.data.glob("payloads/bucket-*"))
        self.flip_in("payloads/bucket-*" if self.rng.random() < 0.5 and has_payloads else "store/*.sst")

    def flip_wal(self) -> None:
        self.flip_in(self.rng.choice(["store/*.log", "store/*.log", "store/MANIFEST-*", "jangbu-watermark"]))

    def flip_in(self, pattern: str) -> None:
        self.reopen()
        with self.frozen():
            path, offset = self.stored_byte(pattern)
            with path.open("r+b") as file:
                file.seek(offset)
                byte = file.read(1)[0]
                file.seek(offset)
                file.write(bytes([byte ^ 1 << self.rng.randrange(8)]))
        self.note(f"flip a bit in byte {offset} of {path.name} on {self.victim}")
        time.sleep(self.rng.uniform(0, 4))
        self.kill()
        self.rig.start([self.victim])
        self.repair()
        # `verify` also reads a damaged file that no record needs any more.
        pending = "jangbu_repair_pending_buckets"
        self.rig.wait_while(lambda: pending if self.victim.metric(pending) else None, "damaged buckets are deleted")
        self.rig.kill([self.victim])
        if problem := self.victim.verify():
            raise Failed(f"{self.victim} is still damaged: {problem}")
        self.restart()

    def wipe(self) -> None:
        self.note(f"empty the disk of {self.victim}")
        self.rig.replace_disk(self.victim)
        self.repair()

    def repair(self) -> None:
        """Reads and scrubs every replica of the victim, which must heal without an operator."""
        # Damage that the node found at startup is repaired under load; an audit pauses the producers.
        self.rig.settle()
        self.note(f"audit: {self.load.audit()}")
        self.rig.scrub(self.victim)
        self.rig.wait_healthy(may_have_failing_disk=True)
