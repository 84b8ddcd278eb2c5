"""Transactions with kafka-python: commit, abort and fencing."""

from collections.abc import Callable

from harness import wait_until
from kafka import KafkaConsumer, KafkaProducer, TopicPartition, errors
from suite import BOOTSTRAP, WAIT_SECONDS, equal, test


def producer(transactional_id: str) -> KafkaProducer:
    client = KafkaProducer(bootstrap_servers=BOOTSTRAP, transactional_id=transactional_id)
    client.init_transactions()
    return client


def begin(client: KafkaProducer, topic: str, value: bytes) -> None:
    client.begin_transaction()
    client.send(topic, value, partition=0).get(60)


def read_committed(topic: str) -> list[bytes]:
    """The values up to and including `last`."""
    client = KafkaConsumer(bootstrap_servers=BOOTSTRAP, isolation_level="read_committed", auto_offset_reset="earliest")
    client.assign([TopicPartition(topic, 0)])
    values: list[bytes] = []

    def has_last() -> bool:
        values.extend(record.value for records in client.poll(100).values() for record in records)
        return b"last" in values

    wait_until(has_last, "the last record", WAIT_SECONDS)
    client.close()
    return values


def define(new_topic: Callable[[str], str]) -> None:
    @test("transaction-commit-and-abort")
    def commit_and_abort() -> None:
        topic = new_topic("txn")
        client = producer(topic)
        for value in (b"first", b"aborted", b"last"):
            begin(client, topic, value)
            (client.abort_transaction if value == b"aborted" else client.commit_transaction)()
        client.close()
        equal(read_committed(topic), [b"first", b"last"], "committed")

    @test("transaction-fencing")
    def fencing() -> None:
        topic = new_topic("fencing")
        zombie = producer(topic)
        begin(zombie, topic, b"zombie")
        successor = producer(topic)
        begin(successor, topic, b"last")
        try:
            zombie.commit_transaction()
            raise AssertionError("the fenced producer committed")
        except errors.ProducerFencedError:
            zombie.close()
        successor.commit_transaction()
        successor.close()
        equal(read_committed(topic), [b"last"], "committed")
