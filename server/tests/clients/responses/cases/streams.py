"""Streams groups."""

from ..session import GROUP, error_codes, repeat_until, scenario
from .groups import committing, every_kind, joining, sharing, stable, subscribing

NO_TASKS = dict(ActiveTasks=[], StandbyTasks=[], WarmupTasks=[])


def starting(s, *subtopologies, base="app", **fields):
    """The first heartbeat of a group that computes its assignments at once."""
    timers = {"assignment.interval": "0", "initial.rebalance.delay": "0", "session.timeout": "60000"}
    configs = {f"streams.{name}.ms": value for name, value in timers.items()}
    s.configure(GROUP, s.name(base), configs | {"streams.assignor.offload.enable": "false"})
    member = dict(GroupId=s.name(base), MemberId="m", ProcessId="p", RebalanceTimeoutMs=600_000, **NO_TASKS)
    return member | topology(*subtopologies) | fields


def topology(*subtopologies, epoch=0):
    numbered = [{"SubtopologyId": str(number)} | it for number, it in enumerate(subtopologies)]
    return dict(Topology=dict(Epoch=epoch, Subtopologies=numbered))


def counting(s, topic):
    """Repartitions `topic` and aggregates it."""
    shuffled, configs = s.name("shuffled"), [dict(Key="cleanup.policy", Value="compact")]
    changelog = dict(Name=s.name("changelog"), TopicConfigs=configs)
    return (
        dict(SourceTopics=[topic], RepartitionSinkTopics=[shuffled]),
        dict(RepartitionSourceTopics=[dict(Name=shuffled)], StateChangelogTopics=[changelog]),
    )


def running(s, first, internal=()):
    """Returns the member once it has tasks, and has reported them. Its first heartbeat creates the `internal` topics."""
    member = dict(GroupId=first["GroupId"], MemberId=first["MemberId"], MemberEpoch=0)

    def heartbeat():
        response = s.must("StreamsGroupHeartbeat", 0, **(member if member["MemberEpoch"] else first))
        member["MemberEpoch"] = response["MemberEpoch"]
        return response["ActiveTasks"]

    def missing():
        return error_codes(s.send("Metadata", 12, Topics=topics, AllowAutoTopicCreation=False))

    # A heartbeat between the creation of two topics would add an epoch.
    topics, tasks = [dict(Name=s.name(base)) for base in internal], heartbeat()
    repeat_until(missing, lambda codes: not codes)
    tasks = tasks or repeat_until(heartbeat, bool)
    s.must("StreamsGroupHeartbeat", 0, **member | NO_TASKS | dict(ActiveTasks=tasks))
    return member


def bad_topologies(s, topic):
    reads, wide = dict(SourceTopics=[topic]), s.topic("wide", 3)
    yield "pattern", [dict(SourceTopicRegex=["t.*"])]
    yield "invalid topic", [dict(SourceTopics=["a b"])]
    yield "internal topic", [dict(SourceTopics=["__consumer_offsets"])]
    yield "sized changelog", [dict(reads, StateChangelogTopics=[dict(Name=s.name("log"), Partitions=2)])]
    yield "no sources", [{}]
    yield "unwritten repartition", [dict(RepartitionSourceTopics=[dict(Name=s.name("unwritten"))])]
    yield "missing source", [dict(SourceTopics=[s.name("missing")])]
    yield "not copartitioned", [dict(SourceTopics=[topic, wide], CopartitionGroups=[dict(SourceTopics=[0, 1])])]
    yield "wrong changelog", [dict(reads, StateChangelogTopics=[dict(Name=wide)])]
    yield "missing changelog", [dict(reads, StateChangelogTopics=[dict(Name=s.name("new"))])]


@scenario("StreamsGroupHeartbeat")
def streams_group_heartbeat(s):
    topic = s.topic(partitions=2)
    reads, owned = dict(SourceTopics=[topic]), [dict(SubtopologyId="0", Partitions=[0, 1])]
    first = starting(s, reads, InstanceId="i", UserEndpoint=dict(Host="a", Port=1), EndpointInformationEpoch=-1)
    member = dict(GroupId=first["GroupId"], MemberId="m", MemberEpoch=s.check("join", first)["MemberEpoch"])
    member["EndpointInformationEpoch"] = -1
    s.check("acknowledge", member | NO_TASKS, ActiveTasks=owned)
    s.check("future epoch", member, MemberEpoch=9)
    s.check("invalid epoch", member, MemberEpoch=-3)
    s.check("unknown member", member, MemberId="nobody")
    s.check("unknown group", member, GroupId=s.name("missing"))
    s.check("fenced instance", member, MemberId="other", InstanceId="i")
    s.check("unreleased instance", first, MemberId="other")
    s.check("some task lists", member, ActiveTasks=owned)
    s.check("unknown task", member | NO_TASKS, ActiveTasks=[dict(SubtopologyId="0", Partitions=[2])])
    s.check("unknown subtopology", member | NO_TASKS, ActiveTasks=[dict(SubtopologyId="9", Partitions=[0])])
    s.check("later topology", member | topology(reads))
    other = dict(first, MemberId="other", InstanceId=None)
    for name in ("GroupId", "MemberId", "InstanceId", "RackId"):
        s.check(f"empty {name}", other | {name: ""})
    s.check("no timeout", other, RebalanceTimeoutMs=-1)
    s.check("no topology", other, Topology=None)
    s.check("join with tasks", other, ActiveTasks=owned)
    s.check("other topology", other | topology(dict(reads, SubtopologyId="other")))
    s.check("newer topology", other | topology(reads, epoch=1))
    s.check("share group", other, GroupId=sharing(s, topic)["GroupId"])
    s.check("classic group", other, GroupId=stable(s)["GroupId"])
    s.must("ConsumerGroupHeartbeat", 1, **subscribing(s, topic))
    s.check("consumer group", other, GroupId=s.name("modern"))
    s.must("OffsetCommit", 8, **committing(s, topic, base="simple"))
    s.check("empty classic group", starting(s, reads, base="simple"))
    for number, (case, subtopologies) in enumerate(bad_topologies(s, topic)):
        s.check(case, starting(s, *subtopologies, base=f"bad{number}"))
    s.check("leave without instance", member, MemberEpoch=-2)
    s.check("shutdown", member, ShutdownApplication=True)
    s.check("leave temporarily", member, MemberEpoch=-2, InstanceId="i")
    s.check("static member returns", first, MemberId="next")
    s.check("leave", member, MemberId="next", MemberEpoch=-1)


@scenario("StreamsGroupDescribe")
def streams_group_describe(s):
    for case, group in every_kind(s):
        s.check(case, GroupIds=[group])
    topic, group = s.name("t"), s.name("app")
    details = dict(
        InstanceId="i", RackId="r", UserEndpoint=dict(Host="a", Port=1), ClientTags=[dict(Key="k", Value="v")]
    )
    member = running(s, starting(s, *counting(s, topic), **details), ("shuffled", "changelog"))
    s.check("valid", GroupIds=[group])
    s.check("operations", GroupIds=[group, s.name("missing")], IncludeAuthorizedOperations=True)
    assert s.send("JoinGroup", 3, **joining(s, "app"))["ErrorCode"] == 23
    s.must("StreamsGroupHeartbeat", 0, **starting(s, dict(SourceTopics=[s.name("missing")]), base="waiting"))
    s.check("not ready", GroupIds=[s.name("waiting")])
    s.must("StreamsGroupHeartbeat", 0, **member | {"MemberEpoch": -1})
    s.check("empty", GroupIds=[group])
