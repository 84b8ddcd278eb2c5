"""Benchmark one node of jangbu and of Kafka with typical traffic: JSON in small batches, read by several consumers.

The workloads are described in docs/benchmarks.md and benches/RESULTS.md, and headline.py renders their results.
"""

import os
import statistics
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cache, partial
from typing import NamedTuple

from brokers.cluster import ClusterSide
from brokers.jangbu import Jangbu
from brokers.launch import running
from brokers.sides import Side
from generators.java_load import JavaLoad
from generators.payloads import events
from host import disk
from host.slow_sync import SlowSync, check_interceptable
from method.harness import Bench, Load
from method.warmup import Pass
from reports.stats import Row, figures

BYTES_PER_S_MAX = 600e6  # times its duration, the most that a workload produces
BRIEF = 0.75  # of the duration, for the secondary workloads
SYNC_DELAY_MS = 2
GAUGE_DELAY_S = 2  # until the compression backlog includes the last write
COMPRESSION_TIMEOUT_S = 60


class Workload(NamedTuple):
    name: str
    partitions: int
    options: str = ""  # of traffic.c
    is_json: bool = True
    is_replayed: bool = False
    compression: str = ""  # as pairings.py names it


SINGLE = Workload("json-single", 48, "batch=1 linger=0")
SMALL = Workload("json-1k", 48, "batch=1024", is_replayed=True)
MEDIUM = Workload("json-16k", 12, "batch=16384")
LARGE = Workload("json-1m", 12)
TAIL = Workload("tail", 48, "producers=4 consumers=3 rate=2000")
CONNECTIONS = Workload("connections", 48, "producers=1000 rate=1000 linger=0")
END_TO_END = Workload("end-to-end", 12, "batch=16384 consumers=1")
LATENCY = Workload("latency", 100, "rate=2000 linger=0")
RANDOM = Workload("random", 12, is_json=False)
COLD = Workload("cold", 100, is_json=False)
JAVA = Workload("java", 12, is_replayed=True)
JAVA_KEYED = Workload("java-keyed", 100)
JAVA_VERBS = {JAVA: "produce", JAVA_KEYED: "keyed"}


def is_compared(side: Side) -> bool:
    """The baseline runs only the large random batches."""
    return bool(side.name != "baseline")


def step(name: str, action: Callable[[Side], None], *warmed: Workload) -> Load:
    return Load(name, action, fits=is_compared, shapes=warmed)


def await_compression(*nodes: Jangbu) -> float:
    """Returns the seconds until deferred compression ended, or 0 if there was none."""
    start, waited = time.monotonic(), 0.0
    time.sleep(GAUGE_DELAY_S if nodes else 0)
    while any(node.metric("jangbu_compression_backlog_bytes", default=0) for node in nodes):
        if waited > COMPRESSION_TIMEOUT_S:
            raise RuntimeError(f"deferred compression did not end within {COMPRESSION_TIMEOUT_S} s")
        time.sleep(0.2)
        waited = time.monotonic() - start
    return waited


@cache
def shared_files(work: str) -> tuple[str, SlowSync]:
    """The payload and the control of syncs, which a broker of an earlier suite may still have mapped."""
    payload = os.path.join(work, "events.jsonl")
    events.write(payload)
    return payload, SlowSync(work)


class Traffic(Bench):
    part = "traffic"
    brokers: tuple[str, ...] = (*Bench.brokers, "baseline")

    def prepare(self, sides: list[Side]) -> None:
        super().prepare(sides)
        self.duration: float = self.options.seconds
        self.client_timeout_s = 140 + 10 * self.duration
        self.payload, self.slow_sync = shared_files(self.work)
        self.jvm = JavaLoad(self.payload, self.client_timeout_s)
        self.cleanup.callback(self.jvm.end)
        for side in sides:
            side.environment |= self.slow_sync.environment

    @contextmanager
    def temporary[S: Side](self, side: S) -> Iterator[S]:
        """A broker for one step. Its topics end with it."""
        try:
            with running(side):
                yield side
        finally:
            self.topics.clear()

    def arguments(self, side: Side, workload: Workload, share: float) -> list[object]:
        """What follows the topic in `load traffic`, for that share of the duration."""
        seconds = self.duration * share
        limit = seconds * BYTES_PER_S_MAX
        disk.await_space(self.work, limit)
        options = [f"seconds={seconds}", f"bytes={limit / self.replicas}", f"pids={side.pids()}"]
        payload = [f"payload={self.payload}"] if workload.is_json else []
        return [workload.partitions, *workload.options.split(), *options, *payload]

    def topic_configs(self, side: Side, workload: Workload) -> list[str]:
        """Options of `load create`."""
        return []

    def produce(self, side: Side, workload: Workload, share: float, rate: int = 0) -> tuple[str, Row]:
        """Runs the workload on a new topic, and returns the topic and the result."""
        topic = self.new_topic(side, workload.partitions, *self.topic_configs(side, workload))
        arguments = self.arguments(side, workload, share)
        self.settle()
        if workload in JAVA_VERBS:
            return topic, self.jvm.call(JAVA_VERBS[workload], side, topic, self.duration * share)
        return topic, self.call("traffic", side, topic, *arguments, *([f"rate={rate}"] if rate else []))

    def replay(self, side: Side, topic: str, workload: Workload, consumers: int = 3) -> Row:
        options = ["producers=0", f"consumers={consumers}", f"pids={side.pids()}"]
        return self.call("traffic", side, topic, workload.partitions, *options)

    def report(self, name: str, side: Side, result: Row) -> None:
        cost = result["broker_cpu_s"] / result["records"] * 1e6
        self.record(name, side, {**result, "broker_cpu_us": cost, "rss_mb": side.rss_mb()})

    def plain(self, workload: Workload, share: float, side: Side) -> None:
        self.report(workload.name, side, self.produce(side, workload, share)[1])

    def read_back(self, side: Side, topic: str, workload: Workload, produced: Row) -> Row:
        if workload == JAVA:
            return self.jvm.call("consume", side, topic, produced["records"])
        return self.replay(side, topic, workload)

    def produce_and_replay(self, workload: Workload, side: Side) -> None:
        topic, produced = self.produce(side, workload, 2 if workload == SMALL else 1)  # or there is little to replay
        before = side.cpu()
        self.settle()
        replayed = self.read_back(side, topic, workload, produced)
        self.report_with_deferred(workload.name, side, produced, before + replayed["broker_cpu_s"])
        self.report(f"replay-{workload.name}", side, replayed)

    def report_with_deferred(self, name: str, side: Side, result: Row, cpu_counted_s: float) -> None:
        """Also reports the CPU time with all that the broker uses beyond `cpu_counted_s` until it has caught up."""
        nodes = side.nodes if isinstance(side, ClusterSide) else [side]
        await_compression(*(node for node in nodes if isinstance(node, Jangbu)))
        total = result["broker_cpu_s"] + side.cpu() - cpu_counted_s
        self.report(name, side, {**result, "total_cpu_us": total / result["records"] * 1e6})

    def full_speed(self, workload: Workload, side: Side) -> None:
        _, result = self.produce(side, workload, 1)
        self.report_with_deferred(workload.name, side, result, side.cpu())

    def slow_disk(self, workload: Workload, side: Side) -> None:
        topic = self.new_topic(side, workload.partitions)
        arguments = self.arguments(side, workload, BRIEF)
        self.settle()
        with self.slow_sync.delay(SYNC_DELAY_MS):
            result = self.call("traffic", side, topic, *arguments)
        for pid in side.pids().split(","):
            check_interceptable(int(pid))
        self.report(f"slow-{workload.name}", side, {**result, "delayed_syncs": self.slow_sync.delayed_syncs()})

    def peak(self, side: Side, workload: Workload) -> float:
        """Records per second at full speed. The first result counts, so that rounds and resumed runs use one rate."""
        found, probe = figures(self.journal.rows), f"peak-{workload.name}"
        for name in (probe, workload.name):
            if rates := found.get((self.part, name), {}).get("records_per_s", {}).get(side.name):
                return rates[0]
        topic, result = self.produce(side, workload, BRIEF)
        self.call("delete", side, topic)
        self.journal.add([{"part": self.part, "load": probe, "side": side.name, **result}])
        return float(result["records_per_s"])

    def share_of_peak(self, percent: int, side: Side) -> None:
        """Kafka with fsync gets the rate of the other two, which its own peak would make trivial."""
        leading = [each for each in self.sides if each.name in ("kafka", "jangbu")] or [side]
        peak = min(self.peak(each, END_TO_END) for each in leading)
        rate = max(1, int(peak * percent / 100))
        self.report(f"end-to-end-{percent}", side, {**self.produce(side, END_TO_END, BRIEF, rate)[1], "rate": rate})

    def cold_reads(self, side: Side) -> None:
        cold, _ = self.produce(side, COLD, 1)
        hot, alone = self.produce(side, LATENCY, BRIEF)
        self.report("latency", side, alone)
        side.cool()
        before = side.read_bytes()
        writer = self.start_client("traffic", side, hot, *self.arguments(side, LATENCY, BRIEF))
        passes = [self.replay(side, cold, COLD, consumers=1)]
        while writer.poll() is None:
            side.evict()
            passes.append(self.replay(side, cold, COLD, consumers=1))
        reads = {
            "cold_mb_per_s": statistics.median(each["mb_per_s"] for each in passes),
            "read_per_byte": (side.read_bytes() - before) / sum(each["bytes"] for each in passes),
        }
        self.report("cold-reads", side, {**self.answer(writer, side), **reads})

    def stored(self, workload: Workload, side: Side) -> None:
        rate = max(1, int(self.peak(side, workload) / 2))
        if isinstance(side, Jangbu):
            size, result = self.store_on_new_node(side, workload, rate)
        else:  # Kafka stores batches as they arrive, so a short run gives the same figure
            topic, result = self.produce(side, workload, BRIEF / 4, rate)
            size = disk.size_of(side.directory, f"data/{topic}-*/*.log")
        share = size / (result["bytes"] + result["primed_bytes"])
        self.record(f"stored-{workload.name}", side, {**result, "stored_per_byte": share})

    def store_on_new_node(self, side: Jangbu, workload: Workload, rate: int) -> tuple[int, Row]:
        """Topics share jangbu's files, so the size of one is measured on a node of its own."""
        with self.temporary(Jangbu(side.name, f"{self.work}/stored", side.binary)) as node:
            _, result = self.produce(node, workload, BRIEF, rate)
            result["compression_wait_s"] = await_compression(node)
            node.stop()  # flushes the memtables
            return disk.size_of(node.directory, "data/store/*.sst", "data/payloads/*"), result

    def warm_up_passes(self, side: Side, shapes: Sequence[Workload]) -> dict[str, Callable[[], Pass]]:
        def one_pass(workload: Workload) -> Pass:
            before, compiled = side.cpu(), side.compiler_cpu()
            topic, result = self.produce(side, workload, BRIEF / 2)
            if workload.is_replayed:
                self.read_back(side, topic, workload, result)
            compiling = (side.compiler_cpu() - compiled) / (side.cpu() - before)
            self.call("delete", side, topic)
            return Pass((result["records_per_s"], result["records"] / result["broker_cpu_s"]), compiling)

        return {workload.name: partial(one_pass, workload) for workload in shapes}

    def loads(self) -> Iterator[Load]:
        for workload in (SMALL, JAVA):
            yield step(workload.name, partial(self.produce_and_replay, workload), workload)
        yield step("tail", partial(self.plain, TAIL, 1), TAIL)
        yield step("connections", partial(self.plain, CONNECTIONS, BRIEF), TAIL)
        for percent in (10, 50):
            yield step(f"end-to-end-{percent}", partial(self.share_of_peak, percent), MEDIUM, TAIL)
        for workload in (SMALL, MEDIUM, TAIL):
            yield step(f"slow-{workload.name}", partial(self.slow_disk, workload), workload)
        yield step("cold-reads", self.cold_reads, TAIL, LARGE)
        yield Load("random", partial(self.plain, RANDOM, 1), shapes=(RANDOM,))
        # Last, because sizes do not suffer while the gigabytes of the previous steps are reclaimed.
        for workload in (SINGLE, SMALL, MEDIUM, LARGE):
            yield step(f"stored-{workload.name}", partial(self.stored, workload))
