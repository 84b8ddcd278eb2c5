"""The cluster under test, and plain producing and consuming on it."""

import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import harness
from cluster import direct
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient, SchemaRegistryError
from harness import Node, loopback_nodes, wait_until
from suite import equal

from schemas.javascript import JavaScript

NODES = (1, 2, 3)
TIMEOUT_S = 90
CHECK_VALUE_ID = {"confluent.value.schema.validation": "true"}
CHECK_VALUE = {**CHECK_VALUE_ID, "jangbu.value.payload.validation": "true"}


class Record(NamedTuple):
    value: bytes | None
    key: bytes | None = None
    headers: list[tuple[str, bytes]] | None = None


class Cluster(harness.Cluster[Node]):
    def __init__(self, binary: str, home: Path) -> None:
        super().__init__(loopback_nodes(binary, home))
        self.numbers = itertools.count()
        self.javascript = JavaScript()
        self.producer = self.new_producer()
        self.consumer = Consumer(
            {
                "bootstrap.servers": self.bootstrap,
                "group.id": "unused",
                "enable.auto.commit": False,
                "enable.partition.eof": True,
                "fetch.wait.max.ms": 10,
                "log_level": 0,
            }
        )

    def start_all(self) -> None:
        self.start()
        self.wait_ready(seconds=TIMEOUT_S)

    def not_ready(self, nodes: Sequence[Node]) -> str | None:
        lagging = (node for node in nodes if len(direct.metadata(node.kafka).brokers) != len(NODES))
        return super().not_ready(nodes) or next((f"{node} does not list all brokers" for node in lagging), None)

    def assert_running(self) -> None:
        for node in self.nodes:
            node.check_running()

    def close(self) -> None:
        self.kill()
        self.javascript.close()
        self.consumer.close()

    def address(self, node: int) -> str:
        return self.node(node).kafka

    def url(self, node: int) -> str:
        return f"http://{self.node(node).http}/registry"

    def registry(self, node: int) -> SchemaRegistryClient:
        """A client with empty caches that knows only this node."""
        # Without a CA file to load, a client is much quicker to create.
        return SchemaRegistryClient({"url": self.url(node), "ssl.ca.location": False})

    def name(self, prefix: str) -> str:
        return f"{prefix}-{next(self.numbers)}"

    def topic(self, configs: Mapping[str, str]) -> str:
        """Creates a topic with one partition, whose preferred leader is node 3."""
        topic = self.name("topic")
        assert direct.create_topic(self.address(1), topic, [[3, 1, 2]], configs), f"cannot create a topic: {configs}"
        wait_until(lambda: all(self.leader(topic, node) > 0 for node in NODES), f"{topic} has a leader", TIMEOUT_S)
        return topic

    def leader(self, topic: str, according_to: int = 1) -> int:
        """The leader of partition 0, or -1."""
        placement = direct.metadata(self.address(according_to)).partitions.get((topic, 0))
        return placement.leader if placement else -1

    def ask_leader[T](self, topic: str, ask: Callable[[str], T]) -> T:
        """Calls `ask` with the leader's address, and again after an `OSError`, because leadership can move."""
        answers: list[T] = []

        def answered() -> bool:
            with suppress(OSError):
                if (leader := self.leader(topic)) > 0:
                    answers.append(ask(self.address(leader)))
            return bool(answers)

        wait_until(answered, f"the leader of {topic} responds", TIMEOUT_S)
        return answers[0]

    def new_producer(self, settings: Mapping[str, Any] | None = None) -> Producer:
        # Only a flush sends a batch.
        defaults = {"bootstrap.servers": self.bootstrap, "linger.ms": 20_000, "message.timeout.ms": 30_000}
        return Producer({**defaults, "log_level": 0, **(settings or {})})

    def send(self, topic: str, records: Sequence[Record], producer: Producer | None = None) -> list[KafkaError | None]:
        """Sends the records as one batch, and returns the error of each."""
        producer = self.producer if producer is None else producer
        # Records that wait for metadata may be split into several batches.
        producer.list_topics(topic, timeout=30)
        errors = {}

        def delivered(index: int, error: KafkaError | None, _message: object) -> None:
            errors[index] = error

        for index, (value, key, headers) in enumerate(records):
            producer.produce(topic, value, key, 0, on_delivery=partial(delivered, index), headers=headers)
        equal(producer.flush(40), 0, "records without a delivery report")
        return [errors[index] for index in range(len(records))]

    def accepts(self, topic: str, *records: Record, producer: Producer | None = None) -> None:
        equal([str(error) for error in self.send(topic, records, producer) if error], [], "delivery errors")

    def refuses(self, topic: str, *records: Record, producer: Producer | None = None) -> None:
        errors = self.send(topic, records, producer)
        codes = {error.code() if error else None for error in errors}
        # librdkafka may give this code to the records that the response does not name.
        codes.discard(KafkaError._INVALID_DIFFERENT_RECORD)
        assert codes == {KafkaError.INVALID_RECORD}, f"got error codes {codes}, want INVALID_RECORD, for {records[:3]}"

    def stored(self, topic: str) -> list[Record]:
        """Every record of the topic. Offsets must have no gaps."""
        # Without metadata, librdkafka looks for the leader only once a second.
        partition = TopicPartition(topic, 0, 0)
        # This call fails during a change of leader, whereas the fetch retries.
        with suppress(KafkaException):
            self.consumer.get_watermark_offsets(partition, timeout=30)
        self.consumer.assign([partition])
        records = []
        while True:
            message = self.consumer.poll(30)
            assert message is not None, f"timed out: reading {topic}"
            if message.error() and message.error().code() == KafkaError._PARTITION_EOF:
                self.consumer.unassign()
                return records
            if message.error():
                raise KafkaException(message.error())
            equal(message.offset(), len(records), "offset")
            records.append(Record(message.value(), message.key(), message.headers() or None))

    def through(self, topic: str, *records: Record) -> list[Record]:
        """Produces the records, and returns them as a consumer receives them."""
        self.accepts(topic, *records)
        return self.stored(topic)[-len(records) :]


Test = Callable[[Cluster], None]


class Tests(list[tuple[str, Test]]):
    def add(self, *variants: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
        """Registers a function as a test, or as one test per variant, which it takes as its first argument."""

        def register(function: Callable[..., None]) -> Callable[..., None]:
            name = function.__name__.replace("_", "-")
            self.extend([(f"{name}-{each}", partial(function, each)) for each in variants] or [(name, function)])
            return function

        return register


@contextmanager
def registry_error(code: int, *mentions: str) -> Iterator[None]:
    """The block must fail with this error code of the registry, the matching status, and these words."""
    try:
        yield
    except SchemaRegistryError as error:
        equal((error.http_status_code, error.error_code), (code // 100, code), f"codes of {error.error_message!r}")
        for word in mentions:
            assert word in error.error_message, f"{error.error_message!r} does not mention {word!r}"
    else:
        raise AssertionError(f"no error, want {code}")
