"""Records of Confluent's serializers become typed columns, which follow the schema's evolution."""

import json
import math
import random
import uuid
from datetime import date, timedelta
from decimal import Decimal
from typing import Any

from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, timestamp_pb2
from grpc_tools import protoc

from tables.readers import Row
from tables.site import MIDNIGHT, Site, Topic

RECORDS = 60
# Longer than the bounds of Iceberg and of Parquet. The last two cannot be rounded up by adding one to a character.
PREFIXES = ["a" * 70, "서울" * 40, "z" * 15 + "é" * 50, "\ud7ff" * 70, "\U0010ffff" * 70]
PROTO = """syntax = "proto3";
import "google/protobuf/timestamp.proto";
message Order {
  enum Status { NEW = 0; PAID = 1; }
  message Line { string sku = 1; repeated sint32 sizes = 2; %s }
  string name = 1;
  double ratio = 2;
  uint64 serial = 3;
  Status status = 4;
  google.protobuf.Timestamp placed = 5;
  repeated Line lines = 6;
  map<string, Line> gifts = 7;
  optional bytes blob = 8;
  %s
}"""


def name() -> str:
    return f"{random.choice(PREFIXES[: random.randint(1, len(PREFIXES))])}{random.randrange(1000)}"


def ratio() -> float:
    return random.choice([math.nan, random.uniform(-1e6, 1e6), random.uniform(-1, 1)])


def decimal(digits: int, scale: int) -> Decimal:
    return Decimal(f"{random.randrange(1 - 10**digits, 10**digits)}e-{scale}")


def instant(unit: str = "microseconds") -> Any:
    return MIDNIGHT + timedelta(**{unit: random.randrange(10**9)})


def record(name: str, /, **fields: Any) -> dict[str, Any]:
    """A field is a type, or a tuple of a type and further attributes."""
    pairs = {key: each if isinstance(each, tuple) else (each, {}) for key, each in fields.items()}
    listed = [{"name": key, "type": kind, **more} for key, (kind, more) in pairs.items()]
    return {"type": "record", "name": name, "fields": listed}


def logical(kind: str, name: str, **more: int) -> dict[str, Any]:
    return {"type": kind, "logicalType": name, **more}


def avro(topic: Topic, schema: dict[str, Any]) -> AvroSerializer:
    return AvroSerializer(topic.site.registry, json.dumps(schema))


def encode(topic: Topic, serializer: Any, value: Any, field: str = MessageField.VALUE) -> bytes:
    return serializer(value, SerializationContext(topic.name, field))


def rename(topic: Topic, old: str, new: str) -> None:
    for row in topic.rows():
        row[new] = row.pop(old)


def avro_with_nested_types_and_evolution(site: Site) -> None:
    topic = Topic(site)

    def schema(line: dict[str, Any], **more: Any) -> dict[str, Any]:
        return record(
            "Order",
            name="string",
            ratio="double",
            price=logical("bytes", "decimal", precision=9, scale=2),
            total=logical("bytes", "decimal", precision=28, scale=6),
            placed=logical("long", "timestamp-millis"),
            local=logical("long", "local-timestamp-micros"),
            day=logical("int", "date"),
            opens=logical("long", "time-micros"),
            id=logical("string", "uuid"),
            status={"type": "enum", "name": "Status", "symbols": ["NEW", "PAID"]},
            digest={"type": "fixed", "name": "Digest", "size": 4},
            customer=["null", record("Customer", city=["null", "string"], vip="boolean")],
            lines={"type": "array", "items": record("Line", sku="string", **line)},
            scores={"type": "map", "values": {"type": "array", "items": ["null", "float"]}},
            **more,
        )

    def send(serializer: AvroSerializer, line: Row, **more: Any) -> None:
        row = {
            "name": name(),
            "ratio": ratio(),
            "price": decimal(9, 2),
            "total": decimal(random.randint(1, 28), 6),
            "placed": instant("milliseconds"),
            "local": instant().replace(tzinfo=None),
            "day": date(1960, 1, 1) + timedelta(random.randrange(30_000)),
            "opens": random.randrange(86_400 * 10**6),
            "id": str(uuid.UUID(int=random.getrandbits(128))),
            "status": random.choice(["NEW", "PAID"]),
            "digest": random.randbytes(4),
            "customer": random.choice([None, {"city": None, "vip": False}, {"city": "Busan", "vip": True}]),
            "lines": [{"sku": f"sku-{each}", **line} for each in range(random.randrange(3))],
            "scores": random.choice([{}, {"a": [], "b": [0.5, None]}]),
            **more,
        }
        topic.send(encode(topic, serializer, row), row)

    fee = logical("bytes", "decimal", precision=9, scale=2)
    first = avro(topic, schema({"count": "int"}, units="int", weight="float", fee=fee))
    for number in range(RECORDS):
        send(first, {"count": number}, units=number, weight=number / 4, fee=decimal(9, 2))
    topic.sync()
    topic.check()
    optional = (["null", "string"], {"default": None})
    widened = {"quantity": ("long", {"aliases": ["units"]}), "weight": "double", "fee": fee | {"precision": 20}}
    second = avro(topic, schema({"count": "long", "colour": optional}, **widened, note=optional))
    for number in range(RECORDS):
        send(
            second,
            {"count": 2**40, "colour": "red"},
            quantity=2**40 + number,
            weight=ratio(),
            fee=decimal(20, 2),
            note="new",
        )
        send(first, {"count": number}, units=number, weight=number / 4, fee=decimal(9, 2))
    topic.sync()
    for row in topic.rows():
        row.setdefault("quantity", row.pop("units", None))
    topic.check(["_kafka_offset", "_kafka_timestamp", "name", "ratio", "price", "total", "quantity", "weight", "fee"])


def protobuf_class(topic: Topic, text: str) -> Any:
    """Each version has a pool of its own, since the messages have one name."""
    home, files, pool = topic.site.home, descriptor_pb2.FileDescriptorSet(), descriptor_pool.DescriptorPool()
    timestamp_pb2.DESCRIPTOR.CopyToProto(files.file.add())
    (home / "imports").write_bytes(files.SerializeToString())
    (home / "order.proto").write_text(text)
    flags = [f"-I{home}", f"--descriptor_set_in={home}/imports", f"--descriptor_set_out={home}/descriptors"]
    assert protoc.main(["protoc", *flags, "order.proto"]) == 0, "protoc failed"
    files.MergeFromString((home / "descriptors").read_bytes())
    for file in files.file:
        pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("Order"))


def protobuf_with_nested_types_and_evolution(site: Site) -> None:
    topic = Topic(site)

    def send(line_fields: str, fields: str, line: Row, more: Row) -> None:
        order = protobuf_class(topic, PROTO % (line_fields, fields))
        serializer = ProtobufSerializer(order, site.registry)
        for number in range(RECORDS):
            lines = [{"sku": f"sku-{each}", "sizes": [-1, 300][:each], **line} for each in range(number % 4)]
            row = {
                "name": name(),
                "ratio": ratio(),
                "serial": random.choice([0, random.getrandbits(64)]),
                "status": random.choice(["NEW", "PAID"]),
                "placed": random.choice([None, instant()]),
                "lines": lines,
                "gifts": {each["sku"]: each for each in lines},
                "blob": random.choice([None, b"", b"\0\xff"]),
                **more,
            }
            topic.send(encode(topic, serializer, order(**row)), row | {"serial": Decimal(row["serial"])})
        topic.sync()

    send("", "int32 units = 9; string dropped = 10;", {}, {"units": -7, "dropped": "kept"})
    topic.check()
    rename(topic, "units", "quantity")
    send(
        "bool wrapped = 3;", "int64 quantity = 9; string note = 11;", {"wrapped": True}, {"quantity": 2**40, "note": ""}
    )
    topic.check(["name", "ratio", "serial", "quantity"])


def json_schema_with_nested_types_and_evolution(site: Site) -> None:
    topic = Topic(site)

    def closed(**properties: Any) -> dict[str, Any]:
        typed = {key: {"type": each} if isinstance(each, str | list) else each for key, each in properties.items()}
        return {"type": "object", "properties": typed, "additionalProperties": False}

    def send(types: dict[str, str], more: Row) -> None:
        lines = {"type": "array", "items": closed(sku="string", **types)}
        customer = closed(city=["null", "string"], vip="boolean")
        schema = closed(name="string", count="integer", ratio="number", customer=customer, lines=lines, **types)
        serializer = JSONSerializer(json.dumps({"title": "Order", **schema}), site.registry)
        for number in range(RECORDS):
            row = {
                "name": name(),
                "count": random.randrange(-(2**63), 2**63),
                "ratio": random.uniform(-1e6, 1e6),
                "lines": [{"sku": f'"{each}"\n', **more} for each in range(number % 3)],
                **random.choice([{}, {"customer": {"city": None}}, {"customer": {"city": "Busan", "vip": True}}]),
                **more,
            }
            topic.send(encode(topic, serializer, row), row)
        topic.sync()

    send({}, {})
    topic.check()
    send({"note": "string"}, {"note": "new"})
    topic.check(["name", "count", "ratio"])


def names_and_types_that_readers_refuse_get_other_columns(site: Site) -> None:
    topic = Topic(site)

    def send(price_type: str, price: float, columns: Row) -> None:
        fields = {"id": "int", "ID": "int", "_partition": "int", "_kafka_offset": "int"}
        schema = record("Odd", **fields, either=["null", "long", "string"], price=price_type)
        value = {"id": 1, "ID": 2, "_partition": 3, "_kafka_offset": 4, "either": "text", "price": price}
        row = {"id": 1, "ID_2": 2, "value_partition": 3, "value_kafka_offset": 4, "either": {"string": "text"}}
        topic.send(encode(topic, avro(topic, schema), value), row | columns)
        topic.sync()
        topic.check()

    send("int", 5, {"price": 5})
    send("double", 5.5, {"price_2": 5.5})


def odd_and_undecodable_records_are_rows(site: Site) -> None:
    topic = Topic(site)
    good = encode(topic, avro(topic, record("Note", text="string")), {"text": "decoded"})
    key = encode(topic, avro(topic, record("Key", id="long")), {"id": 7}, MessageField.KEY)
    topic.send(good, {"text": "decoded", "_kafka_key": "키"}, "키".encode(), headers=[("h", b"\xff"), ("h", None)])
    topic.send(b"plain", {"_kafka_value": "plain", "_kafka_key_bytes": b"\xff"}, b"\xff")
    topic.send(b"\xff\xfe", {"_kafka_value_bytes": b"\xff\xfe"})
    topic.send(b"", {"_kafka_value": "", "_kafka_key": ""}, b"")
    topic.send(None, {"_kafka_key": "gone"}, b"gone")
    topic.sync()
    topic.check()
    for bad in (good[:-1], good[:-1] + b"\xff", b"\0\x7f" + good[2:]):
        topic.send(bad, {"_kafka_value_bytes": bad, "_kafka_error": True})
    topic.send(good, {"text": "decoded", "_kafka_key_bytes": key, "_kafka_key_decoded": {"id": 7}}, key)
    topic.sync()
    topic.check()
    assert (status := topic.status())["undecodable"] == 3, status


TESTS = [
    avro_with_nested_types_and_evolution,
    protobuf_with_nested_types_and_evolution,
    json_schema_with_nested_types_and_evolution,
    names_and_types_that_readers_refuse_get_other_columns,
    odd_and_undecodable_records_are_rows,
]
