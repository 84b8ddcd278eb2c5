"""Groups of both protocols, and their offsets."""

import struct

from ..session import GROUP, repeat_until, scenario


def joining(s, base="g", topic="t"):
    subscription = struct.pack(">hih", 0, 1, len(topic)) + topic.encode() + struct.pack(">i", -1)
    protocols = [dict(Name="range", Metadata=subscription)]
    timeouts = dict(SessionTimeoutMs=600_000, RebalanceTimeoutMs=600_000)
    return dict(timeouts, GroupId=s.name(base), ProtocolType="consumer", Protocols=protocols)


def joined(s, base="g", topic="t", instance=None):
    """Returns the only member of a classic group that waits for its assignment."""
    given = s.must("JoinGroup", 5 if instance else 3, GroupInstanceId=instance, **joining(s, base, topic))
    return dict(GroupId=s.name(base), MemberId=given["MemberId"], GenerationId=given["GenerationId"])


def stable(s, base="g", topic="t", instance=None):
    member = joined(s, base, topic, instance)
    s.must("SyncGroup", 3, Assignments=[dict(MemberId=member["MemberId"], Assignment=b"a")], **member)
    return member


def subscribing(s, topic, base="modern"):
    """The first heartbeat of a consumer group that computes its assignments at once."""
    configs = {"consumer.assignment.interval.ms": "0", "consumer.session.timeout.ms": "60000"}
    s.configure(GROUP, s.name(base), configs)
    member = dict(GroupId=s.name(base), MemberId="m", RebalanceTimeoutMs=600_000)
    return dict(member, SubscribedTopicNames=[topic], TopicPartitions=[])


def sharing(s, topic, base="share", member_id="m", configs=None):
    """Returns a member of a share group that starts at the earliest offset, once it has an assignment."""
    timers = {"assignment.interval": "0", "session.timeout": "60000", "record.lock.duration": "60000"}
    defaults = {f"share.{name}.ms": value for name, value in timers.items()} | {"share.auto.offset.reset": "earliest"}
    s.configure(GROUP, s.name(base), defaults | (configs or {}))
    member = dict(GroupId=s.name(base), MemberId=member_id, MemberEpoch=0)

    def heartbeat():
        response = s.must("ShareGroupHeartbeat", 1, SubscribedTopicNames=[topic], **member)
        member["MemberEpoch"] = response["MemberEpoch"]
        return response["Assignment"]

    repeat_until(heartbeat, lambda assignment: assignment and assignment["TopicPartitions"])
    return member


def committing(s, topic, index=0, base="g", **fields):
    partition = dict(PartitionIndex=index, CommittedOffset=5) | fields
    return dict(GroupId=s.name(base), Topics=[dict(Name=topic, TopicId=s.id(topic), Partitions=[partition])])


def every_kind(s):
    """Creates a group of each kind, and returns case names and group ids, with two that do not exist."""
    topic = s.topic()
    stable(s, "stable", instance="i")
    joined(s, "syncing")
    left = stable(s, "left")
    s.must("LeaveGroup", 0, GroupId=left["GroupId"], MemberId=left["MemberId"])
    for base in ("left", "simple"):
        s.must("OffsetCommit", 8, **committing(s, topic, base=base))
    s.must("ConsumerGroupHeartbeat", 1, **subscribing(s, topic))
    sharing(s, topic)
    s.must("ShareGroupHeartbeat", 1, **sharing(s, topic, "idle") | {"MemberEpoch": -1})
    bases = ("stable", "syncing", "left", "simple", "modern", "share", "idle", "missing")
    return [*((base, s.name(base)) for base in bases), ("empty group id", "")]


def bad_members(s):
    """Changes to a request of the static member `i`."""
    yield "unknown group", dict(GroupId=s.name("missing"))
    yield "empty group id", dict(GroupId="")
    yield "unknown member", dict(MemberId="nobody")
    yield "fenced instance", dict(MemberId="nobody", GroupInstanceId="i")
    yield "unknown instance", dict(MemberId="nobody", GroupInstanceId="j")


@scenario("FindCoordinator")
def find_coordinator(s):
    for case, key, kind in [("group", "g", 0), ("transaction", "x", 1), ("empty key", "", 0)]:
        s.check(case, Key=key, CoordinatorKeys=[key], KeyType=kind)
    if s.version >= 1:
        for kind in (2, 9):
            s.check(f"key type {kind}", Key="g", CoordinatorKeys=["g"], KeyType=kind, retry=())
    s.check("several", Key="a", CoordinatorKeys=["a", "b", "a"])


@scenario("JoinGroup")
def join_group(s):
    valid = joining(s)
    s.check("unknown group", valid, MemberId="nobody")
    member = s.check("first", valid)["MemberId"]
    s.check("with member id", valid, MemberId=member)
    s.check("unknown member", valid, MemberId="nobody")
    s.check("empty group id", valid, GroupId="")
    s.check("share group", valid, GroupId=sharing(s, s.topic())["GroupId"])
    s.check("short session", valid, SessionTimeoutMs=1)
    s.check("long session", valid, SessionTimeoutMs=1_800_001)
    s.check("other type", valid, ProtocolType="connect")
    s.check("other protocol", valid, Protocols=[dict(Name="other")])
    s.check("no protocols", joining(s, "new"), Protocols=[])
    s.check("no type", joining(s, "new"), ProtocolType="")
    if s.version >= 5:
        old = stable(s, "static", instance="i")["MemberId"]
        s.check("static member returns", joining(s, "static"), GroupInstanceId="i")
        s.check("fenced instance", joining(s, "static"), GroupInstanceId="i", MemberId=old)


@scenario("SyncGroup")
def sync_group(s):
    member = dict(joined(s, instance="i"), ProtocolType="consumer", ProtocolName="range")
    s.check("valid", member, Assignments=[dict(MemberId=member["MemberId"], Assignment=b"a")])
    s.check("again", member)
    s.check("wrong generation", member, GenerationId=9)
    s.check("other protocol", member, ProtocolName="other")
    s.check("no protocol", member, ProtocolName=None)
    for case, fields in bad_members(s):
        s.check(case, member | fields)


@scenario("Heartbeat")
def heartbeat(s):
    member = stable(s, instance="i")
    s.check("valid", member)
    s.check("before sync", joined(s, "syncing"))
    s.check("wrong generation", member, GenerationId=9)
    for case, fields in bad_members(s):
        s.check(case, member | fields)


@scenario("LeaveGroup")
def leave_group(s):
    member = stable(s, instance="i")
    s.check("no members", GroupId=member["GroupId"])
    for case, fields in [*bad_members(s), ("valid", {})]:
        it = member | fields
        members = [dict(MemberId=it["MemberId"], GroupInstanceId=it.get("GroupInstanceId"))]
        s.check(case, GroupId=it["GroupId"], MemberId=it["MemberId"], Members=members)
    s.check("by instance", GroupId=stable(s, "other", instance="i")["GroupId"], Members=[dict(GroupInstanceId="i")])


@scenario("DescribeGroups")
def describe_groups(s):
    for case, group in every_kind(s):
        s.check(case, Groups=[group])
    s.check("operations", Groups=[s.name("simple"), s.name("missing")], IncludeAuthorizedOperations=True)


@scenario("ConsumerGroupDescribe")
def consumer_group_describe(s):
    for case, group in every_kind(s):
        s.check(case, GroupIds=[group])
    s.check("operations", GroupIds=[s.name("modern"), s.name("missing")], IncludeAuthorizedOperations=True)


@scenario("ListGroups")
def list_groups(s):
    every_kind(s)
    s.check("all", own="Groups")
    if s.version >= 4:
        s.check("state", StatesFilter=["stable"], own="Groups")
        s.check("unknown state", StatesFilter=["nonsense"], own="Groups")
    if s.version >= 5:
        s.check("type", TypesFilter=["Consumer"], own="Groups")
        s.check("share type", TypesFilter=["share"], own="Groups")
        s.check("unknown type", TypesFilter=["nonsense"], own="Groups")


@scenario("DeleteGroups")
def delete_groups(s):
    for case, group in every_kind(s):
        s.check(case, GroupsNames=[group])
    s.check("twice", GroupsNames=[s.name("missing")] * 2)


@scenario("OffsetCommit")
def offset_commit(s):
    topic = s.topic()
    valid = committing(s, topic)
    s.check("valid", valid)
    s.check("null metadata", committing(s, topic, CommittedMetadata=None))
    s.check("large metadata", committing(s, topic, CommittedMetadata="m" * 5000))
    s.check("share group", valid, GroupId=sharing(s, topic)["GroupId"])
    s.check("negative offset", committing(s, topic, CommittedOffset=-5))
    for case, name, index in s.bad_partitions(topic):
        s.check(case, committing(s, name, index))
    member = dict(valid, MemberId=stable(s, instance="i")["MemberId"], GenerationIdOrMemberEpoch=1)
    s.check("member", member)
    s.check("not a member", valid)
    s.check("wrong generation", member, GenerationIdOrMemberEpoch=9)
    for case, fields in bad_members(s):
        s.check(case, member | fields)
    epoch = s.must("ConsumerGroupHeartbeat", 1, **subscribing(s, topic))["MemberEpoch"]
    for case, given in {"consumer protocol": epoch, "wrong member epoch": 9}.items():
        s.check(case, valid, GroupId=s.name("modern"), MemberId="m", GenerationIdOrMemberEpoch=given)


@scenario("OffsetFetch")
def offset_fetch(s):
    topic = s.topic(partitions=2)
    s.must("OffsetCommit", 8, **committing(s, topic, CommittedMetadata="m", CommittedLeaderEpoch=0))

    def read(group, name=topic, index=0, **member):
        topics = name and [dict(Name=name, PartitionIndexes=[index])]
        with_ids = name and [dict(topics[0], TopicId=s.id(name))]
        return dict(GroupId=group, Topics=topics, Groups=[dict(member, GroupId=group, Topics=with_ids)])

    for case, name, index in [("valid", topic, 0), ("no commit", topic, 1), *s.bad_partitions(topic)]:
        s.check(case, read(s.name("g"), name, index))
    s.check("unknown group", read(s.name("missing")))
    s.check("share group", read(sharing(s, topic)["GroupId"]))
    s.check("empty group id", read(""))
    if s.version >= 2:
        s.check("all", read(s.name("g"), None), RequireStable=True)
    if s.version >= 9:
        s.must("ConsumerGroupHeartbeat", 1, **subscribing(s, topic))
        s.check("unknown member", read(s.name("modern"), MemberId="nobody", MemberEpoch=1))
        s.check("wrong member epoch", read(s.name("modern"), MemberId="m", MemberEpoch=9))


@scenario("OffsetDelete")
def offset_delete(s):
    def delete(group, name, index=0):
        return dict(GroupId=group, Topics=[dict(Name=name, Partitions=[dict(PartitionIndex=index)])])

    groups, topic = every_kind(s), s.name("t")
    for case, name, index in s.bad_partitions(topic):
        s.check(case, delete(s.name("simple"), name, index))
    for case, group in [*groups, ("subscribed", stable(s, topic=topic)["GroupId"])]:
        s.check(case, delete(group, topic))


@scenario("ConsumerGroupHeartbeat")
def consumer_group_heartbeat(s):
    topic = s.topic()
    first = dict(subscribing(s, topic), InstanceId="i")
    owned = [dict(TopicId=s.id(topic), Partitions=[0])]
    member = dict(GroupId=first["GroupId"], MemberId="m", MemberEpoch=s.check("join", first)["MemberEpoch"])
    s.check("acknowledge", member, TopicPartitions=owned)
    s.check("future epoch", member, MemberEpoch=9)
    s.check("invalid epoch", member, MemberEpoch=-3)
    s.check("unknown member", member, MemberId="nobody")
    s.check("unknown group", member, GroupId=s.name("missing"))
    s.check("fenced instance", member, MemberId="other", InstanceId="i")
    s.check("unreleased instance", first, MemberId="other")
    s.check("empty group id", first, GroupId="")
    s.check("share group", first, GroupId=sharing(s, topic)["GroupId"])
    s.check("empty rack", first, RackId="")
    s.check("no timeout", first, RebalanceTimeoutMs=-1)
    s.check("no subscription", first, SubscribedTopicNames=None)
    s.check("join with partitions", first, TopicPartitions=owned)
    s.check("unknown assignor", first, ServerAssignor="nonsense")
    s.check("no member id", subscribing(s, topic, "other"), MemberId="")
    if s.version >= 1:
        s.check("invalid pattern", member, SubscribedTopicRegex="(")
    s.check("leave temporarily", member, MemberEpoch=-2, InstanceId="i")
    s.check("leave", member, MemberEpoch=-1)
