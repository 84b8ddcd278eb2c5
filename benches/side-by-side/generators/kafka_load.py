"""Load generators for schema_bench.py. They send prebuilt requests over sockets, so that the node is the bottleneck."""

import functools
import itertools
import selectors
import socket
import struct
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from schema_records import zigzag

PRODUCE, CREATE_TOPICS = 0, 19
TIMEOUT_SECONDS = 60
IN_FLIGHT = 3


class Failed(Exception):
    """The node did not respond as the benchmark requires."""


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
    """An uncompressed record batch without keys or a producer id, which can therefore be sent repeatedly."""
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


def produce_request(topic: str, partition: int, records: bytes) -> bytes:
    """Produce 3 with acks=all."""
    header = struct.pack(">hhii", -1, -1, 1000 * TIMEOUT_SECONDS, 1) + text(topic)
    return request(PRODUCE, 3, header + struct.pack(">iii", 1, partition, len(records)) + records)


def connect(port: int) -> socket.socket:
    connection = socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def receive(connection: socket.socket, limit: int) -> bytes:
    data = connection.recv(limit)
    if not data:
        raise Failed("the node closed a connection")
    return data


def response(connection: socket.socket) -> bytes:
    def exactly(count: int) -> bytes:
        data = b""
        while len(data) < count:
            data += receive(connection, count - len(data))
        return data

    return exactly(int.from_bytes(exactly(4)))


def produce_error(connection: socket.socket, topic: str) -> int:
    """Reads a Produce response, and returns the error code of its only partition."""
    return int(struct.unpack_from(">h", response(connection), 8 + len(text(topic)) + 8)[0])


def produce_once(port: int, topic: str, partition: int, records: bytes) -> int:
    with connect(port) as connection:
        connection.sendall(produce_request(topic, partition, records))
        return produce_error(connection, topic)


def create_topic(port: int, topic: str, partitions: int, configs: Mapping[str, str]) -> None:
    body = struct.pack(">i", 1) + text(topic) + struct.pack(">ihii", partitions, 1, 0, len(configs))
    body += b"".join(text(key) + text(value) for key, value in configs.items())
    with connect(port) as connection:
        connection.sendall(request(CREATE_TOPICS, 4, body + struct.pack(">ib", 1000 * TIMEOUT_SECONDS, 0)))
        result = response(connection)[12 + len(text(topic)) :]
    if result[:2] != b"\0\0":
        raise Failed(f"cannot create the topic {topic}: {result[4:].decode(errors='replace')}")


def produce_for(seconds: float, port: int, topic: str, requests: Sequence[Sequence[bytes]]) -> int:
    """Repeats each list of requests on its own connection, and returns the number of acknowledged batches."""
    end = time.monotonic() + seconds

    def repeat(own: Sequence[bytes]) -> int:
        pending, sent, acknowledged = itertools.cycle(own), 0, 0
        with connect(port) as connection:
            while True:
                while sent - acknowledged < IN_FLIGHT and time.monotonic() < end:
                    connection.sendall(next(pending))
                    sent += 1
                if acknowledged == sent:
                    return acknowledged
                if code := produce_error(connection, topic):
                    raise Failed(f"a produce request to {topic} failed with error code {code}")
                acknowledged += 1

    with ThreadPoolExecutor(len(requests)) as pool:
        return sum(pool.map(repeat, requests))


def get_request(path: str) -> bytes:
    return f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()


def is_complete(received: bytes) -> bool:
    head, separator, body = received.partition(b"\r\n\r\n")
    if not separator:
        return False
    _, found, rest = head.lower().partition(b"content-length:")
    if not head.startswith(b"HTTP/1.1 200") or not found:
        raise Failed(f"unexpected HTTP response: {received[:300]!r}")
    return len(body) >= int(rest.split(b"\r", 1)[0])


def get_all(port: int, connections: int, requests: Iterator[bytes]) -> int:
    """Sends the requests, one at a time on each keep-alive connection, and returns the number of responses."""
    count = 0
    with ExitStack() as stack:
        selector = stack.enter_context(selectors.DefaultSelector())
        received: dict[int, bytes] = {}
        for first in itertools.islice(requests, connections):
            connection = stack.enter_context(connect(port))
            selector.register(connection, selectors.EVENT_READ, connection)
            connection.settimeout(None)
            connection.sendall(first)
        while selector.get_map():
            events = selector.select(TIMEOUT_SECONDS)
            if not events:
                raise Failed(f"no HTTP response within {TIMEOUT_SECONDS} s")
            for key, _ in events:
                data = received.pop(key.fd, b"") + receive(key.data, 65536)
                if not is_complete(data):
                    received[key.fd] = data
                    continue
                count += 1
                if following := next(requests, None):
                    key.data.sendall(following)
                else:
                    selector.unregister(key.data)
    return count
