#!/usr/bin/env python3
"""Grows a loaded cluster from three brokers to six and shrinks it to four, while kcat produces to every topic.

It fails if a broker's bytes end more than 15 % from the mean, or if a producer reports an error or loses a record.
"""

import argparse
import base64
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import Cluster, loopback_nodes, wait_until

# The partitions of each topic, and its share of the bytes in percent.
TOPICS = {"clicks": (24, 60.0), "orders": (6, 22.0), "payments": (3, 9.0), "audit": (1, 4.0), "metrics": (12, 4.0)}
TOPICS |= {f"small-{number}": (2, 0.1) for number in range(10)}
RECORD_BYTES = 3000
IMBALANCE_PERCENT_MAX = 15
LIVE = "live"


@dataclass
class Site:
    binary: str
    brokers: str

    def run(self, *arguments: str) -> Any:
        command = [self.binary, *arguments, "--json", "--brokers", self.brokers]
        return json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout.splitlines()[-1])

    def kcat(self, *arguments: str) -> list[str]:
        return ["kcat", "-b", self.brokers, *arguments]

    def producer(self, topic: str) -> subprocess.Popen[bytes]:
        command = self.kcat("-P", "-t", topic, "-K", ":", "-X", "enable.idempotence=true")
        return subprocess.Popen(command, stdin=subprocess.PIPE)

    def sizes(self) -> dict[int, int]:
        return {broker["id"]: broker["bytes"] for broker in self.run("cluster", "status")["brokers"]}


def load(site: Site, mebibytes: int) -> None:
    for topic, (partitions, percent) in TOPICS.items():
        site.run("topic", "create", topic, "--partitions", str(partitions))
        with site.producer(topic) as producer:
            assert producer.stdin
            for key in range(int(mebibytes * 2**20 * percent / 100 / RECORD_BYTES)):
                producer.stdin.write(b"%d:%s\n" % (key, base64.b64encode(os.urandom(RECORD_BYTES * 3 // 4))))
        assert producer.returncode == 0
    site.run("group", "reset", "billing", "--topic", "orders", "--to-earliest")


def trickle(producers: list[subprocess.Popen[bytes]], stop: threading.Event, sent: list[int]) -> None:
    while not stop.wait(0.05):
        for producer in producers:
            assert producer.stdin
            producer.stdin.write(f"{len(sent)}:{LIVE}\n".encode())
            producer.stdin.flush()
        sent.append(len(sent))


def step(site: Site, command: list[str], remaining: range) -> dict[str, Any]:
    """The minimum is what the brokers below the final mean lack."""
    before, began = site.sizes(), time.monotonic()
    moved = site.run("cluster", *command)["moved_bytes"]
    seconds = time.monotonic() - began
    wait_until(lambda: None not in site.sizes().values(), "the sizes")
    after = [site.sizes()[broker] for broker in remaining]
    mean = sum(after) / len(after)
    return {
        "command": " ".join(command),
        "seconds": round(seconds),
        "mebibytes": [round(size / 2**20) for size in after],
        "imbalance_percent": round(max(abs(size / mean - 1) for size in after) * 100, 1),
        "moved_mebibytes": round(moved / 2**20),
        "minimum_mebibytes": round(sum(max(0, mean - before[broker]) for broker in remaining) / 2**20),
    }


def measure(binary: str, home: Path, mebibytes: int) -> list[dict[str, Any]]:
    nodes = loopback_nodes(binary, home, 6)
    cluster, stop, sent = Cluster(nodes[:3]), threading.Event(), list[int]()
    producers: list[subprocess.Popen[bytes]] = []
    try:
        cluster.start()
        cluster.wait_ready()
        site = Site(binary, ",".join(node.kafka for node in nodes[:3]))
        load(site, mebibytes)
        producers += [site.producer(topic) for topic in TOPICS]
        thread = threading.Thread(target=trickle, args=(producers, stop, sent))
        thread.start()
        for node in nodes[3:]:
            node.members, node.joins = "", nodes[0].peer
            node.start()
            cluster.wait_ready([node])
        wait_until(lambda: len(site.sizes()) == len(nodes), "six brokers")
        steps = [step(site, ["add", "4", "5", "6"], range(1, 7)), step(site, ["drain", "5", "6"], range(1, 5))]
        stop.set()
        thread.join()
        for topic, producer in zip(TOPICS, producers, strict=True):
            producer.communicate()
            assert producer.returncode == 0, f"the producer of {topic} has reported an error"
            sizes = subprocess.check_output(site.kcat("-C", "-q", "-e", "-t", topic, "-f", "%S\\n"), text=True)
            assert sizes.split().count(str(len(LIVE))) == len(sent), f"{topic} has lost or repeated records"
        return steps
    finally:
        stop.set()
        for producer in producers:
            producer.kill()
        cluster.kill(nodes)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, epilog="example: scale_out.py target/release/jangbu")
    parser.add_argument("jangbu", help="the binary")
    parser.add_argument("--mebibytes", type=int, default=1024, help="the records of all topics, before replication")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="jangbu-scale-out-") as home:
        steps = measure(os.path.abspath(arguments.jangbu), Path(home), arguments.mebibytes)
    print(*map(json.dumps, steps), sep="\n")
    sys.exit(any(one["imbalance_percent"] > IMBALANCE_PERCENT_MAX for one in steps))


if __name__ == "__main__":
    main()
