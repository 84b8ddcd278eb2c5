#!/usr/bin/env python3
"""With `--hold-version`, a single node can change between this version and the previous release at any time, also after kill -9.

Each turn writes, aborts, deletes and compacts at random. After every change of binary, the node must serve exactly
what the model holds. In the end the upgrade is finalized, and the release must be refused.

Example:
  cluster.sh target/release/jangbu rollback --released "$(scripts/build-released)"
"""

import argparse
import json
import os
import random
import subprocess
import sys
import tempfile
import time
from functools import partial
from pathlib import Path

from cluster.history import conclude
from cluster.network import enter_own_namespaces, run
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from harness import PATIENCE_SECONDS, Failed, Node, wait_while
from upgrade import NEW_VERSION, RELEASED_VERSION

KAFKA, HTTP = "127.0.0.1:9092", "127.0.0.1:9600"
CLIENT = {"bootstrap.servers": KAFKA, "log_level": 0}
TOPICS = {
    "plain": [],
    "sized": ["retention.bytes=10000000000"],
    "table": ["cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0", "delete.retention.ms=0"],
}
ERASE_SECONDS = 2


class Rollback:
    def __init__(self, new, released, home, rng):
        self.new, self.released, self.rng = new, released, rng
        self.node, self.committed = Node(released, home / "data", kafka=KAFKA, http=HTTP), None
        self.records = {topic: {} for topic in TOPICS}

    def command(self, *arguments):
        return subprocess.run([self.node.binary, *arguments], capture_output=True, text=True, timeout=PATIENCE_SECONDS)

    def run(self, *arguments):
        done = self.command(*arguments)
        if done.returncode:
            raise Failed(f"{self.node.binary} {' '.join(arguments)}: {done.stdout}{done.stderr}")
        return done.stdout

    def set_binary(self, binary):
        held = ["--hold-version"] * (binary == self.new)
        self.node.binary, self.node.flags = binary, ["--memory=64MiB", f"--erase-deadline={ERASE_SECONDS}s", *held]

    def start(self, binary):
        self.set_binary(binary)
        self.node.start()

        def unready():
            self.node.check_running()
            done = self.command("topic", "list", "--brokers", KAFKA)
            return done.stderr if done.returncode else None

        wait_while(unready, "the node serves")

    def stop(self):
        self.rng.choice([self.node.kill, partial(self.node.stop, PATIENCE_SECONDS)])()

    def wrong_version(self):
        found = self.node.metric("jangbu_metadata_version", PATIENCE_SECONDS)
        return None if found == RELEASED_VERSION else f"it is {found}"

    def write(self):
        rng, producer = self.rng, Producer({**CLIENT, "transactional.id": "writer"})
        producer.init_transactions(PATIENCE_SECONDS)
        for _ in range(60):
            sent, topic, size = [], rng.choice(list(TOPICS)), rng.choice([20, 300, 30_000])
            producer.begin_transaction()
            for _ in range(rng.choice([1, 5, 50])):
                value = rng.choice([rng.randbytes(size), rng.randbytes(10) * (size // 10), None])
                producer.produce(
                    topic, value, str(rng.randrange(200)), on_delivery=lambda _, it, to=sent: to.append(it)
                )
            producer.flush(PATIENCE_SECONDS)
            if rng.random() < 0.2:
                producer.abort_transaction(PATIENCE_SECONDS)
                continue
            producer.commit_transaction(PATIENCE_SECONDS)
            self.records[topic] |= {it.offset(): (it.key(), it.value()) for it in sent}

    def trim(self):
        admin = AdminClient(CLIENT)
        for topic in ("plain", "sized"):
            start = self.rng.choice(list(self.records[topic]))
            for future in admin.delete_records([TopicPartition(topic, 0, start)]).values():
                future.result()
            self.records[topic] = {offset: it for offset, it in self.records[topic].items() if offset >= start}
        # The node stops before, during or after the erasure.
        time.sleep(self.rng.uniform(0, 3 * ERASE_SECONDS))

    def check(self):
        consumer = Consumer({**CLIENT, "group.id": "g", "enable.auto.commit": False, "enable.partition.eof": True})
        for topic, records in self.records.items():
            consumer.assign([TopicPartition(topic, 0, -2)])
            found = {}
            while (message := consumer.poll(PATIENCE_SECONDS)) is not None and not message.error():
                found[message.offset()] = (message.key(), message.value())
            if message is None or message.error().code() != KafkaError._PARTITION_EOF:
                raise Failed(f"{self.node.binary} does not serve {topic} to its end")
            if (latest(found) != latest(records)) if topic == "table" else (found != records):
                raise Failed(f"{self.node.binary} serves other records of {topic} than were committed")
        (position,) = consumer.committed([TopicPartition("plain", 0)], PATIENCE_SECONDS)
        if self.committed not in (None, position.offset):
            raise Failed(f"{self.node.binary} has the group offset {position.offset}, not {self.committed}")
        self.committed = self.rng.randrange(1000)
        consumer.commit(offsets=[TopicPartition("plain", 0, self.committed)], asynchronous=False)
        consumer.close()

    def test(self, turns):
        self.start(self.released)
        for topic, configs in TOPICS.items():
            self.run("topic", "create", topic, "--brokers", KAFKA, *(f"--config={it}" for it in configs))
        wait_while(self.wrong_version, "the release has its metadata version")
        for binary in [self.new, self.released] * turns + [self.new]:
            self.write()
            self.trim()
            self.stop()
            self.start(binary)
            self.check()
        raised = json.loads(self.run("cluster", "finalize", "--json", "--brokers", KAFKA))
        if (raised["previous_version"], raised["metadata_version"]) != (RELEASED_VERSION, NEW_VERSION):
            raise Failed(f"finalizing has not raised the version from {RELEASED_VERSION} to {NEW_VERSION}: {raised}")
        self.stop()
        self.set_binary(self.released)
        if "install a newer release" not in (refusal := self.command(*self.node.arguments()).stderr):
            raise Failed(f"the release is not refused after finalizing: {refusal}")
        self.start(self.new)
        self.check()
        self.stop()
        self.run("inspect", "verify", str(self.node.data))


def latest(records):
    return {key: value for key, value in dict(records.values()).items() if value is not None}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("jangbu")
    parser.add_argument("--released", required=True, type=os.path.abspath, help="the binary of the previous release")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30))
    parser.add_argument("--turns", type=int, default=5, help="how often the node is rolled back")
    options = parser.parse_args()
    enter_own_namespaces()
    run("ip", "link", "set", "lo", "up")

    def test():
        with tempfile.TemporaryDirectory() as home:
            rollback = Rollback(options.jangbu, options.released, Path(home), random.Random(options.seed))
            try:
                rollback.test(options.turns)
            finally:
                rollback.stop()

    return int(not conclude("rollback-of-one-node", test, f"(repeat with --seed {options.seed})"))


if __name__ == "__main__":
    sys.exit(main())
