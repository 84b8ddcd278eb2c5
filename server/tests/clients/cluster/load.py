"""A light, paced load from librdkafka clients that records what they observe in ledgers (ledger.py).

Each of three topics has an idempotent producer. A consumer group reads the strict and the compacted topic and commits;
a consumer without a group reads the relaxed one.
"""

import contextlib
import functools
import itertools
import logging
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from harness import Failed, wait_while

from cluster import replicas
from cluster.direct import Partition
from cluster.ledger import NO_OFFSET, Ledger, Observed, Record, check_consumer, key_of, missing
from cluster.rig import Rig

STRICT, COMPACTED, RELAXED = "strict", "compacted", "relaxed"
TOPICS = {
    STRICT: {},
    COMPACTED: {"cleanup.policy": "compact", "segment.ms": "10000", "min.cleanable.dirty.ratio": "0.1"},
    RELAXED: {"jangbu.durability": "relaxed"},
}
PARTITIONS = 2
# Seconds between two records of a partition: normally, and around a fault, so that it hits requests in flight.
PACE, RUSH_PACE = 0.4, 0.03
# How old a relaxed record must be to count as synced. The broker promises 50 ms plus one sync.
SYNCED_SECONDS = 3
CLIENT = {
    "socket.timeout.ms": 6000,
    "reconnect.backoff.max.ms": 1000,
    "topic.metadata.refresh.interval.ms": 5000,
    # Addresses never change here, and librdkafka 2.16 can fall silent for good when all brokers are down, which is
    # when it bootstraps again.
    "metadata.recovery.strategy": "none",
}
PRODUCER = {"enable.idempotence": True, "request.timeout.ms": 5000, "message.timeout.ms": 0, "linger.ms": 2}
CONSUMER = {
    "group.id": "soak",
    "enable.auto.commit": False,
    "auto.offset.reset": "earliest",
    "check.crcs": True,
    "session.timeout.ms": 10_000,
    "max.poll.interval.ms": 900_000,
}


def client_log(path: Path) -> logging.Logger:
    logger, handler = logging.Logger("clients"), logging.FileHandler(path)
    handler.setFormatter(logging.Formatter("%(asctime)s %(message)s"))
    logger.addHandler(handler)
    return logger


class Load:
    """The clients. Their threads report violations in `problems`, which every wait checks."""

    def __init__(self, rig: Rig) -> None:
        self.rig, self.log = rig, client_log(rig.home / "clients.log")
        self.settings = {**CLIENT, "bootstrap.servers": rig.bootstrap, "logger": self.log}
        self.ledgers = {(topic, index): Ledger(topic == COMPACTED) for topic in TOPICS for index in range(PARTITIONS)}
        self.leaders = dict(zip(self.ledgers, itertools.cycle(rig.nodes)))
        for topic, configs in TOPICS.items():
            rig.create_topic(topic, [self.leaders[topic, index] for index in range(PARTITIONS)], configs)
        self.producers = {topic: Producer({**self.settings, **PRODUCER}) for topic in TOPICS}
        self.problems: list[str] = []
        self.committed: dict[Partition, int] = {}
        self.commits, self.rush_end, self.writing = 0, 0.0, True
        # How often the relaxed producer may still fail: once for each power cut that can have lost its sequence numbers.
        self.resets_allowed = 0
        self.stopping, self.idle, self.rushing = threading.Event(), threading.Event(), threading.Event()
        jobs = (self.produce, self.consume_in_group, self.consume_relaxed)
        self.threads = [threading.Thread(target=job, name=job.__name__, daemon=True) for job in jobs]
        for thread in self.threads:
            thread.start()

    def delivered(self, partition: Partition, number: int, error: KafkaError | None, message: Message) -> None:
        if error is None:
            offset = NO_OFFSET if message.offset() is None else message.offset()
            self.ledgers[partition].acknowledged.append(Observed(Record(offset, number), time.monotonic()))
        elif partition[0] != RELAXED or not self.ledgers[partition].at_risk:
            self.problems.append(f"record {number} of {partition} failed: {error}")

    def produce(self) -> None:
        while not self.stopping.is_set():
            self.rushing.wait(PACE)
            if time.monotonic() < self.rush_end:
                time.sleep(RUSH_PACE)
            else:
                self.rushing.clear()
            writing = self.writing
            for topic in TOPICS:
                try:
                    self.producers[topic].poll(0)
                    if writing:
                        self.send(topic)
                except (KafkaException, SystemError) as error:
                    self.replace_producer(topic, error)
            if not writing and not any(map(len, self.producers.values())):
                self.idle.set()

    def send(self, topic: str) -> None:
        for index in range(PARTITIONS):
            ledger = self.ledgers[topic, index]
            number, ledger.sent = ledger.sent, ledger.sent + 1
            report = functools.partial(self.delivered, (topic, index), number)
            key = b"%d" % key_of(number)
            self.producers[topic].produce(topic, replicas.value_of(number), key, index, on_delivery=report)

    def replace_producer(self, topic: str, error: Exception) -> None:
        """A gap in its sequence numbers is fatal for an idempotent producer; an application then creates a new one."""
        self.log.warning("replacing the producer of %s: %r", topic, error)
        if topic == RELAXED and self.resets_allowed:
            self.resets_allowed -= 1
        else:
            self.problems.append(f"the producer of {topic} failed: {error.__cause__ or error}")
        old, self.producers[topic] = self.producers[topic], Producer({**self.settings, **PRODUCER})
        with contextlib.suppress(KafkaException, SystemError):
            old.purge()
            old.poll(0)

    def receive(self, consumer: Consumer) -> dict[Partition, int]:
        """Consumes for a moment, and returns the next offset of each partition that had records."""
        positions = {}
        for message in consumer.consume(1000, PACE):
            if message.error():
                self.log.warning("consumer: %s", message.error())
                continue
            partition, offset = (message.topic(), message.partition()), message.offset()
            if offset < self.committed.get(partition, 0):
                self.problems.append(f"{partition}: consumed offset {offset} after committing {self.committed}")
            record = Record(offset, replicas.number_of(message.key(), message.value()))
            self.ledgers[partition].consumed.append(Observed(record, time.monotonic()))
            positions[partition] = offset + 1
        return positions

    def consume_relaxed(self) -> None:
        consumer = Consumer({**self.settings, **CONSUMER, "group.id": "unused"})
        consumer.assign([TopicPartition(RELAXED, index, 0) for index in range(PARTITIONS)])
        while not self.stopping.is_set():
            self.receive(consumer)

    def consume_in_group(self) -> None:
        consumer, due = Consumer({**self.settings, **CONSUMER}), 0.0
        positions: dict[Partition, int] = {}
        consumer.subscribe([STRICT, COMPACTED], on_assign=lambda *_: positions.clear())
        while not self.stopping.is_set():
            positions.update(self.receive(consumer))
            if positions and time.monotonic() > due:
                try:
                    self.commit(consumer, positions)
                except KafkaException as error:
                    self.log.warning("commit: %s", error)
                due = time.monotonic() + 1

    def commit(self, consumer: Consumer, positions: dict[Partition, int]) -> None:
        """Checks that the earlier commits are still stored, since a new commit would hide their loss."""
        offsets = [TopicPartition(*partition, offset) for partition, offset in positions.items()]
        for stored in consumer.committed([TopicPartition(*partition) for partition in positions], timeout=10):
            expected = self.committed.get((stored.topic, stored.partition))
            if not stored.error and expected is not None and stored.offset < expected:
                self.problems.append(f"lost: the commit of offset {expected}; the coordinator returns {stored}")
        for result in consumer.commit(offsets=offsets, asynchronous=False):
            if not result.error:
                self.committed[result.topic, result.partition] = result.offset
                self.commits += 1

    def check(self) -> None:
        dead = [f"the thread {thread.name} died" for thread in self.threads if not thread.is_alive()]
        if self.problems or dead:
            raise Failed("; ".join((self.problems + dead)[:3]))

    def rush(self, seconds: float) -> None:
        self.rush_end = time.monotonic() + seconds
        self.rushing.set()

    def risk(self, start: float) -> None:
        """A majority, whose syncs completed until `start`, has lost power and is about to restart."""
        self.resets_allowed += 1
        for index in range(PARTITIONS):
            self.ledgers[RELAXED, index].at_risk.append((start - SYNCED_SECONDS, time.monotonic()))

    def progress(self, consumers: bool = False) -> None:
        """Waits until each partition acknowledges a record sent from now on; optionally, also consumes and commits it."""
        goals = {partition: ledger.sent for partition, ledger in self.ledgers.items()}
        commits = self.commits

        def behind() -> str | None:
            self.check()
            for partition, ledger in self.ledgers.items():
                for verb, seen in [("acknowledged", ledger.acknowledged), ("consumed", ledger.consumed)][
                    : 1 + consumers
                ]:
                    if not seen or seen[-1].record.number < goals[partition]:
                        return f"{partition} has not {verb} record {goals[partition]}"
            return "the group has not committed" if consumers and self.commits == commits else None

        wait_while(behind, "the clients make progress")

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        self.idle.clear()
        self.writing = False
        try:
            wait_while(lambda: None if self.idle.is_set() else "records are in flight", "the producers finish")
            yield
        finally:
            self.writing = True

    def audit(self) -> str:
        """Checks every replica and the consumers against the ledgers, and returns a summary."""
        with self.paused():
            logs = replicas.audit(self.rig, self.ledgers)

            def consumer_problem() -> str | None:
                self.check()
                found = (f"{p}: {text}" for p, log in logs.items() for text in check_consumer(self.ledgers[p], log))
                return next(found, None)

            wait_while(consumer_problem, "the consumers have seen exactly the logs")
            acknowledged = sum(len(ledger.acknowledged) for ledger in self.ledgers.values())
            lost = sum(len(missing(ledger, ledger.acknowledged, logs[p])) for p, ledger in self.ledgers.items())
            compacted = sum(log[-1].offset + 1 - len(log) for log in logs.values() if log)
        replicas.move_leaders(self.rig, self.leaders)
        return (
            f"{acknowledged} acknowledged records, {compacted} compacted away, "
            f"{lost} relaxed ones lost in power cuts, {self.commits} commits"
        )
