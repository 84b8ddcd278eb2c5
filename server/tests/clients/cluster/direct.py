"""Metadata, admin and fetch requests to one chosen node, on the connections of wire.py.

Each call opens its own connection, and raises `OSError` if the node does not respond.
"""

import contextlib
import struct
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from cluster.wire import FETCH, LATEST, LIST_OFFSETS, METADATA, Connection, one, text

CREATE_TOPICS, DESCRIBE_CONFIGS, ELECT_LEADERS, ALTER_REASSIGNMENTS = 19, 32, 43, 45
FIND_COORDINATOR, DELETE_RECORDS, INCREMENTAL_ALTER_CONFIGS = 10, 21, 44
TOPIC_ALREADY_EXISTS = 36
# The resource types of configs.
TOPIC, BROKER = 2, 4

Partition = tuple[str, int]


class Placement(NamedTuple):
    leader: int
    replicas: list[int]
    in_sync: list[int]


class Metadata(NamedTuple):
    brokers: dict[int, str]
    controller: int
    partitions: dict[Partition, Placement]


class Response:
    """Reads the fields of a response in order."""

    def __init__(self, data: bytes) -> None:
        self.data, self.position = data, 0

    def take(self, count: int) -> bytes:
        self.position += count
        return self.data[self.position - count : self.position]

    def integer(self, size: int = 4) -> int:
        return int.from_bytes(self.take(size), signed=True)

    def string(self) -> str:
        return self.take(max(0, self.integer(2))).decode()

    def integers(self) -> list[int]:
        return [self.integer() for _ in range(self.integer())]


def request(address: str, key: int, version: int, body: bytes, seconds: float = 10) -> Response:
    with contextlib.closing(Connection(address, seconds)) as connection:
        return Response(connection.ask(key, version, body))


def array(items: Sequence[bytes]) -> bytes:
    return struct.pack(">i", len(items)) + b"".join(items)


def integers(values: Sequence[int]) -> bytes:
    return array([struct.pack(">i", value) for value in values])


def metadata(address: str) -> Metadata:
    """Metadata 1, for all topics."""
    response, brokers, partitions = request(address, METADATA, 1, struct.pack(">i", -1)), {}, {}
    for _ in range(response.integer()):
        broker, host, port, _rack = response.integer(), response.string(), response.integer(), response.string()
        brokers[broker] = f"{host}:{port}"
    controller = response.integer()
    for _ in range(response.integer()):
        _error, topic, _internal = response.integer(2), response.string(), response.integer(1)
        for _ in range(response.integer()):
            _error, index = response.integer(2), response.integer()
            partitions[topic, index] = Placement(response.integer(), response.integers(), response.integers())
    return Metadata(brokers, controller, partitions)


def create_topic(address: str, topic: str, replicas: Sequence[Sequence[int]], configs: Mapping[str, str]) -> bool:
    """CreateTopics 4 with the replicas of each partition. Returns whether the topic exists now."""
    assignments = array([struct.pack(">i", index) + integers(brokers) for index, brokers in enumerate(replicas)])
    settings = array([text(key) + text(value) for key, value in configs.items()])
    body = array([text(topic) + struct.pack(">ih", -1, -1) + assignments + settings]) + struct.pack(">ib", 30_000, 0)
    response = request(address, CREATE_TOPICS, 4, body, 35)
    _throttle, _count, _topic = response.integer(), response.integer(), response.string()
    return response.integer(2) in (0, TOPIC_ALREADY_EXISTS)


def topic_config(address: str, topic: str, key: str) -> str | None:
    """DescribeConfigs 1: the value as this node knows it."""
    body = array([b"\2" + text(topic) + array([text(key)])]) + b"\0"
    response = request(address, DESCRIBE_CONFIGS, 1, body)
    _throttle, _count, _error, _message = response.integer(), response.integer(), response.integer(2), response.string()
    _kind, _topic = response.integer(1), response.string()
    return {response.string(): response.string() for _ in range(min(1, response.integer()))}.get(key)


def reassign(address: str, partition: Partition, replicas: Sequence[int]) -> None:
    """AlterPartitionReassignments 0. The caller checks the outcome in the metadata."""
    topic, index = partition
    # A flexible version: lengths are varints of the length plus one, and each structure ends with its tagged fields.
    brokers = bytes([len(replicas) + 1]) + integers(replicas)[4:]
    topics = bytes([2, len(topic) + 1]) + topic.encode() + b"\2" + struct.pack(">i", index) + brokers + b"\0\0"
    request(address, ALTER_REASSIGNMENTS, 0, b"\0" + struct.pack(">i", 5000) + topics + b"\0")


def elect_preferred(address: str, partition: Partition) -> None:
    """ElectLeaders 1. The caller checks the outcome in the metadata."""
    request(address, ELECT_LEADERS, 1, b"\0" + one(*partition) + struct.pack(">i", 5000))


def produce(address: str, partition: Partition, value: bytes, seconds: float = 10) -> int | None:
    """Writes one record with acks=all. Returns its offset if it was acknowledged."""
    with contextlib.closing(Connection(address, seconds)) as connection:
        code, offset = connection.produce(*partition, value, int(1000 * seconds))
    return None if code else int(offset)


def batches(address: str, partition: Partition, offset: int = 0) -> Iterator[bytes]:
    """Fetch 10: the batches from `offset` to the high watermark. An error code is raised as `ConnectionError`."""
    while True:
        body = struct.pack(">iiiibii", -1, 0, 0, 1 << 20, 0, 0, -1) + one(*partition)
        response = request(address, FETCH, 10, body + struct.pack(">iqqii", -1, offset, -1, 1 << 20, 0))
        response.take(4 + 2 + 4 + 4 + len(text(partition[0])) + 4 + 4)
        code, end = response.integer(2), response.integer(8)
        _stable, _log_start, _aborted = response.integer(8), response.integer(8), response.integer()
        if code:
            raise ConnectionError(f"Fetch of {partition} at offset {offset} from {address} returned error {code}")
        data, position, start = response.take(max(0, response.integer())), 0, offset
        while position + 27 <= len(data):
            base, length, last_delta = struct.unpack_from(">qi11xi", data, position)
            if position + 12 + length > len(data):
                break
            yield data[position : position + 12 + length]
            position, offset = position + 12 + length, base + last_delta + 1
        if offset >= end:
            return
        if offset <= start:
            raise ConnectionError(f"Fetch of {partition} from {address} returned nothing at offset {offset} of {end}")


def coordinator(address: str, key: str, is_transaction: bool) -> int:
    """FindCoordinator 1: the node that coordinates a transactional id or a group, or -1."""
    response = request(address, FIND_COORDINATOR, 1, text(key) + bytes([is_transaction]))
    _throttle, code, _message = response.integer(), response.integer(2), response.string()
    return -1 if code else response.integer()


def set_configs(address: str, kind: int, name: str, configs: Mapping[str, str]) -> str | None:
    """IncrementalAlterConfigs 0 for a `TOPIC` or `BROKER`. Returns the error, if any."""
    changes = array([text(key) + b"\0" + text(value) for key, value in configs.items()])
    response = request(address, INCREMENTAL_ALTER_CONFIGS, 0, array([bytes([kind]) + text(name) + changes]) + b"\0")
    _throttle, _count, code, message = response.integer(), response.integer(), response.integer(2), response.string()
    return f"error {code}: {message}" if code else None


def delete_records(address: str, partition: Partition, offset: int = -1) -> int:
    """DeleteRecords 1, by default up to the high watermark. Returns the log start offset, or raises `ConnectionError`."""
    response = request(address, DELETE_RECORDS, 1, one(*partition) + struct.pack(">qi", offset, 5000))
    response.take(4 + 4 + len(text(partition[0])) + 4 + 4)
    start, code = response.integer(8), response.integer(2)
    if code:
        raise ConnectionError(f"DeleteRecords of {partition} on {address} returned error {code}")
    return start


def ends(address: str, partition: Partition) -> tuple[int, int]:
    """ListOffsets 2: the last stable offset and the high watermark. An error code is raised as `ConnectionError`."""

    def latest(isolation: int) -> int:
        body = struct.pack(">ib", -1, isolation) + one(*partition) + struct.pack(">q", LATEST)
        response = request(address, LIST_OFFSETS, 2, body)
        response.take(4 + 4 + len(text(partition[0])) + 4 + 4)
        code, _timestamp, offset = response.integer(2), response.integer(8), response.integer(8)
        if code:
            raise ConnectionError(f"ListOffsets of {partition} on {address} returned error {code}")
        return offset

    return latest(1), latest(0)
