#!/usr/bin/env python3
"""Benchmark the HTTP API with default settings, in under five minutes.

Measures batched HTTP produce relative to the Kafka port, a filter relative to `kcat | jq`, and the list requests on
three nodes with many topics and groups. Progress goes to stderr. See README.md.
"""

import http.client
import json
import os
import random
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any
from urllib.parse import urlencode

import http_load
import schema_load as load
from command_line import arguments, or_exit, progress
from schema_bench import Figures, connect, medians, new_node, status, timed, wait_until
from schema_load import Failed
from schema_records import STATUSES, order
from sides import JangbuWithHttp as Node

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


def get(node: Node, path: str) -> Any:
    with connect(node) as connection:
        connection.request("GET", f"/api/v1{path}")
        response = connection.getresponse()
        content = response.read()
    if response.status != 200:
        raise Failed(f"GET {path}: status {response.status}, {content[:300]!r}")
    return json.loads(content)


def create_topic(node: Node, topic: str) -> None:
    def has_leaders() -> bool:
        return all(each["end_offset"] is not None for each in get(node, f"/topics/{topic}/partitions")["items"])

    load.create_topic(node.port, topic, PARTITIONS, {})
    wait_until(node, f"{topic} had leaders", has_leaders)


def compare(what: str, sides: dict[str, Callable[[], Figures]], settings: Settings) -> dict[str, Any]:
    """Runs two sides in alternating order after a warm-up. The ratio is the first side's rate over the second's."""
    first, second = sides
    os.sync()
    progress(f"{what}: warm-up")
    for run in sides.values():
        run()
    rounds, ratios = [], []
    for number in range(settings.rounds):
        rounds.append({side: sides[side]() for side in sorted(sides, reverse=number % 2 == 0)})
        ratios.append(rounds[-1][first]["per_s"] / rounds[-1][second]["per_s"])
        progress(f"{what}: round {number + 1} of {settings.rounds}, ratio {ratios[-1]:.2f}")
    figures = {side: medians([each[side] for each in rounds]) for side in sides}
    return {"ratio": statistics.median(ratios), "ratios": ratios, **figures}


def measure_produce(node: Node, values: list[list[bytes]], format: str, settings: Settings) -> dict[str, Any]:
    batches = [load.batch(each) for each in values]
    kafka = [[load.produce_request("kafka", number, each) for each in batches] for number in range(PARTITIONS)]
    posts = [[http_load.post("http", number, format, each) for each in values] for number in range(PARTITIONS)]
    loads: dict[str, tuple[int, list[list[bytes]], Callable[[socket.socket], None]]] = {
        "http": (node.http_port, posts, http_load.read_http),
        "kafka": (node.port, kafka, partial(http_load.read_kafka, "kafka")),
    }

    def one_pass(topic: str) -> Figures:
        before = get(node, f"/topics/{topic}")["records"]
        counts = []

        def run() -> int:
            counts.append(settings.batch_records * http_load.repeat_for(settings.seconds, *loads[topic]))
            return counts[0]

        figures = timed(node, run)
        if (stored := get(node, f"/topics/{topic}")["records"] - before) != counts[0]:
            raise Failed(f"{topic} acknowledged {counts[0]} records and stored {stored}")
        return figures

    for topic in loads:
        create_topic(node, topic)
    return compare(f"produce {format}", {topic: partial(one_pass, topic) for topic in loads}, settings)


def measure_filter(node: Node, values: list[list[bytes]], settings: Settings) -> dict[str, Any]:
    create_topic(node, "orders")
    batches, expected = [load.batch(each) for each in values], 0
    for number in range(settings.filter_batches):
        if code := load.produce_once(node.port, "orders", number % PARTITIONS, batches[number % len(batches)]):
            raise Failed(f"cannot produce: error code {code}")
        orders = map(json.loads, values[number % len(batches)])
        expected += sum(o["status"] == STATUSES[0] and o["customer"]["email"].endswith("7@example.com") for o in orders)

    def search() -> int:
        with connect(node) as connection:
            connection.request("GET", f"/api/v1/topics/orders/search?{urlencode({'where': CEL, 'from': 'earliest'})}")
            lines = connection.getresponse().read().splitlines()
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
            raise Failed(f"{find.__name__} found {found} records, expected {expected}")
        return settings.filter_batches * settings.batch_records

    sides = {"http": search, "kafka": kcat_and_jq}
    return compare("filter", {key: partial(timed, node, partial(scan, find)) for key, find in sides.items()}, settings)


@contextmanager
def new_cluster(binary: str, data: str | None) -> Iterator[list[Node]]:
    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="jangbu-bench-http-", dir=data))
        nodes = [Node(f"jangbu-{number}", f"{directory}/{number}", binary) for number in (1, 2, 3)]
        ports = http_load.unused_ports(3, {port for node in nodes for port in (node.port, node.http_port)})
        peers = ",".join(f"{number}@127.0.0.1:{port}" for number, port in enumerate(ports, 1))
        for number, node in enumerate(nodes, 1):
            node.extra += ["--node", str(number), "--cluster", peers]
            stack.callback(node.end)
        with ThreadPoolExecutor() as pool:
            list(pool.map(Node.start, nodes))
        for node in nodes:
            wait_until(node, "it was ready", partial(is_ready, node))
        yield nodes


def is_ready(node: Node) -> bool:
    return status(node, "/readyz") == 200


def measure_lists(nodes: list[Node], settings: Settings) -> dict[str, Figures]:
    topics = [f"topic-{number}" for number in range(settings.topics)]
    for first in range(0, len(topics), 100):
        progress(f"creating topic {first + 1:,} of {len(topics):,}")
        http_load.create_topics(nodes[0].port, topics[first : first + 100], PARTITIONS_PER_TOPIC)
    progress(f"creating {settings.groups:,} groups")

    def commit(number: int) -> None:
        group, topic = f"group-{number}", topics[number % len(topics)]
        committed = partial(http_load.commit, nodes[0].port, group, topic, PARTITIONS_PER_TOPIC)
        wait_until(nodes[0], f"{group} committed", committed)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(commit, range(settings.groups)))
    for path, count in (("/topics", settings.topics), ("/groups", settings.groups)):
        if (total := get(nodes[0], path)["total"]) != count:
            raise Failed(f"{path} lists {total} items, expected {count}")

    def milliseconds(node: Node, path: str) -> float:
        began = time.monotonic()
        if warnings := get(node, path).get("warnings"):
            raise Failed(f"GET {path} is partial: {warnings}")
        return 1000 * (time.monotonic() - began)

    wait_until(nodes[0], "all partitions had leaders", lambda: not get(nodes[0], "/topics?sort=records")["warnings"])
    progress("list requests")
    samples = {path: [milliseconds(node, path) for node in nodes * settings.rounds] for path in LISTS}
    return {path: {"median_ms": statistics.median(each), "max_ms": max(each)} for path, each in samples.items()}


def measure(binary: str, data: str | None, settings: Settings) -> dict[str, Any]:
    began, rng, rates = time.monotonic(), random.Random(1), {}
    encode = partial(json.dumps, separators=(",", ":"), ensure_ascii=False)
    values = [[encode(order(rng)).encode() for _ in range(settings.batch_records)] for _ in range(settings.batches)]
    for format in ("json", "binary"):
        with new_node(binary, data) as node:
            rates[f"Produce, {format}, against the Kafka port"] = measure_produce(node, values, format, settings)
    with new_node(binary, data) as node:
        rates["Filter, against kcat and jq"] = measure_filter(node, values, settings)
    with new_cluster(binary, data) as nodes:
        lists = measure_lists(nodes, settings)
    run = {"settings": vars(settings), "cores": os.cpu_count(), "run_s": time.monotonic() - began}
    record_bytes = statistics.fmean(len(value) for each in values for value in each)
    return {**run, "record_bytes": record_bytes, "rates": rates, "lists": lists}


def report(results: dict[str, Any]) -> Iterator[str]:
    yield f"| Records of {results['record_bytes']:.0f} B | HTTP API | Baseline | Ratio (range) | Node cores |"
    yield "|---|--:|--:|--:|--:|"
    for title, row in results["rates"].items():
        sides = row["http"], row["kafka"]
        cells = [title, *(f"{side['per_s']:,.0f}/s" for side in sides)]
        cells.append(f"{row['ratio']:.2f} ({min(row['ratios']):.2f} to {max(row['ratios']):.2f})")
        cells.append(" / ".join(f"{side['node_cores']:.2f}" for side in sides))
        yield f"| {' | '.join(cells)} |"
    topics, groups, rounds = (results["settings"][key] for key in ("topics", "groups", "rounds"))
    yield f"\n| {topics:,} topics, {topics * PARTITIONS_PER_TOPIC:,} partitions, {groups:,} groups | Median | Slowest |"
    yield "|---|--:|--:|"
    for path, row in results["lists"].items():
        yield f"| `GET /api/v1{path}` | {row['median_ms']:.0f} ms | {row['max_ms']:.0f} ms |"
    yield f"\nMedians of {rounds} rounds on {results['cores']} cores, in {results['run_s']:.0f} s"


def main() -> None:
    options = arguments(__doc__)
    settings = SMOKE if options.smoke else Settings()
    results = or_exit(lambda: measure(options.jangbu, options.data, settings), Failed, http.client.HTTPException)
    print(json.dumps(results) if options.json else "\n".join(report(results)))
    if options.smoke:
        print("ok the HTTP benchmark runs")


if __name__ == "__main__":
    main()
