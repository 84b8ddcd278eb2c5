"""Benchmark `jangbu produce` and `jangbu consume` with each file format, on a small and a large input.

Times the whole command against one node, with one partition and no compression at rest. Tables hold events of 14
columns, and JSON and XML files hold nested orders.
"""

import argparse
import resource
import shutil
import subprocess
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from brokers.jangbu import UNCOMPRESSED, Jangbu
from brokers.launch import running
from generators.payloads import files
from generators.payloads.orders import FORMATS
from method.rounds import alternate
from reports.markdown import markdown
from reports.stats import Row, Sample, medians

SMALL_RECORDS = 10
# Each command's first argument is a topic. A command may read the topic or the file that an earlier one wrote.
CASES = {
    "Produce lines": "produce lines orders.jsonl --format lines",
    "Produce JSON lines": "produce json orders.jsonl",
    "Produce JSON lines, keyed": "produce keyed orders.jsonl --key id",
    "Produce a JSON array": "produce array orders.json",
    "Produce JSON lines with a JSON schema": "produce checked orders.jsonl --schema json",
    "Produce JSON lines as Avro": "produce avro orders.jsonl --schema avro",
    "Produce JSON lines as Protobuf": "produce protobuf orders.jsonl --schema protobuf",
    "Produce XML lines with a schema": "produce xml orders.txt --schema xml",
    "Produce CSV, keyed": "produce csv events.csv --key user_id",
    "Produce CSV in gzip": "produce gzip events.csv.gz",
    "Produce CSV in zstd": "produce zstd events.csv.zst",
    "Produce CSV in zip": "produce zip events.zip",
    "Produce CSV as Avro": "produce table events.csv --schema table",
    "Produce xlsx": "produce xlsx events.xlsx",
    "Consume values": "consume keyed",
    "Consume to JSON lines": "consume keyed --to out/dump.jsonl",
    "Consume to CSV": "consume keyed --to out/dump.csv",
    "Consume to Parquet": "consume keyed --to out/dump.parquet",
    "Consume and decode JSON": "consume checked --decode",
    "Consume and decode Avro": "consume avro --decode",
    "Consume and decode Protobuf": "consume protobuf --decode",
    "Consume and decode XML": "consume xml --decode",
    "Consume Avro to typed CSV": "consume table --decode --to out/events.csv",
    "Consume Avro to typed Parquet": "consume table --decode --to out/events.parquet",
    "Produce typed Parquet": "produce parquet out/events.parquet --rows values",
    "Produce typed Parquet as Avro": "produce typed out/events.parquet --schema table",
    "Produce a JSON lines export": "produce json-dump out/dump.jsonl",
    "Produce a CSV export": "produce csv-dump out/dump.csv",
    "Produce a Parquet export": "produce parquet-dump out/dump.parquet",
}


def call(node: Jangbu, folder: Path, *arguments: str, text: str = "") -> Sample:
    """Runs a command in `folder`, and discards its output."""

    def cpu() -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime

    command = [node.binary, *arguments, "--brokers", node.address]
    began, cpu_before = time.monotonic(), cpu()
    ended = subprocess.run(
        command, cwd=folder, input=text, text=True, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE
    )
    if ended.returncode:
        raise RuntimeError(f"{' '.join(arguments)} exited with status {ended.returncode}: {ended.stderr}")
    return {"seconds": time.monotonic() - began, "cpu_seconds": cpu() - cpu_before}


def run_cases(node: Jangbu, folder: Path, prefix: str) -> dict[str, Sample]:
    """Runs each case once, in order, on new topics whose names start with `prefix`."""
    shutil.rmtree(folder / "out", ignore_errors=True)
    (folder / "out").mkdir()
    configs = [f"--config={name}={value}" for name, value in UNCOMPRESSED.items()]

    def run(verb: str, topic: str, *arguments: str) -> Sample:
        if verb == "consume":
            return call(node, folder, verb, prefix + topic, "--from-beginning", *arguments)
        call(node, folder, "topic", "create", prefix + topic, "--partitions=1", *configs)
        return call(node, folder, verb, prefix + topic, *arguments)

    loads = {name: partial(run, *line.split()) for name, line in CASES.items()}
    return {name: sample for name, (sample,) in alternate(1, loads, sync=False).items()}


def register(node: Jangbu, folder: Path) -> None:
    for kind, format in FORMATS.items():
        call(node, folder, "schema", "register", kind.lower(), "--type", kind.lower(), text=format.schema("Order"))
    call(node, folder, "schema", "register", "table", "--type", "avro", text=files.table_schema())


def measure(options: argparse.Namespace, work: str) -> Row:
    results: Row = {"records": options.records}
    with running(Jangbu("jangbu", f"{work}/node", options.jangbu)) as node:
        register(node, Path(work))
        for size, count in (("small", SMALL_RECORDS), ("large", options.records)):
            folder = Path(work, size)
            folder.mkdir()
            files.write(folder, count)
            rounds = [run_cases(node, folder, f"{size}-{number}-") for number in range(options.rounds)]
            results[size] = {name: medians([each[name] for each in rounds]) for name in CASES}
    return results


def report(results: Row) -> Iterator[str]:
    def row(name: str) -> list[str]:
        small, large = results["small"][name], results["large"][name]
        return [name, *(f"{1000 * each:,.0f}" for each in (small["seconds"], large["seconds"], large["cpu_seconds"]))]

    heads = [f"{SMALL_RECORDS} records, ms", f"{results['records']:,} records, ms", "Its CPU time, ms"]
    yield markdown(["Command"], heads, map(row, CASES))
