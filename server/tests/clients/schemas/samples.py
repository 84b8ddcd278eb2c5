"""An order in each format, with a schema that refers to another, and the serializers of both languages for it."""

import json
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import json_format

from schemas import protos
from schemas.harness import Cluster, Record

Config = Mapping[str, Any]


@dataclass(frozen=True)
class Sample:
    format: str
    text: str
    # The name of a reference, which is also its subject, and the text of its schema.
    imported: tuple[str, str]
    value: dict[str, Any]
    # The record name, or the Protobuf message that `value` is.
    name: str = "shop.Order"

    def schema(self, registry: SchemaRegistryClient) -> Schema:
        """Registers the imported schema, and returns the schema that refers to it."""
        subject, text = self.imported
        registry.register_schema(subject, Schema(text, self.format.upper()))
        return Schema(self.text, self.format.upper(), [SchemaReference(subject, subject, 1)])

    def register(self, registry: SchemaRegistryClient, subject: str) -> int:
        return registry.register_schema(subject, self.schema(registry))

    def write(
        self, registry: SchemaRegistryClient, topic: str, config: Config | None = None, field: str = MessageField.VALUE
    ) -> Record:
        """Serializes the value in Python. The result is the record's value, also for the key field."""
        value = self.value
        if self.format == "avro":
            serializer = AvroSerializer(registry, self.schema(registry), conf=config)
        elif self.format == "json":
            serializer = JSONSerializer(self.schema(registry), registry, conf=config)
        else:
            serializer = ProtobufSerializer(protos.message_class(self.name), registry, config)
            value = json_format.ParseDict(value, protos.message_class(self.name)())
        headers = []
        return Record(serializer(value, SerializationContext(topic, field, headers)), None, headers or None)

    def read(self, registry: SchemaRegistryClient, topic: str, record: Record) -> Any:
        """Deserializes in Python, with the writer's schema from the registry."""
        context = SerializationContext(topic, MessageField.VALUE, record.headers)
        if self.format == "avro":
            return AvroDeserializer(registry)(record.value, context)
        if self.format == "json":
            return JSONDeserializer(None, schema_registry_client=registry)(record.value, context)
        deserializer = ProtobufDeserializer(protos.message_class(self.name), schema_registry_client=registry)
        return json_format.MessageToDict(deserializer(record.value, context), preserving_proto_field_name=True)

    def write_js(self, cluster: Cluster, node: int, topic: str, config: Config, in_header: bool = False) -> Record:
        written = cluster.javascript.call(
            "serialize",
            url=cluster.url(node),
            format=self.format,
            topic=topic,
            value=self.value,
            message=self.name,
            descriptors=protos.DESCRIPTOR_SET.hex(),
            config=config,
            inHeader=in_header,
        )
        headers = [(name, bytes.fromhex(value)) for name, value in written["headers"]]
        return Record(bytes.fromhex(written["value"]), None, headers or None)

    def read_js(self, cluster: Cluster, node: int, topic: str, record: Record) -> Any:
        headers = [(name, value.hex()) for name, value in record.headers or []]
        arguments = {"format": self.format, "topic": topic, "value": record.value.hex(), "headers": headers}
        return cluster.javascript.call("deserialize", url=cluster.url(node), **arguments)


def avro_record(name: str, *fields: dict[str, Any]) -> str:
    return json.dumps({"type": "record", "namespace": "shop", "name": name, "fields": fields}, indent=2)


def avro(name: str, *fields: dict[str, Any]) -> Schema:
    return Schema(avro_record(name, *fields), "AVRO")


ORDER = {
    "id": 1 << 40,
    "status": "PAID",
    "address": {"city": "서울", "floor": -2},
    "lines": [{"article_code": "a-1", "quantity": 3}, {"article_code": "b-2", "quantity": -1}],
    "labels": {"gift": "yes"},
    "note": "ring twice",
}

AVRO_LINE = avro_record("Line", {"name": "article_code", "type": "string"}, {"name": "quantity", "type": "int"})
AVRO = Sample(
    "avro",
    avro_record(
        "Order",
        {"name": "id", "type": "long"},
        {"name": "status", "type": {"type": "enum", "name": "Status", "symbols": ["NEW", "PAID"]}},
        {"name": "address", "type": "shop.Address"},
        {"name": "lines", "type": {"type": "array", "items": json.loads(AVRO_LINE)}},
        {"name": "labels", "type": {"type": "map", "values": "string"}},
        {"name": "note", "type": ["null", "string"], "default": None},
    ),
    ("shop.Address", avro_record("Address", {"name": "city", "type": "string"}, {"name": "floor", "type": "int"})),
    ORDER,
)


def json_object(required: list[str], **properties: dict[str, Any]) -> dict[str, Any]:
    return {"type": "object", "properties": properties, "required": required, "additionalProperties": False}


JSON_ORDER = json_object(
    ["id", "address"],
    id={"type": "integer", "minimum": 0},
    status={"enum": ["NEW", "PAID"]},
    address={"$ref": "address.json"},
    lines={"type": "array", "items": json_object([], article_code={"type": "string"}, quantity={"type": "integer"})},
    labels={"type": "object", "additionalProperties": {"type": "string"}},
    note={"type": "string"},
)
JSON = Sample(
    "json",
    json.dumps({"$schema": "http://json-schema.org/draft-07/schema#", "title": "shop.Order", **JSON_ORDER}, indent=2),
    ("address.json", json.dumps(json_object(["city"], city={"type": "string"}, floor={"type": "integer"}))),
    ORDER,
)

PROTOBUF = Sample(
    "protobuf",
    protos.text("shop/order.proto"),
    ("shop/address.proto", protos.text("shop/address.proto")),
    {
        **ORDER,
        "id": str(ORDER["id"]),
        "address": {**ORDER["address"], "position": {"latitude": 37.5, "longitude": 127.25}},
        "placed_at": "2024-02-29T12:00:00.250Z",
        "cash": {"currency_code": "KRW", "units": "12000"},
    },
)

SAMPLES = {sample.format: sample for sample in (AVRO, JSON, PROTOBUF)}


def message(name: str, value: dict[str, Any]) -> Sample:
    """Another message of the Protobuf files."""
    return replace(PROTOBUF, name=name, value=value)
