"""Benchmark the HTTP API without compression at rest, in under five minutes.

Measures batched HTTP produce relative to the Kafka port, a filter relative to `kcat | jq`, and the list requests on
three nodes with many topics and groups.
"""

import argparse
import json
import random
import socket
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import Any
from urllib.parse import urlencode

from brokers.cluster import ClusterSide
from brokers.jangbu import UNCOMPRESSED, Jangbu
from brokers.launch import running
from generators import http_load, kafka_load
from generators.payloads.orders import STATUSES, order
from generators.sockets import repeat_for
from host.tools import progress
from method.rounds import about_run, compare_rates, timed
from reports.markdown import footer, markdown, ratio_cell
from reports.stats import Row, Sample

PARTITIONS = 4
PARTITIONS_PER_TOPIC = 5
CEL = f'value.status == "{STATUSES[0]}" && value.customer.email.endsWith("7@example.com")'
JQ = f'select(.status == "{STATUSES[0]}" and (.customer.email | endswith("7@example.com")))'
LISTS = (
    "/cluster",
    "/cluster/health",
    "/cluster/metrics",
    "/brokers",
    "/reassignments",
    "/topics",
    "/topics?sort=size&order=desc",
    "/topics/topic-0/partitions",
    "/groups",
    "/groups?sort=lag&order=desc",
    "/groups/group-0",
    "/transactions",
)


@dataclass(frozen=True)
class Settings:
    seconds: float = 1.5
    rounds: int = 6
    batches: int = 8
    batch_records: int = 1000
    filter_batches: int = 200
    topics: int = 2000
    groups: int = 1000


SMOKE = Settings(seconds=0.1, rounds=2, batches=2, batch_records=100, filter_batches=8, topics=6, groups=4)


def get(node: Jangbu, path: str) -> Any:
    return json.loads(node.get(f"/api/v1{path}"))


def create_topic(node: Jangbu, topic: str) -> None:
    def has_leaders() -> bool:
        return all(each["end_offset"] is not None for each in get(node, f"/topics/{topic}/partitions")["items"])

    kafka_load.create_topics(node.port, [topic], PARTITIONS, 1, UNCOMPRESSED)
    node.wait_until(f"{topic} had leaders", has_leaders)


def measure_produce(node: Jangbu, values: list[list[bytes]], format: str, settings: Settings) -> dict[str, Any]:
    batches = [kafka_load.batch(each) for each in values]
    kafka = [[kafka_load.produce_request("kafka", {number: each}) for each in batches] for number in range(PARTITIONS)]
    posts = [[http_load.post("http", number, format, each) for each in values] for number in range(PARTITIONS)]
    loads: dict[str, tuple[int, list[list[bytes]], Callable[[socket.socket], None]]] = {
        "http": (node.http_port, posts, http_load.read_http),
        "kafka": (node.port, kafka, partial(kafka_load.read_kafka, "kafka")),
    }

    def one_pass(topic: str) -> Sample:
        before = get(node, f"/topics/{topic}")["records"]
        counts = []

        def run() -> int:
            counts.append(settings.batch_records * repeat_for(settings.seconds, *loads[topic]))
            return counts[0]

        figures = timed(node, run)
        if (stored := get(node, f"/topics/{topic}")["records"] - before) != counts[0]:
            raise RuntimeError(f"{topic} acknowledged {counts[0]} records and stored {stored}")
        return figures

    for topic in loads:
        create_topic(node, topic)
    passes = {topic: partial(one_pass, topic) for topic in loads}
    return compare_rates(f"produce {format}", settings.rounds, passes)


def measure_filter(node: Jangbu, values: list[list[bytes]], settings: Settings) -> dict[str, Any]:
    create_topic(node, "orders")
    batches, expected = [kafka_load.batch(each) for each in values], 0
    for number in range(settings.filter_batches):
        if code := kafka_load.produce_once(node.port, "orders", number % PARTITIONS, batches[number % len(batches)]):
            raise RuntimeError(f"cannot produce: error code {code}")
        orders = map(json.loads, values[number % len(batches)])
        expected += sum(o["status"] == STATUSES[0] and o["customer"]["email"].endswith("7@example.com") for o in orders)

    def search() -> int:
        lines = node.get(f"/api/v1/topics/orders/search?{urlencode({'where': CEL, 'from': 'earliest'})}").splitlines()
        return sum(line.replace(b" ", b"") == b"event:record" for line in lines)

    def kcat_and_jq() -> int:
        # With the default wait, kcat would idle for half a second before it sees the end of a partition.
        kcat = ["kcat", "-C", "-q", "-e", "-b", str(node.address), "-t", "orders", "-X", "fetch.wait.max.ms=10"]
        # It would also pause for a second whenever its queue is full.
        kcat += ["-X", "queued.min.messages=10000000", "-X", "queued.max.messages.kbytes=1048576"]
        with subprocess.Popen(kcat, stdout=subprocess.PIPE) as source:
            jq = subprocess.run(["jq", "-c", JQ], stdin=source.stdout, stdout=subprocess.PIPE, check=True, timeout=60)
        return jq.stdout.count(b"\n")

    def scan(find: Callable[[], int]) -> int:
        if (found := find()) != expected or not found:
            raise RuntimeError(f"{find.__name__} found {found} records, expected {expected}")
        return settings.filter_batches * settings.batch_records

    sides = {"http": search, "kafka": kcat_and_jq}
    passes = {key: partial(timed, node, partial(scan, find)) for key, find in sides.items()}
    return compare_rates("filter", settings.rounds, passes)


def measure_lists(nodes: list[Jangbu], settings: Settings) -> dict[str, Sample]:
    topics = [f"topic-{number}" for number in range(settings.topics)]
    for first in range(0, len(topics), 100):
        progress(f"creating topic {first + 1:,} of {len(topics):,}")
        kafka_load.create_topics(nodes[0].port, topics[first : first + 100], PARTITIONS_PER_TOPIC, 3, {})
    progress(f"creating {settings.groups:,} groups")

    def commit(number: int) -> None:
        group, topic = f"group-{number}", topics[number % len(topics)]
        committed = partial(kafka_load.commit, nodes[0].port, group, topic, PARTITIONS_PER_TOPIC)
        nodes[0].wait_until(f"{group} committed", committed)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(commit, range(settings.groups)))

    def lists_all(node: Jangbu, path: str, count: int) -> bool:
        page = get(node, path)
        return page["total"] == count and not page.get("warnings")

    for node in nodes:
        for path, count in (("/topics?sort=records", settings.topics), ("/groups", settings.groups)):
            node.wait_until(f"{path} listed {count} items without warnings", partial(lists_all, node, path, count))

    def milliseconds(node: Jangbu, path: str) -> float:
        began = time.monotonic()
        if warnings := get(node, path).get("warnings"):
            raise RuntimeError(f"GET {path} is partial: {warnings}")
        return 1000 * (time.monotonic() - began)

    progress("list requests")
    samples = {path: [milliseconds(node, path) for node in nodes * settings.rounds] for path in LISTS}
    return {path: {"median_ms": statistics.median(each), "max_ms": max(each)} for path, each in samples.items()}


def measure(options: argparse.Namespace, work: str) -> Row:
    settings = SMOKE if options.smoke else Settings()
    began, rng, rates = time.monotonic(), random.Random(1), {}
    encode = partial(json.dumps, separators=(",", ":"), ensure_ascii=False)
    values = [[encode(order(rng)).encode() for _ in range(settings.batch_records)] for _ in range(settings.batches)]
    for format in ("json", "binary"):
        with running(Jangbu("jangbu", f"{work}/jangbu", options.jangbu)) as node:
            rates[f"Produce, {format}, against the Kafka port"] = measure_produce(node, values, format, settings)
    with running(Jangbu("jangbu", f"{work}/jangbu", options.jangbu)) as node:
        rates["Filter, against kcat and jq"] = measure_filter(node, values, settings)
    with running(ClusterSide(Jangbu, "jangbu", f"{work}/cluster", options.jangbu)) as cluster:
        lists = measure_lists(cluster.nodes, settings)
    record_bytes = statistics.fmean(len(value) for each in values for value in each)
    return {**about_run(settings, began), "record_bytes": record_bytes, "rates": rates, "lists": lists}


def report(results: dict[str, Any]) -> Iterator[str]:
    rows = []
    for title, row in results["rates"].items():
        sides = row["http"], row["kafka"]
        cells = [title, *(f"{side['per_s']:,.0f}/s" for side in sides)]
        cells.append(ratio_cell(row))
        cells.append(" / ".join(f"{side['node_cores']:.2f}" for side in sides))
        rows.append(cells)
    columns = ["HTTP API", "Baseline", "Ratio (range)", "Node cores"]
    yield markdown([f"Records of {results['record_bytes']:.0f} B"], columns, rows)
    topics, groups = (results["settings"][key] for key in ("topics", "groups"))
    title = f"{topics:,} topics, {topics * PARTITIONS_PER_TOPIC:,} partitions, {groups:,} groups"
    rows = [
        [f"`GET /api/v1{path}`", f"{row['median_ms']:.0f} ms", f"{row['max_ms']:.0f} ms"]
        for path, row in results["lists"].items()
    ]
    yield markdown([title], ["Median", "Slowest"], rows)
    yield footer(results)
