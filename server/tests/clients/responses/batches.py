"""Builds record batches, and summarizes fetched ones."""

import gzip
import struct

from .codec import varint

TIMESTAMP = 1_700_000_000_000
GZIP, TRANSACTIONAL, CONTROL = 0x01, 0x10, 0x20


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def batch(producer=None, sequence=-1, attributes=0, timestamp=TIMESTAMP, value=b"v", count=2):
    """Two records without keys, 1 ms apart. The header claims `count`."""
    identity = (producer["ProducerId"], producer["ProducerEpoch"]) if producer else (-1, -1)
    body = struct.pack(">hiqqqhii", attributes, 1, timestamp, timestamp + 1, *identity, sequence, count)
    records = b""
    for delta in range(2):
        record = bytes([0, 2 * delta, 2 * delta, 1]) + varint(2 * len(value)) + value + b"\0"
        records += varint(2 * len(record)) + record
    body += gzip.compress(records, mtime=0) if attributes & GZIP else records
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, crc32c(body)) + body


def summary(records):
    """Base offset, attributes and checksum of each whole batch. Those of transactions vary in their checksum."""
    found = []
    while len(records) >= 61:
        offset, length, _, _, crc, attributes = struct.unpack_from(">qiibIh", records)
        if len(records) >= 12 + length:
            assert crc == crc32c(records[21 : 12 + length]), f"the batch at offset {offset} is corrupt"
            found.append(f"{offset}:{attributes:x}" + ("" if attributes & TRANSACTIONAL else f":{crc:x}"))
        records = records[12 + length :]
    return " ".join(found)
