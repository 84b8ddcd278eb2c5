#!/usr/bin/env python3
"""Benchmark transactions on one node, in under six minutes.

Measures throughput with a commit every 100 ms relative to jangbu's idempotent throughput, and small transactions per
second against Kafka with and without fsync. Progress goes to stderr. See README.md.
"""

import itertools
import json
import os
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from functools import partial
from typing import Any

import disk
import warmup
from command_line import arguments, or_exit, progress
from sides import Jangbu, Kafka, Side
from transaction_load import Generator

STREAM_PARTITIONS, COMMIT_MS = 4, 100
STREAM_BYTES_PER_MS_MAX = 1_000_000
PRODUCERS = (1, 32)
FSYNC = "log.flush.interval.messages=1"
KAFKAS = {
    "kafka": (),
    "kafka-fsync": (FSYNC,),
    # By default Kafka waits 20 ms before it retries a write that arrives while the previous transaction completes.
    "kafka-fsync-1ms": (FSYNC, "add.partitions.to.txn.retry.backoff.ms=1"),
}

Sample = dict[str, float]


@dataclass(frozen=True)
class Settings:
    rounds: int = 4
    duration_ms: int = 3000
    warm_up_s: float = 30
    kafkas: Sequence[str] = tuple(KAFKAS)


SMOKE = Settings(rounds=1, duration_ms=300, warm_up_s=0, kafkas=("kafka-fsync",))


def alternate(rounds: int, loads: Mapping[str, Callable[[], Sample]]) -> dict[str, list[Sample]]:
    """Runs each load once per round, in reverse order in every other round."""
    samples: dict[str, list[Sample]] = {name: [] for name in loads}
    for number in range(rounds):
        for name in list(loads)[:: -1 if number % 2 else 1]:
            os.sync()
            samples[name].append(loads[name]())
            progress(f"  {name}: " + ", ".join(f"{key} {value:,.1f}" for key, value in samples[name][-1].items()))
    return samples


def compare(samples: Mapping[str, Sequence[Sample]], subject: str, key: str) -> dict[str, dict[str, Any]]:
    """The medians of each load, and the ratios of the subject to it, round by round."""
    rows: dict[str, dict[str, Any]] = {}
    for name, rounds in samples.items():
        rows[name] = {metric: statistics.median(each[metric] for each in rounds) for metric in rounds[0]}
        if name != subject:
            ratios = [ours[key] / theirs[key] for ours, theirs in zip(samples[subject], rounds, strict=True)]
            rows[name] |= {"ratio": statistics.median(ratios), "ratios": ratios}
    return rows


def measure_stream(run: Generator, node: Side, settings: Settings) -> dict[str, dict[str, Any]]:
    topics = (f"stream-{number}" for number in itertools.count())

    def once(commit_ms: int) -> Sample:
        topic = next(topics)
        disk.await_space(node.directory, settings.duration_ms * STREAM_BYTES_PER_MS_MAX)
        run("create", node, topic, STREAM_PARTITIONS)
        sample = run("stream", node, topic, STREAM_PARTITIONS, settings.duration_ms, commit_ms)
        run("delete", node, topic)
        return sample

    loads = {"idempotent": partial(once, 0), "transactional": partial(once, COMMIT_MS)}
    progress("throughput: warm-up")
    alternate(1, loads)
    progress("throughput")
    return compare(alternate(settings.rounds, loads), "transactional", "mb_per_s")


def warm_up(run: Generator, side: Side, settings: Settings) -> warmup.Outcome:
    def one_pass(producers: int) -> warmup.Rates:
        return [run("commit", side, "small", producers, settings.duration_ms)["per_s"]]

    run("create", side, "small", 2)
    passes = {f"{count} producers": partial(one_pass, count) for count in reversed(PRODUCERS)}
    outcome = warmup.until_steady(passes, settings.warm_up_s)
    progress(f"warm-up of {side.name}: {outcome}")
    return outcome


def measure(binary: str, data: str | None, settings: Settings) -> dict[str, Any]:
    start = time.monotonic()
    results: dict[str, Any] = {"settings": asdict(settings), "cores": os.cpu_count(), "small": {}}
    with tempfile.TemporaryDirectory(dir=data, prefix="transactions-") as work, ExitStack() as running:
        run = Generator(work)
        sides: list[Jangbu | Kafka] = [Jangbu("jangbu", os.path.join(work, "jangbu"), binary)]
        sides += [Kafka(name, os.path.join(work, name), *KAFKAS[name]) for name in settings.kafkas]
        for side in sides:
            running.callback(side.end)
            side.start()
        results["warm_up"] = {side.name: warm_up(run, side, settings)._asdict() for side in sides}
        for count in PRODUCERS:
            progress(f"small transactions, {count} producers")
            loads = {side.name: partial(run, "commit", side, "small", count, settings.duration_ms) for side in sides}
            results["small"][count] = compare(alternate(settings.rounds, loads), "jangbu", "per_s")
        # Last, because deleting its topics keeps the disk busy.
        results["stream"] = measure_stream(run, sides[0], settings)
    return {**results, "run_s": time.monotonic() - start}


def ratio(row: Mapping[str, Any]) -> str:
    if "ratio" not in row:
        return ""
    return f"{row['ratio']:.2f} ({min(row['ratios']):.2f} to {max(row['ratios']):.2f})"


def report(results: Mapping[str, Any]) -> Iterator[str]:
    plain, transactional = results["stream"]["idempotent"], results["stream"]["transactional"]
    yield f"| Idempotent | Commit every {COMMIT_MS} ms | Commits/s | Ratio |"
    yield "|--:|--:|--:|--:|"
    figures = "{mb_per_s:.0f} MB/s | {commits_per_s:.1f}".format(**transactional)
    yield f"| {plain['mb_per_s']:.0f} MB/s | {figures} | {ratio(plain)} |"
    yield "\n| Producers | Broker | Transactions/s | p50 | p99 | jangbu / broker |"
    yield "|--:|---|--:|--:|--:|--:|"
    for count, rows in results["small"].items():
        for name, row in rows.items():
            figures = "{per_s:,.0f} | {p50_ms:.1f} ms | {p99_ms:.1f} ms".format(**row)
            yield f"| {count} | {name} | {figures} | {ratio(row)} |"
    yield f"\nMedians of {results['settings']['rounds']} rounds on {results['cores']} cores, in {results['run_s']:.0f} s"
    if unsteady := [name for name, outcome in results["warm_up"].items() if outcome["unsteady"]]:
        yield f"Not steady at the end of the warm-up: {', '.join(unsteady)}"


def main() -> None:
    options = arguments(__doc__)
    results = or_exit(lambda: measure(options.jangbu, options.data, SMOKE if options.smoke else Settings()))
    print(json.dumps(results) if options.json else "\n".join(report(results)))
    if options.smoke:
        print("ok the transaction benchmark runs")


if __name__ == "__main__":
    main()
