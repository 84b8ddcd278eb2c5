"""Topics that check schema ids and payloads, under librdkafka and kafka-python producers."""

import itertools
import json
import struct
import time
from collections.abc import Sequence
from dataclasses import replace

from cluster import direct, wire
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from confluent_kafka.schema_registry import (
    Schema,
    header_schema_id_serializer,
    record_subject_name_strategy,
    topic_record_subject_name_strategy,
    topic_subject_name_strategy,
)
from confluent_kafka.serialization import MessageField
from harness import wait_until
from kafka import KafkaProducer
from kafka.errors import InvalidRecordError
from kafka.record import MemoryRecordsBuilder
from suite import equal

from schemas.harness import CHECK_VALUE, CHECK_VALUE_ID, NODES, TIMEOUT_S, Cluster, Record, Tests
from schemas.samples import AVRO, JSON, SAMPLES, avro, message

TESTS = Tests()
NOT_LEADER_OR_FOLLOWER = 6
# In the order of their codes in a batch's attributes.
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
STRATEGIES = {
    "TopicName": topic_subject_name_strategy,
    "RecordName": record_subject_name_strategy,
    "TopicRecordName": topic_record_subject_name_strategy,
}
XSD = """<xs:schema xmlns:xs="http://www.w3.org/2001/XMLSchema">
  <xs:element name="order">
    <xs:complexType>
      <xs:sequence><xs:element name="quantity" type="xs:positiveInteger" maxOccurs="unbounded"/></xs:sequence>
      <xs:attribute name="id" type="xs:long" use="required"/>
    </xs:complexType>
  </xs:element>
</xs:schema>"""


def framed(schema_id: int, payload: bytes) -> Record:
    return Record(b"\0" + schema_id.to_bytes(4) + payload)


def truncated(record: Record) -> Record:
    return record._replace(value=record.value[:-1])


def assert_stored(cluster: Cluster, topic: str, records: Sequence[Record]) -> None:
    equal(cluster.stored(topic), list(records), "stored records")


@TESTS.add()
def id_checking_refuses_ids_outside_the_subject_and_ignores_payloads(cluster: Cluster) -> None:
    topic, registry = cluster.topic(CHECK_VALUE_ID), cluster.registry(1)
    foreign_id = registry.register_schema(cluster.name("foreign"), avro("Foreign"))
    cluster.refuses(topic, framed(foreign_id, b""))
    good = AVRO.write(registry, topic)
    in_header = {"schema.id.serializer": header_schema_id_serializer}
    for bad in (
        Record(b""),
        Record(b"plain text"),
        Record(good.value[:4]),
        Record(b"\7" + good.value[1:]),
        framed(2_000_000_000, good.value[5:]),
        framed(foreign_id, b""),
        Record(good.value[5:], headers=[("__value_schema_id", b"\1" + bytes(range(16)))]),
        JSON.write(registry, cluster.name("foreign"), in_header),
    ):
        cluster.refuses(topic, good, bad, good)
    accepted = [good, truncated(good), AVRO.write(registry, topic, in_header), good._replace(key=b"unchecked")]
    cluster.accepts(topic, *accepted)
    assert_stored(cluster, topic, accepted)


@TESTS.add(*SAMPLES)
def invalid_payloads_are_refused(format: str, cluster: Cluster) -> None:
    topic = cluster.topic(CHECK_VALUE)
    good = SAMPLES[format].write(cluster.registry(1), topic)
    prefix = good.value[:5]
    invalid = {
        # An enum index out of range; a string that claims 2^40 bytes.
        "avro": [b"\2\x7e" + good.value[12:], b"\2\0\x80\x80\x80\x80\x80\x40"],
        # The second one violates the referenced schema.
        "json": [b'{"id": -1, "address": {"city": "x"}}', b'{"id": 1, "address": {"city": 5}}'],
        # A message index out of range; a city that is not UTF-8.
        "protobuf": [b"\2\x12", b"\0\x1a\x03\x0a\x01\xff"],
    }
    for bad in (truncated(good), Record(good.value + b"\xff"), *(Record(prefix + each) for each in invalid[format])):
        cluster.refuses(topic, good, bad, good)
    cluster.accepts(topic, good)
    assert_stored(cluster, topic, [good])


@TESTS.add(*CODECS)
def batches_are_checked_with_codec(codec: str, cluster: Cluster) -> None:
    producer = cluster.new_producer({"compression.type": codec})
    for configs, spoil in (
        (CHECK_VALUE, truncated),
        (CHECK_VALUE_ID, lambda record: framed(2_000_000_000, record.value[5:])),
        ({**CHECK_VALUE, "jangbu.validate.compressed": "false"}, truncated),
    ):
        topic = cluster.topic(configs)
        batch = [AVRO.write(cluster.registry(1), topic)] * 200
        cluster.refuses(topic, *batch, spoil(batch[0]), producer=producer)
        cluster.accepts(topic, *batch, producer=producer)
        assert_stored(cluster, topic, batch)
        batches = cluster.ask_leader(topic, lambda at, topic=topic: list(direct.batches(at, (topic, 0))))
        codes = {stored[22] & 7 for stored in batches}
        equal(codes, {CODECS.index(codec)}, "codecs of the stored batches")


@TESTS.add()
def keys_are_checked_and_tombstones_pass(cluster: Cluster) -> None:
    check_key = {"confluent.key.schema.validation": "true", "jangbu.key.payload.validation": "true"}
    topic, registry = cluster.topic({**check_key, **CHECK_VALUE}), cluster.registry(1)
    key, value = JSON.write(registry, topic, field=MessageField.KEY).value, AVRO.write(registry, topic).value
    tagged = JSON.write(registry, topic, {"schema.id.serializer": header_schema_id_serializer}, MessageField.KEY)
    for bad in (Record(value, b"plain"), Record(value, key[:-1]), Record(value, value), Record(key, key)):
        cluster.refuses(topic, bad)
    cluster.refuses(topic, Record(None, b"plain"))
    accepted = [Record(value, key), Record(None, key), Record(value, None), Record(value, tagged.value, tagged.headers)]
    cluster.accepts(topic, *accepted)
    assert_stored(cluster, topic, accepted)


@TESTS.add()
def tombstones_pass_before_any_schema_is_registered(cluster: Cluster) -> None:
    topic = cluster.topic({**CHECK_VALUE, "cleanup.policy": "compact"})
    cluster.refuses(topic, Record(b"", b"key"))
    cluster.accepts(topic, Record(None, b"key"))
    assert_stored(cluster, topic, [Record(None, b"key")])


def strategy_config(field: str, strategy: str) -> dict[str, str]:
    return {
        f"confluent.{field}.schema.validation": "true",
        f"confluent.{field}.subject.name.strategy": f"io.confluent.kafka.serializers.subject.{strategy}Strategy",
    }


@TESTS.add(*STRATEGIES)
def only_the_subject_of_the_strategy_counts(strategy: str, cluster: Cluster) -> None:
    """Each schema is new, so it belongs to no subject other than the one that its serializer chose."""
    registry = cluster.registry(1)
    for field in (MessageField.KEY, MessageField.VALUE):
        topic, accepted = cluster.topic(strategy_config(field, strategy)), []
        for used, function in STRATEGIES.items():
            name = cluster.name("Named").replace("-", "")
            sample = replace(AVRO, text=avro(name).schema_str, value={})
            data = sample.write(registry, topic, {"subject.name.strategy": function}, field).value
            record = Record(b"unchecked", data) if field == MessageField.KEY else Record(data)
            if used == strategy:
                cluster.accepts(topic, record)
                accepted.append(record)
            else:
                cluster.refuses(topic, record)
        assert_stored(cluster, topic, accepted)


@TESTS.add(*SAMPLES)
def record_names_are_those_of_the_serializers(format: str, cluster: Cluster) -> None:
    sample = SAMPLES[format]
    topic = cluster.topic({**CHECK_VALUE, **strategy_config("value", "TopicRecordName")})
    record = sample.write(cluster.registry(1), topic, {"subject.name.strategy": topic_record_subject_name_strategy})
    equal(cluster.registry(2).get_subjects(subject_prefix=f"{topic}-"), [f"{topic}-shop.Order"], "subjects")
    [received] = cluster.through(topic, record)
    equal(sample.read(cluster.registry(2), topic, received), sample.value, "read in Python")
    equal(sample.read_js(cluster, 2, topic, received), sample.value, "read in JavaScript")


@TESTS.add()
def nested_protobuf_messages_have_their_own_record_name(cluster: Cluster) -> None:
    sample = message("shop.Refund.Reason", {"text": "late"})
    topic = cluster.topic({**CHECK_VALUE, **strategy_config("value", "TopicRecordName")})
    record = sample.write(cluster.registry(1), topic, {"subject.name.strategy": topic_record_subject_name_strategy})
    [received] = cluster.through(topic, record)
    equal(sample.read(cluster.registry(2), topic, received), sample.value, "read in Python")
    cluster.refuses(topic, message("shop.Refund", {}).write(cluster.registry(1), cluster.name("other")))


@TESTS.add()
def plain_json_is_checked_against_the_latest_version(cluster: Cluster) -> None:
    topic = cluster.topic({"jangbu.value.payload.validation": "true"})
    small, large = Record(b'{"count": 5}'), Record(b'{"count": 50}')
    cluster.refuses(topic, small)
    for maximum in (10, 100):
        schema = {"type": "object", "properties": {"count": {"type": "integer", "maximum": maximum}}}
        cluster.registry(1).register_schema(f"{topic}-value", Schema(json.dumps(schema), "JSON"))
        cluster.accepts(topic, small)
        (cluster.accepts if maximum == 100 else cluster.refuses)(topic, large)
    cluster.refuses(topic, Record(b"{"))
    assert_stored(cluster, topic, [small, small, large])


@TESTS.add()
def xml_is_checked_with_and_without_framing(cluster: Cluster) -> None:
    topic = cluster.topic({"jangbu.value.payload.validation": "true"})
    schema_id = cluster.registry(1).register_schema(f"{topic}-value", Schema(XSD, "XML"))
    good = b'<?xml version="1.0"?><order id="7"><quantity>2</quantity></order>'
    for bad in (good.replace(b">2<", b">0<"), good.replace(b' id="7"', b""), good[:-1]):
        cluster.refuses(topic, Record(bad))
        cluster.refuses(topic, framed(schema_id, bad))
    cluster.accepts(topic, Record(good), framed(schema_id, good))
    assert_stored(cluster, topic, [Record(good), framed(schema_id, good)])


@TESTS.add()
def an_idempotent_producer_continues_after_a_refused_batch(cluster: Cluster) -> None:
    topic, producer = cluster.topic(CHECK_VALUE), cluster.new_producer({"enable.idempotence": True})
    good, accepted = AVRO.write(cluster.registry(1), topic), []
    for turn in range(3):
        cluster.refuses(topic, good, truncated(good), good, producer=producer)
        batch = [good._replace(key=b"%d-%d" % (turn, index)) for index in range(5)]
        cluster.accepts(topic, *batch, producer=producer)
        accepted += batch
    assert_stored(cluster, topic, accepted)


def record_errors(address: str, topic: str, batch: Sequence[Record]) -> dict[int, str]:
    """Produce 8: the reason for each index. confluent-kafka reports one error for all records of a batch."""
    builder = MemoryRecordsBuilder(magic=2, compression_type=0, batch_size=1 << 20)
    for record in batch:
        builder.append(timestamp=int(time.time() * 1000), key=record.key, value=record.value)
    builder.close()
    records = bytes(builder.buffer())
    body = struct.pack(">hhi", -1, -1, 10_000) + wire.one(topic, 0) + struct.pack(">i", len(records)) + records
    response = direct.request(address, wire.PRODUCE, 8, body)
    response.take(len(wire.one(topic, 0)))
    code, _offsets_and_time = response.integer(2), response.take(24)
    if code == NOT_LEADER_OR_FOLLOWER:
        raise ConnectionError(f"{address} does not lead {topic}")
    equal(code, InvalidRecordError.errno, "error code")
    return {response.integer(): response.string() for _ in range(response.integer())}


@TESTS.add()
def a_refusal_names_the_record_and_the_field(cluster: Cluster) -> None:
    topic = cluster.topic(CHECK_VALUE)
    good = JSON.write(cluster.registry(1), topic)
    batch = [good, good, Record(good.value[:5] + b'{"id": 1, "address": {"city": 5}}'), good]
    [(index, reason)] = cluster.ask_leader(topic, lambda at: record_errors(at, topic, batch)).items()
    equal(index, 2, "index of the invalid record")
    assert "address.city" in reason, f"{reason!r} does not name the field"
    producer = KafkaProducer(bootstrap_servers=cluster.bootstrap, linger_ms=20_000)
    try:
        futures = [producer.send(topic, record.value, partition=0) for record in batch]
        producer.flush(30)
        assert all(future.failed() for future in futures), "a record of a refused batch was acknowledged"
        error = futures[2].exception
        assert isinstance(error, InvalidRecordError), f"kafka-python reports {error!r}"
        assert "address.city" in str(error), f"{error} does not name the field"
    finally:
        producer.close(5)
    assert_stored(cluster, topic, [])


@TESTS.add()
def a_new_schema_is_usable_on_another_node_at_once(cluster: Cluster) -> None:
    """Each node leads one partition. The requests are sent once, so a refusal is not hidden by a retry."""
    topic = cluster.name("at-once")
    assert direct.create_topic(cluster.address(1), topic, [[node] for node in NODES], CHECK_VALUE)
    for node in NODES:
        wait_until(
            lambda node=node: direct.produce(cluster.address(node), (topic, node - 1), None) is not None,
            "a leader",
            TIMEOUT_S,
        )
    clients = {node: cluster.registry(node) for node in NODES}
    for turn, (source, target) in enumerate(list(itertools.permutations(NODES, 2)) * 10):
        schema = avro("AtOnce", {"name": f"field{turn}", "type": "int", "default": 0})
        record = framed(clients[source].register_schema(f"{topic}-value", schema), b"\2")
        offset = direct.produce(cluster.address(target), (topic, target - 1), record.value)
        assert offset is not None, f"node {target} refused version {turn + 1}, registered on node {source}"


@TESTS.add()
def enforcement_is_switched_on_and_off_for_an_existing_topic(cluster: Cluster) -> None:
    topic, plain, key = cluster.topic({}), Record(b"plain"), "confluent.value.schema.validation"
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    cluster.accepts(topic, plain)
    for value, outcome in (("true", cluster.refuses), ("false", cluster.accepts)):
        entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource("topic", topic, incremental_configs=[entry])
        admin.incremental_alter_configs([resource])[resource].result(30)
        for at in map(cluster.address, NODES):
            wait_until(
                lambda at=at, want=value: direct.topic_config(at, topic, key) == want, f"{at} has the config", TIMEOUT_S
            )
        outcome(topic, plain)
    assert_stored(cluster, topic, [plain, plain])
