"""Count the instructions and system calls that a node executes for a request, with callgrind and strace.

The counts include all threads, and instructions exclude the kernel. Unlike timings, they hardly depend on the machine.
One connection sends a request at a time, so each produce request has a sync of its own.
"""

import argparse
import re
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from brokers.cluster import ClusterSide
from brokers.counted import Counted, Work, system_calls
from brokers.jangbu import UNCOMPRESSED, Jangbu
from brokers.launch import running
from generators import kafka_load
from generators.payloads import events
from generators.sockets import connect
from host.tools import ROOT, progress, shell
from reports.markdown import markdown
from reports.stats import Row


class Shape(NamedTuple):
    name: str
    partitions: int  # in each request
    records: int  # in each batch
    compresses: bool = False  # at rest, before the sync


SHAPES = {
    "1k": Shape("a 1 kB batch", 1, 3),
    "16k": Shape("a 16 kB batch", 1, 52),
    "zstd": Shape("a 16 kB batch, compressed before the sync", 1, 52, compresses=True),
    "keyed": Shape("18 batches of 1.2 kB", 18, 4),
}
PARTS = [*SHAPES, "follower", "replay", "calls"]
WARM_UP = 20
FETCH_BYTES = 1 << 20
SETTLE_S = 3  # until the node has chosen how to compress a new bucket, and its groups have quiesced
# At the default level, batches are compressed later, by work that follows the clock.
BEFORE_SYNC = {"jangbu.storage.compression.level": "2"}
PIPELINED = 5
REPLAY_PARTITIONS = 12
PUBLISHED = ROOT / "docs/benchmarks.md"
GROWTH_MAX = 1.1

Count = Callable[[Work, Path | None], tuple[int, float]]


class Counter:
    """Counts work, less what the node's timers would have executed anyway."""

    def __init__(self, options: argparse.Namespace, count: Count) -> None:
        self.options, self.count = options, count
        count(lambda: time.sleep(1), None)
        idle, seconds = count(lambda: time.sleep(options.idle_seconds), None)
        self.idle_per_s = idle / seconds

    def total(self, key: str, work: Work) -> float:
        total, seconds = self.count(work, self.options.profiles and Path(self.options.profiles, f"{key}.profile"))
        return total - self.idle_per_s * seconds

    def each(self, key: str, steps: Sequence[Work]) -> float:
        for step in steps[:WARM_UP]:
            step()
        time.sleep(SETTLE_S)
        return self.total(key, lambda: [step() for step in steps[WARM_UP:]]) / len(steps[WARM_UP:])


def instrumented(options: argparse.Namespace, node: Counted) -> Counter:
    node.control("instrumentation", "on")
    return Counter(options, node.count)


def row(key: str, what: str, count: float, unit: str = "instructions") -> Row:
    rounded = round(count, 1) if count < 100 else round(count)
    progress(f"{what}: {rounded:,}")
    return {"key": key, "what": what, unit: rounded}


def await_leaders(node: Jangbu, connection: socket.socket, topic: str, partitions: int) -> None:
    def has_leaders() -> bool:
        connection.sendall(kafka_load.fetch_request(topic, [0] * partitions, 1))
        return not any(code for code, _ in kafka_load.fetched(kafka_load.response(connection), topic))

    node.wait_until("it had leaders", has_leaders)


def produce_requests(port: int, topic: str, shape: Shape, count: int) -> list[bytes]:
    producer, values = kafka_load.new_producer(port), events.stream()

    def request(number: int) -> bytes:
        batch = kafka_load.batch([next(values) for _ in range(shape.records)], producer, number * shape.records)
        return kafka_load.produce_request(topic, dict.fromkeys(range(shape.partitions), batch))

    return [request(number) for number in range(count)]


def produce_steps(node: Jangbu, connection: socket.socket, topic: str, shape: Shape, count: int) -> list[Work]:
    await_leaders(node, connection, topic, shape.partitions)
    requests = produce_requests(node.port, topic, shape, WARM_UP + count)
    return [partial(kafka_load.produce_all, connection, topic, request) for request in requests]


def leader(options: argparse.Namespace, work: str, topics: Sequence[str]) -> Iterator[Row]:
    with running(Counted("jangbu", f"{work}/leader", options.jangbu)) as node, connect(node.port) as connection:
        counter = instrumented(options, node)
        for topic in topics:
            shape = SHAPES[topic]
            configs = BEFORE_SYNC if shape.compresses else UNCOMPRESSED
            kafka_load.create_topics(node.port, [topic], shape.partitions, 1, configs)
            steps = produce_steps(node, connection, topic, shape, options.requests)
            yield row(f"produce-{topic}", f"Produce {shape.name}", counter.each(f"produce-{topic}", steps))
            last = kafka_load.fetch_request(topic, [(len(steps) - 1) * shape.records] * shape.partitions, FETCH_BYTES)
            fetches = [partial(kafka_load.fetch_all, connection, topic, last)] * len(steps)
            yield row(f"tail-{topic}", f"Fetch {shape.name}", counter.each(f"tail-{topic}", fetches))


def follower(options: argparse.Namespace, work: str) -> Iterator[Row]:
    """With two replicas, every commit waits for the follower, so it cannot merge appends."""

    def new_node(name: str, directory: str) -> Jangbu:
        return (Counted if name.endswith("3") else Jangbu)(name, directory, options.jangbu)

    with running(ClusterSide(new_node, "jangbu", f"{work}/follower")) as nodes:
        first, counted = nodes.node(1), nodes.node(3)
        assert isinstance(counted, Counted)
        counter = instrumented(options, counted)
        with connect(first.port) as connection:
            for topic in ("1k", "keyed"):
                shape = SHAPES[topic]
                kafka_load.create_placed_topic(first.port, topic, shape.partitions, [1, 3], UNCOMPRESSED)
                count = counter.each(
                    f"follow-{topic}", produce_steps(first, connection, topic, shape, options.requests)
                )
                yield row(f"follow-{topic}", f"Follow {shape.name}", count)


def fill(node: Jangbu, topic: str, megabytes: int) -> int:
    """Writes as one idempotent producer does, a few batches for different partitions in each sync. Returns the end offset."""
    shape, values = SHAPES[topic], events.stream()
    batch = kafka_load.batch([next(values) for _ in range(shape.records)])
    batches = megabytes * 10**6 // len(batch) // REPLAY_PARTITIONS
    kafka_load.create_topics(node.port, [topic], REPLAY_PARTITIONS, 1, UNCOMPRESSED)
    with connect(node.port) as connection:
        await_leaders(node, connection, topic, REPLAY_PARTITIONS)
        for number in range(0, batches * REPLAY_PARTITIONS, 4):
            partitions = [(number + each) % REPLAY_PARTITIONS for each in range(4)]
            request = kafka_load.produce_request(topic, dict.fromkeys(partitions, batch))
            kafka_load.produce_all(connection, topic, request)
    return batches * shape.records


def replay(options: argparse.Namespace, work: str) -> Iterator[Row]:
    """One consumer reads all partitions after a restart, which has emptied the node's caches."""
    topics, directory = ("1k", "16k"), f"{work}/replay"
    with running(Jangbu("jangbu", directory, options.jangbu)) as writer:
        ends = [fill(writer, topic, options.megabytes) for topic in topics]
        # A scrub would begin during the replay, and be counted with it.
        setting = ["config", "set", "broker", "every", "jangbu.scrub.interval.ms=0", "--brokers", writer.address]
        subprocess.run([options.jangbu, *setting], check=True, capture_output=True)
        writer.stop()
        with running(Counted("jangbu", directory, options.jangbu)) as node, connect(node.port) as connection:
            counter = instrumented(options, node)
            for topic, end in zip(topics, ends, strict=True):
                read = partial(kafka_load.replay, connection, topic, [end] * REPLAY_PARTITIONS, FETCH_BYTES)
                count = counter.total(f"replay-{topic}", read) / options.megabytes
                yield row(f"replay-{topic}", f"Replay 1 MB from disk, each batch {topic.replace('k', ' kB')}", count)


def calls(options: argparse.Namespace, work: str) -> Iterator[Row]:
    topic = "16k"
    with running(Jangbu("jangbu", f"{work}/calls", options.jangbu)) as node, connect(node.port) as connection:
        kafka_load.create_topics(node.port, [topic], 1, 1, {})
        await_leaders(node, connection, topic, 1)
        requests = produce_requests(node.port, topic, SHAPES[topic], PIPELINED * (WARM_UP + options.requests // 2))

        def commit(first: int) -> None:
            connection.sendall(b"".join(requests[first : first + PIPELINED]))
            for _ in range(PIPELINED):
                kafka_load.read_kafka(topic, connection)

        counter = Counter(options, partial(system_calls, node))
        count = counter.each("calls", [partial(commit, first) for first in range(0, len(requests), PIPELINED)])
        yield row("calls", "System calls for five pipelined requests of 16 kB", count, "system_calls")


def count_of(result: Row) -> float:
    return float(result.get("instructions") or result["system_calls"])


def regressions(rows: Sequence[Row], page: str) -> list[str]:
    """The counts that have grown too much beyond those in `page`."""
    found = []
    for result in rows:
        cell = re.search(rf"^\| {re.escape(result['what'])} \| ([\d,.]+) \|", page, re.M)
        if not cell:
            found.append(f"{result['what']}: no count is published")
        elif count_of(result) > GROWTH_MAX * float(cell[1].replace(",", "")):
            found.append(f"{result['what']}: {count_of(result):,g}, up from {cell[1]}")
    return found


def measure(options: argparse.Namespace, work: str) -> Row:
    shell("need valgrind valgrind && need strace strace")
    topics = [name for name in options.parts if name in SHAPES]
    rows = list(leader(options, work, topics)) if topics else []
    for part in (follower, replay, calls):
        rows += part(options, work) if part.__name__ in options.parts else []
    return {"rows": rows, "problems": "; ".join(regressions(rows, PUBLISHED.read_text()) if options.check else [])}


def report(results: Row) -> Iterator[str]:
    yield markdown(["Work"], ["Count"], [[each["what"], f"{count_of(each):,.10g}"] for each in results["rows"]])
