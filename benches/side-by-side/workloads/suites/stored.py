"""Benchmark how jangbu's start time, memory and produce latency depend on the amount of stored data.

One node is filled to 4, 12, 24 and 40 GB and measured at each size. A scale below 0.2 reduces the sizes. See README.md.
"""

import functools
import statistics
import time
from collections.abc import Iterator

from brokers.jangbu import Jangbu
from brokers.sides import Side
from host import disk
from method.harness import DEFAULT_BATCH, Bench, Load
from workloads.suites.node import TAIL_RATE

GIGABYTES = (4, 12, 24, 40)
FULL_SIZE_SCALE = 0.2
PARTITIONS = 100
RECORD = 1024
RESTARTS = 3


class Stored(Bench):
    part = "stored"
    brokers = ("jangbu",)
    topic = ""
    records = 0

    def fill(self, side: Side, load: str, gigabytes: float) -> None:
        if not self.topic:
            self.topic = self.warm_topic(side, PARTITIONS)
            self.keep(self.topic)
        count = int(gigabytes * 1e9 / RECORD) - self.records
        disk.await_space(self.work, count * RECORD)
        arguments = (self.topic, PARTITIONS, RECORD, count, DEFAULT_BATCH, "idempotent=0")
        self.measure(f"produce up to {load}", side, 1, lambda: self.call("produce", side, *arguments), writes=True)
        self.records += count

    def start_time(self, side: Jangbu) -> float:
        """Seconds from starting the process, after a clean shutdown, until every partition has a leader."""
        side.stop()
        since = time.time()
        side.start()
        return float(self.call("ready", side, self.topic, PARTITIONS, since)["metadata_s"])

    def measure_at(self, gigabytes: float, side: Side) -> None:
        assert isinstance(side, Jangbu)
        load = f"{gigabytes:g} GB stored"
        self.fill(side, load, gigabytes)
        start_s = statistics.median(self.start_time(side) for _ in range(RESTARTS))
        arguments = (self.warm_topic(side, 1), 1, RECORD, int(TAIL_RATE * self.options.seconds), TAIL_RATE)
        self.measure(load, side, None, lambda: {**self.call("latency", side, *arguments), "start_s": start_s})

    def loads(self) -> Iterator[Load]:
        factor = min(1, self.options.scale / FULL_SIZE_SCALE)
        for gigabytes in GIGABYTES:
            # One round, because the node only grows.
            yield Load(f"stored-{gigabytes}", functools.partial(self.measure_at, gigabytes * factor), rounds=1)
