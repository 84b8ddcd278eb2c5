"""Benchmark the repair of one batch and the refill of an empty node.

Three nodes hold one partition of incompressible records. Needs disk space for all three, and `ss`.

repair: all bytes that the nodes exchange from the moment a batch is damaged on the leader until a consumer has read the
        whole partition and the cluster is healthy. Heartbeats and the scrub's messages are included.
refill: the partition's size over the time from the start of a node with an empty disk until the cluster is healthy.
"""

import argparse
import json
import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from brokers.cluster import ClusterSide
from brokers.jangbu import Jangbu
from brokers.launch import running
from generators import programs
from host.tools import progress
from reports.markdown import markdown
from reports.stats import Row

TOPIC, RECORD_BYTES, BATCH_BYTES, MB = "repaired", 10_000, 1_000_000, 1_000_000
# More than the header and padding between two batches.
DAMAGE_BYTES = 16 << 10


class Cluster(ClusterSide[Jangbu]):
    def __init__(self, options: argparse.Namespace, work: str) -> None:
        self.binary, self.records = options.jangbu, options.megabytes * MB // RECORD_BYTES
        self.rate = options.catch_up_mib << 20
        self.call = replace(programs.librdkafka(work), options=("idempotent=0",))
        super().__init__(Jangbu, "jangbu", f"{work}/cluster", self.binary, "--catch-up-rate", str(self.rate))

    def wait_healthy(self) -> None:
        end = time.monotonic() + 120 + 5 * self.records * RECORD_BYTES / self.rate
        command = [self.binary, "cluster", "health", "--brokers", self.address]
        while (health := subprocess.run(command, capture_output=True, text=True)).returncode:
            if time.monotonic() > end or self.ended():
                raise RuntimeError(f"the cluster does not become healthy: {health.stdout}{health.stderr}")
            time.sleep(0.2)

    def fill(self) -> None:
        """Ends with a restart, because a node repairs a batch from its cache if it can."""
        self.call("create", self, TOPIC, 1, 3)
        self.call("produce", self, TOPIC, 1, RECORD_BYTES, self.records, BATCH_BYTES)
        for node in self.nodes:
            self.wait_healthy()
            node.restart()
        self.wait_healthy()

    def leader(self) -> Jangbu:
        """Waits for the preferred leader, because any other is about to hand over to it."""
        end = time.monotonic() + 120
        command = [self.binary, "topic", "describe", TOPIC, "--brokers", self.address, "--json"]
        while True:
            (partition,) = json.loads(subprocess.check_output(command).splitlines()[-1])["partitions"]
            if partition["leader"] == partition["replicas"][0]:
                return self.node(partition["leader"])
            if time.monotonic() > end:
                raise RuntimeError(f"the preferred replica does not lead: {partition}")
            time.sleep(0.2)

    def repair(self) -> dict[str, float]:
        leader = self.leader()
        path = max(Path(leader.directory, "data/payloads").iterdir(), key=lambda each: each.stat().st_size)
        before = self.peer_traffic()
        with path.open("r+b") as file:
            os.pwrite(file.fileno(), bytes(DAMAGE_BYTES), path.stat().st_size // 2)
            os.fsync(file.fileno())
        self.call("consume", self, TOPIC, 1, self.records)
        self.wait_healthy()
        after = self.peer_traffic()
        if not leader.metric("jangbu_engine_corrupt_reads_total"):
            raise RuntimeError("the damaged batch was not read")
        if not before or before.keys() - after.keys():
            raise RuntimeError("a peer connection has closed, so its bytes cannot be counted")
        return {"repair_transferred_mb": (sum(after.values()) - sum(before.values())) / MB}

    def refill(self) -> dict[str, float]:
        node, size = self.leader(), self.records * RECORD_BYTES
        node.stop()
        shutil.rmtree(Path(node.directory, "data"))
        start = time.monotonic()
        node.start_until_ready()
        self.wait_healthy()
        seconds = time.monotonic() - start
        if node.used_bytes() < size:
            raise RuntimeError(f"the cluster is healthy, but {node.name} holds only {node.used_bytes()} bytes")
        rate = size / seconds
        return {"refill_seconds": seconds, "refill_mb_per_s": rate / MB, "refill_over_catch_up_rate": rate / self.rate}


def measure(options: argparse.Namespace, work: str) -> Row:
    with running(Cluster(options, work)) as cluster:
        cluster.wait_healthy()
        results = {"partition_mb": options.megabytes, "catch_up_mb_per_s": cluster.rate / MB}
        progress("fill")
        cluster.fill()
        for part in (cluster.repair, cluster.refill):
            progress(part.__name__)
            results |= part()
        return results


def report(results: Row) -> Iterator[str]:
    yield markdown(["Result"], ["Value"], ([name, f"{value:,.2f}"] for name, value in results.items()))
