"""Benchmark Iceberg tables on one node, with nested orders in Avro.

sync  rows per CPU second of `jangbu table sync --once`, and of Kafka Connect's Iceberg sink with one task. Both fill new
      tables in Iceberg's REST catalog from one topic: zstd level 1, partitioned by day, with each record's partition,
      offset and timestamp. CPU time is the writer's, with the start of the command or connector, but not of the JVM
load  p99 of produce while the broker keeps a table of the topic, and while it does not
"""

import argparse
import itertools
import random
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from brokers.iceberg import NAMESPACE, Connect, rest_catalog, totals
from brokers.jangbu import Jangbu
from brokers.launch import running
from brokers.sides import Side
from generators import programs
from generators.payloads import orders
from method.rounds import after_warm_up
from reports.markdown import markdown, ratio_cell
from reports.stats import Row, Sample, compare, digits
from workloads.features.formats import call
from workloads.features.schemas import register

PARTS = ("sync", "load")
TOPIC, PARTITIONS = "orders", 4
INTERVAL_S = 5
# Each poll costs Connect a status request.
POLL_S = 0.5
PAYLOADS = 20_000


def create_topic(node: Jangbu, work: str, *configs: str) -> int:
    """Returns the id of its schema."""
    call(node, Path(work), "topic", "create", TOPIC, f"--partitions={PARTITIONS}", *configs)
    with node.connect() as connection:
        return register(connection, f"{TOPIC}-value", "AVRO", "Order")


def sink_settings(catalog: str, table: str) -> dict[str, str]:
    return {
        "connector.class": "org.apache.iceberg.connect.IcebergSinkConnector",
        "tasks.max": "1",
        "topics": TOPIC,
        "transforms": "position",
        "transforms.position.type": "org.apache.kafka.connect.transforms.InsertField$Value",
        **{f"transforms.position.{name}.field": f"_kafka_{name}" for name in ("partition", "offset", "timestamp")},
        "iceberg.catalog.type": "rest",
        "iceberg.catalog.uri": catalog,
        "iceberg.tables": f"{NAMESPACE}.{table}",
        "iceberg.tables.auto-create-enabled": "true",
        "iceberg.tables.default-partition-by": "day(_kafka_timestamp)",
        "iceberg.tables.write-props.write.parquet.compression-codec": "zstd",
        "iceberg.tables.write-props.write.parquet.compression-level": "1",
        "iceberg.control.topic": "control",
        "iceberg.control.commit.interval-ms": str(1000 * INTERVAL_S),
    }


def measure_sync(options: argparse.Namespace, work: str, node: Jangbu, catalog: str, worker: Connect) -> Row:
    rng, tables = random.Random(1), (f"orders_{number}" for number in itertools.count())
    create_topic(node, work)
    call(node, Path(work), "topic", "create", "control", "--partitions=1")
    with open(f"{work}/orders.jsonl", "wb") as file:
        file.writelines(orders.to_json(orders.order(rng)) + b"\n" for _ in range(options.records))
    call(node, Path(work), "produce", TOPIC, "orders.jsonl", f"--schema={TOPIC}-value")

    def sample(table: str, cpu_seconds: float) -> Sample:
        rows, size = totals(catalog, table)
        if rows != options.records:
            raise RuntimeError(f"the table {table} has {rows} rows for {options.records} records")
        return {"rows_per_cpu_s": rows / cpu_seconds, "bytes_per_row": size / rows}

    def jangbu() -> Sample:
        table = next(tables)
        flags = [f"--catalog={catalog}", f"--table={table}", f"--interval={INTERVAL_S}s", "--once"]
        return sample(table, call(node, Path(work), "table", "sync", TOPIC, *flags)["cpu_seconds"])

    def connect() -> Sample:
        def is_filled() -> bool:
            time.sleep(POLL_S)
            worker.check_tasks(table)
            return bool(totals(catalog, table)[0] >= options.records)

        table, cpu_before = next(tables), worker.cpu()
        with worker.connector(table, sink_settings(catalog, table)):
            worker.wait_until("its table was filled", is_filled)
            return sample(table, worker.cpu() - cpu_before)

    return compare(
        after_warm_up("sync", options.rounds, {"jangbu": jangbu, "Connect": connect}), "jangbu", "rows_per_cpu_s"
    )


def wait_for_rows(side: Side, catalog: str, rows: int) -> None:
    def is_filled() -> bool:
        time.sleep(POLL_S)
        return totals(catalog, TOPIC)[0] >= rows

    side.wait_until("its table was filled", is_filled)


def measure_load(options: argparse.Namespace, work: str) -> Row:
    rng, client, count = random.Random(1), programs.librdkafka(work), int(options.rate * options.seconds)
    # The client takes one value from each line.
    values = (value for _ in itertools.count() if b"\n" not in (value := orders.to_avro(orders.order(rng))))
    payloads = list(itertools.islice(values, min(count, PAYLOADS)))

    def once(mode: str) -> Sample:
        store = Path(work, "node/tables").resolve().as_uri()
        with running(Jangbu("jangbu", f"{work}/node", options.jangbu, "--table-store", store)) as node:
            configs = [f"--config=jangbu.table={mode}", f"--config=jangbu.table.interval.ms={1000 * INTERVAL_S}"]
            prefix = b"\0" + create_topic(node, work, *configs).to_bytes(4)
            Path(work, "payloads").write_bytes(b"".join(prefix + value + b"\n" for value in payloads))
            produced = client("latency", node, TOPIC, PARTITIONS, 0, count, options.rate, f"payload={work}/payloads")
            ended = time.monotonic()
            # A table that falls behind would flatter the latency. The client warms up for a second.
            if mode != "none":
                wait_for_rows(node, f"http://{node.http_address}/iceberg", count + options.rate)
            return {"p50_ms": produced["p50_ms"], "p99_ms": produced["p99_ms"], "lag_s": time.monotonic() - ended}

    loads = {"With a table": partial(once, "append"), "Without": partial(once, "none")}
    return compare(after_warm_up("load", options.rounds, loads), "With a table", "p99_ms")


def measure(options: argparse.Namespace, work: str) -> Row:
    results: Row = {"records": options.records, "rate": options.rate}
    if "sync" in options.parts:
        with (
            running(Jangbu("jangbu", f"{work}/node", options.jangbu)) as node,
            rest_catalog(f"{work}/lake") as catalog,
            running(Connect(f"{work}/connect", node)) as worker,
        ):
            results["sync"] = measure_sync(options, work, node, catalog, worker)
    if "load" in options.parts:
        results["load"] = measure_load(options, work)
    return results


def report(results: Row) -> Iterator[str]:
    def table(part: str, title: str, ratio: str, **heads: str) -> str:
        rows = ([name, *(digits(row[key]) for key in heads), ratio_cell(row)] for name, row in results[part].items())
        return markdown([title], [*heads.values(), ratio], rows)

    if "sync" in results:
        title = f"Writer of {results['records']:,} rows"
        yield table(
            "sync", title, "jangbu's ratio (range)", rows_per_cpu_s="Rows per CPU s", bytes_per_row="Bytes per row"
        )
    if "load" in results:
        title = f"Produce of {results['rate']:,} records/s"
        yield table(
            "load", title, "Ratio of p99 (range)", p50_ms="p50, ms", p99_ms="p99, ms", lag_s="Lag at the end, s"
        )
