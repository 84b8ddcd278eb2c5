"""PyIceberg and DuckDB behind one interface, and the comparison of a reader's rows with the expected ones."""

import importlib.resources
import math
import operator
from collections import Counter
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any, NamedTuple, Protocol

import duckdb
import pyarrow
from harness import Failed
from pyiceberg import expressions
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.table import StaticTable, Table

Row = dict[str, Any]
OPERATORS = {
    "=": (operator.eq, expressions.EqualTo),
    "<": (operator.lt, expressions.LessThan),
    ">": (operator.gt, expressions.GreaterThan),
}
POSITION = ("_kafka_partition", "_kafka_offset")


class Address(NamedTuple):
    """Where a table is. Without the URL of a REST catalog, readers open its newest metadata file."""

    name: str
    directory: Path
    catalog: str | None

    def metadata(self) -> str:
        versions = self.directory.glob("metadata/v*.metadata.json")
        return str(max(versions, key=lambda path: int(path.name[1:].partition(".")[0])))

    def load(self) -> Table:
        if self.catalog:
            return RestCatalog("test", uri=self.catalog).load_table(("jangbu", self.name))
        return StaticTable.from_metadata(self.metadata())


class Filter(NamedTuple):
    column: str
    operator: str
    value: Any

    def is_nan(self) -> bool:
        return self.value != self.value

    def matches(self, row: Row) -> bool:
        cell = row.get(self.column)
        if self.is_nan():
            return cell != cell
        return cell is not None and OPERATORS[self.operator][0](cell, self.value)

    def expression(self) -> expressions.BooleanExpression:
        if self.is_nan():
            return expressions.IsNaN(self.column)
        return OPERATORS[self.operator][1](self.column, self.value)

    def sql(self) -> str:
        match self.value:
            case float() if self.is_nan():
                return f"isnan({self.column})"
            case float():
                # SQL orders NaN above every number, and Iceberg does not.
                return f"{self.column} {self.operator} CAST('{self.value}' AS DOUBLE) AND NOT isnan({self.column})"
            case int() | Decimal():
                return f"{self.column} {self.operator} {Decimal(self.value):f}"
            case _:
                return f"{self.column} {self.operator} '{self.value}'"


class Reader(Protocol):
    def scan(self, table: Address, where: Filter | None) -> pyarrow.Table:
        """All columns, or with a filter only those of `POSITION`."""


def select(source: str, where: Filter | None) -> str:
    return f"SELECT {', '.join(POSITION)} FROM {source} WHERE {where.sql()}" if where else f"SELECT * FROM {source}"


class PyIceberg:
    def scan(self, table: Address, where: Filter | None) -> pyarrow.Table:
        return table.load().scan(*((where.expression(), POSITION) if where else ())).to_arrow()


class DuckDB:
    def __init__(self) -> None:
        self.db = duckdb.connect(config={"autoinstall_known_extensions": False, "autoload_known_extensions": False})
        for name in ("avro", "httpfs", "iceberg"):
            folder = importlib.resources.files(f"duckdb_extension_{name}") / "extensions" / f"v{duckdb.__version__}"
            self.db.execute(f"LOAD '{folder / name}.duckdb_extension'")

    def scan(self, table: Address, where: Filter | None) -> pyarrow.Table:
        source = f"iceberg_scan('{table.metadata()}')" if not table.catalog else f"lake.jangbu.{table.name}"
        if table.catalog:
            self.db.execute("DETACH DATABASE IF EXISTS lake")
            self.db.execute(f"ATTACH '' AS lake (TYPE iceberg, ENDPOINT '{table.catalog}', AUTHORIZATION_TYPE 'none')")
        return self.db.sql(select(source, where)).to_arrow_table()


def canonical(value: Any) -> Any:
    """A hashable form in which a null field equals a missing one, and NaN equals itself."""
    match value:
        case dict():
            return tuple(sorted((key, canonical(each)) for key, each in value.items() if each is not None))
        case list():
            return tuple(map(canonical, value))
        case float() if math.isnan(value):
            return "NaN"
        case datetime() if value.tzinfo:
            return value.astimezone(UTC)
        case _:
            return value


def compare(reader: Reader, table: Address, rows: list[Row], where: Filter | None = None) -> None:
    found = reader.scan(table, where).to_pylist(maps_as_pydicts="strict")
    if where:
        rows = [{name: row[name] for name in POSITION} for row in rows if where.matches(row)]
    for row in found:
        # The oracle knows neither the checksum nor the wording of an error.
        row.pop("_kafka_checksum", None)
        row["_kafka_error"] = bool(row.get("_kafka_error")) or None
    got, wanted = (Counter(map(canonical, each)) for each in (found, rows))
    if got == wanted:
        return
    extra, missing = (
        dict(min(each, key=lambda row: [dict(row)[name] for name in POSITION], default=()))
        for each in (got - wanted, wanted - got)
    )
    same = {name for name in extra if name not in POSITION and extra[name] == missing.get(name)}
    extra, missing = ({name: row[name] for name in row if name not in same} for row in (extra, missing))
    raise Failed(
        f"{type(reader).__name__} reads {len(found)} rows of {len(rows)} from {table.name}, filter {where}; "
        f"first unexpected: {extra}; first missing: {missing}"
    )
