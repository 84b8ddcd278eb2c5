"""Producer ids and transactions."""

from ..batches import TRANSACTIONAL, batch
from ..session import scenario
from .groups import stable, subscribing
from .streams import running, starting

LONG = {"TransactionTimeoutMs": 900_000}


def begin(s, topic=None, base="x"):
    """Returns a producer at epoch 1. With a topic, it has written to it in an open transaction."""
    name = s.name(base)
    for _ in range(2):
        given = s.must("InitProducerId", 4, TransactionalId=name, **LONG)
    producer = dict(TransactionalId=name, ProducerId=given["ProducerId"], ProducerEpoch=given["ProducerEpoch"])
    if topic:
        s.must("AddPartitionsToTxn", 3, **adding(producer, topic, [0]))
        s.must("Produce", 11, TransactionalId=name, **s.records(topic, batch(producer, 0, TRANSACTIONAL)))
    return producer


def adding(producer, topic, partitions, verify=False):
    fields = dict(producer, Topics=[dict(Name=topic, Partitions=partitions)])
    old = {f"V3AndBelow{name}": value for name, value in fields.items()}
    return dict(old, Transactions=[dict(fields, VerifyOnly=verify)])


def completed(s, producer):
    s.wait_for("Complete", "DescribeTransactions", 0, TransactionalIds=[producer["TransactionalId"]])


def finish(s, producer, commit):
    s.must("EndTxn", 3, Committed=commit, **producer)
    completed(s, producer)


def bad_producers(s, producer):
    yield "unknown id", dict(producer, TransactionalId=s.name("missing"))
    yield "empty id", dict(producer, TransactionalId="")
    yield "wrong producer", dict(producer, ProducerId=1 << 40)
    yield "stale epoch", dict(producer, ProducerEpoch=0)
    yield "future epoch", dict(producer, ProducerEpoch=9)


@scenario("InitProducerId")
def init_producer_id(s):
    valid = dict(LONG, TransactionalId=s.name("x"))
    s.check("idempotent", TransactionalId=None)
    s.check("valid", valid)
    given = s.check("again", valid)["ProducerId"]
    s.check("empty id", valid, TransactionalId="")
    for timeout in (0, 900_001):
        s.check(f"timeout {timeout}", valid, TransactionTimeoutMs=timeout)
    if s.version >= 3:
        for case, epoch in {"bump": 1, "repeated bump": 1, "stale epoch": 0, "no epoch": -1}.items():
            s.check(case, valid, ProducerId=given, ProducerEpoch=epoch)
        s.check("wrong producer", valid, ProducerId=1 << 40, ProducerEpoch=2)


@scenario("AddPartitionsToTxn")
def add_partitions_to_txn(s):
    topic, producer = s.topic(partitions=2), begin(s)
    s.check("valid", adding(producer, topic, [0]))
    s.check("verify", adding(producer, topic, [0, 1], verify=True))
    s.check("unknown partition", adding(producer, topic, [0, 9]))
    s.check("unknown topic", adding(producer, s.name("missing"), [0]))
    for case, other in bad_producers(s, producer):
        s.check(case, adding(other, topic, [0]))


@scenario("AddOffsetsToTxn")
def add_offsets_to_txn(s):
    producer = begin(s)
    for case, other in [("valid", producer), *bad_producers(s, producer)]:
        s.check(case, other, GroupId=s.name("g"))
    s.check("empty group id", producer)


@scenario("EndTxn")
def end_txn(s):
    idle, producer = begin(s, base="idle"), begin(s, s.topic())
    s.check("commit nothing", idle, Committed=True)
    s.check("abort nothing", idle)
    for case, other in [*bad_producers(s, producer), ("valid", producer)]:
        s.check(case, other, Committed=True)
    completed(s, producer)
    s.check("again", producer, Committed=True)
    s.check("abort after commit", producer)


@scenario("TxnOffsetCommit")
def txn_offset_commit(s):
    topic, producer, group = s.topic(), begin(s), s.name("g")

    def commit(name=topic, index=0, **fields):
        partition = dict(fields, PartitionIndex=index, CommittedOffset=1)
        return dict(producer, GroupId=group, Topics=[dict(Name=name, TopicId=s.id(name), Partitions=[partition])])

    s.check("offsets not added", commit())
    s.must("AddOffsetsToTxn", 3, GroupId=group, **producer)
    s.check("valid", commit())
    s.check("large metadata", commit(CommittedMetadata="m" * 5000))
    for case, name, index in s.bad_partitions(topic):
        s.check(case, commit(name, index))
    s.check("stale epoch", commit(), ProducerEpoch=0)
    s.check("wrong producer", commit(), ProducerId=1 << 40)
    member = commit() | stable(s)
    member["GenerationIdOrMemberEpoch"] = member.pop("GenerationId")
    s.check("member", member)
    s.check("unknown member", member, MemberId="nobody")
    s.check("wrong generation", member, GenerationIdOrMemberEpoch=9)
    modern = s.must("ConsumerGroupHeartbeat", 1, **subscribing(s, topic))
    streams = running(s, starting(s, dict(SourceTopics=[topic])))
    for base, epoch in {"modern": modern["MemberEpoch"], "app": streams["MemberEpoch"], "missing": 1}.items():
        s.must("AddOffsetsToTxn", 3, GroupId=s.name(base), **producer)
        for case, given in {"member": epoch, "earlier epoch": 0, "later epoch": 9}.items():
            s.check(f"{case} of {base}", member, GroupId=s.name(base), MemberId="m", GenerationIdOrMemberEpoch=given)


@scenario("WriteTxnMarkers")
def write_txn_markers(s):
    topic = s.topic()
    producer = begin(s, topic)

    def abort(name=topic, index=0, epoch=1):
        topics = [dict(Name=name, PartitionIndexes=[index])]
        return dict(Markers=[dict(ProducerId=producer["ProducerId"], ProducerEpoch=epoch, Topics=topics)])

    s.check("stale epoch", abort(epoch=0))
    s.check("valid", abort())
    for case, name, index in s.bad_partitions(topic):
        s.check(case, abort(name, index))


@scenario("DescribeProducers")
def describe_producers(s):
    topic = s.topic(partitions=2)
    begin(s, topic)
    for case, name, index in [("valid", topic, 0), ("none", topic, 1), *s.bad_partitions(topic)]:
        s.check(case, Topics=[dict(Name=name, PartitionIndexes=[index])])


@scenario("DescribeTransactions")
def describe_transactions(s):
    topic = s.topic()
    begin(s, base="idle")
    begin(s, topic, "open")
    finish(s, begin(s, topic, "committed"), commit=True)
    for base in ("idle", "open", "committed", "missing"):
        s.check(base, TransactionalIds=[s.name(base)])
    s.check("empty id", TransactionalIds=[""])


@scenario("ListTransactions")
def list_transactions(s):
    idle = begin(s, base="idle")
    begin(s, s.topic(), "open")
    for case, fields in {
        "all": {},
        "state": dict(StateFilters=["Ongoing", "Nonsense"]),
        "unknown state": dict(StateFilters=["Nonsense"]),
        "producer": dict(ProducerIdFilters=[idle["ProducerId"]]),
        "duration": dict(DurationFilter=86_400_000),
        "pattern": dict(TransactionalIdPattern="op.*"),
        "invalid pattern": dict(TransactionalIdPattern="("),
    }.items():
        s.check(case, fields, own="TransactionStates")
