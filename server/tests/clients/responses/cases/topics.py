"""Creating, describing, moving and deleting topics."""

from ..session import TIMEOUT, UNKNOWN_ID, scenario


@scenario("CreateTopics")
def create_topics(s):
    def new(base="new", **fields):
        return dict(Name=s.name(base), NumPartitions=-1, ReplicationFactor=-1) | fields

    def placed(*brokers, index=0, **fields):
        return new(Assignments=[dict(PartitionIndex=index, BrokerIds=brokers)], **fields)

    for case, topic in {
        "valid": new("a.b", NumPartitions=2, Configs=[dict(Name="retention.ms", Value="1000")]),
        "exists": new("a.b"),
        "collides": new("a_b"),
        "invalid name": new("a b"),
        "empty name": new(Name=""),
        "no partitions": new(NumPartitions=0),
        "no replicas": new(ReplicationFactor=0),
        "unknown config": new(Configs=[dict(Name="nonsense", Value="1")]),
        "invalid config": new(Configs=[dict(Name="retention.ms", Value="soon")]),
        "null config": new(Configs=[dict(Name="retention.ms", Value=None)]),
        "remote storage": new(Configs=[dict(Name="remote.storage.enable", Value="true")]),
        "too many replicas": new(ReplicationFactor=9),
        "unknown broker": placed(9),
        "broker twice": placed(1, 1),
        "no broker": placed(),
        "assignment gap": placed(1, index=1),
        "assignment and count": placed(1, NumPartitions=1),
    }.items():
        s.check(case, Topics=[topic])
    s.check("twice", Topics=[new(), new()])
    s.check("validate only", Topics=[placed(1)], validateOnly=True)
    s.check("empty")


@scenario("DeleteTopics")
def delete_topics(s):
    topic = s.topic()
    for case, names in {
        "twice": [topic] * 2,
        "valid": [s.topic("u")],
        "unknown": ["missing"],
        "invalid": ["a b"],
    }.items():
        s.check(case, TIMEOUT, TopicNames=names, Topics=[dict(Name=name) for name in names])
    if s.version >= 6:
        s.check("name and id", TIMEOUT, Topics=[dict(Name=topic, TopicId=s.id(topic))])
        s.check("neither", TIMEOUT, Topics=[{}])
        s.check("unknown id", TIMEOUT, Topics=[dict(TopicId=UNKNOWN_ID)])
        s.check("id twice", TIMEOUT, Topics=[dict(TopicId=s.id(topic))] * 2)
        s.check("by id", TIMEOUT, Topics=[dict(TopicId=s.id(topic))])


@scenario("CreatePartitions")
def create_partitions(s):
    topic = s.topic()

    def grow(count, *brokers, name=topic, times=1):
        assignments = [dict(BrokerIds=ids) for ids in brokers] or None
        return dict(TIMEOUT, Topics=[dict(Name=name, Count=count, Assignments=assignments)] * times)

    s.check("validate only", grow(2), ValidateOnly=True)
    s.check("valid", grow(2))
    s.check("same", grow(2))
    s.check("fewer", grow(1))
    s.check("twice", grow(3, times=2))
    s.check("unknown topic", grow(3, name="missing"))
    s.check("unknown broker", grow(3, [9]))
    s.check("too few assignments", grow(4, [1]))
    s.check("assigned", grow(3, [1]))


@scenario("Metadata")
def metadata(s):
    topic = s.topic()
    s.check("valid", Topics=[dict(Name=topic)])
    s.check("twice", Topics=[dict(Name=topic)] * 2)
    s.check("invalid topic", Topics=[dict(Name="a b")])
    s.check("empty", own="Topics")
    s.check("internal topic", Topics=[dict(Name="__consumer_offsets")])
    if s.version >= 1:
        s.check("all", Topics=None, own="Topics")
    if s.version >= 4:
        existing = dict(AllowAutoTopicCreation=False, Topics=[dict(Name=name) for name in (topic, "missing", "a b")])
        s.check("no creation", existing)
        s.check("operations", existing, IncludeClusterAuthorizedOperations=True, IncludeTopicAuthorizedOperations=True)
    if s.version >= 10:
        s.check("by id", Topics=[dict(Name=None, TopicId=s.id(topic))])
        s.check("unknown id", Topics=[dict(Name=None, TopicId=UNKNOWN_ID)])
    s.check("automatic creation", Topics=[dict(Name=s.name("new"))])


@scenario("DescribeTopicPartitions")
def describe_topic_partitions(s):
    first, second = s.topic("a", partitions=2), s.topic("b")
    both = dict(Topics=[dict(Name=second), dict(Name=first)])
    for limit in range(4):
        s.check(f"limit {limit}", both, ResponsePartitionLimit=limit)
    for case, name, index in [("second partition", first, 1), *s.bad_partitions(first)]:
        s.check(f"cursor at {case}", both, Cursor=dict(TopicName=name, PartitionIndex=index))
    s.check("unknown topics", Topics=[dict(Name="missing"), dict(Name="a b")])


@scenario("ElectLeaders")
def elect_leaders(s):
    topic = s.topic()
    for case, name, index in [("not needed", topic, 0), *s.bad_partitions(topic)]:
        s.check(case, TopicPartitions=[dict(Topic=name, Partitions=[index])])
    for kind in (1, 9):
        s.check(f"type {kind}", ElectionType=kind, TopicPartitions=[dict(Topic=topic, Partitions=[0])])
    s.check("all", TopicPartitions=None, own="ReplicaElectionResults")


@scenario("AlterPartitionReassignments")
def alter_partition_reassignments(s):
    topic = s.topic()

    def move(replicas, name=topic, index=0):
        return dict(Topics=[dict(Name=name, Partitions=[dict(PartitionIndex=index, Replicas=replicas)])])

    for replicas in ([1], None, [], [9], [1, 1], [-1]):
        s.check(f"replicas {replicas}", move(replicas))
    for case, name, index in s.bad_partitions(topic):
        s.check(case, move([1], name, index))
    s.check("fixed factor", move([1]), AllowReplicationFactorChange=False)


@scenario("ListPartitionReassignments")
def list_partition_reassignments(s):
    s.check("all")
    s.check("named", Topics=[dict(Name=name, PartitionIndexes=[0, 9]) for name in (s.topic(), "missing")])


@scenario("DescribeLogDirs")
def describe_log_dirs(s):
    topic = s.topic(batches=1)
    for case, name, index in [("valid", topic, 0), *s.bad_partitions(topic)]:
        s.check(case, Topics=[dict(Topic=name, Partitions=[index])])


@scenario("AlterReplicaLogDirs")
def alter_replica_log_dirs(s):
    topic, path = s.topic(), s.must("DescribeLogDirs", 2)["Results"][0]["LogDir"]
    for case, name, index in [("valid", topic, 0), *s.bad_partitions(topic)]:
        s.check(case, Dirs=[dict(Path=path, Topics=[dict(Name=name, Partitions=[index])])])
    s.check("unknown directory", Dirs=[dict(Path=f"{path}/missing", Topics=[dict(Name=topic, Partitions=[0])])])
