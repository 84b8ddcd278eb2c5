"""Brokers, features and client telemetry."""

from ..session import METRICS, scenario


@scenario("ApiVersions")
def api_versions(s):
    s.check("valid", ClientSoftwareName="test", ClientSoftwareVersion="1.0")
    if s.version >= 3:
        s.check("invalid name", ClientSoftwareName="a b", ClientSoftwareVersion="1.0")
    if s.version >= 5:
        cluster = s.must("Metadata", 12)
        right = dict(ClientSoftwareName="test", ClientSoftwareVersion="1.0", ClusterId=cluster["ClusterId"], NodeId=1)
        s.check("expected node", right)
        s.check("other node", right, NodeId=9)
        s.check("other cluster", right, ClusterId="other")
        s.check("no node", right, NodeId=-1)
        s.check("no cluster", right, ClusterId=None)


@scenario("DescribeCluster")
def describe_cluster(s):
    s.check("valid")
    s.check("operations", IncludeClusterAuthorizedOperations=True, IncludeFencedBrokers=True)
    for kind in (2, 9):
        s.check(f"endpoint type {kind}", EndpointType=kind)


@scenario("DescribeQuorum")
def describe_quorum(s):
    for case, name, index in [("valid", "__cluster_metadata", 0), *s.bad_partitions("__cluster_metadata")]:
        s.check(case, Topics=[dict(TopicName=name, Partitions=[dict(PartitionIndex=index)])])
    s.check("empty")


@scenario("UnregisterBroker")
def unregister_broker(s):
    s.check("unknown broker", BrokerId=9)
    s.check("negative id", BrokerId=-1)


@scenario("UpdateFeatures")
def update_features(s):
    current, unknown = dict(Feature="group.version", MaxVersionLevel=1), dict(Feature="nonsense", MaxVersionLevel=1)
    for case, updates in {
        "current level": [current],
        "too high": [dict(current, MaxVersionLevel=99)],
        "negative": [dict(current, MaxVersionLevel=-1)],
        "lower without consent": [dict(current, MaxVersionLevel=0)],
        "unknown type": [dict(current, UpgradeType=9)],
        "unknown feature": [unknown],
        "one of two": [current, unknown],
        "empty": [],
    }.items():
        s.check(case, FeatureUpdates=updates)
    if s.version >= 1:
        s.check("downgrade", FeatureUpdates=[dict(current, MaxVersionLevel=0, UpgradeType=2)], ValidateOnly=True)


@scenario("GetTelemetrySubscriptions")
def get_telemetry_subscriptions(s):
    instance = s.check("no subscription")["ClientInstanceId"]
    s.check("too soon", ClientInstanceId=instance)
    s.configure(METRICS, s.name("s"), {"metrics": "a"})
    s.check("subscribed")
    s.configure(METRICS, s.name("s"), {"metrics": None})


@scenario("PushTelemetry")
def push_telemetry(s):
    def client():
        given = s.must("GetTelemetrySubscriptions", 0)
        return {name: given[name] for name in ("ClientInstanceId", "SubscriptionId")}

    valid = client()
    s.check("valid", valid)
    s.check("too soon", valid)
    s.check("terminating", valid, Terminating=True)
    s.check("after terminating", valid)
    s.check("no instance")
    s.check("unknown subscription", client(), SubscriptionId=1)
    s.check("unknown codec", client(), CompressionType=9)
    s.check("too large", client(), Metrics=bytes(2**20 + 1))
