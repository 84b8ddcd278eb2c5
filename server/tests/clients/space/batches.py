"""Record batches of drawn shapes, their stored size, and the needles by which their records are found in files."""

import contextlib
import functools
import random
import re
import struct
import time
import zlib
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

import lz4.block
import zstandard
from kafka.record import MemoryRecords, MemoryRecordsBuilder

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
# A needle is this mark and ten random bytes. The mark is shorter than LZ4's shortest match, so it stays a literal.
MARK = b"\xf5\x9c\xe1"
NEEDLE = re.compile(re.escape(MARK) + b".{10}", re.DOTALL)
# RocksDB omits the prefix that a key shares with its predecessor, so a key's needle follows some random bytes.
KEY_PREFIX_BYTES = 4
# From engine/FORMAT.md.
HEADER_BYTES, ENTRY_BYTES, INDEX_ROW_BYTES, INLINE_BYTES_MAX, AT_REST_BYTES_MIN = 61, 60, 50, 256, 512


class Record(NamedTuple):
    key: bytes
    # The value's needle; `None` in a tombstone.
    needle: bytes | None
    size: int
    checksum: int

    @staticmethod
    def of(key: bytes, value: bytes | None) -> Record:
        if value is None:
            return Record(key, None, 0, 0)
        return Record(key, value[: len(MARK) + 10], len(value), zlib.crc32(value))

    @property
    def key_needle(self) -> bytes:
        return self.key[KEY_PREFIX_BYTES:]


@dataclass
class Batch:
    data: bytes
    # By offset delta.
    records: dict[int, Record]

    @staticmethod
    def build(pairs: Sequence[tuple[bytes, bytes | None]], codec: str = "none") -> Batch:
        builder, now_ms = MemoryRecordsBuilder(2, CODECS.index(codec), 1 << 30), int(time.time() * 1000)
        for key, value in pairs:
            builder.append(now_ms, key, value)
        builder.close()
        return Batch(bytes(builder.buffer()), {delta: Record.of(*pair) for delta, pair in enumerate(pairs)})

    @staticmethod
    def parse(data: bytes) -> Batch:
        batch = MemoryRecords(data).next_batch()
        return Batch(data, {each.offset - batch.base_offset: Record.of(each.key, each.value) for each in batch})

    @property
    def timestamp_ms(self) -> int:
        return struct.unpack_from(">q", self.data, 35)[0]

    def needles(self) -> set[bytes]:
        return {each for record in self.records.values() for each in (record.key_needle, record.needle) if each}

    @functools.cached_property
    def log_bytes(self) -> int:
        """The stored size in a topic that is not compacted, on a disk so small that compression is never deferred."""
        size, has_codec = len(self.data), self.data[22] & 7
        if not has_codec and size >= AT_REST_BYTES_MIN:
            at_rest = HEADER_BYTES + 12 + len(zstandard.compress(self.data[HEADER_BYTES:], 1))
            size = at_rest if at_rest <= size - size // 8 else size
        return ENTRY_BYTES + size

    @functools.cached_property
    def table_bytes(self) -> int:
        """The stored size in a compacted topic, where the cleaner uses LZ4, with the rows of the key index."""
        rows = (len(each.key) + (each.size if each.size <= INLINE_BYTES_MAX else 0) for each in self.records.values())
        cleaned = ENTRY_BYTES + len(lz4.block.compress(self.data))
        return max(self.log_bytes, cleaned) + sum(rows) + INDEX_ROW_BYTES * len(self.records)


def needle(draw: random.Random) -> bytes:
    """Has no zero bytes, which the key index escapes."""
    return MARK + draw.randbytes(10).replace(b"\0", b"\1")


def needles_in(data: bytes) -> list[bytes]:
    """Also those in zstd frames: SST blocks, and batches that are compressed at rest."""
    found: list[bytes] = NEEDLE.findall(data)
    decompressor = zstandard.ZstdDecompressor()
    for frame in re.finditer(re.escape(zstandard.FRAME_HEADER), data):
        with contextlib.suppress(zstandard.ZstdError):
            found += needles_in(decompressor.decompress(memoryview(data)[frame.start() :], allow_extra_data=True))
    return found


def new_key(draw: random.Random) -> bytes:
    return draw.randbytes(KEY_PREFIX_BYTES) + needle(draw)


@functools.cache
def json_text() -> bytes:
    draw, line = random.Random(0), b'{"account":%d,"event":"payment accepted","currency":"EUR","cents":%d}\n'
    return b"".join(line % (draw.randrange(10**6), draw.randrange(10**4)) for _ in range(30_000))


@dataclass(frozen=True)
class Shape:
    """What a topic's producer sends. Values are between half of `value_bytes` and all of it."""

    value_bytes: int
    records: int = 1
    is_json: bool = False
    codec: str = "none"

    @staticmethod
    def drawn(draw: random.Random) -> Shape:
        batch_bytes = draw.choice([100, 1000, 7000, 12_000, 50_000, 200_000, 900_000])
        records = min(draw.choice([1, 5, 40, 200]), batch_bytes // 50)
        return Shape(batch_bytes // records, records, draw.random() < 0.4, draw.choice(["none"] * 4 + CODECS))

    def value(self, draw: random.Random) -> bytes:
        size = draw.randint(self.value_bytes // 2, self.value_bytes)
        if not self.is_json:
            return needle(draw) + draw.randbytes(size)
        start = draw.randrange(len(json_text()) - size)
        return needle(draw) + json_text()[start : start + size]
