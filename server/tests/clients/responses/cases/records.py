"""Writing, reading and trimming partitions."""

from ..batches import CONTROL, GZIP, TIMESTAMP, TRANSACTIONAL, batch
from ..session import TIMEOUT, scenario
from .transactions import begin, finish

FUTURE_EPOCH = 1_000_000


@scenario("Produce")
def produce(s):
    topic = s.topic(configs={"max.message.bytes": "200"})
    valid = s.records(topic, batch())
    s.check("valid", valid)
    if s.version < 3:
        return
    s.check("acks 1", valid, Acks=1)
    s.check("invalid acks", valid, Acks=2)
    for case, name, index in s.bad_partitions(topic):
        s.check(case, s.records(name, batch(), index))
    producer = s.must("InitProducerId", 4, TransactionalId=None)
    for case, records in {
        "wrong checksum": batch()[:-2] + b"x\0",
        "truncated": batch()[:-1],
        "no batch": b"",
        "two batches": batch() * 2,
        "wrong count": batch(count=3),
        "too large": batch(value=bytes(100)),
        "control batch": batch(attributes=CONTROL),
        "future timestamp": batch(timestamp=TIMESTAMP * 10),
        "no sequence": batch(producer),
        "idempotent": batch(producer, 0),
        "duplicate": batch(producer, 0),
        "sequence gap": batch(producer, 7),
        "new epoch": batch(dict(producer, ProducerEpoch=1), 0),
        "stale epoch": batch(producer, 2),
        "no transactional id": batch(producer, 2, TRANSACTIONAL),
    }.items():
        s.check(case, s.records(topic, records))
    s.check("internal topic", s.records("__consumer_offsets", batch()))
    s.check("no key", s.records(s.topic("compacted", configs={"cleanup.policy": "compact"}), batch()))
    s.check("append time", s.records(s.topic("timed", configs={"message.timestamp.type": "LogAppendTime"}), batch()))
    limited = s.topic("limited", configs={"max.decompressed.message.bytes": "16"})
    for case, codec, size in [("record at the limit", GZIP, 10), ("large record", GZIP, 11), ("uncompressed", 0, 11)]:
        s.check(case, s.records(limited, batch(attributes=codec, value=bytes(size))))
    owner = begin(s)
    request = s.records(topic, batch(owner, 0, TRANSACTIONAL))
    s.check("partition not added", request, TransactionalId=owner["TransactionalId"])


@scenario("Fetch")
def fetch(s):
    # A fetch from Kafka ends with its segment, which the marker's recent timestamp would roll.
    topic = s.topic(batches=2, configs={"segment.ms": str(1 << 60)})

    def read(name=topic, index=0, **fields):
        partition = dict(Partition=index, PartitionMaxBytes=10_000) | fields
        return dict(Topics=[dict(Topic=name, TopicId=s.id(name), Partitions=[partition])])

    for offset in (0, 3, 4, 5, -1):
        s.check(f"offset {offset}", read(FetchOffset=offset))
    for case, name, index in s.bad_partitions(topic):
        s.check(case, read(name, index))
    s.check("empty")
    s.check("partition limit", read(PartitionMaxBytes=1))
    s.check("response limit", read(), MaxBytes=1)
    s.check("future epoch", read(CurrentLeaderEpoch=FUTURE_EPOCH))
    s.check("read committed", read(), IsolationLevel=1)
    if s.version >= 7:
        session = s.check("new session", read(FetchOffset=4), SessionEpoch=0)["SessionId"]
        s.check("incremental", SessionId=session, SessionEpoch=1)
        s.check("wrong session epoch", SessionId=session, SessionEpoch=9)
        s.check("close session", SessionId=session)
        s.check("unknown session", SessionId=session, SessionEpoch=2)
    producer = begin(s, topic)
    s.check("open transaction", read(FetchOffset=4), IsolationLevel=1)
    finish(s, producer, commit=False)
    s.check("aborted", read(FetchOffset=4), IsolationLevel=1)
    s.check("aborted, read uncommitted", read(FetchOffset=4))


@scenario("ListOffsets")
def list_offsets(s):
    topic = s.topic(partitions=2, batches=1)

    def find(name=topic, index=0, times=1, **fields):
        partition = dict(PartitionIndex=index, Timestamp=-1) | fields
        return dict(TIMEOUT, ReplicaId=-1, Topics=[dict(Name=name, Partitions=[partition] * times)])

    for timestamp in (*range(-7, 1), TIMESTAMP + 1, TIMESTAMP + 2):
        s.check(f"timestamp {timestamp}", find(Timestamp=timestamp))
    for timestamp in range(-3, 1):
        s.check(f"empty log, timestamp {timestamp}", find(index=1, Timestamp=timestamp))
    for case, name, index in s.bad_partitions(topic):
        s.check(case, find(name, index))
    s.check("twice", find(times=2))
    s.check("future epoch", find(CurrentLeaderEpoch=FUTURE_EPOCH))
    begin(s, topic)
    s.check("open transaction", find(), IsolationLevel=1)


@scenario("OffsetForLeaderEpoch")
def offset_for_leader_epoch(s):
    topic = s.topic(batches=1)
    epoch = s.must("Metadata", 9, Topics=[dict(Name=topic)])["Topics"][0]["Partitions"][0]["LeaderEpoch"]

    def find(name=topic, index=0, **fields):
        return dict(Topics=[dict(Topic=name, Partitions=[dict(fields, Partition=index)])])

    s.check("valid", find(LeaderEpoch=epoch, CurrentLeaderEpoch=epoch))
    s.check("no epoch", find(LeaderEpoch=-1))
    s.check("future epoch", find(LeaderEpoch=FUTURE_EPOCH))
    s.check("future current epoch", find(CurrentLeaderEpoch=FUTURE_EPOCH))
    for case, name, index in s.bad_partitions(topic):
        s.check(case, find(name, index))


@scenario("DeleteRecords")
def delete_records(s):
    topic = s.topic(batches=2)

    def trim(name, index=0, offset=0):
        return dict(TIMEOUT, Topics=[dict(Name=name, Partitions=[dict(PartitionIndex=index, Offset=offset)])])

    for offset in (1, 0, 5, -2, -1):
        s.check(f"offset {offset}", trim(topic, offset=offset))
    for case, name, index in s.bad_partitions(topic):
        s.check(case, trim(name, index))
    s.check("compacted", trim(s.topic("compacted", configs={"cleanup.policy": "compact"})))
    s.check("internal topic", trim("__consumer_offsets"))
