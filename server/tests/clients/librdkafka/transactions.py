"""Transactions with librdkafka, which speaks the first version of the protocol: commit, abort, fencing and offsets."""

from collections.abc import Callable

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from harness import wait_until
from suite import BOOTSTRAP, WAIT_SECONDS, equal, test

SECONDS = 60


def producer(transactional_id: str) -> Producer:
    client = Producer({"bootstrap.servers": BOOTSTRAP, "transactional.id": transactional_id, "log_level": 0})
    client.init_transactions(SECONDS)
    return client


def consumer(group: str, isolation: str = "read_committed") -> Consumer:
    config = {"bootstrap.servers": BOOTSTRAP, "group.id": group, "enable.auto.commit": False}
    return Consumer({**config, "isolation.level": isolation})


def begin(client: Producer, topic: str, value: bytes) -> None:
    client.begin_transaction()
    client.produce(topic, value, partition=0)
    equal(client.flush(SECONDS), 0, "undelivered records")


def read(topic: str, isolation: str = "read_committed") -> list[bytes]:
    """The values up to and including `last`."""
    client, values = consumer(topic, isolation), []
    client.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    wait_until(
        lambda: values.extend(each.value() for each in client.consume(10, 0.1)) or b"last" in values,
        "the end",
        WAIT_SECONDS,
    )
    client.close()
    return values


def define(new_topic: Callable[[str], str]) -> None:
    @test("transaction-commit-and-abort")
    def commit_and_abort() -> None:
        topic = new_topic("txn")
        client = producer(topic)
        for value in (b"first", b"aborted", b"last"):
            begin(client, topic, value)
            (client.abort_transaction if value == b"aborted" else client.commit_transaction)(SECONDS)
        equal(read(topic), [b"first", b"last"], "committed")
        equal(read(topic, "read_uncommitted"), [b"first", b"aborted", b"last"], "uncommitted")

    @test("transaction-fencing")
    def fencing() -> None:
        topic = new_topic("fencing")
        zombie = producer(topic)
        begin(zombie, topic, b"zombie")
        successor = producer(topic)
        begin(successor, topic, b"last")
        try:
            zombie.commit_transaction(SECONDS)
            raise AssertionError("the fenced producer committed")
        except KafkaException as error:
            equal((error.args[0].code(), error.args[0].fatal()), (KafkaError._FENCED, True), "the error")
        successor.commit_transaction(SECONDS)
        equal(read(topic), [b"last"], "committed")

    @test("transaction-offsets")
    def offsets() -> None:
        topic = new_topic("txn-offsets")
        client, group = producer(topic), consumer(topic)
        for offset, end in ((5, client.commit_transaction), (9, client.abort_transaction)):
            client.begin_transaction()
            sent = [TopicPartition(topic, 0, offset)]
            client.send_offsets_to_transaction(sent, group.consumer_group_metadata(), SECONDS)
            end(SECONDS)
            equal(group.committed([TopicPartition(topic, 0)], SECONDS)[0].offset, 5, f"the offset after {offset}")
        group.close()
