#!/usr/bin/env python3
"""Benchmark the cost of reclaiming disk space and of storing much, in under four minutes.

Parts: `written` (bytes written per byte produced), `rate` (produce during reclamation) and `scale` (a node with many
buckets against one with a tenth of them). Needs root or user namespaces. Progress goes to stderr. See README.md.
"""

import argparse
import json
import os
import statistics
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager
from functools import partial

import disk
from command_line import arguments, or_exit, progress
from harness import MAX_BYTES_PER_S, build_load
from space_node import MIB, TIMEOUT_S, Node, enter_own_mounts, running
from transaction_bench import Sample, alternate

PARTS = ["written", "rate", "scale"]
TOPIC, PROBE, PARTITIONS, RECORD_BYTES, SLICES = "stored", "probe", 20, 1024, 8
LARGE, SMALL = 1_000_000, 6000
# Small batches are slower, so their cases have this fraction of the data and of the volume.
SMALL_DIVISOR = 4
BUCKETS_PER_VOLUME = 32
LATENCY_RATE = 500
SMOKE = {"mib": 64, "seconds": 0.2, "rounds": 1, "buckets": 10, "partitions": 20, "idle_seconds": 0.2}
Rows = dict[str, Sample]


def medians(samples: list[Sample]) -> Sample:
    return {key: statistics.median(sample[key] for sample in samples) for key in samples[0]}


class Bench:
    def __init__(self, options: argparse.Namespace, work: str) -> None:
        self.options, self.work, self.quiet_s = options, work, 0.2 if options.smoke else 1.5
        build_load(os.path.join(work, "load"))

    def size(self, batch: int) -> int:
        return int(self.options.mib) * MIB // (SMALL_DIVISOR if batch == SMALL else 1)

    def node(self, batch: int) -> AbstractContextManager[Node]:
        disk.await_space(self.work, 2 * self.size(batch) + 4 * self.options.seconds * MAX_BYTES_PER_S)
        return running(self.options.jangbu, self.work, max(64, 2 * self.size(batch) // MIB), "retention_check_ms = 200")

    def written_case(self, batch: int, trimmed: int = 0, deleted: int = 0) -> Sample:
        """Empties `trimmed` partitions all along, or `deleted` ones at the end. With neither, all keep a quarter."""
        size, emptied = self.size(batch), trimmed or deleted
        retained = size * (1 - emptied / PARTITIONS if emptied else 1 / 4)
        with self.node(batch) as node:
            limit = -1 if emptied else int(retained / PARTITIONS)
            node.call("create", TOPIC, PARTITIONS, f"config=retention.bytes={limit}")
            before = node.written_bytes()
            for number in range(1, SLICES + 1):
                node.call("produce", TOPIC, PARTITIONS, RECORD_BYTES, size // SLICES // RECORD_BYTES, batch)
                if trimmed or (deleted and number == SLICES):
                    node.empty_partitions(TOPIC, emptied)
            node.settle(self.quiet_s)
            return {
                "written_per_byte": (node.written_bytes() - before) / size,
                "relocated_per_byte": node.metric("jangbu_disk_relocated_bytes_total") / size,
                "retained_mib": retained / MIB,
                "used_mib": node.used_bytes() / MIB,
            }

    def written(self) -> Rows:
        cases = {
            "uniform retention": partial(self.written_case, LARGE),
            "90% trimmed continuously": partial(self.written_case, LARGE, trimmed=18),
            "70% deleted": partial(self.written_case, LARGE, deleted=14),
            "40% deleted": partial(self.written_case, LARGE, deleted=8),
            "small batches, uniform retention": partial(self.written_case, SMALL),
            "small batches, 70% deleted": partial(self.written_case, SMALL, deleted=14),
        }
        return {name: medians(samples) for name, samples in alternate(1, cases).items()}

    def rate_case(self, batch: int) -> Sample:
        """The baseline is the mean of a run before the deletion and one after reclamation has finished."""

        def produce() -> float:
            seconds = self.options.seconds
            count = int(seconds * MAX_BYTES_PER_S / RECORD_BYTES)
            return node.call("produce", PROBE, PARTITIONS, RECORD_BYTES, count, LARGE, f"seconds={seconds}")["mb_per_s"]

        def counters() -> list[float]:
            return [node.metric(f"jangbu_disk_{name}_bytes_total") / MIB for name in ("reclaimed", "relocated")]

        def reset() -> None:
            # A node that retains more may leave more unreclaimed.
            node.empty_partitions(PROBE, PARTITIONS)
            node.settle(self.quiet_s)

        with self.node(LARGE) as node:
            node.call("create", TOPIC, PARTITIONS)
            node.call("create", PROBE, PARTITIONS, "config=retention.ms=-1")
            node.call("produce", TOPIC, PARTITIONS, RECORD_BYTES, self.size(LARGE) // RECORD_BYTES, batch)
            os.sync()
            before = produce()
            reset()
            first = counters()
            node.empty_partitions(TOPIC, 14)
            during, last = produce(), counters()
            reset()
            without = (before + produce()) / 2
        rates = {"ratio": during / without, "during_mb_per_s": during, "without_mb_per_s": without}
        return rates | {"reclaimed_mib": last[0] - first[0], "relocated_mib": last[1] - first[1]}

    def rate(self) -> Rows:
        cases = {"large batches": partial(self.rate_case, LARGE), "small batches": partial(self.rate_case, SMALL)}
        return {name: medians(samples) for name, samples in alternate(self.options.rounds, cases).items()}

    def grow(self, node: Node, buckets: int) -> Sample:
        """Writes a record of every partition to each bucket, and restarts the node."""
        partitions, size = self.options.partitions, self.options.bucket_mib * MIB
        records = max(partitions, 2 * size // LARGE)
        node.call("create", TOPIC, partitions, "step=500")
        rounds = 0
        while (count := node.metric("jangbu_engine_buckets")) < buckets:
            node.call("produce", TOPIC, partitions, size // records, records, LARGE)
            rounds, deadline = rounds + 1, time.monotonic() + TIMEOUT_S
            # A full bucket is closed by the first write after a spare column family is ready.
            while node.metric("jangbu_engine_buckets") <= count:
                if time.monotonic() > deadline:
                    raise RuntimeError(f"the node stays at {count:.0f} buckets")
                node.call("produce", TOPIC, 1, RECORD_BYTES, size // 16 // RECORD_BYTES, LARGE)
                time.sleep(0.05)
            if rounds % 25 == 0:
                progress(f"  {count:.0f} of {buckets} buckets")
        node.stop()
        start_s = node.start_until_ready()
        node.settle(self.quiet_s)
        found = node.metric("jangbu_engine_buckets")
        return {"buckets": found, "directory_rows": rounds * partitions, "start_s": start_s, "rss_mb": node.rss_mb()}

    def latency(self, node: Node) -> Sample:
        count = int(2 * self.options.seconds * LATENCY_RATE)
        result = node.call("latency", TOPIC, min(100, self.options.partitions), RECORD_BYTES, count, LATENCY_RATE)
        return {key: result[key] for key in ("p50_ms", "p99_ms")}

    def scale(self) -> Rows:
        start = partial(running, self.options.jangbu, self.work, BUCKETS_PER_VOLUME * self.options.bucket_mib)
        with start() as tenth, start() as full:
            nodes, buckets, idle_s = {"tenth": tenth, "full": full}, self.options.buckets, self.options.idle_seconds
            rows = {"full": self.grow(full, buckets), "tenth": self.grow(tenth, max(3, buckets // 10))}
            before = {name: node.cpu() for name, node in nodes.items()}
            time.sleep(idle_s)
            for name, node in nodes.items():
                rows[name]["idle_cpu_percent"] = 100 * (node.cpu() - before[name]) / idle_s
            loads = {name: partial(self.latency, node) for name, node in nodes.items()}
            for name, samples in alternate(self.options.rounds, loads).items():
                rows[name].update(medians(samples))
        return rows | {"ratio": {key: rows["full"][key] / value for key, value in rows["tenth"].items() if value}}


def measure(options: argparse.Namespace) -> dict[str, Rows]:
    enter_own_mounts()
    with tempfile.TemporaryDirectory(dir=options.data, prefix="space-") as work:
        bench, results = Bench(options, work), {}
        for part in options.parts:
            progress(part)
            results[part] = getattr(bench, part)()
        return results


def table(part: str, rows: Mapping[str, Sample]) -> Iterator[str]:
    columns = list(next(iter(rows.values())))
    yield f"| {part} | {' | '.join(columns)} |"
    yield "|---|" + "--:|" * len(columns)
    for name, row in rows.items():
        yield f"| {name} | {' | '.join(f'{row[key]:,.2f}' if key in row else '' for key in columns)} |"


def parts(text: str) -> list[str]:
    if not set(text.split(",")) <= set(PARTS):
        raise argparse.ArgumentTypeError(f"choose from {','.join(PARTS)}")
    return text.split(",")


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--parts", type=parts, default=PARTS, help=f"default: {','.join(PARTS)}")
    for name, default, about in [
        ("--mib", 1024, "written, rate: the data of a case, which is half of the node's volume"),
        ("--seconds", 2, "rate: the duration of a produce run; scale: half that of a latency run"),
        ("--rounds", 2, "rate, scale: runs of which the median is reported"),
        ("--buckets", 150, "scale: buckets of the larger node; a 20 TB node has about 1000"),
        ("--partitions", 1000, "scale: partitions of both nodes"),
        ("--bucket-mib", 1, "scale: the size of a bucket"),
        ("--idle-seconds", 30, "scale: the idle period; housekeeping runs every 30 s"),
    ]:
        parser.add_argument(name, type=positive, default=default, help=f"{about} (default: {default})")


def main() -> None:
    options = arguments(__doc__, add_options)
    if options.smoke:
        vars(options).update(SMOKE)
    results = or_exit(lambda: measure(options))
    if options.json:
        print(json.dumps(results))
        return
    print("\n\n".join("\n".join(table(part, rows)) for part, rows in results.items()))
    if options.smoke:
        print("ok the disk space benchmark runs")


if __name__ == "__main__":
    main()
