"""HTTP requests over plain sockets. They are prebuilt, so that the node is the bottleneck."""

import base64
import itertools
import selectors
import socket
from collections.abc import Iterator, Sequence
from contextlib import ExitStack

from generators.sockets import TIMEOUT_SECONDS, connect, receive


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
    while not is_complete(received):
        received += receive(connection, 1 << 20)


def get_request(path: str) -> bytes:
    return f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()


def is_complete(received: bytes) -> bool:
    head, separator, body = received.partition(b"\r\n\r\n")
    if not separator:
        return False
    _, found, rest = head.lower().partition(b"content-length:")
    if not head.startswith(b"HTTP/1.1 200") or not found:
        raise RuntimeError(f"unexpected HTTP response: {received[:300]!r}")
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
                raise RuntimeError(f"no HTTP response within {TIMEOUT_SECONDS} s")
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
