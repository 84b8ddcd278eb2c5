"""A producer with librdkafka's defaults and idempotence, which remembers every acknowledgement and how long it took."""

import itertools
import threading
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from machine import check

PARTITIONS = 6
PAUSE_SECONDS_MAX = 5
READ_SECONDS_MAX = 120


class Ledger:
    def __init__(self, topic, settings):
        self.topic, self.settings = topic, {**settings, "log_level": 0}
        # Values by partition and offset.
        self.acknowledged = {}
        self.errors = []
        self.longest = 0.0
        self.is_stopped = False
        self.producer = Producer({**self.settings, "enable.idempotence": True})
        self.producer.list_topics(topic, timeout=60)
        self.thread = threading.Thread(target=self._produce, daemon=True)
        self.thread.start()

    def _produce(self):
        for number in itertools.count():
            if self.is_stopped:
                return
            self.producer.produce(self.topic, str(number), partition=number % PARTITIONS, on_delivery=self._note)
            self.producer.poll(0)
            time.sleep(0.02)

    def _note(self, error, message):
        if error:
            self.errors.append(str(error))
        else:
            self.acknowledged[message.partition(), message.offset()] = message.value()
            self.longest = max(self.longest, message.latency())

    def stop(self):
        self.is_stopped = True
        self.thread.join()
        assert self.producer.flush(60) == 0, "records are still unacknowledged"

    def check(self, what):
        """Everything that was sent so far is acknowledged without a pause, and can be read."""
        assert self.producer.flush(60) == 0, f"{what}: writes have stopped"
        longest, self.longest = self.longest, 0.0
        assert not self.errors, f"{what}: {self.errors[:5]}"
        expected = self.check_stored(self.settings)
        detail = f"{what}: {expected} records in {self.topic}, longest pause {longest:.1f} s"
        check(detail, longest <= PAUSE_SECONDS_MAX)

    def check_stored(self, settings):
        expected, stored, unfinished = dict(self.acknowledged), {}, set(range(PARTITIONS))
        # librdkafka reports an end only after an empty fetch, which a broker's only partition never gets during writes.
        last_offsets = dict(sorted(expected))
        deadline, error = time.monotonic() + READ_SECONDS_MAX, None
        consumer = Consumer(
            {**settings, "group.id": "ledger", "enable.auto.commit": False, "enable.partition.eof": True}
        )
        consumer.assign([TopicPartition(self.topic, number, OFFSET_BEGINNING) for number in unfinished])
        while unfinished:
            assert time.monotonic() < deadline, f"partitions {unfinished} cannot be read; last error: {error}"
            if (message := consumer.poll(1)) is None:
                continue
            if not message.error():
                stored[message.partition(), message.offset()] = message.value()
                if not self.is_stopped and message.offset() > last_offsets.get(message.partition(), -1):
                    unfinished.discard(message.partition())
            elif message.error().code() == KafkaError._PARTITION_EOF:
                unfinished.discard(message.partition())
            else:
                error = message.error()
        consumer.close()
        lost = [place for place, value in expected.items() if stored.get(place) != value]
        assert expected and not lost, f"{len(lost)} of {len(expected)} records are lost: {lost[:5]}"
        assert len(set(stored.values())) == len(stored), "some records are stored twice"
        return len(expected)
