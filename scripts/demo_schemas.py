"""The demo's act on schemas: register the flights' Avro schema, evolve it, see two things refused, and read back JSON.

What is checked: the registry refuses an incompatible version, the broker refuses a malformed record and stores nothing of
it, and records of both versions decode to the rows that were sent.
"""

import csv
import itertools
import json
import shlex
import subprocess
from dataclasses import dataclass

from demo_node import HOME, Off, step

TOPIC = "flights-avro"
SUBJECT = f"{TOPIC}-value"
ROWS_PER_VERSION = 10_000
TEXT_COLUMNS = {"carrier", "tailnum", "origin", "dest"}
NULLABLE_COLUMNS = {"dep_time", "dep_delay", "arr_time", "arr_delay", "tailnum", "air_time"}

Row = dict[str, str]
Field = dict[str, object]


def require(condition: bool, failure: str) -> None:
    if not condition:
        raise Off(failure)


@dataclass
class Cli:
    binary: str
    brokers: str

    def run(self, *args: str, code: int = 0, stdin: bytes = b"", quiet: bool = False) -> str:
        """Shows and runs a command that must exit with `code`. Returns its output, followed by its errors."""
        print(f"$ jangbu {shlex.join(args)}", flush=True)
        command = [self.binary, *args, "--brokers", self.brokers]
        done = subprocess.run(command, input=stdin, capture_output=True, timeout=120)
        text = (done.stdout + done.stderr).decode(errors="replace")
        require(done.returncode == code, f"exit code {done.returncode}, expected {code}:\n{text[-2000:]}")
        if not quiet:
            print(text, end="", flush=True)
        return text


def field(column: str) -> Field:
    if column == "time_hour":
        return {"name": column, "type": {"type": "long", "logicalType": "timestamp-millis"}}
    kind = "string" if column in TEXT_COLUMNS else "int"
    return {"name": column, "type": ["null", kind] if column in NULLABLE_COLUMNS else kind}


def expected(column: str, cell: str) -> object:
    """The decoded form of a CSV cell."""
    if cell == "NA":
        return None
    if column == "time_hour":
        return cell.replace("Z", ".000Z")
    return cell if column in TEXT_COLUMNS | {"status"} else int(cell)


def write_schema(name: str, fields: list[Field]) -> str:
    path = HOME / name
    path.write_text(json.dumps({"type": "record", "name": "Flight", "namespace": "demo", "fields": fields}, indent=2))
    return str(path)


def produce(cli: Cli, name: str, rows: list[Row]) -> None:
    with open(HOME / name, "w", newline="") as file:
        writer = csv.DictWriter(file, list(rows[0]))
        writer.writeheader()
        writer.writerows(rows)
    cli.run("produce", TOPIC, str(HOME / name), "--schema", SUBJECT, "--key", "tailnum", "--null", "NA")


def refuse_bad_record(cli: Cli) -> None:
    schema_id = json.loads(cli.run("schema", "get", SUBJECT, "--json", quiet=True))["id"]
    print(f"sending a record that has the valid schema id {schema_id} but ends after its first field")
    record = b"\0" + schema_id.to_bytes(4, "big") + b"\xba\x1f"
    refusal = cli.run("produce", TOPIC, "--encoding", "binary", stdin=record, code=1)
    require("month" in refusal, "the broker's message does not name the missing field")


def read_back(cli: Cli, rows: list[Row]) -> None:
    lines = cli.run("consume", TOPIC, "--from-beginning", "--decode", quiet=True).splitlines()
    sent = [{column: expected(column, cell) for column, cell in row.items()} for row in rows]
    require([json.loads(line) for line in lines] == sent, "the decoded records differ from the rows that were sent")
    print(f"{lines[0]}\n...\n{lines[-1]}")
    print(f"{len(lines):,} records of two schema versions equal the rows that were sent; the bad one was not stored")


def run(binary: str, brokers: str, flights: str) -> None:
    cli = Cli(binary, brokers)
    with open(flights, newline="") as file:
        rows = list(itertools.islice(csv.DictReader(file), 2 * ROWS_PER_VERSION))
    old = rows[:ROWS_PER_VERSION]
    new = [row | {"status": "cancelled" if row["dep_time"] == "NA" else "departed"} for row in rows[ROWS_PER_VERSION:]]
    fields = [field(column) for column in rows[0]]

    step("Register the flights' Avro schema, and have the broker enforce it")
    cli.run("schema", "register", SUBJECT, write_schema("flight-v1.avsc", fields))
    enforced = [
        "--config",
        "confluent.value.schema.validation=true",
        "--config",
        "jangbu.value.payload.validation=true",
    ]
    cli.run("topic", "create", TOPIC, "--partitions", "1", *enforced)
    produce(cli, "flights-v1.csv", old)

    step("Evolve it: a new field with a default is accepted, and one without is refused")
    fields.append({"name": "status", "type": "string", "default": "unknown"})
    cli.run("schema", "register", SUBJECT, write_schema("flight-v2.avsc", fields))
    produce(cli, "flights-v2.csv", new)
    fields.append({"name": "gate", "type": "string"})
    refusal = cli.run("schema", "register", SUBJECT, write_schema("flight-v3.avsc", fields), code=1)
    require("gate" in refusal, "the registry's message does not name the incompatible field")

    step("Have the broker refuse a record that does not match its schema")
    refuse_bad_record(cli)

    step("Read the old and the new records back as JSON")
    read_back(cli, old + new)
