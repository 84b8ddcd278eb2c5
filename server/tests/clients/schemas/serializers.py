"""Round trips with Confluent's Python and JavaScript serializers.

Schemas are registered through node 1 and read through node 2, and node 3 leads the topic and validates each payload.
"""

import datetime
import decimal
import json
import uuid
from dataclasses import replace

from confluent_kafka.schema_registry import Schema, SchemaReference, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from suite import equal

from schemas import protos
from schemas.harness import CHECK_VALUE, Cluster, Record, Tests, registry_error
from schemas.samples import AVRO, PROTOBUF, SAMPLES, Sample, avro, message

TESTS = Tests()
NO_REGISTRATION = {"auto.register.schemas": False}
IN_HEADER = {"schema.id.serializer": header_schema_id_serializer}


def schema_id(record: Record) -> int:
    equal(record.value[0], 0, "magic byte")
    return int.from_bytes(record.value[1:5])


def both_read(cluster: Cluster, sample: Sample, topic: str, record: Record) -> None:
    [received] = cluster.through(topic, record)
    equal(sample.read(cluster.registry(2), topic, received), sample.value, "read in Python")
    equal(sample.read_js(cluster, 2, topic, received), sample.value, "read in JavaScript")


def versions(cluster: Cluster, topic: str) -> list[int]:
    return cluster.registry(3).get_versions(f"{topic}-value")


@TESTS.add(*SAMPLES)
def python_registers_and_both_languages_read(format: str, cluster: Cluster) -> None:
    sample, topic = SAMPLES[format], cluster.topic(CHECK_VALUE)
    record = sample.write(cluster.registry(1), topic)
    both_read(cluster, sample, topic, record)
    equal(sample.write(cluster.registry(2), topic, {"normalize.schemas": True}), record, "after registering again")
    equal(versions(cluster, topic), [1], "versions")
    references = cluster.registry(3).get_schema(schema_id(record)).references
    equal([each.name for each in references], [sample.imported[0]], "references")


@TESTS.add(*SAMPLES)
def javascript_registers_and_both_languages_read(format: str, cluster: Cluster) -> None:
    """For Avro and JSON, this serializer infers a schema from the value."""
    sample, topic = SAMPLES[format], cluster.topic(CHECK_VALUE)
    both_read(cluster, sample, topic, sample.write_js(cluster, 1, topic, {"autoRegisterSchemas": True}))
    both_read(cluster, sample, topic, sample.write_js(cluster, 2, topic, {"autoRegisterSchemas": False}))
    equal(versions(cluster, topic), [1], "versions")


@TESTS.add(*SAMPLES)
def latest_version_and_given_id_are_used(format: str, cluster: Cluster) -> None:
    sample, topic = SAMPLES[format], cluster.topic(CHECK_VALUE)
    schema = sample.schema(cluster.registry(1)).to_dict()
    registered = cluster.javascript.call("register", url=cluster.url(1), subject=f"{topic}-value", schema=schema)
    for record in (
        sample.write(cluster.registry(2), topic, {**NO_REGISTRATION, "use.latest.version": True}),
        sample.write(cluster.registry(2), topic, {**NO_REGISTRATION, "use.schema.id": registered}),
        sample.write_js(cluster, 2, topic, {"useLatestVersion": True}),
        sample.write_js(cluster, 2, topic, {"useSchemaId": registered}),
    ):
        equal(schema_id(record), registered, "id")
        both_read(cluster, sample, topic, record)
    equal(versions(cluster, topic), [1], "versions")


@TESTS.add(*SAMPLES)
def a_schema_registered_as_text_is_found_without_auto_registration(format: str, cluster: Cluster) -> None:
    sample, topic = SAMPLES[format], cluster.topic(CHECK_VALUE)
    # Protobuf serializers send a descriptor instead of the text. For the others, the whitespace differs.
    as_text = sample if format == "protobuf" else replace(sample, text=json.dumps(json.loads(sample.text)))
    as_text.schema(cluster.registry(1))
    with registry_error(40401):
        sample.write(cluster.registry(2), topic, NO_REGISTRATION)
    registered = as_text.register(cluster.registry(1), f"{topic}-value")
    records = [sample.write(cluster.registry(2), topic, NO_REGISTRATION)]
    if format == "protobuf":
        records.append(sample.write_js(cluster, 2, topic, {"autoRegisterSchemas": False}))
    for record in records:
        equal(schema_id(record), registered, "id")
        both_read(cluster, sample, topic, record)


@TESTS.add(*SAMPLES)
def the_guid_travels_in_a_header(format: str, cluster: Cluster) -> None:
    sample, topic = SAMPLES[format], cluster.topic(CHECK_VALUE)
    by_python = sample.write(cluster.registry(1), topic, IN_HEADER)
    by_javascript = sample.write_js(cluster, 2, topic, {"useLatestVersion": True}, in_header=True)
    guid = uuid.UUID(cluster.registry(3).get_latest_version(f"{topic}-value").guid)
    for record in (by_python, by_javascript):
        equal(
            [(name, value[:17]) for name, value in record.headers], [("__value_schema_id", b"\1" + guid.bytes)], "tag"
        )
        both_read(cluster, sample, topic, record)


@TESTS.add()
def protobuf_message_indexes_select_nested_messages(cluster: Cluster) -> None:
    topic = cluster.topic(CHECK_VALUE)
    for sample, indexes in (
        (message("shop.Order.Line", {"article_code": "a", "quantity": -7}), [4, 0, 0]),
        (message("shop.Refund", {"order_id": "9", "reason": {"text": "late"}}), [2, 2]),
        (message("shop.Refund.Reason", {"text": "late"}), [4, 2, 2]),
        (message("shop.Refund.Reason.Detail", {"weights": [0.5, 2.25]}), [6, 2, 2, 0]),
    ):
        record = sample.write(cluster.registry(1), topic)
        equal(list(record.value[5 : 5 + len(indexes)]), indexes, "zigzag indexes")
        equal(sample.write_js(cluster, 1, topic, {"autoRegisterSchemas": True}), record, "written in JavaScript")
        both_read(cluster, sample, topic, record)
        both_read(cluster, sample, topic, sample.write(cluster.registry(1), topic, IN_HEADER))
    equal(versions(cluster, topic), [1], "versions")


@TESTS.add()
def protobuf_message_after_a_map_is_accepted_from_both_languages(cluster: Cluster) -> None:
    """The languages disagree on this message's index, so each reads only its own record."""
    sample, topic = message("shop.Basket.Item", {"price": 1.5, "name": "tea"}), cluster.topic(CHECK_VALUE)
    [received] = cluster.through(topic, sample.write(cluster.registry(1), topic))
    equal(sample.read(cluster.registry(2), topic, received), sample.value, "read in Python")
    [received] = cluster.through(topic, sample.write_js(cluster, 1, topic, {"autoRegisterSchemas": True}))
    equal(sample.read_js(cluster, 2, topic, received), sample.value, "read in JavaScript")


@TESTS.add()
def protobuf_message_without_fields_set_is_accepted(cluster: Cluster) -> None:
    sample, topic = message("shop.Order", {}), cluster.topic(CHECK_VALUE)
    for config in ({}, IN_HEADER):
        [received] = cluster.through(topic, sample.write(cluster.registry(1), topic, config))
        equal(sample.read(cluster.registry(2), topic, received), {}, "read in Python")


@TESTS.add()
def protobuf_has_references_of_references_and_built_in_imports(cluster: Cluster) -> None:
    """Python only: the JavaScript client does not ask for the serialized form of indirect references."""
    value = {"name": "Kim", "balance": {"value": "MDk=", "scale": 2}, "orders": [PROTOBUF.value]}
    sample, topic = message("shop.customers.Customer", value), cluster.topic(CHECK_VALUE)
    [received] = cluster.through(topic, sample.write(cluster.registry(1), topic))
    registry = cluster.registry(2)
    equal(sample.read(registry, topic, received), value, "read in Python")
    equal([each for each in registry.get_subjects() if each.startswith(("google/", "confluent/"))], [], "subjects")
    references = [SchemaReference("shop/order.proto", "shop/order.proto", 1)]
    as_text = Schema(protos.text("shop/customer.proto"), "PROTOBUF", references)
    equal(registry.lookup_schema(f"{topic}-value", as_text).schema_id, schema_id(received), "id of the text")


@TESTS.add()
def avro_logical_types_and_top_level_primitives_are_accepted(cluster: Cluster) -> None:
    for schema, value in (
        ("string", "héllo"),
        # The serializers write top-level bytes without a length.
        ("bytes", b"\xff\x00raw"),
        (["null", "long", "string"], -5),
        ({"type": "array", "items": "float"}, [0.5, -2.0]),
        ({"type": "fixed", "name": "Pair", "size": 2}, b"ab"),
        ({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}, decimal.Decimal("-12.34")),
        ({"type": "int", "logicalType": "date"}, datetime.date(1969, 7, 20)),
        ({"type": "long", "logicalType": "timestamp-micros"}, datetime.datetime(2024, 2, 29, tzinfo=datetime.UTC)),
        ({"type": "string", "logicalType": "uuid"}, uuid.UUID(int=7)),
    ):
        if "logicalType" in schema:
            schema, value = json.loads(avro("Holder", {"name": "it", "type": schema}).schema_str), {"it": value}
        topic = cluster.topic(CHECK_VALUE)
        context = SerializationContext(topic, MessageField.VALUE)
        [received] = cluster.through(
            topic, Record(AvroSerializer(cluster.registry(1), json.dumps(schema))(value, context))
        )
        equal(AvroDeserializer(cluster.registry(2))(received.value, context), value, f"value of {schema}")


@TESTS.add()
def avro_records_of_old_and_new_versions_are_read_with_the_latest(cluster: Cluster) -> None:
    topic, schema = cluster.topic(CHECK_VALUE), json.loads(AVRO.text)

    def with_field(**field: str) -> Sample:
        text = json.dumps({**schema, "fields": [*schema["fields"], {"name": "channel", "type": "string", **field}]})
        return replace(AVRO, text=text, value={**AVRO.value, "channel": "phone"})

    old = AVRO.write(cluster.registry(1), topic)
    with registry_error(40901, "channel"):
        with_field().write(cluster.registry(2), topic)
    new = with_field(default="web").write(cluster.registry(2), topic)
    deserializer = AvroDeserializer(cluster.registry(3), conf={"use.latest.version": True})
    context = SerializationContext(topic, MessageField.VALUE)
    read = [deserializer(record.value, context) for record in cluster.through(topic, old, new)]
    equal(read, [{**AVRO.value, "channel": channel} for channel in ("web", "phone")], "records")
