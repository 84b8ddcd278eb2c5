"""The installation that is migrated, and a reader that checks it with librdkafka instead of `jangbu compare`."""

import json
import random
import time

from confluent_kafka import OFFSET_BEGINNING, OFFSET_STORED, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from harness import wait_until

from .site import SECONDS, Site

MONTH_AGO_MS = int((time.time() - 31 * 86400) * 1000)
COMPACT = "--config cleanup.policy=compact --config segment.ms=1000 --config min.cleanable.dirty.ratio=0.01"
SETUP = [
    "topic create orders --partitions 3",
    f"topic create accounts {COMPACT}",
    "topic create audit --config message.timestamp.type=LogAppendTime",
    "topic create clicks --config retention.ms=86400000",
    "topic create trimmed",
    "topic create empty",
    "user create reader",
    "user create billing",
    "acl add --allow-principal billing --consumer --producer --topic orders --group billing",
    "acl add --allow-principal reader --operation read --topic *",
    "acl add --allow-principal reader --operation describe --operation describe-configs"
    " --topic * --group * --cluster-resource",
    "config set group billing consumer.session.timeout.ms=50000",
]


def read(cluster: dict, topic: str, partition: int = 0, group: str | None = None) -> list[tuple]:
    """The committed records from the start, or from the group's position, which must exist."""
    # The start of a new mirror moves when it follows the source's.
    reset = "error" if group else "earliest"
    settings = {"enable.partition.eof": True, "enable.auto.commit": False, "auto.offset.reset": reset}
    consumer = Consumer({**cluster, **settings, "group.id": group or "check", "isolation.level": "read_committed"})
    consumer.assign([TopicPartition(topic, partition, OFFSET_STORED if group else OFFSET_BEGINNING)])
    records = []
    while not (message := consumer.poll(SECONDS)).error():
        records.append((message.key(), message.value(), message.headers(), message.timestamp()[1]))
    assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
    consumer.close()
    return records


def table(records: list[tuple]) -> dict:
    latest = {record[0]: record for record in records}
    return {key: record for key, record in latest.items() if record[1] is not None}


class Workload:
    def __init__(self, site: Site) -> None:
        self.site, self.random = site, random.Random(1)
        # Records in each of orders and accounts.
        self.committed = 0
        self.admin = AdminClient(site.old)
        self.admin.list_topics(timeout=SECONDS)
        for line in SETUP:
            site.jangbu(f"{line} --brokers {site.kafka}")
        self.register("orders-value", scale=2)
        self.producer = Producer({**site.old, "transactional.id": "shop", "message.max.bytes": 4_000_000})
        self.producer.init_transactions(SECONDS)
        self.write(MONTH_AGO_MS)
        self.write(int(time.time() * 1000))
        self.trim(30)
        wait_until(lambda: len(read(site.old, "accounts")) < self.committed, "Kafka has compacted", SECONDS, pause=1)

    def write_schema(self, scale: int) -> None:
        amount = {"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": scale}
        schema = {"type": "record", "name": "Order", "fields": [{"name": "amount", "type": amount}]}
        (self.site.home / "order.avsc").write_text(json.dumps(schema))

    def register(self, subject: str, scale: int) -> None:
        self.write_schema(scale)
        self.site.jangbu(f"schema register {subject} order.avsc --registry {self.site.registry}")

    def write(self, timestamp: int) -> None:
        """Twelve transactions. Every third is aborted, including the last."""
        for number in range(12):
            self.producer.begin_transaction()
            for index in range(150):
                key, value = f"key-{self.random.randrange(400)}", self.random.randbytes(40)
                self.producer.produce(
                    "orders", value, key, index % 3, timestamp=timestamp, headers={"a": key, "b": None}
                )
                self.producer.produce("accounts", value if index % 7 else None, key, timestamp=timestamp)
                self.producer.produce(("audit", "trimmed", "clicks")[index % 3], value * 10, timestamp=timestamp)
            if number == 0:
                self.producer.produce("audit", self.random.randbytes(2_000_000))
            assert self.producer.flush(SECONDS) == 0
            if number % 3 == 2:
                self.producer.abort_transaction(SECONDS)
            else:
                self.producer.commit_transaction(SECONDS)
                self.committed += 150

    def trim(self, offset: int) -> None:
        for future in self.admin.delete_records([TopicPartition("trimmed", 0, offset)]).values():
            future.result(SECONDS)

    def commit(self) -> list[tuple[str, int, str]]:
        """Leaves groups at the start, at the end and in between. Returns each topic, partition and group."""
        orders, positions = [("orders", partition) for partition in range(3)], []
        for group, share in {"idle": 0, "billing": 0.4, "reports": 0.7, "done": 1}.items():
            consumer = Consumer({**self.site.old, "group.id": group})
            for place in [*orders, ("accounts", 0), ("trimmed", 0), ("empty", 0)]:
                start, end = consumer.get_watermark_offsets(TopicPartition(*place), SECONDS)
                offset = TopicPartition(*place, start + int((end - start) * share))
                consumer.commit(offsets=[offset], asynchronous=False)
                positions.append((*place, group))
            consumer.close()
        return positions
