"""Kafka requests over plain sockets. They are prebuilt, so that the node is the bottleneck."""

import functools
import socket
import struct
import time
from collections.abc import Mapping, Sequence

from generators.payloads.orders import zigzag
from generators.sockets import TIMEOUT_SECONDS, connect, receive

PRODUCE, OFFSET_COMMIT, FIND_COORDINATOR, CREATE_TOPICS, DELETE_RECORDS = 0, 8, 10, 19, 21


@functools.cache
def crc32c_table() -> list[int]:
    def entry(value: int) -> int:
        for _ in range(8):
            value = value >> 1 ^ (0x82F63B78 if value & 1 else 0)
        return value

    return [entry(byte) for byte in range(256)]


def crc32c(data: bytes) -> int:
    table, crc = crc32c_table(), 0xFFFFFFFF
    for byte in data:
        crc = table[crc & 255 ^ byte] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


def batch(values: Sequence[bytes]) -> bytes:
    """An uncompressed record batch without keys. It has no producer id, so it can be sent repeatedly."""
    bodies = (b"\0\0" + zigzag(at) + zigzag(-1) + zigzag(len(value)) + value + b"\0" for at, value in enumerate(values))
    now = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", 0, len(values) - 1, now, now, -1, -1, -1, len(values))
    checked += b"".join(zigzag(len(body)) + body for body in bodies)
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def text(value: str) -> bytes:
    return struct.pack(">h", len(value)) + value.encode()


def request(key: int, version: int, body: bytes) -> bytes:
    frame = struct.pack(">hhi", key, version, 0) + text("bench") + body
    return struct.pack(">i", len(frame)) + frame


def produce_request(topic: str, batches: Mapping[int, bytes]) -> bytes:
    """Produce 3 with acks=all, and a batch for each of these partitions."""
    header = struct.pack(">hhii", -1, -1, 1000 * TIMEOUT_SECONDS, 1) + text(topic) + struct.pack(">i", len(batches))
    parts = (struct.pack(">ii", partition, len(records)) + records for partition, records in batches.items())
    return request(PRODUCE, 3, header + b"".join(parts))


def response(connection: socket.socket) -> bytes:
    def exactly(count: int) -> bytes:
        data = bytearray()
        while len(data) < count:
            data += receive(connection, min(count - len(data), 1 << 20))
        return bytes(data)

    return exactly(int.from_bytes(exactly(4)))


def produce_error(connection: socket.socket, topic: str) -> int:
    """Reads a Produce response, and returns the first error code of its partitions, or 0."""
    results = struct.iter_unpack(">ihqq", response(connection)[12 + len(text(topic)) : -4])
    codes = [int(code) for _, code, _, _ in results]
    return next(filter(None, codes), codes[0])


def produce_once(port: int, topic: str, partition: int, records: bytes) -> int:
    with connect(port) as connection:
        connection.sendall(produce_request(topic, {partition: records}))
        return produce_error(connection, topic)


def read_kafka(topic: str, connection: socket.socket) -> None:
    if code := produce_error(connection, topic):
        raise RuntimeError(f"a produce request to {topic} failed with error code {code}")


def call(port: int, key: int, version: int, body: bytes) -> bytes:
    """The response without its correlation id."""
    with connect(port) as connection:
        connection.sendall(request(key, version, body))
        return response(connection)[4:]


def create_topics(port: int, topics: Sequence[str], partitions: int, replicas: int, configs: Mapping[str, str]) -> None:
    create(port, topics, struct.pack(">ihi", partitions, replicas, 0), configs)


def create_placed_topic(port: int, topic: str, partitions: int, on: Sequence[int], configs: Mapping[str, str]) -> None:
    """Every partition has its replicas `on` these brokers, and prefers the first as its leader."""
    placed = b"".join(struct.pack(f">ii{len(on)}i", each, len(on), *on) for each in range(partitions))
    create(port, [topic], struct.pack(">ihi", -1, -1, partitions) + placed, configs)


def create(port: int, topics: Sequence[str], placement: bytes, configs: Mapping[str, str]) -> None:
    settings = placement + struct.pack(">i", len(configs))
    settings += b"".join(text(key) + text(value) for key, value in configs.items())
    body = struct.pack(">i", len(topics)) + b"".join(text(topic) + settings for topic in topics)
    response = call(port, CREATE_TOPICS, 4, body + struct.pack(">ib", 1000 * TIMEOUT_SECONDS, 0))
    for topic in topics:
        result = response.partition(text(topic))[2]
        if result[:2] != b"\0\0":
            raise RuntimeError(f"cannot create the topic {topic}: {result[:200]!r}")


def commit(port: int, group: str, topic: str, partitions: int) -> bool:
    """Commits offset 0 of each partition for a group without members; false if that failed."""
    found = call(port, FIND_COORDINATOR, 0, text(group))
    if found[:2] != b"\0\0":
        return False
    body = text(group) + struct.pack(">i", -1) + text("") + struct.pack(">qi", -1, 1) + text(topic)
    body += struct.pack(">i", partitions) + b"".join(struct.pack(">iqh", each, 0, 0) for each in range(partitions))
    results = call(int.from_bytes(found[-4:]), OFFSET_COMMIT, 2, body)[-6 * partitions :]
    return all(code == 0 for _, code in struct.iter_unpack(">ih", results))


def empty_partitions(port: int, topic: str, count: int) -> None:
    """DeleteRecords 1 up to the high watermark, for the first `count` partitions."""
    body = struct.pack(">i", 1) + text(topic) + struct.pack(">i", count)
    body += b"".join(struct.pack(">iq", index, -1) for index in range(count))
    results = call(port, DELETE_RECORDS, 1, body + struct.pack(">i", 1000 * TIMEOUT_SECONDS))[12 + len(text(topic)) :]
    codes = [code for _, _, code in struct.iter_unpack(">iqh", results)]
    if codes != [0] * count:
        raise RuntimeError(f"DeleteRecords returned the error codes {codes}")
