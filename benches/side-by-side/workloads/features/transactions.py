"""Benchmark transactions on one node, in under six minutes.

Measures throughput with a commit every 100 ms relative to jangbu's idempotent throughput, and small transactions per
second against Kafka with and without fsync.
"""

import argparse
import itertools
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from typing import Any

from brokers.launch import named, running
from brokers.sides import Side
from generators import programs
from generators.programs import Program
from host import disk
from host.tools import progress
from method import warmup
from method.rounds import about_run, after_warm_up, alternate
from reports.markdown import footer, markdown, ratio_cell
from reports.stats import Row, Sample, compare

STREAM_PARTITIONS, COMMIT_MS = 4, 100
STREAM_BYTES_PER_MS_MAX = 1_000_000
PRODUCERS = (1, 32)


@dataclass(frozen=True)
class Settings:
    rounds: int = 4
    duration_ms: int = 3000
    warm_up_s: float = 30
    kafkas: Sequence[str] = ("kafka", "kafka-fsync", "kafka-fsync-1ms")


SMOKE = Settings(rounds=1, duration_ms=300, warm_up_s=0, kafkas=("kafka-fsync",))


def measure_stream(run: Program, node: Side, settings: Settings) -> dict[str, dict[str, Any]]:
    topics = (f"stream-{number}" for number in itertools.count())

    def once(commit_ms: int) -> Sample:
        topic = next(topics)
        disk.await_space(node.directory, settings.duration_ms * STREAM_BYTES_PER_MS_MAX)
        run("create", node, topic, STREAM_PARTITIONS)
        sample = run("stream", node, topic, STREAM_PARTITIONS, settings.duration_ms, commit_ms)
        run("delete", node, topic)
        return sample

    loads = {"idempotent": partial(once, 0), "transactional": partial(once, COMMIT_MS)}
    return compare(after_warm_up("throughput", settings.rounds, loads), "transactional", "mb_per_s")


def warm_up(run: Program, side: Side, settings: Settings) -> warmup.Outcome:
    def one_pass(producers: int) -> warmup.Pass:
        return warmup.Pass([run("commit", side, "small", producers, settings.duration_ms)["per_s"]])

    run("create", side, "small", 2)
    passes = {f"{count} producers": partial(one_pass, count) for count in reversed(PRODUCERS)}
    outcome = warmup.until_steady(passes, settings.warm_up_s)
    progress(f"warm-up of {side.name}: {outcome}")
    return outcome


def measure(options: argparse.Namespace, work: str) -> Row:
    settings = SMOKE if options.smoke else Settings()
    began, run = time.monotonic(), programs.go("transactions", work)
    results: Row = {"small": {}}
    with ExitStack() as stack:
        names = ("jangbu", *settings.kafkas)
        sides = [stack.enter_context(running(named(name, work, options.jangbu))) for name in names]
        results["warm_up"] = {side.name: warm_up(run, side, settings)._asdict() for side in sides}
        for count in PRODUCERS:
            progress(f"small transactions, {count} producers")
            loads = {side.name: partial(run, "commit", side, "small", count, settings.duration_ms) for side in sides}
            results["small"][count] = compare(alternate(settings.rounds, loads), "jangbu", "per_s")
        # Last, because deleting its topics keeps the disk busy.
        results["stream"] = measure_stream(run, sides[0], settings)
    return about_run(settings, began) | results


def report(results: Mapping[str, Any]) -> Iterator[str]:
    plain, transactional = results["stream"]["idempotent"], results["stream"]["transactional"]
    cells = [f"{side['mb_per_s']:.0f} MB/s" for side in (plain, transactional)]
    cells += [f"{transactional['commits_per_s']:.1f}", ratio_cell(plain)]
    yield markdown([], ["Idempotent", f"Commit every {COMMIT_MS} ms", "Commits/s", "Ratio"], [cells])
    rows = [
        [
            str(count),
            name,
            f"{row['per_s']:,.0f}",
            *(f"{row[key]:.1f} ms" for key in ("p50_ms", "p99_ms")),
            ratio_cell(row),
        ]
        for count, by_name in results["small"].items()
        for name, row in by_name.items()
    ]
    yield markdown(["Producers", "Broker"], ["Transactions/s", "p50", "p99", "jangbu / broker"], rows)
    yield footer(results)
    if unsteady := [name for name, outcome in results["warm_up"].items() if outcome["unsteady"]]:
        yield f"Not steady at the end of the warm-up: {', '.join(unsteady)}"
