"""Benchmark one node with what people run: many producers with default settings, keys, tailing consumers and a backlog.

The workloads are described in benches/RESULTS.md, and headline.py renders their results.
"""

from collections.abc import Iterator
from functools import partial

from brokers.sides import Side
from host import disk
from method.harness import Bench, Load
from workloads.suites.traffic import JAVA_KEYED, Traffic, Workload, step

PARTITIONS = 100
TAILED = "defaults=1 consumers=4"
FEW = Workload("tail-4", PARTITIONS, f"{TAILED} producers=4 rate=20000", is_json=False)
MANY = Workload("tail-50", PARTITIONS, f"{TAILED} producers=50 rate=20000", is_json=False)
# With keys, librdkafka sends about one request for each record.
KEYED = Workload("tail-keyed", PARTITIONS, f"{TAILED} producers=4 rate=5000 keys=100000", is_json=False)
LZ4 = Workload("tail-lz4", PARTITIONS, f"{TAILED} producers=4 rate=20000 client=compression.type=lz4")
EIGHT_SMALL = Workload("eight-1k", 48, "producers=8 batch=1024")
EIGHT_DEFAULT = Workload("eight-default", PARTITIONS, "producers=8 defaults=1")
BESIDE_DRAIN = Workload("drain", PARTITIONS, "defaults=1 producers=4 rate=20000", is_json=False)
# Times the duration of a workload: 2 GB by default.
BACKLOG_BYTES_PER_S = 500e6
# The producers beside a drain run for this many durations.
DRAIN_SHARE = 3
RETAINED_BYTES = 20 << 20  # in each partition
QUARTERS = 4


class Common(Traffic):
    part = "common"
    brokers = Bench.brokers

    def drain(self, side: Side) -> None:
        """One consumer reads a backlog from the disk while four producers write to another topic."""
        size = self.duration * BACKLOG_BYTES_PER_S
        disk.await_space(self.work, size)
        backlog, hot = self.new_topic(side, PARTITIONS), self.new_topic(side, PARTITIONS)
        self.call("traffic", side, backlog, PARTITIONS, f"bytes={size}", f"seconds={self.client_timeout_s / 2}")
        self.settle()
        side.cool()
        writer = self.start_client("traffic", side, hot, *self.arguments(side, BESIDE_DRAIN, DRAIN_SHARE))
        drained = self.replay(side, backlog, BESIDE_DRAIN, consumers=1)
        self.report("drain", side, {**self.answer(writer, side), "drain_s": drained["seconds"]})

    def loads(self) -> Iterator[Load]:
        for workload in (FEW, MANY, KEYED, LZ4):
            yield step(workload.name, partial(self.plain, workload, 1), FEW, KEYED)
        yield step(f"slow-{FEW.name}", partial(self.slow_disk, FEW), FEW)
        for workload in (EIGHT_DEFAULT, JAVA_KEYED, EIGHT_SMALL):
            yield step(workload.name, partial(self.full_speed, workload), workload)
        yield step("drain", self.drain, FEW)


class Retention(Common):
    """One long round, in which old records are deleted as fast as new ones arrive."""

    part = "retention"

    def at_limit(self, side: Side) -> None:
        seconds = self.options.retention_minutes * 60 / QUARTERS
        self.client_timeout_s += seconds
        configs = [f"config=retention.bytes={RETAINED_BYTES}", f"config=segment.bytes={RETAINED_BYTES // 4}"]
        topic = self.new_topic(side, PARTITIONS, *configs)
        options = [PARTITIONS, *FEW.options.split(), f"seconds={seconds}", f"pids={side.pids()}"]
        quarters = [self.call("traffic", side, topic, *options) for _ in range(QUARTERS)]
        self.report("retention", side, {**quarters[-1], "first_p99_ms": quarters[0]["p99_ms"]})

    def plan(self, sides: list[Side]) -> list[tuple[int, Load, Side]]:
        return [each for each in super().plan(sides) if each[0] == 0]

    def loads(self) -> Iterator[Load]:
        yield step("retention", self.at_limit, FEW)
