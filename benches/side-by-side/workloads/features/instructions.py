"""Count the instructions that a node executes for a produce or fetch request, with callgrind.

The counts include all threads and exclude the kernel. Unlike timings, they hardly depend on the machine's other load.
One connection sends a request at a time, so each produce request has a sync of its own. Fetches read the tail.
"""

import argparse
import re
import shutil
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from brokers.jangbu import UNCOMPRESSED, Jangbu
from brokers.launch import running
from generators import kafka_load
from generators.payloads import events
from generators.sockets import connect
from host.tools import progress, shell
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
WARM_UP = 20
FETCH_BYTES = 1 << 20
SETTLE_S = 3  # until the node has chosen how to compress a new bucket
# At the default level, batches are compressed later, by work that follows the clock.
BEFORE_SYNC = {"jangbu.storage.compression.level": "2"}


class Counted(Jangbu):
    def command(self) -> list[str]:
        options = ["--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes", f"--vgdb-prefix={self.directory}/vgdb"]
        return ["valgrind", *options, f"--callgrind-out-file={self.directory}/profile", *super().command()]

    def control(self, *words: str) -> None:
        command = ["vgdb", f"--vgdb-prefix={self.directory}/vgdb", f"--pid={self.pid}", "--max-invoke-ms=0", *words]
        subprocess.run(command, check=True, capture_output=True, timeout=120)

    def count(self, work: Callable[[], object], kept: Path | None = None) -> tuple[int, float]:
        """The instructions and seconds of `work`."""
        self.control("zero")
        began = time.monotonic()
        work()
        seconds = time.monotonic() - began
        self.control("dump")
        (profile,) = Path(self.directory).glob("profile.*")
        total = re.search(r"^totals: (\d+)$", profile.read_text(errors="replace"), re.M)
        if not total:
            raise RuntimeError("callgrind wrote no total")
        if kept:
            shutil.copy(profile, kept)
        profile.unlink()
        return int(total[1]), seconds


class Bench:
    def __init__(self, options: argparse.Namespace, node: Counted, connection: socket.socket) -> None:
        self.options, self.node, self.connection = options, node, connection
        node.control("instrumentation", "on")
        self.node.count(lambda: time.sleep(1))
        idle, seconds = self.node.count(lambda: time.sleep(options.idle_seconds))
        self.idle_per_s = idle / seconds

    def row(self, key: str, what: str, steps: Sequence[Callable[[], object]]) -> Row:
        """Subtracts what the node's timers would have executed anyway."""
        for step in steps[:WARM_UP]:
            step()
        time.sleep(SETTLE_S)
        counted, kept = steps[WARM_UP:], self.options.profiles and Path(self.options.profiles, f"{key}.callgrind")
        total, seconds = self.node.count(lambda: [step() for step in counted], kept)
        instructions = round((total - self.idle_per_s * seconds) / len(counted))
        progress(f"{what}: {instructions:,}")
        return {"key": key, "what": what, "instructions": instructions, "requests": len(counted)}

    def shape(self, topic: str, shape: Shape) -> Iterator[Row]:
        configs = BEFORE_SYNC if shape.compresses else UNCOMPRESSED
        kafka_load.create_topics(self.node.port, [topic], shape.partitions, 1, configs)
        producer, values = kafka_load.new_producer(self.node.port), events.stream()
        partitions, numbers = range(shape.partitions), range(WARM_UP + self.options.requests)

        def produce(number: int) -> Callable[[], object]:
            records = [next(values) for _ in range(shape.records)]
            batch = kafka_load.batch(records, producer, number * shape.records)
            request = kafka_load.produce_request(topic, dict.fromkeys(partitions, batch))
            return lambda: kafka_load.produce_all(self.connection, topic, request)

        self.node.wait_until("it had leaders", lambda: self.has_leaders(topic, shape))
        yield self.row(f"produce-{topic}", f"Produce {shape.name}", [produce(number) for number in numbers])
        last = kafka_load.fetch_request(topic, [numbers[-1] * shape.records for _ in partitions], FETCH_BYTES)
        fetch = partial(kafka_load.fetch_all, self.connection, topic, last)
        yield self.row(f"tail-{topic}", f"Fetch {shape.name}", [fetch] * len(numbers))

    def has_leaders(self, topic: str, shape: Shape) -> bool:
        request = kafka_load.fetch_request(topic, [0] * shape.partitions, 1)
        self.connection.sendall(request)
        return not any(code for code, _ in kafka_load.fetched(kafka_load.response(self.connection), topic))


def measure(options: argparse.Namespace, work: str) -> Row:
    shell("need valgrind valgrind")
    with running(Counted("jangbu", f"{work}/jangbu", options.jangbu)) as node, connect(node.port) as connection:
        bench = Bench(options, node, connection)
        return {"rows": [row for topic in options.parts for row in bench.shape(topic, SHAPES[topic])]}


def report(results: Row) -> Iterator[str]:
    cells = [[row["what"], f"{row['instructions']:,}"] for row in results["rows"]]
    yield markdown(["Request"], ["Instructions"], cells)
