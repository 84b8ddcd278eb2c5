"""Benchmark share groups on one node and one partition, in about seven minutes.

rate     acknowledged records per second and broker CPU while workers drain a backlog, against Kafka
latency  from produce to delivery, at a half and a tenth of the slowest broker's rate with 16 workers
memory   of a restarted node whose workers drain the backlog, and a tenth of it
"""

import argparse
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from typing import Any

from brokers.jangbu import Jangbu
from brokers.kafka import FSYNC, Kafka
from brokers.launch import named, running
from brokers.sides import Side
from generators import programs
from host.tools import progress
from method import warmup
from method.rounds import about_run, after_warm_up, alternate
from reports.markdown import footer, markdown, ratio_cell
from reports.stats import Row, Sample, compare, digits
from runner.values import UsageError

PARTS = ("rate", "latency", "memory")
SIDES = ("jangbu", "kafka", "kafka-fsync")
WORKERS, SOME_WORKERS = (1, 16, 200), 16
# Kafka assigns nothing before a member's second heartbeat, which by default would add 5 s to every run.
HEARTBEATS = ("group.share.min.heartbeat.interval.ms=1000", "group.share.heartbeat.interval.ms=1000")
WARM_UP_S = 90
# While the JVM compiles, Kafka's rate rises slowly enough to look steady.
JVM_WARM_UP_S = 60
UNLIMITED_MS = 600_000


class Bench:
    def __init__(self, options: argparse.Namespace, work: str) -> None:
        self.options, self.work, self.duration_ms = options, work, int(options.seconds * 1000)
        self.queues = programs.Program(programs.go("queues", work).path, (str(options.wait_ms),))
        self.load = programs.librdkafka(work)

    def start(self, name: str, stack: ExitStack) -> Side:
        if name != "jangbu":
            settings = (*HEARTBEATS, FSYNC) if name == "kafka-fsync" else HEARTBEATS
            return stack.enter_context(running(Kafka(name, f"{self.work}/{name}", *settings)))
        node = stack.enter_context(running(named(name, self.work, self.options.jangbu)))
        command = [self.options.jangbu, "config", "set", "broker", "every", *HEARTBEATS, "--brokers", node.address]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
        return node

    def fill(self, side: Side, records: int) -> None:
        progress(f"{side.name}: producing a backlog of {records:,} records")
        self.load("create", side, "backlog", 1)
        self.queues("fill", side, "backlog", records)

    def drain(self, side: Side, workers: int) -> Sample:
        # It stops before the end, where fetches wait for records.
        return self.queues(
            "drain", side, "backlog", workers, self.duration_ms, self.options.records * 9 // 10, side.pid
        )

    def warm_up(self, side: Side) -> Row:
        def one_pass(workers: int) -> warmup.Pass:
            return warmup.Pass([self.drain(side, workers)["per_s"]])

        deadline = time.monotonic() + JVM_WARM_UP_S
        while isinstance(side, Kafka) and not self.options.smoke and time.monotonic() < deadline:
            self.queues("drain", side, "backlog", 1, 15_000, self.options.records, side.pid)
        passes = {f"{count} workers": partial(one_pass, count) for count in (SOME_WORKERS, 1)}
        outcome = warmup.until_steady(passes, 0 if self.options.smoke else WARM_UP_S)
        progress(f"warm-up of {side.name}: {outcome}")
        return outcome._asdict()

    def rate(self, sides: Sequence[Side], workers: int) -> dict[str, Row]:
        progress(f"{workers} workers")
        loads = {side.name: partial(self.drain, side, workers) for side in sides}
        return compare(alternate(self.options.rounds, loads), "jangbu", "per_s")

    def latency(self, sides: Sequence[Side], per_s: int) -> dict[str, Row]:
        arguments = ("backlog", SOME_WORKERS, self.duration_ms, per_s)
        loads = {side.name: partial(self.queues, "live", side, *arguments) for side in sides}
        return compare(after_warm_up(f"latency at {per_s:,} records/s", self.options.rounds, loads), "jangbu", "p99_ms")

    def side_by_side(self) -> Row:
        with ExitStack() as stack:
            sides = [self.start(name, stack) for name in self.options.sides]
            for side in sides:
                self.fill(side, self.options.records)
            results: Row = {"warm_up": {side.name: self.warm_up(side) for side in sides}}
            counts = WORKERS if "rate" in self.options.parts else (SOME_WORKERS,)
            results["rate"] = {count: self.rate(sides, count) for count in counts}
            if "latency" in self.options.parts:
                peak = int(min(row["per_s"] for row in results["rate"][SOME_WORKERS].values()))
                results["latency"] = {per_s: self.latency(sides, per_s) for per_s in (peak // 2, peak // 10)}
            return results

    def memory(self, records: int) -> Sample:
        with running(Jangbu("jangbu", f"{self.work}/memory", self.options.jangbu)) as node:
            self.fill(node, records)
            # Otherwise the producer's buffers would count.
            node.restart()
            idle = peak = node.rss_mb()
            with self.queues.start("drain", node, "backlog", SOME_WORKERS, UNLIMITED_MS, records, node.pid) as client:
                try:
                    while client.poll() is None and not node.ended():
                        peak = max(peak, node.rss_mb())
                        time.sleep(0.02)
                    programs.result(client, node)
                finally:
                    client.kill()
            return {"idle_mb": idle, "peak_mb": peak}


def measure(options: argparse.Namespace, work: str) -> Row:
    if "jangbu" not in options.sides:
        raise UsageError("--sides must include jangbu")
    if options.records < 500_000:
        raise UsageError("--records must be at least 500000, so that every worker receives some")
    began, bench = time.monotonic(), Bench(options, work)
    results = bench.side_by_side() if {"rate", "latency"} & set(options.parts) else {}
    if "memory" in options.parts:
        results["memory"] = {records: bench.memory(records) for records in (options.records // 10, options.records)}
    return about_run(options, began) | results


def by_broker(label: str, part: Mapping[int, Mapping[str, Row]], columns: Mapping[str, str], ratio: str) -> str:
    rows = [
        [f"{case:,}", name, *(digits(row[key]) for key in columns), ratio_cell(row)]
        for case, by_name in part.items()
        for name, row in by_name.items()
    ]
    return markdown([label, "Broker"], [*columns.values(), f"{ratio}, jangbu / broker"], rows)


def report(results: Mapping[str, Any]) -> Iterator[str]:
    if "rate" in results:
        columns = {"per_s": "Records/s", "broker_us": "Broker CPU (µs/record)", "client_cores": "Client cores"}
        yield by_broker("Workers", results["rate"], columns, "Rate")
    if "latency" in results:
        yield by_broker("Records/s", results["latency"], {"p50_ms": "p50 (ms)", "p99_ms": "p99 (ms)"}, "p99")
    if "memory" in results:
        rows = [[f"{records:,}", *map(digits, row.values())] for records, row in results["memory"].items()]
        yield markdown(["Backlog"], ["Idle (MB)", "Peak while draining (MB)"], rows)
    yield footer(results)
    if unsteady := [name for name, outcome in results.get("warm_up", {}).items() if outcome["unsteady"]]:
        yield f"Not steady at the end of the warm-up: {', '.join(unsteady)}"
