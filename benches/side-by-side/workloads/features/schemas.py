#!/usr/bin/env python3
"""Benchmark schema enforcement and the schema registry on one node with default settings, in under four minutes.

Measures produce throughput with enforcement relative to the same requests without it, schema lookups by id, and the
start time and memory that many subjects add. Progress goes to stderr. See README.md.
"""

import http.client
import itertools
import json
import os
import random
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any

import schema_load as load
from command_line import arguments, or_exit, progress
from schema_load import Failed
from schema_records import FORMATS, order
from sides import JangbuWithHttp as Node

PARTITIONS = 4
HTTP_CONNECTIONS = 16
INVALID_RECORD = 87
CHECK_ID = {"confluent.value.schema.validation": "true"}
CHECK_PAYLOAD = {**CHECK_ID, "jangbu.value.payload.validation": "true"}
# The format of the records and the configs of the enforcing topic.
WORKLOADS = {
    "id check": ("AVRO", CHECK_ID),
    "Avro validation": ("AVRO", CHECK_PAYLOAD),
    "Protobuf validation": ("PROTOBUF", CHECK_PAYLOAD),
    "JSON validation": ("JSON", CHECK_PAYLOAD),
    "XML validation": ("XML", CHECK_PAYLOAD),
}

Figures = dict[str, float]


@dataclass(frozen=True)
class Settings:
    seconds: float = 1.5
    rounds: int = 6
    subjects: int = 10_000
    batches: int = 8
    batch_records: int = 1000


SMOKE = Settings(seconds=0.1, rounds=2, subjects=100, batches=2, batch_records=100)


def medians(samples: Sequence[Figures]) -> Figures:
    return {key: statistics.median(sample[key] for sample in samples) for key in samples[0]}


def wait_until(node: Node, what: str, condition: Callable[[], bool]) -> None:
    end = time.monotonic() + load.TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > end or node.ended():
            raise Failed(f"the node exited or timed out before {what}")
        time.sleep(0.002)


def connect(node: Node) -> closing[http.client.HTTPConnection]:
    return closing(http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=load.TIMEOUT_SECONDS))


def status(node: Node, path: str) -> int:
    """The HTTP status of a GET request, or 0 without a response."""
    try:
        with connect(node) as connection:
            connection.request("GET", path)
            return connection.getresponse().status
    except OSError:
        return 0


def start(node: Node) -> None:
    node.start()
    wait_until(node, "it was ready", lambda: status(node, "/readyz") == 200)


@contextmanager
def new_node(binary: str, data: str | None) -> Iterator[Node]:
    with tempfile.TemporaryDirectory(prefix="jangbu-bench-schemas-", dir=data) as directory:
        node = Node("jangbu", directory, binary)
        try:
            start(node)
            yield node
        except (Failed, OSError, RuntimeError):
            with open(os.path.join(directory, "server.log"), errors="replace") as log:
                progress("".join(log.readlines()[-10:]))
            raise
        finally:
            node.end()


def register(connection: http.client.HTTPConnection, subject: str, format: str, name: str) -> int:
    body = json.dumps({"schemaType": format, "schema": FORMATS[format].schema(name)}).encode()
    headers = {"Content-Type": "application/vnd.schemaregistry.v1+json"}
    connection.request("POST", f"/registry/subjects/{subject}/versions", body, headers)
    response = connection.getresponse()
    content = response.read()
    if response.status != 200:
        raise Failed(f"cannot register {subject}: status {response.status}, {content[:300]!r}")
    return int(json.loads(content)["id"])


def timed(node: Node, run: Callable[[], int]) -> Figures:
    """Measures a load that returns its number of operations."""
    began, node_cpu, client_cpu = time.monotonic(), node.cpu(), time.process_time()
    count = run()
    seconds = time.monotonic() - began
    return {
        "per_s": count / seconds,
        "node_cores": (node.cpu() - node_cpu) / seconds,
        "client_cores": (time.process_time() - client_cpu) / seconds,
    }


def prepare_topics(node: Node, workload: str, settings: Settings) -> list[list[bytes]]:
    """Creates the topics `plain` and `enforced`, checks that they differ, and returns the values of each batch."""
    format, configs = WORKLOADS[workload]
    with connect(node) as connection:
        prefix = b"\0" + register(connection, "enforced-value", format, "Order").to_bytes(4)
    rng, encode = random.Random(1), FORMATS[format].encode
    values = [[prefix + encode(order(rng)) for _ in range(settings.batch_records)] for _ in range(settings.batches)]
    good = values[0][0]
    bad = b"\0\x7f" + good[2:] if configs == CHECK_ID else good[:-1]

    def accepts(topic: str, partition: int) -> bool:
        code = load.produce_once(node.port, topic, partition, load.batch([good]))
        if code == INVALID_RECORD:
            raise Failed(f"{workload}: a valid record was refused")
        return code == 0

    for topic, own_configs, expected in (("plain", {}, 0), ("enforced", configs, INVALID_RECORD)):
        load.create_topic(node.port, topic, PARTITIONS, own_configs)
        for partition in range(PARTITIONS):
            wait_until(node, f"{topic} accepted a record", partial(accepts, topic, partition))
        if (code := load.produce_once(node.port, topic, 0, load.batch([good, bad]))) != expected:
            raise Failed(f"{workload}: an invalid record in {topic} got error code {code}, expected {expected}")
    return values


def measure_produce(node: Node, workload: str, settings: Settings) -> dict[str, Any]:
    values = prepare_topics(node, workload, settings)
    record_bytes = statistics.fmean(len(value) for each in values for value in each)
    batches = [load.batch(each) for each in values]
    requests = {
        topic: [[load.produce_request(topic, partition, each) for each in batches] for partition in range(PARTITIONS)]
        for topic in ("plain", "enforced")
    }

    def one_pass(topic: str) -> Figures:
        def run() -> int:
            return settings.batch_records * load.produce_for(settings.seconds, node.port, topic, requests[topic])

        figures = timed(node, run)
        return {**figures, "mb_per_s": figures["per_s"] * record_bytes / 1e6}

    # An earlier workload's writeback must not slow the first side.
    os.sync()
    progress(f"{workload}: warm-up")
    for topic in requests:
        one_pass(topic)
    rounds, ratios = [], []
    for number in range(settings.rounds):
        rounds.append({topic: one_pass(topic) for topic in sorted(requests, reverse=number % 2 == 0)})
        ratios.append(rounds[-1]["enforced"]["per_s"] / rounds[-1]["plain"]["per_s"])
        progress(f"{workload}: round {number + 1} of {settings.rounds}, ratio {ratios[-1]:.2f}")
    sides = {topic: medians([each[topic] for each in rounds]) for topic in requests}
    return {"record_bytes": record_bytes, "ratio": statistics.median(ratios), "ratios": ratios, **sides}


def register_subjects(node: Node, count: int) -> list[int]:
    """Registers a different schema in each subject, with the formats in turn, and returns the ids."""
    formats = list(FORMATS)

    def share(first: int) -> list[int]:
        ids = []
        with connect(node) as connection:
            for number in range(first, count, HTTP_CONNECTIONS):
                ids.append(register(connection, f"subject-{number}", formats[number % len(formats)], f"Order{number}"))
                if number % 2000 == 0:
                    progress(f"registering subject {number + 1:,} of {count:,}")
        return ids

    with ThreadPoolExecutor(HTTP_CONNECTIONS) as pool:
        ids = [each for part in pool.map(share, range(HTTP_CONNECTIONS)) for each in part]
    if len(set(ids)) != count:
        raise Failed(f"{count} different schemas got {len(set(ids))} ids")
    return ids


def measure_lookups(node: Node, requests: Sequence[bytes], settings: Settings) -> Figures:
    def run() -> int:
        end = time.monotonic() + settings.seconds
        until_end = itertools.takewhile(lambda _: time.monotonic() < end, endless)
        return load.get_all(node.http_port, HTTP_CONNECTIONS, until_end)

    progress("schema by id")
    endless = itertools.cycle(requests)
    run()
    return medians([timed(node, run) for _ in range(settings.rounds)])


def measure_start(node: Node, probe: str, expected: int, requests: Sequence[bytes]) -> Figures:
    """Starts a stopped node, waits until its registry responds, reads every schema, and stops it."""
    began = time.monotonic()
    start(node)
    wait_until(node, "the registry responded", lambda: status(node, probe) == expected)
    figures = {"start_s": time.monotonic() - began, "rss_mb": node.rss_mb()}
    load.get_all(node.http_port, HTTP_CONNECTIONS, iter(requests))
    figures["rss_after_reads_mb"] = node.rss_mb()
    node.stop()
    return figures


def measure_registry(full: Node, empty: Node, settings: Settings) -> dict[str, Any]:
    began = time.monotonic()
    ids = register_subjects(full, settings.subjects)
    registration = {"per_s": len(ids) / (time.monotonic() - began), "extra_rss_mb": full.rss_mb() - empty.rss_mb()}
    random.Random(1).shuffle(ids)
    requests = [load.get_request(f"/registry/schemas/ids/{each}") for each in ids]
    lookups = measure_lookups(full, requests, settings)
    full.stop()
    empty.stop()
    probe = f"/registry/subjects/subject-{settings.subjects - 1}/versions/latest"
    sides = {
        "empty": partial(measure_start, empty, probe, 404, []),
        "full": partial(measure_start, full, probe, 200, requests),
    }
    rounds = []
    # The first round is the warm-up.
    for number in range(settings.rounds + 1):
        progress(f"restarts: round {number} of {settings.rounds}" if number else "restarts: warm-up")
        rounds.append({side: sides[side]() for side in sorted(sides, reverse=number % 2 == 0)})
    starts = {side: medians([each[side] for each in rounds[1:]]) for side in sides}
    starts["extra"] = {key: value - starts["empty"][key] for key, value in starts["full"].items()}
    return {"registration": registration, "schema_by_id": lookups, "restart": starts}


def measure(binary: str, data: str | None, settings: Settings) -> dict[str, Any]:
    began, produce = time.monotonic(), {}
    for workload in WORKLOADS:
        with new_node(binary, data) as node:
            produce[workload] = measure_produce(node, workload, settings)
    with new_node(binary, data) as full, new_node(binary, data) as empty:
        registry = measure_registry(full, empty, settings)
    run = {"settings": vars(settings), "cores": os.cpu_count(), "run_s": time.monotonic() - began}
    return {**run, "produce": produce, **registry}


def report(results: dict[str, Any]) -> Iterator[str]:
    yield "| Produce | Record | Not enforced | Enforced | Ratio (range) | Node cores | Client cores |"
    yield "|---|--:|--:|--:|--:|--:|--:|"
    for workload, row in results["produce"].items():
        sides = row["plain"], row["enforced"]
        cells = [workload, f"{row['record_bytes']:.0f} B", *(f"{side['mb_per_s']:.0f} MB/s" for side in sides)]
        cells.append(f"{row['ratio']:.2f} ({min(row['ratios']):.2f} to {max(row['ratios']):.2f})")
        cells += [" / ".join(f"{side[key]:.2f}" for side in sides) for key in ("node_cores", "client_cores")]
        yield f"| {' | '.join(cells)} |"
    yield f"\n| Restart | No subjects | {results['settings']['subjects']:,} subjects | Added |"
    yield "|---|--:|--:|--:|"
    for title, key, unit in (
        ("Time until the registry responds", "start_s", "{:.2f} s"),
        ("RSS then", "rss_mb", "{:.0f} MB"),
        ("RSS after reading every schema", "rss_after_reads_mb", "{:.0f} MB"),
    ):
        yield f"| {title} | {' | '.join(unit.format(side[key]) for side in results['restart'].values())} |"
    yield (
        "\nSchema by id: {per_s:,.0f} requests/s; the node used {node_cores:.2f} cores and the client {client_cores:.2f}"
    ).format(**results["schema_by_id"])
    yield "Registration: {per_s:,.0f} subjects/s, adding {extra_rss_mb:.0f} MB of RSS".format(**results["registration"])
    yield f"Medians of {results['settings']['rounds']} rounds on {results['cores']} cores, in {results['run_s']:.0f} s"


def main() -> None:
    options = arguments(__doc__)
    settings = SMOKE if options.smoke else Settings()
    results = or_exit(lambda: measure(options.jangbu, options.data, settings), Failed, http.client.HTTPException)
    print(json.dumps(results) if options.json else "\n".join(report(results)))
    if options.smoke:
        print("ok the schema benchmark runs")


if __name__ == "__main__":
    main()
