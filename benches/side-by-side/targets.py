"""jangbu's performance targets, and the Markdown tables that compare a run with them. Pure: figures in, text out."""

import statistics
from collections.abc import Callable, Sequence
from typing import NamedTuple

from stats import Figures, Row, digits

SIDES = ("kafka", "kafka-fsync", "jangbu")
DISK = "disk"
ABSOLUTE = ""

Medians = dict[str, float]  # by side
Source = Callable[[Figures], Medians]


class Bound(NamedTuple):
    """A limit on jangbu's value: absolute, or relative to another side or to the disk's synced write rate."""

    limit: float
    base: str = ABSOLUTE
    is_maximum: bool = False

    def __str__(self) -> str:
        sign = "≤" if self.is_maximum else "≥"
        if self.base == DISK:
            return f"{sign} {self.limit:.0%} of disk"
        return f"{sign} {self.limit:g}x {self.base}" if self.base else f"{sign} {self.limit:g}"

    def holds(self, values: Medians) -> bool | None:
        """None if a value that it needs was not measured."""
        value = relative(values, self.base)
        if value is None:
            return None
        return value <= self.limit if self.is_maximum else value >= self.limit


class Target(NamedTuple):
    title: str
    source: Source
    any_of: tuple[Bound, ...] = ()  # alternatives, one of which must hold
    required: Bound | None = None
    shows_disk_share: bool = False


def relative(values: Medians, base: str) -> float | None:
    divisor = values.get(base) if base else 1
    return values["jangbu"] / divisor if divisor and "jangbu" in values else None


def metric(suite: str, load: str, name: str) -> Source:
    def medians(found: Figures) -> Medians:
        by_side = found.get((suite, load), {}).get(name, {})
        return {side: statistics.median(values) for side, values in by_side.items()}

    return medians


def quotient(dividend: Source, divisor: Source) -> Source:
    def medians(found: Figures) -> Medians:
        below = divisor(found)
        return {side: value / below[side] for side, value in dividend(found).items() if below.get(side)}

    return medians


def at_least(title: str, source: Source, limit: float, base: str) -> Target:
    return Target(title, source, required=Bound(limit, base))


def at_most(title: str, source: Source, limit: float, base: str = ABSOLUTE) -> Target:
    return Target(title, source, required=Bound(limit, base, is_maximum=True))


def produce(title: str, load: str, required: Bound | None, any_of: tuple[Bound, ...] = ()) -> Target:
    source = metric("run", f"produce {load}", "mb_per_s")
    return Target(f"Produce, {title} (MB/s)", source, any_of, required, shows_disk_share=True)


def tail(title: str, suite: str, load: str) -> list[Target]:
    p50, p99 = metric(suite, load, "p50_ms"), metric(suite, load, "p99_ms")
    return [
        Target(f"30 MB/s, {title}: p50 (ms)", p50),
        Target(f"30 MB/s, {title}: p99 (ms)", p99),
        at_most(f"30 MB/s, {title}: p99 / p50", quotient(p99, p50), 4),
    ]


def growth(title: str, name: str) -> Target:
    large, small = metric("stored", "40 GB stored", name), metric("stored", "4 GB stored", name)
    return at_most(f"{title}, 40 GB / 4 GB stored", quotient(large, small), 1.2)


def for_1_and_100(title: str, suite: str, load: str, name: str, bound: Bound) -> list[Target]:
    """One target for each partition count; `title` and `load` have a placeholder for it."""
    return [
        Target(title.format(partitions), metric(suite, load.format(count), name), required=bound)
        for count, partitions in ((1, "1 partition"), (100, "100 partitions"))
    ]


KAFKA_OR_DISK = (Bound(1, "kafka"), Bound(0.7, DISK))
PRODUCE, CONSUME = "produce 1 KiB, {} part.", "consume 1 KiB, {} part."
JSON = "flights JSON, 1 part."
HEADLINE = (
    produce("1 partition", "1 KiB, 1 part.", Bound(1.5, "kafka-fsync"), KAFKA_OR_DISK),
    produce("100 partitions", "1 KiB, 100 part.", Bound(1.5, "kafka-fsync"), KAFKA_OR_DISK),
    produce("idempotent, 1 partition", "1 KiB, 1 part., idempotent", Bound(1.2, "kafka-fsync")),
    produce("1,000 partitions", "1 KiB, 1000 part.", Bound(3, "kafka")),
    produce("100 B records, 1 partition", "100 B, 1 part.", Bound(1, "kafka")),
    *for_1_and_100("Produce, three nodes, {} (MB/s)", "cluster", PRODUCE, "mb_per_s", Bound(1.5, "kafka")),
    *for_1_and_100("Consume, {} (MB/s)", "run", CONSUME, "mb_per_s", Bound(1.2, "kafka")),
    *for_1_and_100(
        "Broker CPU, {} (s/GB produced)", "run", PRODUCE, "broker_cpu_s_per_gb", Bound(0.6, "kafka", is_maximum=True)
    ),
    at_most("Bytes written per byte, 1 MB batches", metric("run", PRODUCE.format(1), "written_per_byte"), 1.15),
    produce("flights JSON", JSON, None),
    at_most("Bytes stored per byte, flights JSON", metric("run", f"produce {JSON}", "stored_per_byte"), 0.4),
)
FURTHER = (
    at_least(
        "Produce, flights JSON, disk limited to 50 MB/s (MB/s)",
        metric("run", "produce flights JSON, disk limited to 50 MB/s", "mb_per_s"),
        1.2,
        "kafka",
    ),
    *tail("alone", "compaction", "30 MB/s, alone"),
    *tail("during compaction", "compaction", "30 MB/s, while another topic is cleaned"),
    *tail("during cold reads", "run", "30 MB/s while cold data is read, 1 part."),
    at_least("Produce, 10,000 partitions (MB/s)", metric("run", PRODUCE.format(10000), "mb_per_s"), 2, "kafka"),
    at_most("RSS, 10,000 partitions (MB)", metric("run", PRODUCE.format(10000), "rss_mb"), 400),
    at_most(
        "RSS per node, 10,000 partitions, three replicas (MB)",
        metric("cluster", "10000 part. made, idle, written", "rss_written_mb"),
        800,
    ),
    growth("Start time", "start_s"),
    growth("RSS", "rss_mb"),
    growth("Produce p50", "p50_ms"),
    growth("Produce p99", "p99_ms"),
    *for_1_and_100(
        "Produce, compacted, {} (MB/s)",
        "compaction",
        "produce, compacted, {} part.",
        "mb_per_s",
        Bound(1, "kafka-fsync"),
    ),
    *(
        at_least(
            f"Synchronous offset commits, {groups} groups (per s)",
            metric("groups", f"commits of {groups} groups, 1 at a time", "commits_per_s"),
            1.5,
            "kafka-fsync",
        )
        for groups in (32, 256)
    ),
)


def verdict(target: Target, values: Medians) -> str:
    """`met` or `missed` if the measured values decide it, and nothing for a row without a target."""
    outcomes = [target.required.holds(values)] if target.required else []
    if target.any_of:
        alternatives = [bound.holds(values) for bound in target.any_of]
        outcomes.append(True if True in alternatives else None if None in alternatives else False)
    if False in outcomes:
        return "**missed**"
    if None in outcomes or "jangbu" not in values:
        return "not measured"
    return "met" if outcomes else ""


def goal(target: Target) -> str:
    return "; ".join(filter(None, [" or ".join(map(str, target.any_of)), str(target.required or "")]))


def table(targets: Sequence[Target], found: Figures, disk_rate: float | None = None) -> str:
    numeric = [*SIDES, "vs kafka", "vs kafka-fsync", *(["Share of disk"] if disk_rate else [])]
    lines = [f"| Workload | {' | '.join(numeric)} | Target | Result |", f"|---|{'--:|' * len(numeric)}---|---|"]
    for target in targets:
        values = target.source(found)
        numbers = [*(values.get(side) for side in SIDES), relative(values, "kafka"), relative(values, "kafka-fsync")]
        cells = ["" if number is None else digits(number) for number in numbers]
        if disk_rate:
            values[DISK] = disk_rate
            share = relative(values, DISK) if target.shows_disk_share else None
            cells.append("" if share is None else f"{share:.0%}")
        lines.append(f"| {' | '.join([target.title, *cells, goal(target), verdict(target, values)])} |")
    return "\n".join(lines)


def headline(found: Figures, header: Row) -> str:
    """The main table, with the conditions that a reader needs to interpret it."""
    disk_rate = header.get("disk_mb_per_s")
    limit = f"{digits(disk_rate)} MB/s" if disk_rate else "not measured"
    return (
        f"Each produce workload runs for {header['seconds']:g} s after a warm-up, with `acks=all`. Unless noted, "
        "records are 1 KiB of incompressible data and idempotence is off.\n"
        f"The disk's limit (1 MiB direct writes, each followed by `fdatasync`) is {limit}. "
        "A \"vs\" column is jangbu's median divided by the other's.\n\n" + table(HEADLINE, found, disk_rate)
    )
