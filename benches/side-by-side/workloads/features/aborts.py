"""Check that a million aborted transactions leave a node's memory and checkpoints bounded.

Each transaction writes to two partitions. The node has 64 MiB of `--memory`, so that its caches are full early. The
check fails if memory exceeds its bound or grows in the second half, a checkpoint is large, or read_committed returns a
record.
"""

import argparse
import json
import os
import subprocess
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass

from brokers.jangbu import Jangbu
from brokers.launch import running
from generators import programs
from host.tools import progress
from reports.stats import Row

TOPIC, PARTITIONS, PRODUCERS = "aborted", 2, 64
STEPS = 20
MEMORY_MIB = 64
BOUND_MB = (100 + 1.5 * MEMORY_MIB) * 2**20 / 1e6
# An index in memory would take 32 bytes per transaction and partition: 32 MB between the second and the last quarter.
GROWTH_MB_MAX = 16
# The state of each producer, and no more.
CHECKPOINT_BYTES_MAX = 1024 * PRODUCERS


@dataclass
class Results:
    transactions: int
    per_s: float
    rss_mb: list[float]
    peak_mb: float
    growth_mb: float
    checkpoint_bytes: int
    restart_s: float
    rss_after_restart_mb: float
    visible_records: int


def largest_checkpoint(node: Jangbu) -> int:
    command = [node.binary, "inspect", "partitions", os.path.join(node.directory, "data"), "--json"]
    rows = map(json.loads, subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines())
    return max(int(row["checkpoint_bytes"]) for row in rows if row["name"].startswith(TOPIC))


def abort_many(binary: str, work: str, count: int, steps: int) -> Results:
    run = programs.go("transactions", work)
    with running(Jangbu("jangbu", f"{work}/jangbu", binary, "--memory", f"{MEMORY_MIB}MiB")) as node:
        run("create", node, TOPIC, PARTITIONS)
        start, rss = time.monotonic(), []
        for step in range(1, steps + 1):
            run("abort", node, TOPIC, PRODUCERS, count // steps)
            rss.append(node.rss_mb())
            progress(f"{count * step // steps:,} aborted, RSS {rss[-1]:.0f} MB")
        per_s, peak_mb = count / (time.monotonic() - start), node.rss_mb("VmHWM")
        node.stop()
        checkpoint, start = largest_checkpoint(node), time.monotonic()
        node.start()
        restart_s, restarted_mb = time.monotonic() - start, node.rss_mb()
        visible = int(run("visible", node, TOPIC, PARTITIONS)["records"])
    # Memtables fill and empty, so compare the peaks.
    growth = max(rss[steps * 3 // 4 :]) - max(rss[: steps // 2])
    return Results(count, per_s, rss, peak_mb, growth, checkpoint, restart_s, restarted_mb, visible)


def problems(results: Results, checks_memory: bool) -> Iterator[str]:
    if checks_memory and results.peak_mb > BOUND_MB:
        yield f"RSS peaked at {results.peak_mb:.0f} MB, above the bound of {BOUND_MB:.0f} MB"
    if checks_memory and results.growth_mb > GROWTH_MB_MAX:
        yield f"RSS grew by {results.growth_mb:.0f} MB in the second half"
    if not 0 < results.checkpoint_bytes <= CHECKPOINT_BYTES_MAX:
        yield f"the largest checkpoint has {results.checkpoint_bytes:,} bytes"
    if results.visible_records:
        yield f"read_committed returned {results.visible_records:,} aborted records"


def measure(options: argparse.Namespace, work: str) -> Row:
    count, steps = (1000, 2) if options.smoke else (1_000_000, STEPS)
    results = abort_many(options.jangbu, work, count, steps)
    return {**asdict(results), "problems": "; ".join(problems(results, checks_memory=not options.smoke))}


def report(results: Row) -> Iterator[str]:
    yield (
        "{transactions:,} aborted at {per_s:,.0f}/s; RSS {last_mb:.0f} MB ({growth_mb:+.0f} MB in the second half, "
        "peak {peak_mb:.0f} MB); checkpoint {checkpoint_bytes:,} bytes; "
        "restart in {restart_s:.1f} s with {rss_after_restart_mb:.0f} MB"
    ).format(**results, last_mb=results["rss_mb"][-1])
    found = results["problems"]
    yield f"FAIL aborted transactions: {found}" if found else "ok aborted transactions stay hidden and bounded"
