"""The topic and share group of one scenario, and the outcome that its workers observe."""

import itertools
import time
from collections import defaultdict
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing
from typing import Any

from cluster import direct
from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from harness import attempts
from suite import RUN, equal

from queues.workers import TIMEOUT_S, Client, Delivery

GROUP_RESOURCE = 32
GROUP_DEFAULTS = {"share.auto.offset.reset": "earliest", "share.heartbeat.interval.ms": "500"}
MARK = "mark-"
Policy = Callable[[Delivery], str]


def accept(_: Delivery) -> str:
    return "accept"


class Queue(ExitStack):
    """The topic and the group have the same name."""

    def __init__(self, address: str, port: int, name: str) -> None:
        super().__init__()
        self.address, self.port, self.name = address, port, f"{name}-{RUN}"
        self.marks = itertools.count()
        self.deliveries: dict[str, list[int]] = defaultdict(list)
        self.notes: list[str] = []
        self.create_topic(self.name, {})
        self.configure(GROUP_DEFAULTS)
        self.producer = self.new_producer({})

    def create_topic(self, topic: str, configs: Mapping[str, str]) -> None:
        for _ in attempts(f"creating {topic}", TIMEOUT_S, 0.2):
            if direct.create_topic(self.address, topic, [[1]], configs):
                return

    def configure(self, configs: Mapping[str, str], kind: int = GROUP_RESOURCE) -> None:
        equal(direct.set_configs(self.address, kind, self.name, configs), None, f"error for {configs}")

    def new_producer(self, settings: Mapping[str, str]) -> Producer:
        # Only a flush sends a batch, but records that wait for metadata may be split into several.
        producer = Producer({"bootstrap.servers": self.address, "linger.ms": 20_000, **settings})
        for _ in attempts("the topic's metadata", TIMEOUT_S, 0.2):
            if producer.list_topics(self.name, TIMEOUT_S).topics[self.name].partitions:
                break
        return producer

    def produce(self, *values: str, producer: Producer | None = None, **fields: Any) -> None:
        """Writes one batch. The key of a record is the first character of its value."""
        producer = self.producer if producer is None else producer
        errors: list[KafkaError | None] = []
        for value in values:
            producer.produce(self.name, value, value[0], on_delivery=lambda error, _: errors.append(error), **fields)
        producer.flush(TIMEOUT_S)
        equal(errors, [None] * len(values), "delivery reports")

    def read(self, topic: str) -> list[Message]:
        """The records of partition 0, as an ordinary consumer receives them."""
        config = {"bootstrap.servers": self.address, "group.id": "unused", "enable.auto.commit": False}
        with closing(Consumer(config | {"enable.partition.eof": True, "fetch.wait.max.ms": 50})) as consumer:
            consumer.assign([TopicPartition(topic, 0, 0)])
            return list(itertools.takewhile(lambda each: not each.error(), iter(lambda: consumer.poll(30), None)))

    def worker(self, mode: str = "explicit", limit: int = 0) -> Client:
        return self.enter_context(closing(Client(self.port, "open", self.address, self.name, self.name, mode, limit)))

    def poll(self, worker: Client) -> list[Delivery]:
        records = worker.poll()
        for record in records:
            if not record.value.startswith(MARK):
                self.deliveries[record.value].append(record.attempt)
        return records

    def take(self, worker: Client) -> list[Delivery]:
        """Waits for records, and leaves them locked."""
        return next(records for _ in attempts("a delivery", TIMEOUT_S) if (records := self.poll(worker)))

    def acknowledge(self, worker: Client, *types: str) -> None:
        if code := worker.acknowledge(types):
            self.notes.append(f"error {code}")

    def work(self, worker: Client, policy: Policy = accept) -> list[str]:
        """Polls once, acknowledges, and returns the values."""
        if records := self.poll(worker):
            self.acknowledge(worker, *("accept" if each.value.startswith(MARK) else policy(each) for each in records))
        return [record.value for record in records]

    def work_for(self, seconds: float, worker: Client) -> None:
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            self.work(worker)

    def drain(self, worker: Client, policy: Policy = accept, partition: int = 0) -> None:
        """Works until a newly produced mark arrives alone. Lower offsets go first, so nothing else is available."""
        patience_s = 2
        for _ in attempts("draining", TIMEOUT_S):
            mark, values = f"{MARK}{next(self.marks)}", []
            self.produce(mark, partition=partition)
            # A group that starts at the end of the topic can miss a mark.
            deadline = time.monotonic() + patience_s
            while mark not in values and time.monotonic() < deadline:
                values += self.work(worker, policy)
            if values == [mark]:
                return
            if mark not in values:
                patience_s *= 2

    def checkpoint(self) -> None:
        """Notes the delivery counts of each value since the last checkpoint, as `a=1,2 b=1` or `a..z(26)=1`."""
        words = []
        for counts, run in itertools.groupby(sorted(self.deliveries), lambda value: sorted(self.deliveries[value])):
            values = list(run)
            names = values if len(values) < 10 else [f"{values[0]}..{values[-1]}({len(values)})"]
            words += [f"{name[:20]}={','.join(map(str, counts))}" for name in names]
        self.notes.append(" ".join(words) or "nothing")
        self.deliveries.clear()

    def outcome(self) -> str:
        self.checkpoint()
        return "; ".join(self.notes).replace(self.name, "NAME")
