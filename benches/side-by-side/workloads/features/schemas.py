"""Benchmark schema enforcement and the schema registry on one node without compression at rest, in under four minutes.

Measures produce throughput with enforcement relative to the same requests without it, schema lookups by id, and the
start time and memory that many subjects add.
"""

import argparse
import http.client
import itertools
import json
import random
import statistics
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import Any

from brokers.jangbu import UNCOMPRESSED, Jangbu
from brokers.launch import running
from generators import http_load, kafka_load
from generators.payloads.orders import FORMATS, order
from generators.sockets import repeat_for
from host.tools import progress
from method.rounds import about_run, after_warm_up, compare_rates, timed
from reports.markdown import footer, markdown, ratio_cell
from reports.stats import Row, Sample, medians

PARTITIONS = 4
IN_FLIGHT = 3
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


@dataclass(frozen=True)
class Settings:
    seconds: float = 1.5
    rounds: int = 6
    subjects: int = 10_000
    batches: int = 8
    batch_records: int = 1000


SMOKE = Settings(seconds=0.1, rounds=2, subjects=100, batches=2, batch_records=100)


def register(connection: http.client.HTTPConnection, subject: str, format: str, name: str) -> int:
    body = json.dumps({"schemaType": format, "schema": FORMATS[format].schema(name)}).encode()
    headers = {"Content-Type": "application/vnd.schemaregistry.v1+json"}
    connection.request("POST", f"/registry/subjects/{subject}/versions", body, headers)
    response = connection.getresponse()
    content = response.read()
    if response.status != 200:
        raise RuntimeError(f"cannot register {subject}: status {response.status}, {content[:300]!r}")
    return int(json.loads(content)["id"])


def prepare_topics(node: Jangbu, workload: str, settings: Settings) -> list[list[bytes]]:
    """Creates the topics `plain` and `enforced`, checks that they differ, and returns the values of each batch."""
    format, configs = WORKLOADS[workload]
    with node.connect() as connection:
        prefix = b"\0" + register(connection, "enforced-value", format, "Order").to_bytes(4)
    rng, encode = random.Random(1), FORMATS[format].encode
    values = [[prefix + encode(order(rng)) for _ in range(settings.batch_records)] for _ in range(settings.batches)]
    good = values[0][0]
    bad = b"\0\x7f" + good[2:] if configs == CHECK_ID else good[:-1]

    def accepts(topic: str, partition: int) -> bool:
        code = kafka_load.produce_once(node.port, topic, partition, kafka_load.batch([good]))
        if code == INVALID_RECORD:
            raise RuntimeError(f"{workload}: a valid record was refused")
        return code == 0

    for topic, own_configs, expected in (("plain", {}, 0), ("enforced", configs, INVALID_RECORD)):
        kafka_load.create_topics(node.port, [topic], PARTITIONS, 1, UNCOMPRESSED | own_configs)
        for partition in range(PARTITIONS):
            node.wait_until(f"{topic} accepted a record", partial(accepts, topic, partition))
        if (code := kafka_load.produce_once(node.port, topic, 0, kafka_load.batch([good, bad]))) != expected:
            raise RuntimeError(f"{workload}: an invalid record in {topic} got error code {code}, expected {expected}")
    return values


def measure_produce(node: Jangbu, workload: str, settings: Settings) -> dict[str, Any]:
    values = prepare_topics(node, workload, settings)
    record_bytes = statistics.fmean(len(value) for each in values for value in each)
    batches = [kafka_load.batch(each) for each in values]
    requests = {
        topic: [
            [kafka_load.produce_request(topic, {partition: each}) for each in batches]
            for partition in range(PARTITIONS)
        ]
        for topic in ("enforced", "plain")
    }

    def one_pass(topic: str) -> Sample:
        def run() -> int:
            read = partial(kafka_load.read_kafka, topic)
            return settings.batch_records * repeat_for(settings.seconds, node.port, requests[topic], read, IN_FLIGHT)

        figures = timed(node, run)
        return {**figures, "mb_per_s": figures["per_s"] * record_bytes / 1e6}

    loads = {topic: partial(one_pass, topic) for topic in requests}
    return {"record_bytes": record_bytes, **compare_rates(workload, settings.rounds, loads)}


def register_subjects(node: Jangbu, count: int) -> list[int]:
    """Registers a different schema in each subject, with the formats in turn, and returns the ids."""
    formats = list(FORMATS)

    def share(first: int) -> list[int]:
        ids = []
        with node.connect() as connection:
            for number in range(first, count, HTTP_CONNECTIONS):
                ids.append(register(connection, f"subject-{number}", formats[number % len(formats)], f"Order{number}"))
                if number % 2000 == 0:
                    progress(f"registering subject {number + 1:,} of {count:,}")
        return ids

    with ThreadPoolExecutor(HTTP_CONNECTIONS) as pool:
        ids = [each for part in pool.map(share, range(HTTP_CONNECTIONS)) for each in part]
    if len(set(ids)) != count:
        raise RuntimeError(f"{count} different schemas got {len(set(ids))} ids")
    return ids


def measure_lookups(node: Jangbu, requests: Sequence[bytes], settings: Settings) -> Sample:
    def run() -> int:
        end = time.monotonic() + settings.seconds
        until_end = itertools.takewhile(lambda _: time.monotonic() < end, endless)
        return http_load.get_all(node.http_port, HTTP_CONNECTIONS, until_end)

    progress("schema by id")
    endless = itertools.cycle(requests)
    run()
    return medians([timed(node, run) for _ in range(settings.rounds)])


def measure_start(node: Jangbu, probe: str, expected: int, requests: Sequence[bytes]) -> Sample:
    """Starts a stopped node, waits until its registry responds, reads every schema, and stops it."""
    began = time.monotonic()
    node.start_until_ready()
    node.wait_until("the registry responded", lambda: node.status(probe) == expected)
    figures = {"start_s": time.monotonic() - began, "rss_mb": node.rss_mb()}
    http_load.get_all(node.http_port, HTTP_CONNECTIONS, iter(requests))
    figures["rss_after_reads_mb"] = node.rss_mb()
    node.stop()
    return figures


def measure_registry(full: Jangbu, empty: Jangbu, settings: Settings) -> dict[str, Any]:
    began = time.monotonic()
    ids = register_subjects(full, settings.subjects)
    registration = {"per_s": len(ids) / (time.monotonic() - began), "extra_rss_mb": full.rss_mb() - empty.rss_mb()}
    random.Random(1).shuffle(ids)
    requests = [http_load.get_request(f"/registry/schemas/ids/{each}") for each in ids]
    lookups = measure_lookups(full, requests, settings)
    full.stop()
    empty.stop()
    probe = f"/registry/subjects/subject-{settings.subjects - 1}/versions/latest"
    sides = {
        "empty": partial(measure_start, empty, probe, 404, []),
        "full": partial(measure_start, full, probe, 200, requests),
    }
    samples = after_warm_up("restarts", settings.rounds, sides, sync=False)
    starts = {side: medians(each) for side, each in samples.items()}
    starts["extra"] = {key: value - starts["empty"][key] for key, value in starts["full"].items()}
    return {"registration": registration, "schema_by_id": lookups, "restart": starts}


def measure(options: argparse.Namespace, work: str) -> Row:
    settings = SMOKE if options.smoke else Settings()
    began, produce = time.monotonic(), {}
    for workload in WORKLOADS:
        with running(Jangbu("jangbu", f"{work}/jangbu", options.jangbu)) as node:
            produce[workload] = measure_produce(node, workload, settings)
    full, empty = (Jangbu(name, f"{work}/{name}", options.jangbu) for name in ("full", "empty"))
    with running(full), running(empty):
        registry = measure_registry(full, empty, settings)
    return {**about_run(settings, began), "produce": produce, **registry}


def report(results: dict[str, Any]) -> Iterator[str]:
    rows = []
    for workload, row in results["produce"].items():
        sides = row["plain"], row["enforced"]
        cells = [workload, f"{row['record_bytes']:.0f} B", *(f"{side['mb_per_s']:.0f} MB/s" for side in sides)]
        cells.append(ratio_cell(row))
        cells += [" / ".join(f"{side[key]:.2f}" for side in sides) for key in ("node_cores", "client_cores")]
        rows.append(cells)
    columns = ["Record", "Not enforced", "Enforced", "Ratio (range)", "Node cores", "Client cores"]
    yield markdown(["Produce"], columns, rows)
    rows = []
    for title, key, unit in (
        ("Time until the registry responds", "start_s", "{:.2f} s"),
        ("RSS then", "rss_mb", "{:.0f} MB"),
        ("RSS after reading every schema", "rss_after_reads_mb", "{:.0f} MB"),
    ):
        rows.append([title, *(unit.format(side[key]) for side in results["restart"].values())])
    yield markdown(["Restart"], ["No subjects", f"{results['settings']['subjects']:,} subjects", "Added"], rows)
    yield (
        "Schema by id: {per_s:,.0f} requests/s; the node used {node_cores:.2f} cores and the client {client_cores:.2f}"
    ).format(**results["schema_by_id"])
    yield "Registration: {per_s:,.0f} subjects/s, adding {extra_rss_mb:.0f} MB of RSS".format(**results["registration"])
    yield footer(results)
