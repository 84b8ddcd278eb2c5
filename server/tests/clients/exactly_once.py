#!/usr/bin/env python3
"""A Kafka Streams or Flink word count stays exact through kill -9 of the application and of a node.

The application emits every intermediate count, so a `read_committed` consumer must see 1, 2, 3 and so on for each word,
up to the number of times that it was produced. Flink restarts from its latest checkpoint. Needs root.

Examples:
  cluster.sh target/release/jangbu streams
  cluster.sh target/release/jangbu flink --rounds 3
"""

import argparse
import os
import random
import subprocess
import sys
import threading
from collections import Counter

from cluster import direct
from cluster.history import History, conclude
from cluster.network import WITH_ME
from cluster.rig import Rig, Server, open_rig
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from harness import PATIENCE_SECONDS, Failed, wait_while

CLASSES = {"streams": "ExactlyOnce", "flink": "FlinkJob"}
WORDS, COUNTS = "words", "counts"
VOCABULARY = [f"word-{index}" for index in range(20)]
# Each step waits for this many further counts.
STEP = 300


class Source(threading.Thread):
    """Produces about 200 words per second."""

    def __init__(self, bootstrap: str) -> None:
        super().__init__(daemon=True)
        self.producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 0})
        self.sent: Counter[str] = Counter()
        self.stopping, self.errors = threading.Event(), []

    def run(self) -> None:
        while not self.stopping.wait(0.005):
            word, partition = random.choice(VOCABULARY), random.randrange(3)
            self.producer.produce(WORDS, word, partition=partition, on_delivery=self.delivered)
            self.sent[word] += 1
            self.producer.poll(0)

    def delivered(self, error: object, _message: object) -> None:
        if error:
            self.errors.append(str(error))

    def finish(self) -> None:
        self.stopping.set()
        self.join()
        if self.producer.flush(PATIENCE_SECONDS) or self.errors:
            raise Failed(f"words were not acknowledged: {self.errors[:3]}")


class Output:
    """Reads the counts from the beginning."""

    def __init__(self, bootstrap: str) -> None:
        config = {"bootstrap.servers": bootstrap, "group.id": "none", "enable.auto.commit": False, "log_level": 0}
        self.consumer = Consumer({**config, "isolation.level": "read_committed", "reconnect.backoff.max.ms": 200})
        self.consumer.assign([TopicPartition(COUNTS, index, OFFSET_BEGINNING) for index in range(3)])
        self.counts: Counter[str] = Counter()

    def poll(self) -> Counter[str]:
        for record in self.consumer.consume(10_000, 0.1):
            if record.error():
                continue
            word, count = record.key().decode(), int(record.value())
            if count != self.counts[word] + 1:
                place = f"offset {record.offset()} of partition {record.partition()}"
                raise Failed(f"the count of {word} goes from {self.counts[word]} to {count} at {place}")
            self.counts[word] = count
        return self.counts


class Application:
    def __init__(self, kind: str, rig: Rig) -> None:
        installed, self.log = f"{os.environ['JANGBU_CLIENTS_DIR']}/{kind}", rig.home / f"{kind}.log"
        options = ["-Xmx768m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", f"-Djava.io.tmpdir={rig.home}"]
        options += ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", f"{installed}/classes:{installed}/jars/*"]
        self.command = [*WITH_ME, "java", *options, CLASSES[kind], rig.bootstrap, str(rig.home / "state")]
        self.start()

    def start(self) -> None:
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def require_running(self) -> None:
        if self.process.poll() is not None:
            raise Failed(f"the application exited with {self.process.returncode}: {self.log.read_text()[-1500:]}")


class WordCount:
    def __init__(self, rig: Rig, kind: str) -> None:
        self.rig, self.note = rig, History().note
        for topic in (WORDS, COUNTS):
            rig.create_topic(topic, rig.nodes)
        self.source, self.output = Source(rig.bootstrap), Output(rig.bootstrap)
        self.source.start()
        self.application = Application(kind, rig)

    def progress(self) -> None:
        """Waits for counts of words that have not been produced yet."""
        wanted = sum(list(self.source.sent.values())) + STEP

        def behind() -> str | None:
            self.application.require_running()
            counted = self.output.poll().total()
            return f"{counted} of {wanted}" if counted < wanted else None

        wait_while(behind, "the application commits more counts")

    def open_partitions(self) -> int:
        cluster = direct.metadata(self.rig.nodes[0].kafka)
        leaders = {at: placed.leader for at, placed in cluster.partitions.items() if at[0] == COUNTS}
        ends = [direct.ends(cluster.brokers[leader], at) for at, leader in leaders.items() if leader >= 0]
        return sum(stable < end for stable, end in ends)

    def kill_application(self) -> None:
        wait_while(lambda: None if self.open_partitions() else "none is", "a transaction is open")
        self.application.kill()
        self.note("killed the application")
        self.application.start()
        self.progress()

    def kill_node(self, node: Server) -> None:
        self.note(f"kill {node}")
        self.rig.kill([node])
        self.progress()
        self.rig.start([node])
        self.rig.settle()

    def finish(self) -> None:
        self.source.finish()
        for output in (self.output, Output(self.rig.bootstrap)):

            def differs(output: Output = output) -> str | None:
                self.application.require_running()
                return None if output.poll() == self.source.sent else f"{output.counts} is not {self.source.sent}"

            wait_while(differs, "every word is counted once")
        wait_while(lambda: "one is" if self.open_partitions() else None, "no transaction stays open")
        self.application.kill()
        self.note(f"{self.source.sent.total()} words were counted")


def run(options: argparse.Namespace) -> None:
    with open_rig(options.jangbu, options.application) as rig:
        rig.start()
        rig.settle()
        count = WordCount(rig, options.application)
        try:
            count.progress()
            nodes = random.sample(rig.nodes, 3)
            for index in range(options.rounds):
                count.kill_application()
                count.kill_node(nodes[index % 3])
            count.finish()
        finally:
            count.application.kill()
        rig.stop_and_verify()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("application", choices=CLASSES)
    parser.add_argument("jangbu")
    parser.add_argument(
        "--rounds", type=int, default=1, help="each kills the application and the next node; default: 1"
    )
    options = parser.parse_args()
    return int(not conclude(f"{options.application}-counts-exactly-once-through-kills", lambda: run(options)))


if __name__ == "__main__":
    sys.exit(main())
