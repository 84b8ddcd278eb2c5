"""Reads both clusters with undecoded Fetch requests, and with librdkafka."""

import struct

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
from harness import wait_until
from responses.session import Session

from .site import SECONDS

MAGIC_AT = 16


def describe(side, topic):
    """The topic's metadata, and a session with the leader of each partition."""
    session = Session(side.address.split(",")[0], False)
    metadata = session.send("Metadata", 12, Topics=[dict(Name=topic)], AllowAutoTopicCreation=False)
    addresses = {it["NodeId"]: f"{it['Host']}:{it['Port']}" for it in metadata["Brokers"]}
    found = metadata["Topics"][0]
    return found, {it["PartitionIndex"]: Session(addresses[it["LeaderId"]], False) for it in found["Partitions"]}


def raw(session, topic, index):
    """The log start, the last stable offset, the end, and each batch with records: its offset, and its bytes from the magic."""
    asked = [dict(Name=topic, Partitions=[dict(PartitionIndex=index, Timestamp=-2)])]
    offset = session.send("ListOffsets", 7, ReplicaId=-1, Topics=asked)["Topics"][0]["Partitions"][0]["Offset"]
    batches = []
    while True:
        asked = [dict(Topic=topic, Partitions=[dict(Partition=index, FetchOffset=offset, PartitionMaxBytes=1 << 20)])]
        data = session.send("Fetch", 12, Topics=asked)["Responses"][0]["Partitions"][0]
        records = data["Records"] or b""
        if data["ErrorCode"] or not records:
            return data["LogStartOffset"], data["LastStableOffset"], data["HighWatermark"], batches
        while len(records) >= 61 and len(records) >= (size := 12 + int.from_bytes(records[8:12])):
            base, last, count = struct.unpack_from(">q15xi30xi", records)
            batches += [(base, records[MAGIC_AT:size])] if count else []
            offset, records = base + last + 1, records[size:]


def logs(side, topic):
    found, leaders = describe(side, topic)
    return found["TopicId"], {index: raw(session, topic, index) for index, session in leaders.items()}


def same_bytes(source, target, topic):
    """Waits until both have the same topic id, bounds and batches. Returns the source's partitions."""
    expected = logs(source, topic)
    assert expected[1], f"the source has no topic {topic}"
    wait_until(lambda: logs(target, topic) == expected, f"{topic} has the source's bytes", SECONDS)
    return expected[1]


def committed(side, topic, index=0):
    """What a `read_committed` consumer receives."""
    settings = {"group.id": "oracle", "enable.auto.commit": False, "enable.partition.eof": True}
    with Consumer(side.config | settings) as consumer:
        # Without the leader, the lookup of the log start is put off for half a second.
        consumer.list_topics(topic, SECONDS)
        consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING)])
        records = []
        while not (message := consumer.poll(SECONDS)).error():
            records.append((message.offset(), message.key(), message.value()))
        assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
        return records


def table(records):
    latest = {key: (offset, value) for offset, key, value in records}
    return {key: row for key, row in latest.items() if row[1] is not None}
