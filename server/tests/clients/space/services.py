"""Consumer groups and transactions on a full disk, with librdkafka."""

import contextlib

from cluster import direct
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from harness import Failed

from space.client import Client


class Services:
    """Opens two transactions while there is room, in a tiny topic that the model does not cover."""

    def __init__(self, client: Client, name: str) -> None:
        self.client, self.name = client, name
        servers = ",".join(client.brokers.values())
        self.config = {"bootstrap.servers": servers, "log_level": 0, "reconnect.backoff.max.ms": 200}
        replicas = [sorted(client.brokers, reverse=True)]
        client.wait_while(lambda: None if direct.create_topic(client.address, name, replicas, {}) else "refused", name)
        self.aborted, self.committed = self.begin("aborted"), self.begin("committed")

    def begin(self, value: str) -> Producer:
        config = {"transactional.id": f"{self.name}-{value}", "transaction.timeout.ms": 900_000}
        producer = Producer(self.config | config)
        producer.init_transactions(self.client.patience)
        producer.list_topics(self.name, self.client.patience)
        producer.begin_transaction()
        producer.produce(self.name, value.encode())
        self.client.wait_while(lambda: "no acknowledgement" if producer.flush(1) else None, "a transaction begins")
        return producer

    def check(self) -> None:
        for what, action in [("transactions end", self.end_transactions), ("a group commits", self.consume)]:
            try:
                action()
            except KafkaException as error:
                self.client.supervise()
                raise Failed(f"availability: {what} on a full disk: {error}") from None

    def end_transactions(self) -> None:
        self.aborted.abort_transaction(self.client.patience)
        self.committed.commit_transaction(self.client.patience)

    def consume(self) -> None:
        config = {"group.id": self.name, "auto.offset.reset": "earliest", "enable.auto.commit": False}
        consumer = Consumer(self.config | config | {"isolation.level": "read_committed"})

        def nothing_read() -> str | None:
            message = consumer.poll(0.5)
            if message is None or message.error():
                return f"no record; the assignment is {consumer.assignment()}"
            if message.value() != b"committed":
                raise Failed(f"durability: read_committed returned {message.value()}")
            return None

        def not_committed() -> str | None:
            try:
                consumer.commit(offsets=[TopicPartition(self.name, 0, 2)], asynchronous=False)
            except KafkaException as error:
                return str(error)
            return None

        def not_served() -> str | None:
            try:
                (stored,) = consumer.committed([TopicPartition(self.name, 0)], self.client.patience)
            except KafkaException as error:
                return str(error)
            if stored.offset != 2:
                raise Failed(f"durability: the group committed offset 2, but has {stored}")
            return None

        with contextlib.closing(consumer):
            consumer.subscribe([self.name])
            self.client.wait_while(nothing_read, "availability: a group joins and reads on a full disk")
            self.client.wait_while(not_committed, "availability: a group commits on a full disk")
            self.client.wait_while(not_served, "availability: a group fetches its offset on a full disk")
