"""The node under test, and topics that remember which row each acknowledged record must become."""

import itertools
import json
import math
import random
import statistics
import subprocess
from collections import defaultdict
from collections.abc import Sequence
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from confluent_kafka import KafkaError, Message, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from harness import PATIENCE_SECONDS, Cluster, Failed, Node, free_address

from tables.readers import Address, DuckDB, Filter, PyIceberg, Reader, Row, compare

PARTITIONS = 3
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
MIDNIGHT = datetime.now(UTC).replace(hour=0, minute=0, second=0, microsecond=0) - timedelta(days=1)
# The filters for equality on one column.
PROBES_MAX = 6


class Site:
    def __init__(self, binary: str, home: Path, stack: ExitStack) -> None:
        self.binary, self.home, self.stack, self.numbers = binary, home, stack, itertools.count()
        flags = ["--table-store", (home / "hosted").as_uri()]
        self.node = Node(
            binary, home / "node", home / "node.log", kafka=free_address(), http=free_address(), flags=flags
        )
        stack.callback(self.node.kill)
        self.node.start()
        Cluster([self.node]).wait_ready()
        self.registry = SchemaRegistryClient({"url": f"http://{self.node.http}/registry", "ssl.ca.location": False})
        self.readers: list[Reader] = [PyIceberg(), DuckDB()]
        # The URL of an external catalog, which then has the tables of `jangbu table sync`.
        self.catalog: str | None = None

    def start(self, *command: str, **options: Any) -> subprocess.Popen[str]:
        """The process is killed when the suite ends."""
        process = self.stack.enter_context(subprocess.Popen(command, text=True, **options))
        self.stack.callback(process.kill)
        return process

    def command(self, *arguments: str) -> list[str]:
        return [self.binary, *arguments, "--brokers", self.node.kafka]

    def run(self, *arguments: str, succeeds: bool = True) -> str:
        """Returns standard output, or standard error if it must fail."""
        done = subprocess.run(
            self.command(*arguments), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE_SECONDS
        )
        if (done.returncode == 0) != succeeds or "panicked" in done.stderr:
            raise Failed(f"jangbu {' '.join(arguments)} exited with {done.returncode}: {done.stderr}{done.stdout}")
        return done.stdout if succeeds else done.stderr

    def producer(self, **settings: object) -> Producer:
        return Producer({"bootstrap.servers": self.node.kafka, "enable.idempotence": True, "log_level": 3, **settings})


class Topic:
    """A new topic, its table, and the oracle for it."""

    def __init__(self, site: Site, mode: str = "append") -> None:
        self.site, self.mode, self.name = site, mode, f"{mode}_{next(site.numbers)}"
        self.table = Address(self.name, site.home / "lake/jangbu" / self.name, site.catalog)
        self.destination = ("--catalog", site.catalog) if site.catalog else ("--to", str(self.table.directory))
        # The rows of each flush, which a sync usually turns into one file per day.
        self.batches: list[list[Row]] = []
        self.create()

    def create(self) -> None:
        policy = "compact" if self.mode == "latest" else "delete"
        self.site.run("topic", "create", self.name, f"--partitions={PARTITIONS}", f"--config=cleanup.policy={policy}")
        self.producer = self.site.producer()
        self.pending: list[Row] = []
        self.errors: list[KafkaError] = []

    def send(self, value: bytes | None, columns: Row, key: bytes | None = None, **record: Any) -> None:
        """`columns` has the expected key and value. Timestamps lie around a midnight, so a sync writes two days."""
        time = MIDNIGHT + timedelta(milliseconds=random.randint(-3_600_000, 3_600_000))
        headers = [{"key": name, "value": data} for name, data in record.get("headers", [])]
        row = {"_kafka_timestamp": time, "_kafka_tombstone": value is None, "_kafka_headers": headers, **columns}
        if value and value.startswith(b"\0"):
            row["_kafka_schema_id"] = int.from_bytes(value[1:5])

        def delivered(error: KafkaError | None, message: Message) -> None:
            if error:
                self.errors.append(error)
            self.pending.append(row | {"_kafka_partition": message.partition(), "_kafka_offset": message.offset()})

        if key is None:
            record["partition"] = random.randrange(PARTITIONS)
        timestamp = (time - EPOCH) // timedelta(milliseconds=1)
        self.producer.produce(self.name, value, key, timestamp=timestamp, on_delivery=delivered, **record)

    def flush(self) -> None:
        assert self.producer.flush(PATIENCE_SECONDS) == 0 and not self.errors, f"cannot produce: {self.errors}"
        self.batches.append(self.pending)
        self.pending = []

    def rows(self) -> list[Row]:
        rows = [row for batch in self.batches for row in batch]
        if self.mode == "append":
            return rows
        latest = {(row["_kafka_partition"], row["_kafka_key"]): row for row in rows}
        return [row for row in latest.values() if not row["_kafka_tombstone"]]

    def sync(self, *flags: str, succeeds: bool = True) -> str:
        self.flush()
        arguments = ("table", "sync", self.name, *self.destination, "--mode", self.mode, "--once", *flags)
        return self.site.run(*arguments, succeeds=succeeds)

    def follow(self) -> subprocess.Popen[str]:
        """Starts a writer that commits as often as it can."""
        arguments = ("table", "sync", self.name, *self.destination, "--mode", self.mode, "--interval", "100ms")
        with (self.site.home / f"{self.name}.log").open("a") as log:
            return self.site.start(*self.site.command(*arguments), stdout=log, stderr=log)

    def resume(self) -> None:
        self.site.run("table", "resume", self.name, *self.destination)

    def status(self) -> dict[str, Any]:
        return json.loads(self.site.run("table", "status", self.name, *self.destination, "--json"))

    def filters(self, column: str) -> list[Filter]:
        """Wrong bounds lose rows only under a filter, and first the least and the greatest value of a file."""
        files, filters = defaultdict(list), []
        for number, batch in enumerate(self.batches):
            for row in batch:
                if (value := row.get(column)) != value:
                    filters = [Filter(column, "=", math.nan)]
                elif value is not None:
                    files[number, row["_kafka_timestamp"].date()].append(value)
        least, *edges, greatest = sorted({edge(values) for values in files.values() for edge in (min, max)})
        probes = [least, greatest, *random.sample(edges, min(len(edges), PROBES_MAX - 2))]
        filters += [Filter(column, "=", value) for value in probes]
        # The median also fits the old precision of a widened decimal, to which PyIceberg casts a literal for old files.
        return filters + [
            Filter(column, operator, statistics.median_low([least, *edges, greatest])) for operator in "<>"
        ]

    def check(self, filtered: Sequence[str] = ()) -> None:
        """Every reader must find the expected rows, also under filters on these columns."""
        rows, filters = self.rows(), [each for column in filtered for each in self.filters(column)]
        assert rows, "an empty table proves nothing"
        for where, reader in itertools.product([None, *filters], self.site.readers):
            compare(reader, self.table, rows, where)
