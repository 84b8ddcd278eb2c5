"""Benchmark what a broker can take and replay, with a client that leaves it the CPUs. Neither broker compresses.

The workloads are described in docs/benchmarks.md and benches/RESULTS.md, and headline.py renders their results.
"""

from collections.abc import Iterator
from functools import partial

from brokers.jangbu import UNCOMPRESSED, Jangbu
from brokers.sides import Side
from generators import programs
from generators.shapes import KEYED, LARGE, MEDIUM, SMALL, Shape
from host import disk
from method.harness import MAX_BYTES_PER_S, Bench, Load
from reports.stats import Row
from workloads.suites.replicated import Replicated
from workloads.suites.traffic import Traffic, Workload

SHAPES = {shape.name: shape for shape in (KEYED, SMALL, MEDIUM, LARGE)}
REPLAYED = (KEYED, MEDIUM)
BACKLOG_BYTES, SMOKE_BACKLOG_BYTES = 500e6, 20e6
# With a sync for each batch, Kafka would take minutes to store a backlog.
NO_FSYNC = {"flush.messages": str(2**63 - 1)}
COLD = "cold-"


def workload_of(shape: Shape, is_replayed: bool = False) -> Workload:
    return Workload(shape.name, shape.partitions, is_replayed=is_replayed)


class Capacity(Traffic):
    part = "capacity"
    brokers = Bench.brokers

    def prepare(self, sides: list[Side]) -> None:
        super().prepare(sides)
        self.client = programs.capacity(self.work)

    def write(self, side: Side, shape: Shape, seconds: float, size: float, syncs: bool = True) -> tuple[str, Row]:
        """Produces to a new topic until either limit is reached, and returns the topic and the result."""
        configs = UNCOMPRESSED if side.name == "jangbu" else {} if syncs else NO_FSYNC
        topic = self.new_topic(side, shape.partitions, *(f"config={name}={value}" for name, value in configs.items()))
        disk.await_space(self.work, size * self.replicas)
        self.settle()
        limits = [f"seconds={seconds}", f"bytes={size}", f"pids={side.pids()}"]
        return topic, self.client("produce", side, topic, *shape.options(self.payload), *limits)

    def produce(self, side: Side, workload: Workload, share: float, rate: int = 0) -> tuple[str, Row]:
        seconds = self.duration * share
        return self.write(side, SHAPES[workload.name], seconds, seconds * MAX_BYTES_PER_S / self.replicas)

    def read_back(self, side: Side, topic: str, workload: Workload, produced: Row) -> Row:
        """The client counts the bytes of batches, but a rate is of values."""
        result = self.client("consume", side, topic, f"pids={side.pids()}")
        if result["records"] < produced["records"]:
            raise RuntimeError(f"{produced['records']} records were acknowledged, but {result['records']} were read")
        size = result["records"] * produced["bytes"] / produced["records"]
        return {**result, "bytes": size, "mb_per_s": size / result["seconds"] / 1e6}

    def replay_backlog(self, name: str, shape: Shape, side: Side) -> None:
        size = SMOKE_BACKLOG_BYTES if self.options.smoke else BACKLOG_BYTES
        topic, produced = self.write(side, shape, self.client_timeout_s, size, syncs=False)
        self.settle()
        if name.startswith(COLD):
            if isinstance(side, Jangbu):
                side.restart()  # empties its own caches; Kafka has only the page cache
            side.cool()
        before = side.read_bytes()
        result = self.read_back(side, topic, workload_of(shape), produced)
        self.report(name, side, {**result, "read_per_byte": (side.read_bytes() - before) / result["bytes"]})

    def plan(self, sides: list[Side]) -> list[tuple[int, Load, Side]]:
        """Cold replays come after all rounds, so that the other workloads share one warm process."""
        return sorted(super().plan(sides), key=lambda each: each[1].name.startswith(COLD))

    def produce_load(self, shape: Shape, is_replayed: bool = False) -> Load:
        workload = workload_of(shape, is_replayed)
        return Load(shape.name, partial(self.plain, workload, 1), shapes=(workload,))

    def loads(self) -> Iterator[Load]:
        for shape in SHAPES.values():
            yield self.produce_load(shape, shape in REPLAYED)
        for prefix in ("replay-", COLD):
            for shape in REPLAYED:
                name = prefix + shape.name
                yield Load(name, partial(self.replay_backlog, name, shape), shapes=(workload_of(shape, True),))


class ReplicatedCapacity(Capacity, Replicated):
    part = "capacity-replicated"

    def loads(self) -> Iterator[Load]:
        return map(self.produce_load, SHAPES.values())
