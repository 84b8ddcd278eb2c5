"""The pairings of equal work, and the README's table and chart. Pure: figures in, text out."""

from typing import NamedTuple

from reports import headline
from reports.charts import bars
from reports.headline import CPU, RATE, SOURCE, TOTAL_CPU, Line, Metric, cell, comparison, shortfall, sourced
from reports.stats import Figures, digits, ratio, spread


class Pairing(NamedTuple):
    """The compression of each broker, as the `pairings` suite names it."""

    title: str
    ours: str
    theirs: str
    side: str = "kafka"


PAIRINGS = (
    Pairing("Neither compresses", "plain", "plain"),
    Pairing("The producer uses LZ4", "lz4", "lz4"),
    Pairing("Both brokers use zstd 1", "zstd", "zstd"),
    Pairing("Defaults: only jangbu compresses", "zstd", "plain"),
    Pairing("The same, and Kafka with fsync", "zstd", "plain", "kafka-fsync"),
)
WORKLOADS = {
    "One producer, 16 kB": "{}-json-16k",
    "Eight producers, 16 kB": "{}-eight-16k",
    "One producer, 1 MB": "{}-json-1m",
    "Replay, 16 kB": "replay-{}-json-16k",
}


def paired(found: Figures, pairing: Pairing, load: str, metric: Metric) -> dict[str, list[float]]:
    """The results of both brokers, under the names `kafka` and `jangbu`."""
    sources = {"kafka": (pairing.side, pairing.theirs), "jangbu": ("jangbu", pairing.ours)}
    results = {
        name: found.get(("pairings", load.format(compression)), {}).get(metric.key, {}).get(side)
        for name, (side, compression) in sources.items()
    }
    return {name: values for name, values in results.items() if values}


def cpu_metric(load: str) -> Metric:
    return CPU if load.startswith("replay") else TOTAL_CPU


def pairings(found: Figures, rounds: int) -> str:
    if not any(suite == "pairings" for suite, _ in found):
        return headline.NOT_MEASURED

    def cells(pairing: Pairing, load: str, metric: Metric) -> list[str]:
        by_side, runs = paired(found, pairing, load, metric), paired(found, pairing, load, SOURCE)
        return [
            *(cell(by_side.get(side), rounds) for side in ("kafka", "jangbu")),
            comparison(by_side, "kafka", metric) if runs.get("kafka") == runs.get("jangbu") else "",
        ]

    rows, sources = [], []
    for pairing in PAIRINGS:
        measured = [(title, load) for title, load in WORKLOADS.items() if paired(found, pairing, load, RATE)]
        for at, (title, load) in enumerate(measured):
            rows.append(
                [
                    "" if at else pairing.title,
                    title,
                    *cells(pairing, load, RATE),
                    *cells(pairing, load, cpu_metric(load)),
                ]
            )
            sources.append(paired(found, pairing, load, SOURCE))
    columns = ["Kafka, MB/s", "jangbu, MB/s", "Ratio", "Kafka, CPU µs/record", "jangbu, CPU µs/record", "Ratio"]
    return sourced(["Pairing", "Workload"], columns, rows, sources)


class Row(NamedTuple):
    title: str
    line: Line
    metric: Metric
    unit: str


def capacity(key: str, metric: Metric = RATE) -> Row:
    line = headline.CAPACITY[key]
    title = f"{line.title}, no compression"
    return Row(title, line, RATE, "MB/s") if metric == RATE else Row(f"{title}: CPU", line, CPU, "µs/record")


def row(title: str, suite: str, load: str, metric: Metric, unit: str) -> Row:
    return Row(title, Line(title, load, (metric,), suite), metric, unit)


KAFKAS = ("kafka", "kafka-fsync")
SIDES = (*KAFKAS, "jangbu")
CHARTED = ("keyed", "1k", "16k", "500k", "three-keyed", "three-16k", "replay-keyed", "replay-16k", "cold-16k")
README = (
    *map(capacity, ("keyed", "16k", "three-keyed")),
    capacity("three-keyed", CPU),
    *map(capacity, ("replay-16k", "cold-16k")),
    row("One librdkafka producer, 16 kB, no compression", "pairings", "plain-json-16k", RATE, "MB/s"),
    row("Three replicas, eight librdkafka producers", "replicated", "eight-16k", RATE, "MB/s"),
    row("Three replicas, end-to-end p99 at 250 records/s", "replicated", "sustained", headline.END_TO_END[-1], "ms"),
    Row("Three replicas, pause after the leader is killed", headline.FAILOVER, headline.FAILOVER.metrics[0], "s"),
    row("Memory of one of three brokers; 1 GiB heap for Kafka", "replicated", "sustained", headline.RSS, "MB"),
    row("Disk space per byte of JSON, 16 kB batches", "traffic", "stored-json-16k", headline.STORED, "B"),
)
# The workloads whose clients have their default settings.
DEFAULT_CLIENTS = (
    *(line for line in headline.TABLES["other-clients"] if line.load.endswith("java")),
    *(line for line in headline.TABLES["common"] if line.load not in ("eight-1k", "tail-lz4")),
)
# How the README names a metric of theirs, and its unit.
LOSSES = {
    RATE: ("rate", "MB/s"),
    CPU: ("CPU", "µs/record"),
    TOTAL_CPU: ("CPU with deferred compression", "µs/record"),
    headline.P50: ("p50", "ms"),
    headline.P99: ("p99", "ms"),
    headline.DRAIN: ("time", "s"),
}


def worst_loss(found: Figures) -> list[Row]:
    """The result with a client's default settings in which jangbu is furthest behind Kafka, if there is one."""
    behind = {}
    for line in DEFAULT_CLIENTS:
        for metric in (each for each in line.metrics if each in LOSSES):
            by_side, (name, unit) = headline.values(found, line, metric), LOSSES[metric]
            if {"jangbu", "kafka"} <= set(by_side) and (factor := ratio(by_side["jangbu"], by_side["kafka"])):
                title = f"Worst loss with default clients. {line.title}: {name}"
                behind[Row(title, line, metric, unit)] = 1 / factor if metric.more_is_better else factor
    return [max(behind, key=behind.__getitem__)] if max(behind.values(), default=0) > 1 else []


def median(results: list[float] | None, unit: str, rounds: int = 1) -> str:
    return f"{digits(spread(results)[0])} {unit}{shortfall(results, rounds)}" if results else "-"


def readme(found: Figures, rounds: int = 1) -> str:
    """The rows that have been measured."""
    shown = [each for each in (*README, *worst_loss(found)) if headline.values(found, each.line, each.metric)]
    rows = [
        [
            each.title,
            *(median(headline.values(found, each.line, each.metric).get(side), each.unit, rounds) for side in SIDES),
            *(headline.compared(found, each.line, each.metric, other) for other in KAFKAS),
        ]
        for each in shown
    ]
    columns = [*(headline.NAMES[side] for side in SIDES), *(f"jangbu / {headline.NAMES[side]}" for side in KAFKAS)]
    return sourced(["Workload"], columns, rows, [headline.values(found, each.line, SOURCE) for each in shown])


def slow_disk(found: Figures) -> str:
    """The sentence of the README's limits about a single producer."""
    small, medium = (headline.values(found, line, RATE) for line in headline.SLOW)
    if not all({"jangbu", "kafka"} <= set(each) for each in (small, medium)):
        return ""
    return (
        f"With 2 ms syncs, an idempotent librdkafka producer writes {median(small['jangbu'], 'MB/s')} in 1 kB batches "
        f"and {median(medium['jangbu'], 'MB/s')} in 16 kB batches; Kafka without fsync takes "
        f"{median(small['kafka'], 'MB/s')} and {median(medium['kafka'], 'MB/s')}."
    )


def rates_chart(title: str, unit: str, groups: list[tuple[str, dict[str, list[float]]]]) -> str | None:
    return bars(title, unit, groups, [side for side in SIDES if any(side in by_side for _, by_side in groups)])


def capacity_chart(found: Figures) -> str | None:
    """The rates are too far apart for one linear axis, so each is a multiple of Kafka's."""
    groups = []
    for line in (headline.CAPACITY[key] for key in CHARTED):
        by_side = headline.values(found, line, RATE)
        if "kafka" in by_side and (base := spread(by_side["kafka"])[0]):
            groups.append((line.title, {side: [rate / base for rate in rates] for side, rates in by_side.items()}))
    return rates_chart("Capacity, 300-byte JSON records, no compression", "Rate, Kafka without fsync = 1", groups)


def pairings_chart(found: Figures) -> str | None:
    groups = [
        (title, found.get(("pairings", load.format("plain")), {}).get(RATE.key, {}))
        for title, load in WORKLOADS.items()
    ]
    return rates_chart("One node, 300-byte JSON records, no compression", RATE.title, groups)


def chart(found: Figures) -> str | None:
    return capacity_chart(found) or pairings_chart(found)
