#!/usr/bin/env python3
"""Measures self-repair on three nodes that hold one partition of incompressible records. Needs disk space for all three.

repair: all bytes that the nodes exchange from the moment a batch is damaged on the leader until a consumer has read the
        whole partition and the cluster is healthy. Heartbeats and the scrub's messages are included.
refill: the partition's size over the time from the start of a node with an empty disk until the cluster is healthy.

Examples:
  benches/side-by-side/repair_bench.py target/release/jangbu
  benches/side-by-side/repair_bench.py target/release/jangbu --megabytes 500 --catch-up-mib 32 --json
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from command_line import arguments, or_exit, progress
from harness import build_load
from sides import free_port  # type: ignore[attr-defined]
from space_bench import positive
from space_node import MIB, Node

TOPIC, RECORD_BYTES, BATCH_BYTES, MB = "repaired", 10_000, 1_000_000, 1_000_000
# More than the header and padding between two batches.
DAMAGE_BYTES = 16 << 10


class Cluster:
    def __init__(self, options: argparse.Namespace, work: str, cleanup: ExitStack) -> None:
        self.binary, self.records = options.jangbu, options.megabytes * MB // RECORD_BYTES
        self.rate = options.catch_up_mib * MIB
        self.peers = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        self.nodes = [Node(f"node {number}", f"{work}/node{number}", self.binary) for number in range(3)]
        members = ",".join(f"{number}@{peer}" for number, peer in enumerate(self.peers))
        for number, node in enumerate(self.nodes):
            node.extra = [*node.extra, "--node", str(number), "--cluster", members, "--catch-up-rate", str(self.rate)]
            cleanup.callback(node.end)
            node.start()
        self.wait_healthy()

    def wait_healthy(self) -> None:
        end = time.monotonic() + 120 + 5 * self.records * RECORD_BYTES / self.rate
        command = [self.binary, "cluster", "health", "--brokers", ",".join(str(node.address) for node in self.nodes)]
        while (health := subprocess.run(command, capture_output=True, text=True)).returncode:
            if time.monotonic() > end or any(node.ended() for node in self.nodes):
                raise RuntimeError(f"the cluster does not become healthy: {health.stdout}{health.stderr}")
            time.sleep(0.2)

    def fill(self) -> None:
        """Ends with a restart, because a node repairs a batch from its cache if it can."""
        self.nodes[0].call("create", TOPIC, 1, 3)
        self.nodes[0].call("produce", TOPIC, 1, RECORD_BYTES, self.records, BATCH_BYTES)
        for node in self.nodes:
            self.wait_healthy()
            node.stop()
            node.start_until_ready()
        self.wait_healthy()

    def leader(self) -> Node:
        return self.nodes[int(self.nodes[0].call("leader", TOPIC)["leader"])]

    def peer_traffic(self) -> dict[str, int]:
        """The bytes received at each end of each peer connection, as the kernel counts them."""
        ends = " or ".join(f"src {peer} or dst {peer}" for peer in self.peers)
        listing = subprocess.check_output(["ss", "-tinHO", "state", "established", ends], text=True)
        return {
            pair: int(size)
            for pair, size in re.findall(
                r"^\d+ +\d+ +(\S+ +\S+).*bytes_received:(\d+)", re.sub(" +", " ", listing), re.M
            )
        }

    def repair(self) -> dict[str, float]:
        leader = self.leader()
        path = max(Path(leader.directory, "data/payloads").iterdir(), key=lambda each: each.stat().st_size)
        before = self.peer_traffic()
        with path.open("r+b") as file:
            os.pwrite(file.fileno(), bytes(DAMAGE_BYTES), path.stat().st_size // 2)
            os.fsync(file.fileno())
        leader.call("consume", TOPIC, 1, self.records)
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


def measure(options: argparse.Namespace) -> dict[str, float]:
    with ExitStack() as cleanup:
        work = cleanup.enter_context(tempfile.TemporaryDirectory(dir=options.data, prefix="repair-"))
        build_load(f"{work}/load")
        cluster = Cluster(options, work, cleanup)
        results = {"partition_mb": options.megabytes, "catch_up_mb_per_s": cluster.rate / MB}
        progress("fill")
        cluster.fill()
        for part in (cluster.repair, cluster.refill):
            progress(part.__name__)
            results |= part()
        return results


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--megabytes", type=positive, default=5000, help="the partition's size (default: %(default)s)")
    parser.add_argument("--catch-up-mib", type=positive, default=64, help="MiB per second (default: %(default)s)")


def main() -> None:
    options = arguments(__doc__, add_options)
    if options.smoke:
        options.megabytes = 20
    results = or_exit(lambda: measure(options))
    print(
        json.dumps(results) if options.json else "\n".join(f"{name:26}{each:10,.2f}" for name, each in results.items())
    )
    if options.smoke:
        print("ok the repair benchmark runs")


if __name__ == "__main__":
    main()
