"""The kinds of file in a data directory, and the kinds of damage to them."""

import contextlib
import os
import random
import re
import shutil
from pathlib import Path

from cluster.device import SECTOR_BYTES
from cluster.rig import Server
from harness import Failed

FAMILIES = ["bucket", "meta", "default", "keys", "compacted"]
PATTERNS = {
    "payload": "payloads/bucket-*",
    "wal": "store/*.log",
    "manifest": "store/MANIFEST-*",
    "current": "store/CURRENT",
    "marker": "jangbu-*",
}
# `other` is any file of no other kind, so a new kind of file is covered. `disk` is all files at once.
FILES = [*FAMILIES, *PATTERNS, "other", "disk"]
DAMAGES = ["flip", "zero", "truncate", "missing", "eio"]
# The table property `rocksdb.column.family.name`, whose prefix is shared with the property before it.
FAMILY_PROPERTY = re.compile(f"name({'|'.join(FAMILIES)})".encode())


def kind_of(path: Path) -> str:
    if path.suffix == ".sst" and (families := FAMILY_PROPERTY.findall(path.read_bytes())):
        return families[-1].decode()
    return next((kind for kind, pattern in PATTERNS.items() if path.match(pattern)), "other")


def files_of(data: Path, kind: str) -> list[Path]:
    paths = [path for path in sorted(data.rglob("*")) if path.is_file() and path.stat().st_size]
    return [path for path in paths if kind in ("disk", kind_of(path))]


def draw_position(draw: random.Random, size: int) -> int:
    """Headers and footers are a small part of a file, so they are drawn more often."""
    start, end = draw.choice([(0, size)] * 4 + [(0, min(size, 64)), (max(0, size - 1500), size)])
    return start + int(draw.random() * (end - start))


def damage_file(node: Server, path: Path, damage: str, draw: random.Random, undo: contextlib.ExitStack) -> str:
    size = path.stat().st_size
    if path.match(PATTERNS["wal"]):
        # Damage to the filler behind the last record would test nothing.
        size = len(path.read_bytes().rstrip(b"\xff")) or size
    position = draw_position(draw, size)
    with path.open("r+b") as file:
        match damage:
            case "flip":
                (byte,) = os.pread(file.fileno(), 1, position)
                flipped = bytes([byte ^ 1 << draw.randrange(8)])
                # A higher format number is taken for a newer release, and never for damage.
                is_newer = path.name == "jangbu-format" and flipped.isdigit() and flipped[0] > byte
                os.pwrite(file.fileno(), b"0" if is_newer else flipped, position)
            case "zero":
                position -= position % SECTOR_BYTES
                os.pwrite(file.fileno(), bytes(min(SECTOR_BYTES, size - position)), position)
            case "truncate":
                position = draw.choice([position, position, position - position % SECTOR_BYTES, 0])
                file.truncate(position)
            case "missing":
                path.unlink()
            case "eio":
                undo.enter_context(node.device.bad_sector(path, position))
        os.fsync(file.fileno())
    return f"{path.relative_to(node.data)} at byte {position} of {size}"


def inflict(node: Server, kind: str, damage: str, draw: random.Random, undo: contextlib.ExitStack) -> str:
    """Damages a node that is paused or down, and says where. A bad sector lasts until `undo` closes."""
    # The injector has one bad sector. A disk that fails every read is swapped for an empty one.
    if kind == "disk" and damage in ("missing", "eio"):
        folder = node.data / draw.choice(["", "store", "payloads"] if damage == "missing" else [""])
        shutil.rmtree(folder)
        node.data.mkdir(exist_ok=True)
        return f"all of {folder.name}/"
    paths = files_of(node.data, kind)
    if not paths:
        raise Failed(f"the workload left no file of the kind `{kind}` on {node}")
    chosen = paths if kind == "disk" else [paths[int(draw.random() * len(paths))]]
    return ", ".join(damage_file(node, path, damage, draw, undo) for path in chosen)
