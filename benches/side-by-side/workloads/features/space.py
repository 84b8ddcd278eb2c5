"""Benchmark the cost of reclaiming disk space, in under four minutes.

Parts: `written` (bytes written per byte produced) and `rate` (produce during reclamation).
Needs root or user namespaces.
"""

import argparse
import os
from collections.abc import Iterator
from contextlib import AbstractContextManager
from dataclasses import replace
from functools import partial

from brokers.small_volume import MIB, Node, on_small_volume
from generators import kafka_load, programs
from host import disk
from host.tools import progress
from method.harness import MAX_BYTES_PER_S
from method.rounds import alternate
from reports.markdown import markdown
from reports.stats import Row, Sample, medians

PARTS = ["written", "rate"]
TOPIC, PROBE, PARTITIONS, RECORD_BYTES, SLICES = "stored", "probe", 20, 1024, 8
LARGE, SMALL = 1_000_000, 6000
# Small batches are slower, so their cases have this fraction of the data and of the volume.
SMALL_DIVISOR = 4
Rows = dict[str, Sample]


class Bench:
    def __init__(self, options: argparse.Namespace, work: str) -> None:
        self.options, self.work, self.quiet_s = options, work, 0.2 if options.smoke else 1.5
        self.call = replace(programs.librdkafka(work), options=("idempotent=0",))

    def size(self, batch: int) -> int:
        return int(self.options.mib) * MIB // (SMALL_DIVISOR if batch == SMALL else 1)

    def node(self, batch: int) -> AbstractContextManager[Node]:
        disk.await_space(self.work, 2 * self.size(batch) + 4 * self.options.seconds * MAX_BYTES_PER_S)
        return on_small_volume(
            self.options.jangbu, self.work, max(64, 2 * self.size(batch) // MIB), "retention_check_ms = 200"
        )

    def written_case(self, batch: int, trimmed: int = 0, deleted: int = 0) -> Sample:
        """Empties `trimmed` partitions all along, or `deleted` ones at the end. With neither, all keep a quarter."""
        size, emptied = self.size(batch), trimmed or deleted
        retained = size * (1 - emptied / PARTITIONS if emptied else 1 / 4)
        with self.node(batch) as node:
            limit = -1 if emptied else int(retained / PARTITIONS)
            self.call("create", node, TOPIC, PARTITIONS, f"config=retention.bytes={limit}")
            before = node.written_bytes()
            for number in range(1, SLICES + 1):
                self.call("produce", node, TOPIC, PARTITIONS, RECORD_BYTES, size // SLICES // RECORD_BYTES, batch)
                if trimmed or (deleted and number == SLICES):
                    kafka_load.empty_partitions(node.port, TOPIC, emptied)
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
            result = self.call("produce", node, PROBE, PARTITIONS, RECORD_BYTES, count, LARGE, f"seconds={seconds}")
            return result["mb_per_s"]

        def counters() -> list[float]:
            return [node.metric(f"jangbu_disk_{name}_bytes_total") / MIB for name in ("reclaimed", "relocated")]

        def reset() -> None:
            # A node that retains more may leave more unreclaimed.
            kafka_load.empty_partitions(node.port, PROBE, PARTITIONS)
            node.settle(self.quiet_s)

        with self.node(LARGE) as node:
            self.call("create", node, TOPIC, PARTITIONS)
            self.call("create", node, PROBE, PARTITIONS, "config=retention.ms=-1")
            self.call("produce", node, TOPIC, PARTITIONS, RECORD_BYTES, self.size(LARGE) // RECORD_BYTES, batch)
            os.sync()
            before = produce()
            reset()
            first = counters()
            kafka_load.empty_partitions(node.port, TOPIC, 14)
            during, last = produce(), counters()
            reset()
            without = (before + produce()) / 2
        rates = {"ratio": during / without, "during_mb_per_s": during, "without_mb_per_s": without}
        return rates | {"reclaimed_mib": last[0] - first[0], "relocated_mib": last[1] - first[1]}

    def rate(self) -> Rows:
        cases = {"large batches": partial(self.rate_case, LARGE), "small batches": partial(self.rate_case, SMALL)}
        return {name: medians(samples) for name, samples in alternate(self.options.rounds, cases).items()}


def measure(options: argparse.Namespace, work: str) -> Row:
    bench, results = Bench(options, work), {}
    for part in options.parts:
        progress(part)
        results[part] = getattr(bench, part)()
    return results


def report(results: Row) -> Iterator[str]:
    for part, rows in results.items():
        columns = list(next(iter(rows.values())))
        cells = ([name, *(f"{row[key]:,.2f}" if key in row else "" for key in columns)] for name, row in rows.items())
        yield markdown([part], columns, cells)
