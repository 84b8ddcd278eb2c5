"""Seeded random orders, and their schema and encoding in Avro, Protobuf, JSON and XML."""

import json
import random
import struct
import uuid
from collections.abc import Callable
from typing import Any, NamedTuple

Order = dict[str, Any]

STATUSES = ["NEW", "PAID", "SHIPPED", "RETURNED"]
NAMES = "Ada Björn Chen Dmitri Eun-ji Farid Grace Hiro Inés Jamal Kofi Léa Marta Noor Olu Priya 민준".split()
CITIES = "Seoul Lisbon Nairobi Montréal Osaka Lima Kraków Chicago Auckland Chennai München Cairo".split()
WORDS = "steel cotton blue compact wireless kettle lamp cable notebook chair filter large spare winter oak set".split()


def order(rng: random.Random) -> Order:
    def words(low: int, high: int) -> str:
        return " ".join(rng.choices(WORDS, k=rng.randint(low, high)))

    return {
        "id": str(uuid.UUID(int=rng.getrandbits(128), version=4)),
        "placed": 1_700_000_000_000 + rng.randrange(10**10),
        "status": rng.choice(STATUSES),
        "customer": {
            "name": " ".join(rng.sample(NAMES, 2)),
            "email": f"{rng.choice(WORDS)}{rng.randrange(10**6)}@example.com",
            "city": rng.choice(CITIES),
        },
        "lines": [
            {
                "sku": f"SKU-{rng.randrange(10**7):07}",
                "title": words(2, 4),
                "quantity": rng.randint(1, 12),
                "price": rng.randrange(50, 50_000) / 100,
            }
            for _ in range(rng.randint(1, 5))
        ],
        "note": words(3, 10) if rng.random() < 0.4 else None,
    }


def varint(value: int) -> bytes:
    out = bytearray()
    while value > 127:
        out.append(value & 127 | 128)
        value >>= 7
    return bytes([*out, value])


def zigzag(value: int) -> bytes:
    return varint(value << 1 ^ value >> 63)


def avro_schema(name: str) -> str:
    def record(name: str, /, **fields: object) -> dict[str, object]:
        return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}

    line = record("Line", sku="string", title="string", quantity="int", price="double")
    fields = {
        "id": {"type": "string", "logicalType": "uuid"},
        "placed": {"type": "long", "logicalType": "timestamp-millis"},
        "status": {"type": "enum", "name": "Status", "symbols": STATUSES},
        "customer": record("Customer", name="string", email="string", city="string"),
        "lines": {"type": "array", "items": line},
        "note": ["null", "string"],
    }
    return json.dumps(record(name, **fields))


def to_avro(order: Order) -> bytes:
    def text(value: str) -> bytes:
        return zigzag(len(value.encode())) + value.encode()

    parts = [text(order["id"]), zigzag(order["placed"]), zigzag(STATUSES.index(order["status"]))]
    parts += [*map(text, order["customer"].values()), zigzag(len(order["lines"]))]
    for line in order["lines"]:
        parts += [text(line["sku"]), text(line["title"]), zigzag(line["quantity"]), struct.pack("<d", line["price"])]
    parts += [zigzag(0), zigzag(1) + text(order["note"]) if order["note"] else zigzag(0)]
    return b"".join(parts)


def protobuf_schema(name: str) -> str:
    return f"""syntax = "proto3";
message {name} {{
  enum Status {{ {" ".join(f"{status} = {number};" for number, status in enumerate(STATUSES))} }}
  message Customer {{ string name = 1; string email = 2; string city = 3; }}
  message Line {{ string sku = 1; string title = 2; int32 quantity = 3; double price = 4; }}
  string id = 1;
  int64 placed = 2;
  Status status = 3;
  Customer customer = 4;
  repeated Line lines = 5;
  optional string note = 6;
}}"""


def to_protobuf(order: Order) -> bytes:
    """Starts with the index of the file's first message."""

    def field(number: int, value: int | float | str | bytes) -> bytes:
        if isinstance(value, int):
            return varint(number << 3) + varint(value) if value else b""
        if isinstance(value, float):
            return varint(number << 3 | 1) + struct.pack("<d", value)
        data = value.encode() if isinstance(value, str) else value
        return varint(number << 3 | 2) + varint(len(data)) + data

    def message(fields: Order) -> bytes:
        return b"".join(field(number, value) for number, value in enumerate(fields.values(), 1))

    parts = [b"\0", field(1, order["id"]), field(2, order["placed"]), field(3, STATUSES.index(order["status"]))]
    parts += [field(4, message(order["customer"])), *(field(5, message(line)) for line in order["lines"])]
    return b"".join(parts) + (field(6, order["note"]) if order["note"] else b"")


def json_schema(name: str) -> str:
    def closed(properties: dict[str, object]) -> dict[str, object]:
        return {"type": "object", "properties": properties, "required": [*properties], "additionalProperties": False}

    text = {"type": "string", "maxLength": 200}
    line: dict[str, object] = {
        "sku": {"type": "string", "pattern": "^SKU-[0-9]{7}$"},
        "title": text,
        "quantity": {"type": "integer", "minimum": 1},
        "price": {"type": "number", "minimum": 0},
    }
    fields: dict[str, object] = {
        "id": text,
        "placed": {"type": "integer"},
        "status": {"enum": STATUSES},
        "customer": closed({"name": text, "email": text, "city": text}),
        "lines": {"type": "array", "minItems": 1, "items": closed(line)},
        "note": {"type": ["null", "string"]},
    }
    return json.dumps({"title": name, **closed(fields)})


def to_json(order: Order) -> bytes:
    return json.dumps(order, ensure_ascii=False, separators=(",", ":")).encode()


def xml_schema(name: str) -> str:
    def simple(**types: str) -> str:
        return "".join(f'<xs:element name="{element}" type="{kind}"/>' for element, kind in types.items())

    def sequence(element: str, content: str, occurs: str = "") -> str:
        kind = f"<xs:complexType><xs:sequence>{content}</xs:sequence></xs:complexType>"
        return f'<xs:element name="{element}"{occurs}>{kind}</xs:element>'

    def restricted(kind: str, facet: str, *values: str) -> str:
        facets = "".join(f'<xs:{facet} value="{value}"/>' for value in values)
        return (
            f'<xs:simpleType name="{kind}"><xs:restriction base="xs:string">{facets}</xs:restriction></xs:simpleType>'
        )

    types = restricted("Status", "enumeration", *STATUSES) + restricted("Sku", "pattern", "SKU-[0-9]{7}")
    line = simple(sku="Sku", title="xs:string", quantity="xs:positiveInteger", price="xs:decimal")
    content = simple(id="xs:string", placed="xs:long", status="Status")
    content += sequence("customer", simple(name="xs:string", email="xs:string", city="xs:string"))
    content += sequence("lines", line, ' maxOccurs="unbounded"')
    content += '<xs:element name="note" type="xs:string" minOccurs="0"/>'
    return f'<xs:schema xmlns:xs="http://www.w3.org/2001/XMLSchema">{types}{sequence(name, content)}</xs:schema>'


def to_xml(order: Order) -> bytes:
    def element(name: str, value: object) -> str:
        if isinstance(value, list):
            return "".join(element(name, each) for each in value)
        if isinstance(value, dict):
            value = "".join(element(*each) for each in value.items())
        return "" if value is None else f"<{name}>{value}</{name}>"

    return element("Order", order).encode()


class Format(NamedTuple):
    # The schema, given the name of its root. Records are encoded for the name `Order`.
    schema: Callable[[str], str]
    encode: Callable[[Order], bytes]


FORMATS = {
    "AVRO": Format(avro_schema, to_avro),
    "PROTOBUF": Format(protobuf_schema, to_protobuf),
    "JSON": Format(json_schema, to_json),
    "XML": Format(xml_schema, to_xml),
}
