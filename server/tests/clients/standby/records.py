"""The application's names, and its records: Avro in the schema registry's framing.

Each revision of a schema has a field of its own, whose value repeats the revision. So a record decodes only with the
schema that wrote it, and an id that has come to mean another schema is noticed.
"""

import io
import json
from typing import NamedTuple

ORDERS, INVOICES = TOPICS = ("orders", "invoices")
PARTITIONS = range(2)
GROUP = "billing"


class Schema(NamedTuple):
    id: int
    revision: int


def schema_text(revision):
    """Any two revisions are compatible."""
    own = {"name": f"revision_{revision}", "type": "long", "default": 0}
    fields = [{"name": "order", "type": "long"}, {"name": "text", "type": "bytes"}, own]
    return json.dumps({"type": "record", "name": "Document", "fields": fields})


def revision_of(text):
    return int(json.loads(text)["fields"][-1]["name"].removeprefix("revision_"))


def encode_long(number):
    rest, encoded = number << 1, bytearray()
    while rest > 0x7F:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*encoded, rest])


def decode_long(stream):
    number = shift = 0
    while (byte := stream.read(1)[0]) & 0x80:
        number, shift = number | (byte & 0x7F) << shift, shift + 7
    return (number | byte << shift) >> 1


def encode(schema, order, text=b""):
    body = encode_long(order) + encode_long(len(text)) + text + encode_long(schema.revision)
    return b"\0" + schema.id.to_bytes(4) + body


def decode(value):
    """The order's number, and the schema that the registry must have for this record."""
    stream = io.BytesIO(value[5:])
    order = decode_long(stream)
    stream.read(decode_long(stream))
    return order, Schema(int.from_bytes(value[1:5]), decode_long(stream))
