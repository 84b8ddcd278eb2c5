"""Encodes requests and decodes responses of any version, from the message definitions in Kafka's client jar.

Messages are dicts with Kafka's field names. Unlike a client library, this sends invalid values, distinguishes null
from empty, and keeps unknown tagged fields.
"""

import functools
import io
import json
import os
import re
import struct
import uuid
import zipfile

NUMBERS = {"bool": ">?", "int8": ">b", "int16": ">h", "uint16": ">H", "int32": ">i", "int64": ">q", "float64": ">d"}
NIL = uuid.UUID(int=0)
# Fields of versions that Kafka 4 removed and jangbu serves, by struct: position, name, type, versions, default.
REMOVED = {
    "ListOffsetsPartition": (3, "MaxNumOffsets", "int32", "0", "1"),
    "ListOffsetsPartitionResponse": (2, "OldStyleOffsets", "[]int64", "0", ""),
    "OffsetCommitRequestPartition": (2, "CommitTimestamp", "int64", "1", "-1"),
}


@functools.cache
def within(versions, version):
    """Whether a range such as `3`, `3-5`, `3+` or `none` holds the version."""
    if versions == "none":
        return False
    bounds = versions.replace("+", "-32767").split("-")
    return int(bounds[0]) <= version <= int(bounds[-1])


@functools.cache
def jar():
    return zipfile.ZipFile(os.environ["KAFKA_CLIENTS_JAR"])


@functools.cache
def definition(message):
    spec = json.loads(re.sub(r"(?m)^\s*//.*", "", jar().read(f"common/message/{message}.json").decode()))
    common = {shared["name"]: shared["fields"] for shared in spec.get("commonStructs", [])}

    def complete(fields):
        for field in fields:
            kind = field["type"].removeprefix("[]")
            if kind in common:
                field["fields"] = common[kind]
            if kind in REMOVED:
                at, *values = REMOVED[kind]
                field["fields"].insert(at, dict(zip(("name", "type", "versions", "default"), values, strict=True)))
            complete(field.get("fields", []))

    complete(spec["fields"])
    return spec


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def read_varint(data):
    byte = data.read(1)[0]
    return byte if byte < 128 else byte & 127 | read_varint(data) << 7


def read_number(data, layout):
    return struct.unpack(layout, data.read(struct.calcsize(layout)))[0]


class Codec:
    """One version of one API. Frames exclude the size prefix."""

    def __init__(self, api, version):
        self.request, self.response = definition(f"{api}Request"), definition(f"{api}Response")
        self.api, self.version = api, version
        self.flexible = within(self.request["flexibleVersions"], version)

    def encode(self, values):
        """Omitted fields get their defaults, and those of other versions are dropped."""
        header = struct.pack(">hhih", self.request["apiKey"], self.version, 1, 4) + b"test" + bytes(self.flexible)
        return header + self.write_struct(self.request["fields"], values)

    def decode(self, frame):
        data = io.BytesIO(frame[4 + (self.flexible and self.api != "ApiVersions") :])
        values = self.read_struct(self.response["fields"], data)
        assert not data.read(), f"{self.api} v{self.version}: bytes after the response"
        return values

    def present(self, fields):
        return [field for field in fields if within(field["versions"], self.version)]

    def default(self, field):
        kind, text = field["type"], str(field.get("default", ""))
        if text == "null":
            return None
        if kind.startswith("[]"):
            return []
        if "fields" in field:
            return {inner["name"]: self.default(inner) for inner in self.present(field["fields"])}
        others = {"bool": text.lower() == "true", "string": text, "uuid": NIL, "bytes": b"", "records": b""}
        return others[kind] if kind in others else int(text or "0", 0)

    def write_struct(self, fields, values):
        fields = [field for field in fields if "tag" not in field]
        unknown = values.keys() - {field["name"] for field in fields}
        assert not unknown, f"{self.api} has no untagged field {unknown}"
        parts = (self.write(it, it["type"], values.get(it["name"], self.default(it))) for it in self.present(fields))
        return b"".join(parts) + bytes(self.flexible)

    def write(self, field, kind, value):
        if kind in NUMBERS:
            return struct.pack(NUMBERS[kind], value)
        if kind == "uuid":
            return value.bytes
        if kind[0].isupper():
            marker = b"\x01" if kind == field["type"] and "nullableVersions" in field else b""
            return b"\xff" if value is None else marker + self.write_struct(field["fields"], value)
        value = value.encode() if isinstance(value, str) else value
        count = -1 if value is None else len(value)
        length = varint(count + 1) if self.flexible else struct.pack(">h" if kind == "string" else ">i", count)
        if kind.startswith("[]"):
            return length + b"".join(self.write(field, kind[2:], item) for item in value or [])
        return length + (value or b"")

    def read_struct(self, fields, data):
        fields = self.present(fields)
        values = {it["name"]: self.default(it) if "tag" in it else self.read(it, it["type"], data) for it in fields}
        for _ in range(read_varint(data) if self.flexible else 0):
            tag, content = read_varint(data), data.read(read_varint(data))
            if field := next((it for it in fields if int(it.get("tag", -1)) == tag), None):
                values[field["name"]] = self.read(field, field["type"], io.BytesIO(content))
            else:
                values[f"Tag{tag}"] = content
        return values

    def read(self, field, kind, data):
        if kind in NUMBERS:
            return read_number(data, NUMBERS[kind])
        if kind == "uuid":
            return uuid.UUID(bytes=data.read(16))
        nullable = within(field.get("nullableVersions", "none"), self.version)
        if kind[0].isupper():
            is_null = nullable and kind == field["type"] and read_number(data, ">b") < 0
            return None if is_null else self.read_struct(field["fields"], data)
        count = read_varint(data) - 1 if self.flexible else read_number(data, ">h" if kind == "string" else ">i")
        if count < 0:
            assert nullable, f"{self.api} v{self.version}: {field['name']} must not be null"
            return None
        if kind.startswith("[]"):
            return [self.read(field, kind[2:], data) for _ in range(count)]
        return data.read(count).decode() if kind == "string" else data.read(count)
