"""Configs and quotas."""

from ..session import BROKER, GROUP, LOGGER, METRICS, TOPIC, scenario


def bad_resources():
    yield "unknown topic", TOPIC, "missing"
    yield "invalid topic", TOPIC, "a b"
    yield "empty topic", TOPIC, ""
    yield "other broker", BROKER, "9"
    yield "invalid broker", BROKER, "x"
    yield "empty group", GROUP, ""
    yield "empty subscription", METRICS, ""
    yield "unknown type", 99, "x"


@scenario("DescribeConfigs")
def describe_configs(s):
    def read(kind, name, *keys):
        return dict(Resources=[dict(ResourceType=kind, ResourceName=name, ConfigurationKeys=keys or None)])

    topic = s.topic(configs={"preallocate": "TRUE", "min.cleanable.dirty.ratio": "1", "segment.ms": "+0600000"})
    s.configure(GROUP, s.name("g"), {"consumer.session.timeout.ms": "50000"})
    s.check("topic", read(TOPIC, topic))
    s.check("synonyms", read(TOPIC, topic, "retention.ms", "cleanup.policy", "nonsense"), IncludeSynonyms=True)
    s.check("documentation", read(TOPIC, topic, "retention.ms"), IncludeDocumentation=True)
    s.check("broker", read(BROKER, "1", "node.id", "message.max.bytes", "ssl.key.password"), IncludeSynonyms=True)
    s.check("thread pool", read(BROKER, "1", "num.io.threads"))
    s.check("cluster default", read(BROKER, "", "log.retention.ms"))
    s.check("group", read(GROUP, s.name("g")))
    s.check("subscription", read(METRICS, "missing"))
    s.check("logger", read(LOGGER, "1", "nonsense"))
    for case, kind, name in bad_resources():
        s.check(case, read(kind, name, "nonsense"))


def change(kind, name, key, value, times=1, **fields):
    configs = [dict(fields, Name=key, Value=value)] * times
    return dict(Resources=[dict(ResourceType=kind, ResourceName=name, Configs=configs)])


@scenario("AlterConfigs")
def alter_configs(s):
    topic, group = s.topic(), s.name("g")
    valid = change(TOPIC, topic, "retention.ms", "1000")
    s.check("valid", valid)
    if s.api != "AlterConfigs":  # Kafka never responds to that.
        s.check("resource twice", Resources=valid["Resources"] * 2)
    for case, request in {
        "config twice": change(TOPIC, topic, "retention.ms", "1", times=2),
        "unknown config": change(TOPIC, topic, "nonsense", "1"),
        "invalid value": change(TOPIC, topic, "retention.ms", "soon"),
        "null value": change(TOPIC, topic, "retention.ms", None),
        "without effect": change(TOPIC, topic, "preallocate", "true"),
        "broker": change(BROKER, "1", "log.retention.ms", "1000"),
        "read-only": change(BROKER, "1", "node.id", "2"),
        "invalid broker value": change(BROKER, "1", "log.retention.ms", "soon"),
        "unknown broker config": change(BROKER, "1", "nonsense", "1"),
        "thread pool": change(BROKER, "1", "num.io.threads", "9"),
        "group": change(GROUP, group, "consumer.session.timeout.ms", "50000"),
        "group bound": change(GROUP, group, "consumer.session.timeout.ms", "1"),
        "unknown group config": change(GROUP, group, "nonsense", "1"),
        "share group": change(GROUP, group, "share.auto.offset.reset", "earliest"),
        "share duration": change(GROUP, group, "share.auto.offset.reset", "by_duration:P1DT0.5S"),
        "negative share duration": change(GROUP, group, "share.auto.offset.reset", "by_duration:-PT1H"),
        "share bound": change(GROUP, group, "share.delivery.count.limit", "11"),
        "share isolation": change(GROUP, group, "share.isolation.level", "READ_COMMITTED"),
        "dead-letter topic": change(GROUP, group, "errors.deadletterqueue.topic.name", "missing"),
        "internal dead-letter topic": change(GROUP, group, "errors.deadletterqueue.topic.name", "__t"),
        "dead-letter prefix": change(BROKER, "1", "errors.deadletterqueue.topic.name.prefix", ""),
        "streams group": change(GROUP, group, "streams.num.standby.replicas", "1"),
        "subscription": change(METRICS, "s", "interval.ms", "1000"),
        "subscription bound": change(METRICS, "s", "interval.ms", "1"),
    }.items():
        s.check(case, request, ValidateOnly=True)
    for case, kind, name in bad_resources():
        s.check(case, change(kind, name, "retention.ms", "1"))


@scenario("IncrementalAlterConfigs")
def incremental_alter_configs(s):
    alter_configs(s)
    for operation in (1, 2, 3, 9):
        for key in ("cleanup.policy", "retention.ms"):
            request = change(TOPIC, s.name("t"), key, "compact", ConfigOperation=operation)
            s.check(f"operation {operation} on {key}", request)


@scenario("ListConfigResources")
def list_config_resources(s):
    s.topic()
    s.configure(GROUP, s.name("g"), {"consumer.session.timeout.ms": "50000"})
    s.configure(METRICS, s.name("s"), {"metrics": "a"})
    s.check("all", own="ConfigResources")
    if s.version >= 1:
        s.check("groups", ResourceTypes=[GROUP], own="ConfigResources")
        for case, kind in {"broker": BROKER, "logger": LOGGER, "unknown type": 99}.items():
            s.check(case, ResourceTypes=[kind])
    s.configure(METRICS, s.name("s"), {"metrics": None})


def quota(*entity, key="producer_byte_rate", value=1000, times=1, remove=False):
    parts = [dict(EntityType=kind, EntityName=name) for kind, name in entity]
    return dict(Entries=[dict(Entity=parts, Ops=[dict(Key=key, Value=value, Remove=remove)] * times)])


@scenario("AlterClientQuotas")
def alter_client_quotas(s):
    user, client = ("user", s.name("u")), ("client-id", s.name("c"))
    s.check("valid", quota(user, client))
    s.check("remove", quota(user, client, remove=True))
    for case, request in {
        "default": quota(("user", None)),
        "no entity": quota(),
        "empty name": quota(("user", "")),
        "unknown type": quota(("nonsense", "x")),
        "unknown key": quota(user, key="nonsense"),
        "key twice": quota(user, times=2),
        "negative": quota(user, value=-1),
        "fraction": quota(user, value=1.5),
        "mutation rate": quota(user, key="controller_mutation_rate"),
        "address": quota(("ip", "127.0.0.1"), key="connection_creation_rate"),
        "address and user": quota(("ip", "127.0.0.1"), user),
    }.items():
        s.check(case, request, ValidateOnly=True)


@scenario("DescribeClientQuotas")
def describe_client_quotas(s):
    s.must("AlterClientQuotas", 1, **quota(("user", s.name("u")), ("client-id", "c")))
    exact = dict(EntityType="user", Match=s.name("u"))
    s.check("strict", Components=[exact], Strict=True)
    for case, components in {
        "all": [],
        "exact": [exact],
        "default": [dict(exact, MatchType=1, Match=None)],
        "any": [dict(exact, MatchType=2, Match=None)],
        "no name": [dict(exact, Match=None)],
        "unknown match type": [dict(exact, MatchType=9)],
        "unknown type": [dict(exact, EntityType="nonsense")],
        "twice": [exact, exact],
        "address and user": [exact, dict(EntityType="ip", Match="127.0.0.1")],
    }.items():
        s.check(case, Components=components, own="Entries")
