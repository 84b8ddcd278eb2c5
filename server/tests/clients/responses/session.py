"""Runs a scenario at one version against one broker, and collects its responses in comparable form.

Values that a broker chooses freely are replaced by placeholders. Array elements are keyed by what they describe, since
Kafka returns many in hash order; elements without such a field keep their position.
"""

import contextlib
import itertools
import socket
import struct
import time
import uuid

from harness import attempts

from .batches import batch, summary
from .codec import NIL, Codec

PATIENCE_SECONDS = 60
TIMEOUT = {"TimeoutMs": 60_000}
UNKNOWN_ID = uuid.UUID(int=99)
TOPIC, BROKER, LOGGER, METRICS, GROUP = 2, 4, 8, 16, 32
CLOSED = "connection closed"
REQUEST_TIMED_OUT = 7
# No leader or coordinator yet, or the previous transaction is still completing.
TRANSIENT = {5, 6, 14, 15, 16, 51}
# Kafka responds to these APIs before its broker has applied the change.
METADATA_WRITES = ("Create", "Alter", "Incremental", "DeleteTopics", "DeleteAcls")
KEYS = (
    "Name Topic TopicName TopicId PartitionIndex Partition Index GroupId Key ApiKey User ResourceName "
    "TransactionalId Feature EntityType Mechanism SubtopologyId StatusCode"
).split()
# Compared only by whether they are set.
FREE = (
    "Port ClusterId ProducerId LogAppendTimeMs TransactionStartTimeMs LastFetchTimestamp LastCaughtUpTimestamp "
    "LogDir TotalBytes UsableBytes FinalizedFeaturesEpoch"
).split()
RANDOM_UNLESS_ZERO = ("SessionId", "SubscriptionId")
SCENARIOS = {}
serial = itertools.count(time.time_ns() // 1000)


class StalledError(Exception):
    """A request timed out in the broker, so its effect is unknown."""


def scenario(api):
    """Registers the function that is run for each version of an API."""
    return lambda function: SCENARIOS.setdefault(api, function)


def error_codes(value):
    if isinstance(value, list):
        return {code for item in value for code in error_codes(item)}
    if isinstance(value, dict):
        return {it for name, it in value.items() if name.endswith("ErrorCode") and it} | error_codes([*value.values()])
    return set()


def repeat_until(attempt, is_done):
    """Returns the first result of `attempt` that satisfies `is_done`."""
    result = None

    def describe():
        return f"the expected result (the last was {result})"

    for _ in attempts(describe, PATIENCE_SECONDS, 0.01):
        if is_done(result := attempt()):
            return result


class Session:
    def __init__(self, address, is_kafka, api=None, version=None):
        self.address, self.is_kafka, self.api, self.version = address, is_kafka, api, version
        self.suffix = f"-{next(serial)}"
        self.placeholders = {}
        self.stream = None
        self.ids = {}
        self.responses = {}

    def name(self, base):
        """A name that no other session uses. Responses show it as `base`."""
        return base + self.suffix

    def id(self, topic):
        return self.ids.get(topic, UNKNOWN_ID)

    def exchange(self, codec, fields):
        if not self.stream:
            host, port = self.address.rsplit(":", 1)
            with socket.create_connection((host, int(port)), 2 * PATIENCE_SECONDS) as peer:
                self.stream = peer.makefile("rwb")
        frame = codec.encode(fields)
        self.stream.write(struct.pack(">i", len(frame)) + frame)
        self.stream.flush()
        with contextlib.suppress(ConnectionResetError):
            if size := self.stream.read(4):
                return codec.decode(self.stream.read(int.from_bytes(size)))
        self.stream.close()
        self.stream = None
        return CLOSED

    def send(self, api, version, retry=TRANSIENT, **fields):
        codec = Codec(api, version)
        response = repeat_until(lambda: self.exchange(codec, fields), lambda it: not error_codes(it) & set(retry))
        if REQUEST_TIMED_OUT in error_codes(response):
            raise StalledError(f"{api}: {response}")
        return response

    def must(self, api, version, **fields):
        """Sends a request that prepares a case."""
        response = self.send(api, version, **fields)
        assert response != CLOSED and not error_codes(response), f"{api}: {response}"
        self.settle(api)
        return response

    def check(self, case, base=(), own=None, **fields):
        """Sends `base` overridden by `fields`, and keeps the response. The array `own` loses other sessions' entries."""
        assert case not in self.responses, f"two cases are named {case}"
        response = self.send(self.api, self.version, **dict(base, **fields))
        if own and response != CLOSED and response[own]:
            response[own] = [entry for entry in response[own] if self.suffix in str(entry)]
        self.responses[case] = self.comparable("", response)
        if not error_codes(response):
            self.settle(self.api)
        return response

    def settle(self, api):
        """Waits until Kafka shows two later changes, by when all its components have applied the earlier ones."""
        for _ in range(2 if self.is_kafka and api.startswith(METADATA_WRITES) else 0):
            resource, value = dict(ResourceType=METRICS, ResourceName="barrier"), str(next(serial))
            configs = [dict(Name="metrics", Value=value), dict(Name="match", Value="client_id=nobody")]
            self.send("IncrementalAlterConfigs", 1, Resources=[dict(resource, Configs=configs)])
            self.wait_for(value, "DescribeConfigs", 4, Resources=[resource])

    def wait_for(self, text, api, version, **fields):
        return repeat_until(lambda: self.send(api, version, **fields), lambda response: text in str(response))

    def comparable(self, name, value):
        if isinstance(value, dict):
            return {field: self.comparable(field, inner) for field, inner in value.items()}
        if isinstance(value, list):
            items = [self.comparable(name, item) for item in value]
            return keyed(items) if items and isinstance(items[0], dict) else items
        if name in FREE and value not in (None, "", -1) or name in RANDOM_UNLESS_ZERO and value:
            return "<set>"
        if isinstance(value, bytes):
            return summary(value) if name == "Records" else value.hex()
        if isinstance(value, uuid.UUID):
            known = {NIL: "", UNKNOWN_ID: "missing"} | {id: topic for topic, id in self.ids.items()}
            value = known.get(value, "<set>")
        if isinstance(value, str):
            if name in ("MemberId", "Leader") and len(value) > 20:
                self.placeholders.setdefault(value, f"<member {len(self.placeholders)}>")
            for chosen, placeholder in self.placeholders.items():
                value = value.replace(chosen, placeholder)
            return value.replace(self.suffix, "")
        return value

    def configure(self, kind, name, configs):
        """Sets configs, and deletes those whose value is None."""
        edits = [dict(Name=key, Value=value, ConfigOperation=int(value is None)) for key, value in configs.items()]
        resources = [dict(ResourceType=kind, ResourceName=name, Configs=edits)]
        self.must("IncrementalAlterConfigs", 1, Resources=resources)

    def topic(self, base="t", partitions=1, batches=0, configs=None):
        """Creates a topic with that many batches in partition 0."""
        name = self.name(base)
        configs = [dict(Name=key, Value=value) for key, value in {"retention.ms": "-1", **(configs or {})}.items()]
        topics = [dict(Name=name, NumPartitions=partitions, ReplicationFactor=1, Configs=configs)]
        self.ids[name] = self.must("CreateTopics", 7, Topics=topics)["Topics"][0]["TopicId"]
        ends = [dict(PartitionIndex=index, Timestamp=-1) for index in range(partitions)]
        self.must("ListOffsets", 7, ReplicaId=-1, Topics=[dict(Name=name, Partitions=ends)])
        for _ in range(batches):
            self.must("Produce", 11, **self.records(name, batch()))
        return name

    def records(self, topic, records, partition=0):
        """A Produce request."""
        data = dict(Name=topic, TopicId=self.id(topic), PartitionData=[dict(Index=partition, Records=records)])
        return dict(TIMEOUT, Acks=-1, TopicData=[data])

    def bad_partitions(self, topic):
        """Case, topic and index of partitions that do not exist."""
        yield "unknown topic", self.name("missing"), 0
        yield "invalid topic", "a b", 0
        yield "unknown partition", topic, 9
        yield "negative partition", topic, -1


def keyed(items):
    found = {}
    for position, item in enumerate(items):
        key = next((item[name] for name in KEYS if name in item), position)
        while f"[{key}]" in found:
            key = f"{key}+"
        found[f"[{key}]"] = item
    return found
