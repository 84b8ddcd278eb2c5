"""Share groups: membership, sessions, acknowledgements and offsets."""

from ..batches import batch
from ..session import scenario
from .groups import every_kind, sharing, stable
from .transactions import begin, finish

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
OPEN, CLOSE = 0, -1
# For a fetch that expects records.
WAIT = {"MaxWaitMs": 10_000}


class Worker:
    """A member's share session on one topic. It builds requests, and counts the session epoch."""

    def __init__(self, s, topic, base="share", member="m", configs=None):
        self.s, self.topic, self.epoch = s, topic, OPEN
        self.member = sharing(s, topic, base, member, configs)
        self.group = self.member["GroupId"]

    def request(self, *ranges, topic=None, index=0, epoch=None):
        """Each range is a first offset, a last offset and types. A given epoch does not advance the session."""
        if epoch is None:
            epoch, self.epoch = self.epoch, self.epoch + 1
        batches = [dict(FirstOffset=first, LastOffset=last, AcknowledgeTypes=types) for first, last, *types in ranges]
        partitions = [dict(PartitionIndex=index, AcknowledgementBatches=batches)]
        topics = [dict(TopicId=self.s.id(topic or self.topic), Partitions=partitions)]
        return dict(GroupId=self.group, MemberId=self.member["MemberId"], ShareSessionEpoch=epoch, Topics=topics)

    def fetching(self, *ranges, **where):
        return dict(self.request(*ranges, **where), MaxRecords=100, BatchSize=100, MinBytes=1, MaxWaitMs=20)

    def acquire(self):
        self.s.must("ShareFetch", 1, **self.fetching() | WAIT)
        return self

    def acknowledge(self, *ranges):
        self.s.must("ShareAcknowledge", 1, **self.request(*ranges))

    def leave(self):
        self.s.must("ShareAcknowledge", 1, **self.request(epoch=CLOSE) | {"Topics": []})
        self.s.must("ShareGroupHeartbeat", 1, **self.member | {"MemberEpoch": -1})


@scenario("ShareGroupHeartbeat")
def heartbeat(s):
    topic = s.topic(partitions=2)
    member = sharing(s, topic)
    first = dict(member, MemberEpoch=0, SubscribedTopicNames=[topic])
    s.check("unchanged", member)
    s.check("full request", member, SubscribedTopicNames=[topic])
    s.check("future epoch", member, MemberEpoch=99)
    s.check("invalid epoch", member, MemberEpoch=-2)
    s.check("unknown member", member, MemberId="nobody")
    s.check("unknown member leaves", member, MemberId="nobody", MemberEpoch=-1)
    s.check("unknown group", member, GroupId=s.name("missing"))
    s.check("classic group", first, GroupId=stable(s)["GroupId"])
    s.check("empty group id", first, GroupId="")
    s.check("no member id", first, MemberId="")
    s.check("empty rack", first, RackId="")
    s.check("no subscription", first, SubscribedTopicNames=None)
    s.check("empty subscription", first, SubscribedTopicNames=[])
    s.check("rejoin", first)
    s.check("leave", member, MemberEpoch=-1)
    s.check("new group", first, GroupId=s.name("new"))
    s.check("unknown topic", first, GroupId=s.name("other"), SubscribedTopicNames=[s.name("missing")])


@scenario("ShareGroupDescribe")
def describe(s):
    for case, group in every_kind(s):
        s.check(case, GroupIds=[group])
    s.check("operations", GroupIds=[s.name("idle"), s.name("missing")], IncludeAuthorizedOperations=True)


def acknowledgements(s, request):
    """The cases that both APIs share. `request` is a method of Worker."""
    topic = s.topic("acknowledged", batches=3)
    worker = Worker(s, topic, "acknowledging").acquire()
    for case, ranges in {
        "reversed range": [(1, 0, ACCEPT)],
        "descending ranges": [(2, 3, ACCEPT), (0, 1, ACCEPT)],
        "overlapping ranges": [(0, 2, ACCEPT), (1, 3, ACCEPT)],
        "offset twice": [(0, 1, ACCEPT), (1, 2, ACCEPT)],
        "no types": [(0, 1)],
        "too few types": [(0, 2, ACCEPT, ACCEPT)],
        "too many types": [(0, 0, ACCEPT, ACCEPT)],
        "unknown type": [(0, 0, 5)],
        "negative type": [(0, 0, -1)],
        "renewal without the flag": [(0, 0, RENEW)],
        "negative offset": [(-5, -2, ACCEPT)],
        "never delivered": [(50, 51, ACCEPT)],
        "past the delivered": [(4, 6, ACCEPT)],
        "largest offset": [(0, 2**63 - 1, ACCEPT)],
        "valid and never delivered": [(0, 1, ACCEPT), (50, 51, ACCEPT)],
    }.items():
        s.check(case, request(worker, *ranges))
    other = Worker(s, topic, "acknowledging", "other")
    s.must("ShareFetch", 1, **other.fetching())
    s.check("held by another member", request(other, (0, 1, ACCEPT)))
    s.check("valid after the refused", request(worker, (1, 5, ACCEPT, REJECT, GAP, ACCEPT, ACCEPT)))
    s.check("again", request(worker, (1, 1, ACCEPT)))
    if s.version >= 2:
        renewal = dict(MaxBytes=0, MinBytes=0, MaxRecords=0, MaxWaitMs=0) if s.api == "ShareFetch" else {}
        s.check("renewal", request(worker, (0, 0, RENEW)) | renewal, IsRenewAck=True)
        fixed = Worker(s, topic, "fixed", configs={"share.renew.acknowledge.enable": "false"}).acquire()
        s.check("renewal disabled", request(fixed, (0, 0, RENEW)) | renewal, IsRenewAck=True)
    s.check("valid first offset", request(worker, (0, 0, ACCEPT)))
    s.check("below the start offset", request(worker, (0, 0, ACCEPT)))
    for case, name, index in s.bad_partitions(topic):
        lost = Worker(s, topic, "acknowledging", case)
        s.must("ShareFetch", 1, **lost.fetching())
        s.check(f"{case} acknowledged", request(lost, (0, 0, ACCEPT), topic=name, index=index))


def sessions(s, request):
    worker = Worker(s, s.topic("session", batches=1), "session")
    s.check("no session", request(worker, (0, 0, ACCEPT), epoch=1))
    s.check("close without a session", request(worker, epoch=CLOSE))
    s.check("open with acknowledgements", request(worker, (0, 0, ACCEPT), epoch=OPEN))
    worker.acquire()
    for case, fields in {
        "future epoch": dict(ShareSessionEpoch=9),
        "invalid epoch": dict(ShareSessionEpoch=-2),
        "null group id": dict(GroupId=None),
        "empty group id": dict(GroupId=""),
        "null member id": dict(MemberId=None),
        "empty member id": dict(MemberId=""),
        "long member id": dict(MemberId="m" * 37),
        "unknown member": dict(MemberId="nobody"),
    }.items():
        s.check(case, request(worker, (0, 0, ACCEPT), epoch=1) | fields)
    s.check("no topics", request(worker), Topics=[])
    s.check("no acknowledgements", request(worker))
    s.check("stale epoch", request(worker, (0, 0, ACCEPT), epoch=1))
    s.check("close", request(worker, (0, 0, ACCEPT), epoch=CLOSE))
    s.check("after closing", request(worker, (1, 1, ACCEPT)))
    return worker


@scenario("ShareAcknowledge")
def acknowledge(s):
    acknowledgements(s, Worker.request)
    sessions(s, Worker.request)


@scenario("ShareFetch")
def fetch(s):
    acknowledgements(s, Worker.fetching)
    s.check("released by closing", sessions(s, Worker.fetching).fetching(epoch=OPEN) | WAIT)
    topic = s.topic(batches=3)
    worker = Worker(s, topic)
    s.check("one record", worker.fetching() | WAIT, MaxRecords=1)
    s.check("one byte", worker.fetching() | WAIT, MaxBytes=1)
    s.check("valid", worker.fetching() | WAIT, Topics=[])
    worker.acknowledge((0, 0, ACCEPT), (1, 1, RELEASE))
    s.check("released", worker.fetching() | WAIT)
    worker.acknowledge((1, 1, RELEASE))
    s.check("forgotten", worker.fetching(), Topics=[], ForgottenTopicsData=[dict(TopicId=s.id(topic), Partitions=[0])])
    s.check("batch size", Worker(s, topic, "sized").fetching() | WAIT, BatchSize=2)
    s.check("latest", Worker(s, topic, "latest", configs={"share.auto.offset.reset": "latest"}).fetching())
    for case, name, index in s.bad_partitions(topic):
        s.check(case, worker.fetching(topic=name, index=index, epoch=OPEN), MemberId=case)
    if s.version >= 2:
        strict = Worker(s, topic, "strict")
        s.check("record limit", strict.fetching() | WAIT, ShareAcquireMode=1, MaxRecords=3)
        s.check("renewal that fetches", strict.fetching((0, 0, RENEW)), IsRenewAck=True)
    # A fetch from Kafka ends with its segment, which the marker's recent timestamp would roll.
    aborted = s.topic("aborted", configs={"segment.ms": str(1 << 60)})
    finish(s, begin(s, aborted), commit=False)
    s.must("Produce", 11, **s.records(aborted, batch()))
    for level in ("read_committed", "read_uncommitted"):
        s.check(level, Worker(s, aborted, level, configs={"share.isolation.level": level}).fetching() | WAIT)


def consumed(s):
    """An empty group that has finished offsets 0, 1 and 3 of six, and its topic."""
    worker = Worker(s, s.topic("consumed", batches=3), "consumed").acquire()
    worker.acknowledge((0, 1, ACCEPT), (3, 3, REJECT))
    worker.leave()
    return worker.group, worker.topic


@scenario("DescribeShareGroupOffsets")
def describe_offsets(s):
    def read(group, name, index=0):
        return dict(Groups=[dict(GroupId=group, Topics=name and [dict(TopicName=name, Partitions=[index])])])

    for case, group in every_kind(s):
        s.check(case, read(group, s.name("t")))
        s.check(f"all of {case}", read(group, None))
    group, topic = consumed(s)
    for case, name, index in [("valid", topic, 0), ("all", None, 0), ("no topics", [], 0), *s.bad_partitions(topic)]:
        if case != "unknown partition":  # Kafka retries that internally for over 30 s.
            s.check(case, read(group, name, index))
    s.must("AlterShareGroupOffsets", 0, **altering(group, topic))
    s.check("after a reset", read(group, topic))
    s.must("DeleteShareGroupOffsets", 0, GroupId=group, Topics=[dict(TopicName=topic)])
    s.check("after a deletion", read(group, None))


def altering(group, name, index=0, offset=1):
    partitions = [dict(PartitionIndex=index, StartOffset=offset)]
    return dict(GroupId=group, Topics=[dict(TopicName=name, Partitions=partitions)])


@scenario("AlterShareGroupOffsets")
def alter_offsets(s):
    for case, group in every_kind(s):
        s.check(case, altering(group, s.name("t")))
    group, topic = consumed(s)
    for case, name, index in [("valid", topic, 0), *s.bad_partitions(topic)]:
        s.check(case, altering(group, name, index))
    for offset in (99, -1, -5):
        s.check(f"offset {offset}", altering(group, topic, offset=offset))
    s.check("no topics", GroupId=group)


@scenario("DeleteShareGroupOffsets")
def delete_offsets(s):
    for case, group in every_kind(s):
        s.check(case, GroupId=group, Topics=[dict(TopicName=s.name("t"))])
    group, topic = consumed(s)
    for case, name in {"valid": topic, "again": topic, "not consumed": s.name("t"), "unknown topic": "missing"}.items():
        s.check(case, GroupId=group, Topics=[dict(TopicName=name)])
    s.check("no topics", GroupId=group)
