"""Benchmark backup, restore and tiered storage on one node and a SeaweedFS server.

load     p99 of produce and of transactions at half of the peak rate, with a point every 5 s to a directory and without
load-s3  the same with SeaweedFS
read     a remote scan and a restore against parallel downloads, also with 30 ms added to each request
trickle  PUTs per day when every partition gets a record between two points
scale    memory and start time with ten times the remote data
"""

import argparse
import importlib
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from brokers.jangbu import Jangbu
from brokers.launch import running
from generators import programs
from host.tools import progress
from method.rounds import Loads, alternate
from reports.markdown import markdown
from reports.stats import Row, Sample, digits, medians

PARTS = ("load", "load-s3", "read", "trickle", "scale")
STORES = {"load": "directory", "load-s3": "S3"}
RECORD_BYTES, BATCH_BYTES, PARTITIONS, DOWNLOADS, INTERVAL_S = 10_000, 1_000_000, 4, 8, 5
POINTS_PER_DAY, PUTS_PER_DAY_MAX = 2880, 30_000
PUTS = r'jangbu_object_store_requests_total\{operation="put"\}'
GETS = PUTS.replace("put", "get")
COMPARED = (("Remote scan", "Download"), ("Restore", "Download"), ("Restore", "Download to disk"))
TIERED = ("config=remote.storage.enable=true", "config=local.retention.ms=1", "config=segment.ms=1000")


def row(what: str, value: float, baseline: float, against: str) -> Row:
    progress(f"{what}: {digits(value)}; {against}: {digits(baseline)}")
    return {"what": what, "value": value, "baseline": baseline, "ratio": value / baseline, "against": against}


class Bench:
    def __init__(self, options: argparse.Namespace, work: str, proxy: Any) -> None:
        self.options, self.work, self.proxy, self.client = options, work, proxy, programs.librdkafka(work)
        self.records = options.megabytes * 1_000_000 // RECORD_BYTES
        Path(work, "node.toml").write_text("retention_check_ms = 1000")

    def node(self, name: str, interval: str | None = "1d", url: str = "") -> Jangbu:
        node = Jangbu(name, f"{self.work}/{name}", self.options.jangbu, "--config", f"{self.work}/node.toml")
        if interval:
            node.flags += ["--object-store", url or self.proxy.url(name), "--backup-interval", interval]
        node.environment = self.proxy.environment()
        return node

    def command(self, *arguments: str) -> float:
        """Returns the seconds that it took."""
        began, command = time.monotonic(), [self.options.jangbu, *arguments]
        done = subprocess.run(command, env=self.proxy.environment(), capture_output=True, timeout=600, check=False)
        if done.returncode:
            raise RuntimeError(f"jangbu {arguments[0]} failed: {done.stderr.decode()}")
        return time.monotonic() - began

    def back_up(self, node: Jangbu) -> float:
        return self.command("backup", "now", "--brokers", node.address)

    def fill(self, node: Jangbu, records: int) -> Sample:
        return self.client("produce", node, "data", PARTITIONS, RECORD_BYTES, records, BATCH_BYTES)

    def offload(self, node: Jangbu, records: int) -> None:
        """Waits until none of the topic's `records` is local."""
        start = partial(importlib.import_module("local_start").local_start, node.address, "data")

        def is_remote() -> bool:
            self.back_up(node)
            time.sleep(0.5)
            return bool(sum(map(start, range(PARTITIONS))) == records)

        node.wait_until("its records were remote", is_remote)

    def load(self, store: str) -> Iterator[Row]:
        transactions, seconds = programs.go("transactions", self.work), self.options.seconds
        with running(self.node("peak", None)) as node:
            self.client("create", node, "data", PARTITIONS)
            rate = max(10, int(self.fill(node, self.records)["records_per_s"] / 2))

        def once(interval: str | None, url: str = "") -> Sample:
            with running(self.node("loaded", interval, url)) as node, ThreadPoolExecutor() as pool:
                self.client("create", node, "data", PARTITIONS)
                transactions("create", node, "small", 2)
                transactions("commit", node, "small", 1, 300)
                commits = pool.submit(transactions, "commit", node, "small", 1, int(1000 * seconds))
                produced = self.client("latency", node, "data", PARTITIONS, RECORD_BYTES, int(rate * seconds), rate)
                lag_s = self.back_up(node) if interval else 0
                return {"Produce": produced["p99_ms"], "Transaction": commits.result()["p99_ms"], "lag_s": lag_s}

        def to_directory() -> Sample:
            """Shows the node's own cost, where SeaweedFS cannot accept the rate."""
            with tempfile.TemporaryDirectory(dir=self.options.store_data or self.work) as folder:
                return once(f"{INTERVAL_S}s", Path(folder).resolve().as_uri())

        backed_up = to_directory if store == "directory" else partial(once, f"{INTERVAL_S}s")
        loads: Loads = {store: backed_up, "off": partial(once, None)}
        on, off = map(medians, alternate(self.options.rounds, loads).values())
        at = f"at {rate * RECORD_BYTES / 1e6:.0f} MB/s, {store}"
        yield row(f"Upload of the backlog after a run {at}, s", on["lag_s"], INTERVAL_S, "Backup interval")
        for name in ("Produce", "Transaction"):
            yield row(f"{name} p99 {at}, ms", on[name], off[name], "Without backup")

    def download(self, prefix: str, keeps: bool) -> Sample:
        """Discards the objects, or `keeps` them in synced files, as a restore must."""

        def get(key: str) -> int:
            size, buffer = 0, memoryview(bytearray(1 << 20))
            path = Path(folder, key.replace("/", "-")) if keeps else os.devnull
            with self.proxy.response("GET", key) as response, open(path, "wb", buffering=0) as file:
                while count := response.readinto(buffer):
                    size += file.write(buffer[:count])
                if keeps:
                    os.fsync(file)
            return size

        keys, began = [key for key in self.proxy.keys(prefix) if "/data/" in key], time.monotonic()
        with tempfile.TemporaryDirectory(dir=self.work) as folder, ThreadPoolExecutor(DOWNLOADS) as pool:
            return {"mb_per_s": sum(pool.map(get, keys)) / 1e6 / (time.monotonic() - began)}

    def restore(self, prefix: str) -> Sample:
        seconds = self.command("restore", "--from", self.proxy.url(prefix), "--data", f"{self.work}/restored")
        shutil.rmtree(f"{self.work}/restored")
        return {"mb_per_s": self.options.megabytes / seconds}

    def scan(self, node: Jangbu) -> Sample:
        node.restart()  # empties its cache
        read = self.client("traffic", node, "data", PARTITIONS, "producers=0", "consumers=1", f"pids={node.pid}")
        return {key: read[key] for key in ("mb_per_s", "client_cpu_s", "broker_cpu_s")} | {"gets": node.metric(GETS)}

    def read(self) -> Iterator[Row]:
        with running(self.node("plain")) as node:
            self.client("create", node, "data", PARTITIONS)
            self.fill(node, self.records)
            self.back_up(node)
        with running(self.node("tiered")) as node:
            self.client("create", node, "data", PARTITIONS, *TIERED)
            self.fill(node, self.records)
            self.offload(node, self.records)
            loads = {
                "Download": partial(self.download, "plain", keeps=False),
                "Remote scan": partial(self.scan, node),
                "Download to disk": partial(self.download, "plain", keeps=True),
                "Restore": partial(self.restore, "plain"),
            }
            for delay_ms in (0, 30):
                self.proxy.delay_s = delay_ms / 1000
                rates = {
                    name: medians(each)["mb_per_s"] for name, each in alternate(self.options.rounds, loads).items()
                }
                for name, against in COMPARED:
                    yield row(f"{name}, {delay_ms} ms added, MB/s", rates[name], rates[against], against)

    def trickle(self) -> Iterator[Row]:
        partitions, points = self.options.partitions, self.options.points
        with running(self.node("trickle")) as node:
            self.client("create", node, "data", partitions)
            self.back_up(node)
            before = node.metric(PUTS)
            for point in range(1, points + 1):
                self.client("produce", node, "data", partitions, 100, partitions, BATCH_BYTES)
                progress(f"  point {point}: {self.back_up(node):.1f} s, {node.metric(PUTS) - before:.0f} PUTs so far")
            puts = (node.metric(PUTS) - before) / points * POINTS_PER_DAY
        what = f"PUTs per day, extrapolated, plus a daily segment for each of {partitions:,} partitions"
        yield row(what, puts + partitions, PUTS_PER_DAY_MAX, "Budget")

    def scale(self) -> Iterator[Row]:
        def once(node: Jangbu) -> Sample:
            start_s = node.restart()
            self.back_up(node)  # loads the catalog
            return {"Start time, ms": 1000 * start_s, "Memory, MB": node.rss_mb()}

        with running(self.node("small")) as small, running(self.node("large")) as large:
            for node, records in ((small, self.records // 10), (large, self.records)):
                self.client("create", node, "data", PARTITIONS, *TIERED, "config=segment.bytes=1048576")
                self.fill(node, records)
                self.offload(node, records)
            loads = {node.name: partial(once, node) for node in (small, large)}
            less, more = map(medians, alternate(2 * self.options.rounds + 1, loads).values())
        for name in more:
            yield row(name, more[name], less[name], "A tenth of the remote data")


def measure(options: argparse.Namespace, work: str) -> Row:
    rows: list[Row] = []
    for part in options.parts:
        progress(part)
        with ExitStack() as stack:
            home = stack.enter_context(tempfile.TemporaryDirectory(dir=options.store_data or work))
            store = importlib.import_module("seaweed").running(Path(home, "seaweed"))
            # A real store takes no CPU from producers. This one inherits the priority of the thread that starts it.
            with ThreadPoolExecutor(1, initializer=os.nice, initargs=(19 if part in STORES else 0,)) as starter:
                proxy = starter.submit(stack.enter_context, store).result()
            bench = Bench(options, work, proxy)
            rows += bench.load(STORES[part]) if part in STORES else getattr(bench, part)()
    return {"rows": rows}


def report(results: Mapping[str, Any]) -> Iterator[str]:
    cells = [
        [r["what"], r["against"], digits(r["value"]), digits(r["baseline"]), f"{r['ratio']:.2f}"]
        for r in results["rows"]
    ]
    yield markdown(["Measurement", "Compared with"], ["Value", "Baseline", "Ratio"], cells)
