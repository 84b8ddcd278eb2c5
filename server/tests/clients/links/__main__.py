"""Usage: python -m links JANGBU. Mirrors a Kafka with every kind of log into three nodes, promotes, and fails over."""

import json
import random
import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from harness import wait_until

from .oracle import committed, describe, logs, same_bytes, table
from .site import SECONDS, Jangbu, Kafka, directory

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
COMPACT = "--config cleanup.policy=compact --config segment.ms=200 --config min.cleanable.dirty.ratio=0.01"
TOPICS = {
    "codecs": "--partitions 5 --config retention.ms=-1",
    "large": "",
    "trimmed": "",
    "emptied": "",
    "thinned": COMPACT,
    "table": COMPACT,
    "ledger": "--partitions 2",
    "devices.heartbeats": "--config message.timestamp.type=LogAppendTime",
    "jobs": "",
}
WHOLE = [topic for topic in TOPICS if topic != "table"]
RANDOM = random.Random(1)


def write(side, topic, values, settings=(), **fields):
    producer, errors = Producer(side.config | {"enable.idempotence": True, "linger.ms": 50} | dict(settings)), []
    producer.list_topics(topic, SECONDS)
    for key, value in values:
        producer.produce(topic, value, key, on_delivery=lambda error, _: errors.append(error), **fields)
    assert producer.flush(SECONDS) == 0 and not any(errors), errors


def rows(count, keys=1000):
    return [(f"k{RANDOM.randrange(keys)}", f"{number} " * 20 if number % 9 else None) for number in range(count)]


def transactional(side, name):
    producer = Producer(side.config | {"transactional.id": name, "transaction.timeout.ms": 900_000})
    producer.init_transactions(SECONDS)
    return producer


def begin(producer, topic, partitions=2):
    producer.begin_transaction()
    for number, (key, value) in enumerate(rows(10)):
        producer.produce(topic, value, key, number % partitions)
    assert producer.flush(SECONDS) == 0


def fill(kafka):
    for index, codec in enumerate(CODECS):
        write(kafka, "codecs", rows(300), {"compression.type": codec}, partition=index, timestamp=1_000_000_000_000)
    write(kafka, "large", [(None, b"x" * 3_000_000)], {"compression.type": "zstd", "message.max.bytes": 4_000_000})
    for topic in ("trimmed", "emptied", "devices.heartbeats"):
        write(kafka, topic, rows(100))
    producer = transactional(kafka, "shop")
    for number in range(4):
        begin(producer, "ledger")
        (producer.abort_transaction if number % 2 else producer.commit_transaction)(SECONDS)


def clean(kafka, topic):
    producer = transactional(kafka, topic)
    for codec in CODECS:
        write(kafka, topic, rows(200, keys=300), {"compression.type": codec})
        begin(producer, topic, 1)
        producer.abort_transaction(SECONDS)
    wait_until(
        lambda: write(kafka, topic, rows(2)) or len(committed(kafka, topic)) < 500, "Kafka has compacted", SECONDS
    )


def consume(side, count):
    """The offsets that the group `readers` gets next. It commits them with their leader epoch."""
    settings = {"group.id": "readers", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    with Consumer(side.config | settings) as consumer:
        consumer.subscribe(["trimmed"])
        messages = [consumer.poll(SECONDS) for _ in range(count)]
        consumer.commit(messages[-1], asynchronous=False)
        return [message.offset() for message in messages]


def prepare(kafka, jangbu):
    for topic, flags in TOPICS.items():
        kafka.run(f"topic create {topic} {flags}")
    fill(kafka)
    for topic in ("thinned", "table"):
        clean(kafka, topic)
    kafka.run("config set topic thinned cleanup.policy=delete --yes")
    kafka.control("stop")
    kafka.control("restart")
    fill(kafka)
    assert describe(kafka, "codecs")[0]["Partitions"][0]["LeaderEpoch"] > 0
    admin = AdminClient(kafka.config)
    for deleted in admin.delete_records([TopicPartition("trimmed", 0, 33), TopicPartition("emptied", 0, 200)]).values():
        deleted.result(SECONDS)
    assert consume(kafka, 100)[-1] == 132
    kafka.run("produce jobs", text="".join(f"{number}\n" for number in range(30)))
    kafka.run("consume jobs --share --group behind --from-beginning --follow --count 30")
    kafka.run("produce jobs", text="30\n31\n")
    kafka.run("consume jobs --share --group drained --from-beginning --follow --count 32")
    jangbu.run("topic create own")
    for _ in range(3):
        write(jangbu, "own", rows(5))


def check_mirrors(kafka, jangbu):
    found = {topic: same_bytes(kafka, jangbu, topic) for topic in WHOLE}
    start, *_, batches = found["trimmed"][0]
    assert batches[0][0] < start and found["emptied"][0] == (200, 200, 200, [])
    assert {found["codecs"][index][3][0][1][6] & 7 for index in range(5)} == set(range(5))
    is_thinned = [int.from_bytes(it[7:11]) + 1 > int.from_bytes(it[41:45]) for _, it in found["thinned"][0][3]]
    assert any(is_thinned)
    for topic, index in [("ledger", 0), ("ledger", 1), ("thinned", 0), ("large", 0), ("trimmed", 0)]:
        assert committed(jangbu, topic, index) == committed(kafka, topic, index), topic
    wait_until(
        lambda: table(committed(jangbu, "table")) == table(committed(kafka, "table")), "the tables agree", SECONDS
    )
    return found


def obstacles(jangbu, line):
    done = jangbu.attempt(f"link {line} --json")
    assert done.returncode == 1, done
    return {f"{it['cause']}:{it['name']}" for it in json.loads(done.stdout)["obstacles"]}


def migrate(kafka, jangbu):
    producer = transactional(kafka, "shop")
    begin(producer, "ledger")
    jangbu.run(f"link create old --source {kafka.address}")
    _, stable, end, _ = check_mirrors(kafka, jangbu)["ledger"][0]
    assert stable < end
    assert obstacles(jangbu, "promote old") == {"open-transaction:ledger"}
    for group in ("readers", "drained"):
        assert "link old" in jangbu.run(f"group delete {group}", code=1)
    print("ok the mirrors have the source's ids, bounds and bytes", flush=True)

    producer.commit_transaction(SECONDS)
    kafka.run("topic grow codecs --partitions 6")
    jangbu.crash(0)
    kafka.control("kill")
    kafka.control("restart")
    for index in range(6):
        write(kafka, "codecs", rows(50), partition=index)
    check_mirrors(kafka, jangbu)
    print("ok they follow after a crash on each side", flush=True)

    jangbu.run("backup now")
    restored = Jangbu(jangbu.stack, jangbu.home, jangbu.program, 1, restore_from=jangbu.flags[1])
    assert restored.link()["state"] == "paused"
    write(kafka, "thinned", rows(50))
    restored.run("link resume old")
    check_mirrors(kafka, restored)
    restored.run("link promote old")
    write(restored, "thinned", rows(5))
    print("ok a restored cluster has the mirrors, and continues them", flush=True)

    jangbu.run("link promote old")
    assert consume(jangbu, 5) == [133, 134, 135, 136, 137]
    jangbu.run("produce jobs", text="32\n")
    assert jangbu.run("consume jobs --share --group drained --follow --count 1") == "32\n"
    # Kafka's start offset lacks the last acknowledgement, so this group gets some jobs again.
    assert jangbu.run("consume jobs --share --group behind").endswith("30\n31\n32\n")
    before, producer = committed(jangbu, "ledger"), transactional(jangbu, "shop")
    for finish in (producer.abort_transaction, producer.commit_transaction):
        begin(producer, "ledger")
        finish(SECONDS)
    wait_until(lambda: len(committed(jangbu, "ledger")) == len(before) + 5, "the transaction shows", SECONDS)
    for _ in range(8):
        write(jangbu, "trimmed", rows(10))
    assert len(committed(jangbu, "trimmed")) == len(committed(kafka, "trimmed")) + 80
    jangbu.run("link delete old")
    print("ok consumers, workers and producers continue after the promotion", flush=True)


def lose_source(kafka, jangbu):
    topics = ["dr.truncated", "dr.recreated", "dr.open"]
    create = f"create old --source {kafka.address} --topic dr.*"
    assert obstacles(jangbu, create) == {"unmatched-filter:dr.*"}
    jangbu.run(f"link {create} --waive unmatched-filter:dr.*")
    for topic in topics:
        kafka.run(f"topic create {topic} --partitions 2")
        write(kafka, topic, rows(10), partition=0)
    segment = next((kafka.home / "data/dr.truncated-0").glob("*.log"))
    size = segment.stat().st_size
    write(kafka, "dr.truncated", rows(10), partition=0)
    for topic in topics:
        same_bytes(kafka, jangbu, topic)
    kept = {topic: logs(jangbu, topic) for topic in topics[:2]}
    jangbu.run("link pause old")
    kafka.control("kill")
    segment.write_bytes(segment.read_bytes()[:size])
    kafka.control("restart")
    kafka.run("topic delete dr.recreated")
    wait_until(lambda: "dr.recreated" not in kafka.run("topic list"), "the topic is deleted", SECONDS)
    for topic in topics:
        write(kafka, topic, rows(30), partition=0)
    producer = transactional(kafka, "pending")
    begin(producer, "dr.open")
    jangbu.run("link resume old")
    for topic, reason in zip(kept, ["truncated", "created again"], strict=True):
        wait_until(lambda topic=topic: jangbu.link()["topics"][topic]["state"] == "failed", f"{topic} fails", SECONDS)
        assert reason in jangbu.link()["topics"][topic]["problem"] and logs(jangbu, topic) == kept[topic]
    same_bytes(kafka, jangbu, "dr.open")
    assert obstacles(jangbu, "promote old --dry-run") >= {f"failed-mirror:{topic}" for topic in kept}
    print("ok a truncated and a recreated topic fail alone, and keep their records", flush=True)

    kafka.control("kill")
    began = time.monotonic()
    cuts = [it["cut"] for it in jangbu.link("failover old")["topics"]["dr.open"]["partitions"]]
    write(jangbu, "dr.open", [("k", "after")], partition=0)
    print(f"ok writable {time.monotonic() - began:.1f} s after the failover began", flush=True)
    assert [(it["offset"], it["aborted_transactions"][0]["first_offset"]) for it in cuts] == [(45, 40), (5, 0)]
    assert [record[0] for record in committed(jangbu, "dr.open")] == [*range(40), 46]


with directory() as (stack, home):
    sides = (
        Kafka(stack, home, sys.argv[1]),
        Jangbu(stack, home, sys.argv[1], 3, ["--object-store", f"file://{home}/store"]),
    )
    for stage in (prepare, migrate, lose_source):
        stage(*sides)
