"""Benchmark the cost of three replicas: CPU for the workloads of traffic.py, memory per partition, and failover."""

import time
from collections.abc import Iterator
from functools import partial

from brokers.cluster import ClusterSide
from brokers.jangbu import Jangbu
from brokers.sides import Side
from method.harness import Load
from workloads.suites.cluster import Cluster
from workloads.suites.traffic import SMALL, TAIL, Traffic, step

PARTITIONS = 10_000


class Replicated(Traffic, Cluster):
    part = "replicated"
    brokers = Cluster.brokers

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
        for workload in (SMALL, TAIL):
            yield step(workload.name, partial(self.plain, workload, 1), workload)
        yield Load("memory", self.memory, fits=lambda side: side.name == "jangbu", shapes=())
        yield step("gap-kill", partial(self.gap, fault="kill", seconds=5))
