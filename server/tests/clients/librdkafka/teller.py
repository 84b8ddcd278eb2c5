"""The librdkafka client of the bank workload. bank/client.py describes the commands.

Usage: teller.py BOOTSTRAP GROUP
"""

import sys

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

TIMEOUT_SECONDS = 15
COMMON = {
    "socket.timeout.ms": 4000,
    "socket.connection.setup.timeout.ms": 2000,
    "reconnect.backoff.max.ms": 200,
    "retry.backoff.ms": 20,
    "retry.backoff.max.ms": 200,
    "topic.metadata.refresh.interval.ms": 3000,
    "log_level": 3,
}


class Teller:
    """Each public method is a command."""

    def __init__(self, bootstrap: str, group: str) -> None:
        self.config = {**COMMON, "bootstrap.servers": bootstrap}
        reading = {"isolation.level": "read_committed", "auto.offset.reset": "error", "fetch.wait.max.ms": 100}
        self.consumer = Consumer({**self.config, **reading, "group.id": group, "enable.auto.commit": False})
        self.producers: dict[str, Producer] = {}
        self.results: dict[str, list[int | KafkaError | None]] = {}

    def init(self, slot: str, transactional_id: str, timeout_ms: str) -> None:
        if (old := self.producers.get(slot)) is not None:
            old.purge()
        transactional = {"transactional.id": transactional_id, "transaction.timeout.ms": timeout_ms}
        self.producers[slot] = Producer({**self.config, **transactional, "linger.ms": 0, "request.timeout.ms": 4000})
        self.producers[slot].init_transactions(TIMEOUT_SECONDS)

    def begin(self, slot: str) -> None:
        self.results[slot] = []
        self.producers[slot].begin_transaction()

    def send(self, slot: str, *words: str) -> None:
        results = self.results[slot]
        for word in words:
            topic, partition, key, value = word.split(":")

            def delivered(error: KafkaError | None, message: Message, index: int = len(results)) -> None:
                results[index] = error or (-1 if message.offset() is None else message.offset())

            results.append(None)
            self.producers[slot].produce(topic, value, key, int(partition), on_delivery=delivered)

    def flush(self, slot: str) -> list[object]:
        self.producers[slot].flush(TIMEOUT_SECONDS)
        results, self.results[slot] = self.results[slot], []
        if failed := [result for result in results if not isinstance(result, int)]:
            raise KafkaException(failed[0] or "a record was not delivered in time")
        return results

    def offset(self, slot: str, number: str) -> None:
        offsets, group = [TopicPartition("transfers", 0, int(number))], self.consumer.consumer_group_metadata()
        self.producers[slot].send_offsets_to_transaction(offsets, group, TIMEOUT_SECONDS)

    def commit(self, slot: str) -> None:
        self.producers[slot].commit_transaction(TIMEOUT_SECONDS)

    def abort(self, slot: str) -> None:
        self.producers[slot].abort_transaction(TIMEOUT_SECONDS)

    def committed(self) -> list[object]:
        (found,) = self.consumer.committed([TopicPartition("transfers", 0)], TIMEOUT_SECONDS)
        if found.error:
            raise KafkaException(found.error)
        return [max(0, found.offset)]

    def assign(self, *words: str) -> None:
        fields = [word.split(":") for word in words]
        self.consumer.assign([TopicPartition(topic, int(index), int(offset)) for topic, index, offset in fields])

    def poll(self) -> list[object]:
        words = []
        for each in self.consumer.consume(5000, 0.005):
            if each.error():
                raise KafkaException(each.error())
            value = each.value().split(b"/")[0].decode()
            words.append(f"{each.topic()}:{each.partition()}:{each.offset()}:{each.key().decode()}:{value}")
        return words


def main() -> None:
    teller = Teller(*sys.argv[1:])
    for line in sys.stdin:
        command, *words = line.split()
        try:
            print("ok", *getattr(teller, command)(*words) or [], flush=True)
        except Exception as error:
            # A fatal error that is raised from a callback arrives as the cause of a SystemError.
            print("error", *str(error.__cause__ or error).split(), flush=True)


if __name__ == "__main__":
    main()
