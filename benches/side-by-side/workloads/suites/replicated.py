"""Benchmark the cost of three replicas: CPU for the workloads of traffic.py, memory per partition, and failover."""

import os
import signal
import time
from collections.abc import Iterator
from functools import partial

from brokers.cluster import ClusterSide
from brokers.jangbu import Jangbu
from brokers.sides import Side
from method.harness import Load
from workloads.suites.common import FEW
from workloads.suites.traffic import SMALL, TAIL, Traffic, step

PARTITIONS = 10_000
STEP = 2000  # Kafka's controller refuses a topic of 10,000 partitions at once, and takes them in pieces
FAILOVER_RATE, FAILOVER_S = 200, 5


class Replicated(Traffic):
    part = "replicated"
    brokers = ("kafka", "jangbu")
    replicas = 3

    def create(self, side: Side, topic: str, partitions: int, *settings: str) -> None:
        """Retries, because a node that has just started takes a moment to be known to the others."""
        steps = [f"step={STEP}"] if partitions > STEP else []
        deadline = time.monotonic() + 30
        while True:
            try:
                return super().create(side, topic, partitions, *settings, *steps)
            except RuntimeError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.5)

    def gap(self, side: Side) -> None:
        """The longest time without an acknowledgement when the leader of the only partition is killed."""
        assert isinstance(side, ClusterSide)
        topic = self.warm_topic(side, 1)
        node = side.node(self.call("leader", side, topic)["leader"])
        load = self.start_client("latency", side, topic, 1, 1024, FAILOVER_RATE * FAILOVER_S, FAILOVER_RATE)
        time.sleep(4)
        os.kill(node.pid, signal.SIGKILL)
        values = self.answer(load)
        while os.path.exists(f"/proc/{node.pid}") and not node.ended():
            time.sleep(0.05)
        node.start()
        time.sleep(5)
        self.record("leader gone by kill, 200/s", side, {"longest_gap_s": values["longest_gap_ms"] / 1e3})
        self.call("delete", side, topic)

    def plan(self, sides: list[Side]) -> list[tuple[int, Load, Side]]:
        """Failovers come after all rounds, because a restarted JVM is cold again."""
        return sorted(super().plan(sides), key=lambda each: each[1].name == "gap-kill")

    def memory(self, side: Side) -> None:
        """Runs on a new cluster, which holds no memory from other workloads."""
        with self.temporary(ClusterSide(Jangbu, "jangbu", f"{self.work}/memory", self.options.jangbu)) as nodes:
            start = time.monotonic()
            topic = self.new_topic(nodes, PARTITIONS)
            values = {"create_s": time.monotonic() - start}
            time.sleep(self.duration)
            values["rss_created_mb"] = nodes.rss_mb()
            # The Java client puts many partitions into one request, and librdkafka only one.
            batches = self.jvm.call("sweep", nodes, topic, 4 * self.duration)["records"] / PARTITIONS
            self.record("memory", side, {**values, "rss_written_mb": nodes.rss_mb(), "batches_each": batches})

    def loads(self) -> Iterator[Load]:
        for workload in (SMALL, TAIL, FEW):
            yield step(workload.name, partial(self.plain, workload, 1), workload)
        yield Load("memory", self.memory, fits=lambda side: side.name == "jangbu")
        yield step("gap-kill", self.gap)
