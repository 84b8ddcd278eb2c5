#!/usr/bin/env python3
"""A rolling upgrade under load, as docs/guides/upgrade.md describes it, loses, duplicates and reorders nothing.

Three nodes of the previous release are replaced one by one with the version held, rolled back, and upgraded for good.
After each step, topics and configs are changed through each node and a consumer group commits. Needs root.

Example:
  cluster.sh target/release/jangbu upgrade --released "$(scripts/build-released)"
"""

import argparse
import itertools
import json
import os
import random
import shutil
import subprocess
import sys
import time

from cluster import direct, replicas
from cluster.history import History, conclude
from cluster.ledger import Ledger, Observed, Record
from cluster.load import STRICT, Load
from cluster.rig import SMALL_MEMORY, Rig, Server, open_rig
from harness import PATIENCE_SECONDS, Failed, wait_while

VERSION_METRIC = "jangbu_metadata_version"
RELEASED_VERSION, NEW_VERSION = 13, 14
# How long an old binary is watched for taking part. An accepted one is ready within a few seconds.
REFUSAL_SECONDS = 20


class Upgrade:
    def __init__(self, rig: Rig, released: str) -> None:
        self.rig, self.released, self.note = rig, released, History().note
        for node in rig.nodes:
            node.binary = released
        rig.start()
        rig.settle()
        # The one node that holds the version for all, whichever is the controller.
        self.holder: Server | None = None
        self.load, self.serial = Load(rig), itertools.count(1)
        # The topics created along the way, and the `retention.ms` that each topic must have.
        self.ledgers: dict[direct.Partition, Ledger] = {}
        self.retention: dict[str, str] = {}

    def through(self, node: Server, *arguments: str) -> str:
        """Runs a command with the node's own binary, and with the node as the only bootstrap broker."""
        done = subprocess.run([node.binary, *arguments, "--brokers", node.kafka], capture_output=True, text=True)
        if done.returncode:
            raise Failed(f"`jangbu {' '.join(arguments)}` through {node}: {done.stderr}")
        return done.stdout

    def write_once(self, partition: direct.Partition) -> None:
        ledger = self.ledgers[partition] = Ledger()

        def unwritten() -> str | None:
            for node in self.rig.nodes:
                number, ledger.sent = ledger.sent, ledger.sent + 1
                if (offset := direct.produce(node.kafka, partition, replicas.value_of(number))) is not None:
                    ledger.acknowledged.append(Observed(Record(offset, number), time.monotonic()))
                    return None
            return "no node acknowledges"

        wait_while(unwritten, f"{partition} takes a record")

    def wrong_config(self) -> str | None:
        for node, (topic, value) in itertools.product(self.rig.nodes, self.retention.items()):
            if (found := direct.topic_config(node.kafka, topic, "retention.ms")) != value:
                return f"{node} has retention.ms={found} for {topic}, not {value}"
        return None

    def administer(self) -> None:
        """Creates, changes and deletes topics through each node, and checks that all nodes know all changes so far."""
        for node in self.rig.nodes:
            serial = next(self.serial)
            topic, retention = f"created-{serial}", str(86_400_000 + serial)
            for name in (topic, f"deleted-{serial}"):
                self.through(node, "topic", "create", name)
            self.through(node, "topic", "delete", f"deleted-{serial}")
            for name in (topic, STRICT):
                self.through(node, "config", "set", "topic", name, f"retention.ms={retention}")
                self.retention[name] = retention
            self.write_once((topic, 0))
        wait_while(self.wrong_config, "all nodes have the configs")
        self.load.progress(consumers=True)

    def wrong_version(self, expected: int) -> str | None:
        found = {str(node): node.metric(VERSION_METRIC) for node in self.rig.running()}
        return f"{VERSION_METRIC} is {found}, not {expected}" if set(found.values()) - {expected} else None

    def check_http(self) -> None:
        """Each node relays requests of the HTTP API to the others, whatever their release."""
        for node in self.rig.nodes:
            page = json.loads(node.get("/api/v1/brokers"))
            if page["total"] != len(self.rig.nodes) or "older release" in str(page.get("warnings")):
                raise Failed(f"{node} lists the brokers as {page}")

    def wait_healthy(self, *options: str) -> None:
        self.rig.run("cluster", "health", *options, "--wait", f"{PATIENCE_SECONDS}s")

    def check_cannot_stop(self, node: Server) -> None:
        if not self.rig.command("cluster", "health", "--can-stop", str(node.number)).returncode:
            raise Failed(f"`jangbu cluster health --can-stop` allows stopping {node} while another node is down")

    def check_cannot_finalize(self) -> None:
        if "older release" not in (done := self.rig.command("cluster", "finalize")).stderr:
            raise Failed(f"finalizing is not refused while versions are mixed: {done}")

    def set_binary(self, node: Server, binary: str) -> None:
        is_holding = node is self.holder and binary == self.rig.binary
        node.binary, node.flags = binary, [*SMALL_MEMORY, *["--hold-version"] * is_holding]

    def install(self, node: Server, binary: str) -> None:
        self.note(f"{'roll back' if binary == self.released else 'upgrade'} {node}")
        self.wait_healthy("--can-stop", str(node.number))
        self.load.rush(3)
        node.terminate()
        self.load.progress(consumers=True)
        self.check_cannot_stop(self.rig.others(node)[0])
        self.set_binary(node, binary)
        self.rig.start([node])
        self.wait_healthy()
        self.rig.settle()
        self.administer()

    def audit(self) -> None:
        replicas.audit(self.rig, self.ledgers)
        self.note(f"audit: {self.load.audit()}")

    def check_refused(self, node: Server) -> None:
        """Starts the old binary, which must exit or stay unready while the others go on."""
        self.set_binary(node, self.released)
        end = time.monotonic() + REFUSAL_SECONDS
        self.rig.start([node])
        while node.runs() and time.monotonic() < end:
            if node.readiness()[0]:
                raise Failed(f"the old binary became ready as {node} at metadata version {NEW_VERSION}")
            time.sleep(0.2)
        self.note(f"the old binary is refused: {node.readiness()[1] if node.runs() else node.log_tail()[-300:]}")
        self.load.progress(consumers=True)
        self.rig.kill([node])
        self.set_binary(node, self.rig.binary)

    def check_no_way_back(self, node: Server) -> None:
        """The old binary takes part neither on a member's data directory nor as a new broker."""
        node.terminate()
        self.check_refused(node)
        kept = node.data.rename(node.data.with_name("kept"))
        node.joins = self.rig.others(node)[0].peer
        self.check_refused(node)
        shutil.rmtree(node.data)
        kept.rename(node.data)
        node.joins = None
        self.rig.start([node])
        self.rig.settle()
        self.wait_healthy()

    def run(self, rng: random.Random) -> None:
        first, second, last = rng.sample(self.rig.nodes, 3)
        old, new = self.released, self.rig.binary
        self.holder = rng.choice(self.rig.nodes)
        self.administer()
        wait_while(lambda: self.wrong_version(RELEASED_VERSION), "the release has its metadata version")
        for binary, node in itertools.product((new, old, new), (first, second, last)):
            self.install(node, binary)
            # This also makes old and new nodes lead each other.
            self.audit()
            if problem := self.wrong_version(RELEASED_VERSION):
                raise Failed(f"before the upgrade is finalized, {problem}")
            if node is not last:
                self.check_http()
                self.check_cannot_finalize()
        self.rig.run("cluster", "finalize")
        wait_while(lambda: self.wrong_version(NEW_VERSION), "the metadata version rises")
        self.check_no_way_back(rng.choice(self.rig.nodes))
        self.administer()
        self.audit()
        self.load.stopping.set()
        self.rig.stop_and_verify()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("jangbu")
    parser.add_argument("--released", required=True, type=os.path.abspath, help="the binary of the previous release")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30), help="fixes the order of the nodes")
    options = parser.parse_args()

    def test() -> None:
        with open_rig(options.jangbu, "upgrade") as rig:
            Upgrade(rig, options.released).run(random.Random(options.seed))

    return int(not conclude("rolling-upgrade-under-load", test, f"(repeat with --seed {options.seed})"))


if __name__ == "__main__":
    sys.exit(main())
