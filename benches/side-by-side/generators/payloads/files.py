"""The input files of `jangbu produce`: events as a table, and orders as documents."""

import csv
import gzip
import itertools
import json
import random
from compression import zstd
from pathlib import Path
from typing import Any
from zipfile import ZIP_DEFLATED, ZipFile

from generators.payloads import events, orders

OFFICE = "http://schemas.openxmlformats.org"
RELATIONS = f"{OFFICE}/officeDocument/2006/relationships"


def table(count: int) -> list[dict[str, Any]]:
    rows = [json.loads(line) for line in itertools.islice(events.stream(), count)]
    for row in rows:
        row.update(row.pop("device"))
    return rows


def table_schema() -> str:
    (row,) = table(1)
    fields = [{"name": name, "type": "long" if isinstance(cell, int) else "string"} for name, cell in row.items()]
    return json.dumps({"type": "record", "name": "Event", "fields": fields})


def write_workbook(path: Path, rows: list[list[object]]) -> None:
    """One sheet with inline strings, which must need no escapes."""

    def cell(value: object) -> str:
        return f"<c><v>{value}</v></c>" if isinstance(value, int) else f'<c t="inlineStr"><is><t>{value}</t></is></c>'

    def relation(kind: str, target: str) -> str:
        link = f'<Relationship Id="r" Type="{RELATIONS}/{kind}" Target="{target}"/>'
        return f'<Relationships xmlns="{OFFICE}/package/2006/relationships">{link}</Relationships>'

    sheets = '<sheets><sheet name="events" sheetId="1" r:id="r"/></sheets>'
    data = "".join(f"<row>{''.join(map(cell, row))}</row>" for row in rows)
    with ZipFile(path, "w", ZIP_DEFLATED, compresslevel=1) as archive:
        archive.writestr("[Content_Types].xml", f'<Types xmlns="{OFFICE}/package/2006/content-types"/>')
        archive.writestr("_rels/.rels", relation("officeDocument", "xl/workbook.xml"))
        archive.writestr("xl/workbook.xml", f'<workbook xmlns:r="{RELATIONS}">{sheets}</workbook>')
        archive.writestr("xl/_rels/workbook.xml.rels", relation("worksheet", "worksheets/sheet1.xml"))
        archive.writestr("xl/worksheets/sheet1.xml", f"<worksheet><sheetData>{data}</sheetData></worksheet>")


def write(folder: Path, count: int) -> None:
    """Writes `count` records to each file."""
    events = table(count)
    rows: list[list[object]] = [list(events[0]), *(list(row.values()) for row in events)]
    with open(folder / "events.csv", "w", newline="") as file:
        csv.writer(file).writerows(rows)
    text = (folder / "events.csv").read_bytes()
    (folder / "events.csv.gz").write_bytes(gzip.compress(text, 1))
    (folder / "events.csv.zst").write_bytes(zstd.compress(text))
    with ZipFile(folder / "events.zip", "w", ZIP_DEFLATED, compresslevel=1) as archive:
        archive.writestr("events.csv", text)
    write_workbook(folder / "events.xlsx", rows)
    rng = random.Random(1)
    documents = [orders.order(rng) for _ in range(count)]
    lines = [orders.to_json(order) for order in documents]
    (folder / "orders.jsonl").write_bytes(b"\n".join(lines))
    (folder / "orders.json").write_bytes(b"[\n" + b",\n".join(lines) + b"\n]")
    (folder / "orders.txt").write_bytes(b"\n".join(map(orders.to_xml, documents)))
