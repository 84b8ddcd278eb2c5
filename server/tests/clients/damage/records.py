"""Writes every kind of data with librdkafka, remembers what was acknowledged, and checks what is served against that."""

import contextlib
import random
import re
import time
import urllib.error
from collections.abc import Callable, Mapping
from typing import NamedTuple

from cluster import direct
from cluster.direct import Partition
from cluster.rig import Server
from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from harness import Failed
from kafka.record import MemoryRecords

from damage.loopback import Loopback

COMPACTED = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.01"}
# NOT_LEADER_OR_FOLLOWER and the like, which clients also get whenever leadership moves.
ROUTING_ERRORS = {3, 5, 6, 9, 78}
KEYS, GROUP = 150, "readers"


class Topic(NamedTuple):
    partitions: int
    # For each partition and call of `write`.
    records: int
    value_bytes: int
    configs: Mapping[str, str] = {}


TOPICS = {
    "large": Topic(1, 8, 80_000),
    "small": Topic(3, 120, 1000),
    "indexed": Topic(1, 100, 600, {"jangbu.key.index": "true", "retention.ms": "-1"}),
    "compacted": Topic(1, 150, 1500, COMPACTED),
    "transactional": Topic(1, 10, 1500),
}


class Record(NamedTuple):
    key: bytes
    value: bytes
    is_aborted: bool


def client_config(rig: Loopback) -> dict[str, object]:
    backoff = {"reconnect.backoff.max.ms": 200, "retry.backoff.ms": 20, "retry.backoff.max.ms": 200}
    return {"bootstrap.servers": ",".join(node.kafka for node in rig.running()), "log_level": 0, **backoff}


def with_consumer[T](rig: Loopback, work: Callable[[Consumer], T]) -> T:
    config = {"group.id": GROUP, "enable.auto.commit": False, "auto.offset.reset": "error", "check.crcs": True}
    config |= {"isolation.level": "read_committed", "fetch.wait.max.ms": 100, "fetch.error.backoff.ms": 50}
    with contextlib.closing(Consumer(client_config(rig) | config)) as consumer:
        return work(consumer)


class Records:
    def __init__(self) -> None:
        partitions = [(name, index) for name, topic in TOPICS.items() for index in range(topic.partitions)]
        self.logs: dict[Partition, dict[int, Record]] = {partition: {} for partition in partitions}
        self.committed: dict[Partition, int] = {}

    def write(self, rig: Loopback, draw: random.Random) -> None:
        """Appends to every partition, aborts and commits transactions, and commits an offset."""
        rig.note("write")
        config = client_config(rig) | {"enable.idempotence": True, "batch.num.messages": 4, "linger.ms": 1}
        plain = Producer(config)
        self.send(rig, plain, draw, [each for each in self.logs if each[0] != "transactional"], False)
        producer = Producer(config | {"transactional.id": "writer", "transaction.timeout.ms": 900_000})
        producer.list_topics("transactional", rig.patience)
        producer.init_transactions(rig.patience)
        for is_aborted in (True, False):
            producer.begin_transaction()
            self.send(rig, producer, draw, [("transactional", 0)], is_aborted)
            (producer.abort_transaction if is_aborted else producer.commit_transaction)(rig.patience)
        # Only one, so that the older commits stay in use.
        partition = draw.choice(list(self.logs))
        self.committed[partition] = max(self.logs[partition])
        offsets = [TopicPartition(*partition, self.committed[partition])]

        def not_committed() -> str | None:
            try:
                with_consumer(rig, lambda consumer: consumer.commit(offsets=offsets, asynchronous=False))
            except KafkaException as error:
                return str(error)
            return None

        rig.wait_while(not_committed, "an offset is committed")

    def send(self, rig: Loopback, producer: Producer, draw: random.Random, to: list[Partition], aborts: bool) -> None:
        # librdkafka reports no offset for a batch whose success it infers from a later one, which directly follows it.
        unplaced: dict[Partition, list[Record]] = {}

        def delivered(error: KafkaError | None, message: Message) -> None:
            if error:
                raise Failed(f"a write to {message.topic()} ended with {error}")
            partition = message.topic(), message.partition()
            unplaced.setdefault(partition, []).append(Record(message.key(), message.value(), aborts))
            if message.offset() is None:
                return
            log, records = self.logs[partition], unplaced.pop(partition)
            for offset, record in enumerate(records, message.offset() + 1 - len(records)):
                if offset in log:
                    raise Failed(f"a write to {message.topic()} ended with an offset that was already in use")
                log[offset] = record

        for name, index in to:
            for _ in range(TOPICS[name].records):
                # Some are compressed at rest.
                repeats = draw.choice([1, 1, 1, 4])
                value = draw.randbytes(draw.randint(20, TOPICS[name].value_bytes) // repeats).hex().encode() * repeats
                producer.produce(name, value, b"key-%d" % draw.randrange(KEYS), index, on_delivery=delivered)
        if left := producer.flush(rig.patience):
            raise Failed(f"{left} records are not acknowledged within {rig.patience} s")
        if unplaced:
            raise Failed(f"the last records of {list(unplaced)} were acknowledged without an offset")

    def latest(self, partition: Partition) -> dict[bytes, int]:
        return {record.key: offset for offset, record in sorted(self.logs[partition].items())}

    def compare(self, partition: Partition, served: list[tuple[int, bytes, bytes]], with_aborted: bool) -> None:
        log = {offset: each for offset, each in self.logs[partition].items() if with_aborted or not each.is_aborted}
        offsets = [offset for offset, _, _ in served]
        if offsets != sorted(set(offsets)):
            raise Failed(f"{partition} is served out of order or with duplicates")
        if wrong := [offset for offset, key, value in served if log.get(offset, ())[:2] != (key, value)]:
            raise Failed(f"{partition} is served with wrong or aborted records at offsets {wrong[:5]}")
        required = self.latest(partition).values() if partition[0] == "compacted" else log
        if missing := sorted(set(required) - set(offsets)):
            raise Failed(f"{partition} is served without {len(missing)} offsets from {missing[0]} to {missing[-1]}")

    def consume(self, rig: Loopback) -> None:
        """A `read_committed` consumer gets every record and its group's offsets, and no error."""

        def work(consumer: Consumer) -> None:
            served: dict[Partition, list[tuple[int, bytes, bytes]]] = {partition: [] for partition in self.logs}
            left, end = {each: max(log) for each, log in self.logs.items()}, time.monotonic() + rig.patience
            consumer.assign([TopicPartition(*partition, 0) for partition in served])
            while left:
                if time.monotonic() > end:
                    raise Failed(f"a consumer is stuck after so many records: { {p: len(served[p]) for p in left} }")
                for message in consumer.consume(1000, 0.05):
                    partition = message.topic(), message.partition()
                    if message.error():
                        raise Failed(f"a consumer of {partition} got {message.error()}")
                    served[partition].append((message.offset(), message.key(), message.value()))
                    if message.offset() >= left.get(partition, 0):
                        left.pop(partition, None)
            for partition, records in served.items():
                self.compare(partition, records, with_aborted=False)
            rig.wait_while(lambda: self.check_offsets(consumer, rig.patience), "the committed offsets are served")

        rig.note("consume")
        with_consumer(rig, work)

    def check_offsets(self, consumer: Consumer, seconds: float) -> str | None:
        try:
            found = consumer.committed([TopicPartition(*partition) for partition in self.committed], seconds)
        except KafkaException as error:
            return str(error)
        if {(each.topic, each.partition): each.offset for each in found} != self.committed:
            raise Failed(f"the group committed {self.committed}, but has {found}")
        return None

    def fetch(self, node: Server, partition: Partition) -> None:
        """Reads from one node, and sees the error codes that librdkafka retries silently. `OSError` means a delay."""
        try:
            batches, served = MemoryRecords(b"".join(direct.batches(node.kafka, partition))), []
        except ConnectionError as error:
            if (code := re.search(r"returned error (-?\d+)", str(error))) and int(code[1]) not in ROUTING_ERRORS:
                raise Failed(str(error)) from None
            raise
        while batch := batches.next_batch():
            if not batch.validate_crc():
                raise Failed(f"{node} served {partition} with a wrong CRC at offset {batch.base_offset}")
            if not batch.is_control_batch:
                served += [(record.offset, record.key, record.value) for record in batch]
        self.compare(partition, served, with_aborted=True)

    def look_up(self, node: Server, partition: Partition) -> None:
        for key, offset in self.latest(partition).items():
            try:
                value = node.get(f"/topics/{partition[0]}/keys/{key.decode()}").encode()
            except urllib.error.HTTPError as error:
                problem = f"the lookup of {key} in {partition} returned {error.code}: {error.read()}"
                raise (ConnectionError if error.code == 503 else Failed)(problem) from None
            if value != self.logs[partition][offset].value:
                raise Failed(f"the lookup of {key} in {partition} did not return the record at offset {offset}")

    def read_from(self, rig: Loopback, node: Server) -> None:
        """The node leads every partition and serves all of its data."""
        left = [(self.fetch, partition) for partition in self.logs]
        left += [(self.look_up, (name, 0)) for name in ("indexed", "compacted")]

        def unread() -> str | None:
            if problem := rig.not_leading(node):
                return problem
            while left:
                read, partition = left[-1]
                read(node, partition)
                left.pop()
            return None

        rig.wait_while(unread, f"{node} leads and serves everything")
        self.consume(rig)
