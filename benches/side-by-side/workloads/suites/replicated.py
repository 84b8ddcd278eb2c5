#!/usr/bin/env python3
"""Benchmark the cost of three replicas: CPU for the workloads of traffic.py, memory per partition, and failover."""

import os
import shutil
import time
from collections.abc import Iterator
from functools import partial

from cluster import SIDES, Cluster, jangbu_cluster
from harness import Load, main
from sides import Side
from traffic import SMALL, TAIL, Traffic, step

PARTITIONS = 10_000


class Replicated(Traffic, Cluster):
    def memory(self, side: Side) -> None:
        """Runs on a new cluster, which holds no memory from other workloads."""
        directory = os.path.join(self.work, "memory")
        nodes = jangbu_cluster(directory, os.path.abspath(self.options.jangbu))
        try:
            nodes.start()
            start = time.monotonic()
            topic = self.new_topic(nodes, PARTITIONS)
            values = {"create_s": time.monotonic() - start}
            time.sleep(self.duration)
            values["rss_created_mb"] = nodes.rss_mb()
            # The Java client puts many partitions into one request, and librdkafka only one.
            batches = self.jvm.call("sweep", nodes, topic, 4 * self.duration)["records"] / PARTITIONS
            self.record("memory", side, {**values, "rss_written_mb": nodes.rss_mb(), "batches_each": batches})
        finally:
            self.topics.clear()
            nodes.end()
            shutil.rmtree(directory)

    def loads(self) -> Iterator[Load]:
        for workload in (SMALL, TAIL):
            yield step(workload.name, partial(self.plain, workload, 1), workload)
        yield Load("memory", self.memory, fits=lambda side: side.name == "jangbu", shapes=())
        yield step("gap-kill", partial(self.gap, fault="kill", seconds=5))


if __name__ == "__main__":
    main(__doc__, Replicated, SIDES)
