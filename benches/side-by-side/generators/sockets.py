"""Sends prebuilt requests of any protocol to a loopback port."""

import itertools
import socket
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

TIMEOUT_SECONDS = 60


def connect(port: int) -> socket.socket:
    connection = socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def receive(connection: socket.socket, limit: int) -> bytes:
    data = connection.recv(limit)
    if not data:
        raise RuntimeError("the node closed a connection")
    return data


def repeat_for(
    seconds: float,
    port: int,
    requests: Sequence[Sequence[bytes]],
    read: Callable[[socket.socket], None],
    in_flight: int = 1,
) -> int:
    """Repeats each list of requests on its own connection, and returns the number of responses."""
    end = time.monotonic() + seconds

    def repeat(own: Sequence[bytes]) -> int:
        pending, sent, acknowledged = itertools.cycle(own), 0, 0
        with connect(port) as connection:
            while True:
                while sent == 0 or (sent - acknowledged < in_flight and time.monotonic() < end):
                    connection.sendall(next(pending))
                    sent += 1
                if acknowledged == sent:
                    return acknowledged
                read(connection)
                acknowledged += 1

    with ThreadPoolExecutor(len(requests)) as pool:
        return sum(pool.map(repeat, requests))
