"""Sums the cache misses and allocations of a callgrind profile by part of the broker. Pure: text in, counts out."""

import re
from collections.abc import Iterable
from functools import cache

ALL, OTHER, ALLOCATOR = "All", "Other", "Allocator"
MISSES, ALLOCATIONS = COUNTS = ("misses", "allocations")
MISS_EVENTS = ("ILmr", "DLmr", "DLmw")
ALLOCATING = ("malloc", "calloc", "realloc", "posix_memalign", "aligned_alloc")

# A function is in the part that its name mentions first. Generic code counts for the crate whose type it has.
# The allocator is jemalloc.
OWNERS = {
    "Copies": r"^_*mem(cpy|move|set)",
    ALLOCATOR: rf"^({'|'.join(ALLOCATING)}|free)$|^(je|malloc|arena|tcache|extent|edata|emap|rtree|pac?|bin|large)_|^do_rallocx",
    "Checksums": r"(?i:crc|xxh)",
    "RocksDB": r"rocksdb",
    "Engine": r"jangbu_engine",
    "Replication": r"jangbu_replication|raft(_proto)?::|\draft",
    "Produce": r"jangbu_produce",
    "Kafka port": r"jangbu_(kafka|wire)",
}
# These count only if the name mentions no owner.
LIBRARIES = {"Tokio, Bytes": r"tokio|bytes::|5bytes|mio::"}
PARTS = (*OWNERS, *LIBRARIES, OTHER)


@cache
def part_of(function: str) -> str:
    if re.search(OWNERS["Checksums"], function):  # even in RocksDB's or the engine's namespace
        return "Checksums"
    for patterns in (OWNERS, LIBRARIES):
        found = {part: match.start() for part, each in patterns.items() if (match := re.search(each, function))}
        if found:
            return min(found, key=found.__getitem__)
    return OTHER


def requester(callers: Iterable[str]) -> str:
    """The part that an allocation is for: that of the nearest caller which is more than a library."""
    parts = [part_of(caller) for caller in callers]
    owners = (part for part in parts if part in OWNERS and part != ALLOCATOR)
    return next(owners, next((part for part in parts if part in LIBRARIES), OTHER))


def by_part(text: str) -> dict[str, dict[str, int]]:
    """{part: {count: value}}, beginning with their sum. The profile has uncompressed names and line positions.

    Where callgrind separates a function by its callers, it names it `function'caller'caller`.
    """
    events = re.search(r"^events: (.*)$", text, re.M)
    if not events or not set(MISS_EVENTS) <= set(events[1].split()):
        raise ValueError("the profile has no simulated cache misses")
    columns = [1 + events[1].split().index(event) for event in MISS_EVENTS]
    found = {part: dict.fromkeys(COUNTS, 0) for part in PARTS}
    part, callee, lines = OTHER, "", iter(text.splitlines())
    for line in lines:
        key, _, value = line.partition("=")
        if key == "fn":
            part = part_of(value.partition("'")[0])
        elif key == "cfn":
            callee = value
        elif key == "calls":
            next(lines)  # the callee's cost, which its own lines repeat
            function, *callers = callee.split("'")
            if function in ALLOCATING and part != ALLOCATOR:
                found[requester(callers)][ALLOCATIONS] += int(value.split()[0])
        elif line[:1].isdigit():
            costs = line.split()  # without trailing zeros
            found[part][MISSES] += sum(int(costs[column]) for column in columns if column < len(costs))
    return {ALL: {name: sum(counts[name] for counts in found.values()) for name in COUNTS}, **found}
