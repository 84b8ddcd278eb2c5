"""Writes, deletes and reads topics over the Kafka protocol, and keeps their model up to date.

Requests are built by hand, so that the seed decides the size of each batch and which partitions share a request.
"""

import contextlib
import random
import struct
import time
from collections.abc import Callable, Mapping, Sequence
from itertools import groupby

from cluster import direct
from cluster.direct import array
from cluster.wire import LIST_OFFSETS, PRODUCE, one, text
from harness import wait_while

from space.batches import Batch
from space.model import Log, Topic

DELETE_TOPICS, UNKNOWN_TOPIC, EARLIEST = 20, 3, -2
REQUEST_BYTES_MAX = 1 << 20
Request = dict[Log, Batch]


class Client:
    """`supervise` runs before every attempt; it restarts nodes, or raises `Failed`."""

    def __init__(self, brokers: Mapping[int, str], supervise: Callable[[], None], patience: float) -> None:
        self.brokers, self.supervise, self.patience = brokers, supervise, patience
        self.address = next(iter(brokers.values()))
        self.topics: list[Topic] = []
        self.placements: dict[direct.Partition, direct.Placement] = {}
        # The partition of every needle that was sent.
        self.origins: dict[bytes, direct.Partition] = {}

    def wait_while(self, problem: Callable[[], str | None], what: str, seconds: float | None = None) -> None:
        def attempt() -> str | None:
            self.supervise()
            found = "no response"
            try:
                found = problem()
                return found
            finally:
                if found:
                    self.placements = {}

        wait_while(attempt, what, seconds or self.patience)

    def logs(self) -> list[Log]:
        return [log for topic in self.topics for log in topic.logs]

    def stored_bytes(self) -> int:
        return sum(topic.stored_bytes() for topic in self.topics)

    def leader(self, log: Log) -> str:
        if log.partition not in self.placements:
            self.placements = direct.metadata(self.address).partitions
        placed = self.placements.get(log.partition)
        if not placed or placed.leader not in self.brokers:
            raise ConnectionError(f"{log} has no leader")
        return self.brokers[placed.leader]

    def create(self, topic: Topic) -> Topic:
        """Every node gets a replica, and the preferred leaders rotate."""
        ids = list(self.brokers)
        turns = [(len(self.topics) + index) % len(ids) for index in range(topic.partitions)]
        replicas = [ids[turn:] + ids[:turn] for turn in turns]
        self.wait_while(
            lambda: None if direct.create_topic(self.address, topic.name, replicas, topic.configs) else "refused",
            f"availability: {topic.name} is created",
        )
        self.topics.append(topic)
        return topic

    def delete(self, topic: Topic) -> None:
        self.delete_named(topic.name)
        self.topics.remove(topic)

    def delete_named(self, name: str) -> None:
        def attempt() -> str | None:
            body = array([text(name)]) + struct.pack(">i", 5000)
            code = int.from_bytes(direct.request(self.address, DELETE_TOPICS, 1, body).data[-2:])
            return None if code in (0, UNKNOWN_TOPIC) else f"error {code}"

        self.wait_while(attempt, f"availability: {name} is deleted")

    def configure(self, topic: Topic, configs: Mapping[str, str]) -> None:
        def unaware() -> str | None:
            for address in self.brokers.values():
                if configs.get("retention.ms") not in (None, direct.topic_config(address, topic.name, "retention.ms")):
                    return f"{address} has the old retention.ms"
            return None

        what = f"availability: the configs of {topic.name} change"
        self.wait_while(lambda: direct.set_configs(self.address, direct.TOPIC, topic.name, configs) or unaware(), what)
        for log in topic.logs if topic.is_brief else []:
            log.deletable = log.end
        topic.configs.update(configs)

    def configure_brokers(self, configs: Mapping[str, str]) -> None:
        self.wait_while(lambda: direct.set_configs(self.address, direct.BROKER, "", configs), "broker configs change")

    def delete_records(self, log: Log, offset: int) -> None:
        def attempt() -> None:
            direct.delete_records(self.leader(log), log.partition, offset)

        self.wait_while(attempt, f"availability: records of {log} are deleted")
        log.trim(offset)

    def draw_request(self, draw: random.Random, topics: Sequence[Topic]) -> Request:
        logs, request, size = [log for topic in topics for log in topic.logs], {}, 0
        while not request:
            for log in draw.sample(logs, len(logs)):
                if size < REQUEST_BYTES_MAX and draw.random() < log.topic.rate / (log.index + 1) ** log.topic.skew:
                    request[log] = log.draw_batch(draw)
                    size += len(request[log].data)
        return request

    def offer(self, request: Request, seconds: float = 10) -> str | None:
        """Sends each batch once, and removes those that were acknowledged. Returns an error if any remain."""
        errors = []
        for log, batch in request.items():
            self.origins.update(dict.fromkeys(batch.needles(), log.partition))
        with contextlib.suppress(OSError):
            for address, logs in groupby(sorted(request, key=self.leader), self.leader):
                for log, code, base in produce(address, {log: request[log] for log in logs}, seconds):
                    if code:
                        errors.append(f"error {code} for {log} from {address}")
                    else:
                        log.acknowledge(base, request.pop(log))
        for log, batch in request.items():
            log.doubtful.update(batch.records.values())
            self.placements = {}
        return next(iter(errors), "no leader responds") if request else None

    def send(self, request: Request) -> None:
        self.wait_while(lambda: self.offer(request), "availability: writes are accepted while the retained records fit")

    def write(self, draw: random.Random, topics: Sequence[Topic], size: float, requests_max: int = 1 << 30) -> None:
        """Writes `size` stored bytes, or fewer if that takes too many requests."""
        for _ in range(requests_max):
            if size <= 0:
                return
            request = self.draw_request(draw, topics)
            size -= sum(log.topic.size_of(batch) for log, batch in request.items())
            self.send(request)

    def read(self, log: Log) -> None:
        """Reads the whole partition and compares it with the model."""

        def attempt() -> str | None:
            address = self.leader(log)
            start = log_start(address, log.partition)
            fetched = list(direct.batches(address, log.partition, start))
            if log_start(address, log.partition) != start:
                return "the log start offset keeps moving"
            log.observe(start, fetched, time.time() * 1000)
            return None

        self.wait_while(attempt, f"durability: {log} can be read")


def produce(address: str, request: Request, seconds: float) -> list[tuple[Log, int, int]]:
    """Produce 7 with acks=all. Returns each partition's error code and base offset."""
    logs, topics, results = {log.partition: log for log in request}, [], []
    for name, partitions in groupby(sorted(logs), lambda partition: partition[0]):
        batches = [(index, request[logs[name, index]].data) for _, index in partitions]
        topics.append(text(name) + array([struct.pack(">ii", index, len(data)) + data for index, data in batches]))
    body = struct.pack(">hhi", -1, -1, int(seconds * 1000)) + array(topics)
    # A request that is given up could be appended at any later time, so wait far longer than the broker should.
    response = direct.request(address, PRODUCE, 7, body, seconds + 60)
    for _ in range(response.integer()):
        name = response.string()
        for _ in range(response.integer()):
            results.append((logs[name, response.integer()], response.integer(2), response.integer(8)))
            response.take(16)
    return results


def log_start(address: str, partition: direct.Partition) -> int:
    body = struct.pack(">i", -1) + one(*partition) + struct.pack(">q", EARLIEST)
    code, _timestamp, offset = struct.unpack(">hqq", direct.request(address, LIST_OFFSETS, 1, body).data[-18:])
    if code:
        raise ConnectionError(f"ListOffsets of {partition} on {address} returned error {code}")
    return offset
