"""Load generators for http_bench.py. Both ports get prebuilt requests, one at a time on each connection."""

import base64
import itertools
import socket
import struct
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import schema_load as load
from schema_load import Failed, text

OFFSET_COMMIT, FIND_COORDINATOR = 8, 10


def unused_ports(count: int, taken: set[int]) -> list[int]:
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count + len(taken))]
        ports = [each.getsockname()[1] for each in sockets]
    return [port for port in ports if port not in taken][:count]


def post(topic: str, partition: int, format: str, values: Sequence[bytes]) -> bytes:
    """A REST Proxy produce request. The values are JSON texts."""
    if format == "binary":
        values = [b'"' + base64.b64encode(value) + b'"' for value in values]
    body = b'{"records":[' + b",".join(b'{"value":' + value + b"}" for value in values) + b"]}"
    head = f"POST /topics/{topic}/partitions/{partition} HTTP/1.1\r\nHost: localhost\r\n"
    head += f"Content-Type: application/vnd.kafka.{format}.v2+json\r\nContent-Length: {len(body)}\r\n\r\n"
    return head.encode() + body


def read_http(connection: socket.socket) -> None:
    received = b""
    while not load.is_complete(received):
        received += load.receive(connection, 1 << 20)


def read_kafka(topic: str, connection: socket.socket) -> None:
    if code := load.produce_error(connection, topic):
        raise Failed(f"a produce request to {topic} failed with error code {code}")


def repeat_for(
    seconds: float, port: int, requests: Sequence[Sequence[bytes]], read: Callable[[socket.socket], None]
) -> int:
    """Repeats each list of requests on its own connection, and returns the number of responses."""
    end = time.monotonic() + seconds

    def repeat(own: Sequence[bytes]) -> int:
        pending, count = itertools.cycle(own), 0
        with load.connect(port) as connection:
            while count == 0 or time.monotonic() < end:
                connection.sendall(next(pending))
                read(connection)
                count += 1
        return count

    with ThreadPoolExecutor(len(requests)) as pool:
        return sum(pool.map(repeat, requests))


def call(port: int, key: int, version: int, body: bytes) -> bytes:
    """The response without its correlation id."""
    with load.connect(port) as connection:
        connection.sendall(load.request(key, version, body))
        return load.response(connection)[4:]


def create_topics(port: int, topics: Sequence[str], partitions: int) -> None:
    """With three replicas."""
    body = struct.pack(">i", len(topics))
    body += b"".join(text(topic) + struct.pack(">ihii", partitions, 3, 0, 0) for topic in topics)
    response = call(port, load.CREATE_TOPICS, 4, body + struct.pack(">ib", 1000 * load.TIMEOUT_SECONDS, 0))
    for topic in topics:
        result = response.partition(text(topic))[2]
        if result[:2] != b"\0\0":
            raise Failed(f"cannot create the topic {topic}: {result[:200]!r}")


def commit(port: int, group: str, topic: str, partitions: int) -> bool:
    """Commits offset 0 of each partition for a group without members; false if that failed."""
    found = call(port, FIND_COORDINATOR, 0, text(group))
    if found[:2] != b"\0\0":
        return False
    body = text(group) + struct.pack(">i", -1) + text("") + struct.pack(">qi", -1, 1) + text(topic)
    body += struct.pack(">i", partitions) + b"".join(struct.pack(">iqh", each, 0, 0) for each in range(partitions))
    results = call(int.from_bytes(found[-4:]), OFFSET_COMMIT, 2, body)[-6 * partitions :]
    return all(code == 0 for _, code in struct.iter_unpack(">ih", results))
