"""What workers do. A scenario asserts nothing: its outcome is compared with the one on Kafka."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from cluster import direct
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewPartitions
from harness import attempts

from queues.harness import Queue
from queues.workers import TIMEOUT_S

Scenario = Callable[[Queue], None]
SCENARIOS: dict[str, Scenario] = {}
# librdkafka speaks ShareFetch 1, which has neither renewal nor a strict record limit.
NEED_VERSION_2 = ("renew", "renew-disabled", "record-limit")
LOCK = "share.record.lock.duration.ms"
OPT_IN = {"errors.deadletterqueue.group.enable": "true"}


def scenario(function: Scenario) -> Scenario:
    SCENARIOS[function.__name__.replace("_", "-")] = function
    return function


def numbered(start: int, end: int) -> list[str]:
    return [f"{number:04}" for number in range(start, end)]


@scenario
def accept_every_codec(queue: Queue) -> None:
    for index, codec in enumerate(("none", "gzip", "snappy", "lz4", "zstd")):
        producer = queue.new_producer({"compression.type": codec})
        queue.produce(*numbered(index * 700, index * 700 + 700), producer=producer)
    queue.drain(queue.worker())


@scenario
def accept_implicitly(queue: Queue) -> None:
    queue.produce("a", "b")
    queue.take(worker := queue.worker("implicit"))
    queue.produce("c")
    queue.take(worker)
    queue.acknowledge(worker)
    worker.close()
    queue.drain(queue.worker())


@scenario
def release_and_reject(queue: Queue) -> None:
    queue.produce(*"abcde")
    first = {"b": "release", "c": "reject", "e": "release"}
    queue.drain(queue.worker(), lambda record: first.get(record.value, "accept") if record.attempt == 1 else "accept")


@scenario
def delivery_limit(queue: Queue) -> None:
    queue.produce(*"abc")
    queue.drain(queue.worker(), lambda record: "accept" if record.value == "b" else "release")


@scenario
def renew(queue: Queue) -> None:
    queue.configure({LOCK: "8000"})
    queue.produce("a", "b")
    queue.take(worker := queue.worker(limit=2))
    for _ in range(10):
        queue.acknowledge(worker, "renew", "renew")
        time.sleep(1)
    queue.acknowledge(worker, "accept", "release")
    queue.drain(worker)


@scenario
def renew_disabled(queue: Queue) -> None:
    queue.configure({"share.renew.acknowledge.enable": "false"})
    queue.produce("a")
    queue.take(worker := queue.worker(limit=1))
    queue.acknowledge(worker, "renew")


@scenario
def lock_expiry(queue: Queue) -> None:
    queue.configure({LOCK: "6000"})
    queue.produce("a", "b")
    queue.take(slow := queue.worker(limit=2))
    # Java may have fetched ahead, which would acquire the expired records again. This record satisfies that fetch.
    queue.produce("mark-ahead")
    time.sleep(2)
    other = queue.worker(limit=2)
    for _ in attempts("the redelivery", TIMEOUT_S):
        records = queue.take(other)
        if expired := records[0].value == "a":
            queue.acknowledge(slow, "accept", "accept")
        queue.acknowledge(other, *["accept"] * len(records))
        if expired:
            return


@scenario
def close_releases(queue: Queue) -> None:
    queue.configure({LOCK: "120000"})
    queue.produce("a", "b")
    queue.take(worker := queue.worker(limit=2))
    # Kafka does not always count the delivery if the group becomes empty.
    queue.drain(other := queue.worker())
    worker.close()
    for _ in attempts("the redelivery", TIMEOUT_S):
        if "b" in queue.work(other):
            return


def transactions(queue: Queue) -> Producer:
    """Aborts, commits and aborts a transaction, and returns the producer with a fourth one open."""
    producer = queue.new_producer({"transactional.id": queue.name})
    producer.init_transactions(TIMEOUT_S)
    for value in ("aborted-1", "committed", "aborted-2"):
        producer.begin_transaction()
        queue.produce(value, producer=producer)
        (producer.commit_transaction if value == "committed" else producer.abort_transaction)(TIMEOUT_S)
    producer.begin_transaction()
    queue.produce("open", producer=producer)
    queue.produce("plain")
    return producer


@scenario
def read_uncommitted(queue: Queue) -> None:
    transactions(queue)
    queue.drain(queue.worker())


@scenario
def read_committed(queue: Queue) -> None:
    queue.configure({"share.isolation.level": "read_committed"})
    producer, worker = transactions(queue), queue.worker()
    queue.acknowledge(worker, *["accept"] * len(queue.take(worker)))
    queue.work_for(2, worker)
    queue.checkpoint()
    producer.commit_transaction(TIMEOUT_S)
    queue.drain(worker)


@scenario
def reset_to_latest(queue: Queue) -> None:
    queue.configure({"share.auto.offset.reset": "latest"})
    queue.produce("before")
    queue.drain(worker := queue.worker())
    queue.produce("after")
    queue.drain(worker)


@scenario
def reset_by_duration(queue: Queue) -> None:
    queue.configure({"share.auto.offset.reset": "by_duration:PT1H"})
    for value, age_s in (("old", 7200), ("recent", 1800)):
        queue.produce(value, timestamp=int((time.time() - age_s) * 1000))
    queue.drain(queue.worker())


@scenario
def deleted_records(queue: Queue) -> None:
    queue.produce(*"abcd")
    direct.delete_records(queue.address, (queue.name, 0), 2)
    queue.drain(queue.worker())


@scenario
def compacted_topic(queue: Queue) -> None:
    eager = {"min.cleanable.dirty.ratio": "0.01", "max.compaction.lag.ms": "100", "segment.ms": "100"}
    queue.configure({"cleanup.policy": "compact", **eager}, direct.TOPIC)
    for batch in (("a1", "b1", "c1", "d1", "e1"), ("a2", "c2"), ("a3", "c3", "e3")):
        queue.produce(*batch)
    for _ in attempts("compaction", TIMEOUT_S, 1):
        queue.produce("mark-roll")
        if sum(record.key() != b"m" for record in queue.read(queue.name)) == 5:
            break
    queue.drain(queue.worker(), lambda record: "release" if record.attempt == 1 else "accept")


@scenario
def several_workers(queue: Queue) -> None:
    for start in range(0, 400, 10):
        queue.produce(*numbered(start, start + 10))
    workers = [queue.worker(limit=10) for _ in range(4)]
    # All of them hold records of the one partition at the same time.
    held = {worker: len(queue.take(worker)) for worker in workers}
    for worker, count in held.items():
        queue.acknowledge(worker, *["accept"] * count)
    with ThreadPoolExecutor(len(workers)) as pool:
        for _ in attempts("all deliveries", TIMEOUT_S):
            if not any(list(pool.map(queue.work, workers))) and len(queue.deliveries) == 400:
                return


@scenario
def record_limit(queue: Queue) -> None:
    queue.produce(*numbered(0, 30))
    queue.take(queue.worker(limit=3))
    queue.checkpoint()
    # Java may fetch once ahead, so which records of the batch remain varies.
    second = queue.worker(limit=3)
    records = next(found for _ in attempts("a delivery", TIMEOUT_S) if (found := second.poll()))
    queue.notes.append(f"second worker: {[record.attempt for record in records]}")


@scenario
def added_partition(queue: Queue) -> None:
    # With the longer interval, the record is written before the worker learns of the partition.
    queue.configure({"share.auto.offset.reset": "latest", "share.heartbeat.interval.ms": "3000"})
    queue.drain(worker := queue.worker())
    admin = AdminClient({"bootstrap.servers": queue.address})
    admin.create_partitions([NewPartitions(queue.name, 2)])[queue.name].result()
    for _ in attempts("the new partition", TIMEOUT_S, 0.05):
        if len(queue.producer.list_topics(queue.name, TIMEOUT_S).topics[queue.name].partitions) == 2:
            break
    queue.produce("early", partition=1)
    queue.drain(worker, partition=1)


def fail_records(queue: Queue, copy: bool, headers: dict[str, str]) -> None:
    """One record is rejected and one reaches the delivery limit. Notes their dead letters."""
    queue.create_topic(target := f"dlq.{queue.name}", OPT_IN)
    queue.configure({"errors.deadletterqueue.topic.name": target, "share.delivery.count.limit": "2"})
    queue.configure({"errors.deadletterqueue.copy.record.enable": str(copy).lower()})
    queue.produce("accept", "reject", "release", headers=headers)
    queue.drain(queue.worker(), lambda record: record.value)
    letters = next(found for _ in attempts("dead letters", TIMEOUT_S, 0.5) if len(found := queue.read(target)) >= 2)
    notes = []
    for letter in letters:
        fields = [("key", letter.key()), ("value", letter.value()), *letter.headers()]
        words = (name if name.endswith(".id") else f"{name}={value and value.decode()}" for name, value in fields)
        notes.append(" ".join(words).replace("__dlq.errors.", "."))
    queue.notes += sorted(notes)


@scenario
def dead_letters(queue: Queue) -> None:
    fail_records(queue, False, {})


@scenario
def dead_letters_with_copies(queue: Queue) -> None:
    fail_records(queue, True, {"trace": "7"})
