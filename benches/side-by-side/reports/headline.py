"""The tables of the suites, with a row for each metric. Pure: figures in, text out."""

from collections.abc import Sequence
from typing import Any, NamedTuple

from reports.markdown import markdown
from reports.stats import RUN, Figures, digits, ratio, spread, told

NOT_MEASURED = "Not measured in this run."
# At a fixed rate, a broker with a higher p99 is overloaded: its latency measures the length of the run.
OVERLOADED_MS = 250
NAMES = {"kafka": "Kafka", "kafka-fsync": "Kafka with fsync", "baseline": "Baseline", "jangbu": "jangbu"}


class Metric(NamedTuple):
    key: str
    title: str
    more_is_better: bool | None = False  # None: describes the run, and is not compared


class Line(NamedTuple):
    title: str
    load: str
    metrics: tuple[Metric, ...]
    suite: str = "traffic"


RATE = Metric("mb_per_s", "MB/s", True)
CPU = Metric("broker_cpu_us", "CPU, µs/record")
TOTAL_CPU = Metric("total_cpu_us", "With deferred work")
P50, P99 = Metric("p50_ms", "Produce p50, ms"), Metric("p99_ms", "Produce p99, ms")
RSS = Metric("rss_mb", "RSS, MB")
STORED = Metric("stored_per_byte", "Bytes stored per byte")
DEFERRED = Metric("compression_wait_s", "Wait for deferred compression, s", None)
END_TO_END = (
    Metric("rate", "Records/s offered", None),
    Metric("end_to_end_p50_ms", "p50, ms"),
    Metric("end_to_end_p99_ms", "p99, ms"),
)
SOURCE = Metric(RUN, "Run", None)
DRAIN = Metric("drain_s", "Time to drain, s")
READ = Metric("read_per_byte", "Bytes read from disk per byte", None)
COLD = (Metric("cold_mb_per_s", "Cold reads, MB/s", True), READ)
IDLE = (
    Metric("rss_created_mb", "RSS after creation, MB"),
    Metric("rss_written_mb", "RSS after writes to all, MB"),
    Metric("longest_gap_s", "Pause after a kill, s"),
    Metric("responds_s", "Start until it responds, s"),
    Metric("ready_s", "Start until it is ready, s"),
)
EXCHANGED = Metric("exchanged_per_byte", "Bytes between brokers per byte")
BATCHES = {"json-1k": "1 kB batches", "json-16k": "16 kB batches", "json-1m": "1 MB batches"}

PRODUCE = Line("Produce, 1 kB batches", "json-1k", (RATE, CPU, TOTAL_CPU))
REPLAY = Line("Three consumers replay 1 kB batches", "replay-json-1k", (RATE, CPU))
FAILOVER = Line("Leader killed", "leader gone by kill, 200/s", (Metric("longest_gap_s", "Pause, s"),), "replicated")
TAIL = Line("2,000 records/s, three consumers at the tail", "tail", (CPU, P50))
RANDOM = Line("Produce, 1 MB batches of random bytes", "random", (RATE, CPU))
JAVA = Line("Produce, Java client with default settings", "java", (RATE, CPU, TOTAL_CPU))
CONNECTIONS = Line("1,000 records/s over 1,000 connections", "connections", (CPU, P50, P99, RSS))
SLOW = [Line(f"Produce, {BATCHES[load]}, 2 ms syncs", f"slow-{load}", (RATE, CPU)) for load in ("json-1k", "json-16k")]

TAILED = {
    "tail-4": "20 MB/s from 4 producers",
    "tail-50": "20 MB/s from 50 producers",
    "tail-keyed": "5 MB/s with keys",
    "tail-lz4": "20,000 JSON records/s with LZ4",
    "slow-tail-4": "20 MB/s from 4 producers, 2 ms syncs",
}
FULL_SPEED = {
    "eight-default": "Eight librdkafka producers",
    "java-keyed": "Eight Java producers with keys",
    "eight-1k": "Eight idempotent producers, 1 kB batches",
}
RETENTION = (Metric("first_p99_ms", "p99 of the first quarter, ms"), Metric("p99_ms", "Of the last, ms"), CPU)
SHAPES = {"keyed": "keyed", "1k": "1 kB", "16k": "16 kB", "500k": "500 kB"}
CAPACITY = {
    **{load: Line(f"Produce, {title}", load, (RATE, CPU), "capacity") for load, title in SHAPES.items()},
    **{
        f"three-{load}": Line(f"Three replicas, {title}", load, (RATE, CPU), "capacity-replicated")
        for load, title in SHAPES.items()
    },
    **{
        f"{kind}-{load}": Line(f"{title}, {SHAPES[load]}", f"{kind}-{load}", (RATE, CPU, READ), "capacity")
        for kind, title in {"replay": "Recent replay", "cold": "Cold replay"}.items()
        for load in ("keyed", "16k")
    },
}

TABLES = {
    "capacity": list(CAPACITY.values()),
    "common": [
        *(Line(title, load, (CPU, P50, P99), "common") for load, title in TAILED.items()),
        *(Line(title, load, (RATE, CPU, TOTAL_CPU), "common") for load, title in FULL_SPEED.items()),
        Line("A cold backlog beside 20 MB/s", "drain", (DRAIN, P99), "common"),
        Line("20 MB/s at the retention limit", "retention", RETENTION, "retention"),
    ],
    "throughput": [PRODUCE, REPLAY, TAIL, RANDOM],
    "other-clients": [JAVA, Line("One Java consumer replays it", "replay-java", (RATE, CPU)), CONNECTIONS],
    "slow-disk": [*SLOW, Line("Tail workload, 2 ms syncs", "slow-tail", (CPU, P50, P99))],
    "latencies": [
        *(Line(f"End to end, {percent}% of peak", f"end-to-end-{percent}", END_TO_END) for percent in (10, 50)),
        Line("Without cold reads", "latency", (P50, P99)),
        Line("During cold reads", "cold-reads", (P50, P99, *COLD)),
    ],
    "size-on-disk": [
        Line(title, f"stored-{load}", (STORED, DEFERRED))
        for load, title in {"json-single": "Single-record batches", **BATCHES}.items()
    ],
    "replication": [
        Line("One producer, 16 kB batches", "json-16k", (RATE, CPU, TOTAL_CPU), "replicated"),
        Line("Eight producers, 16 kB batches", "eight-16k", (RATE, CPU, TOTAL_CPU), "replicated"),
        Line("End to end, 250 records/s", "sustained", (*END_TO_END[1:], CPU, RSS), "replicated"),
        FAILOVER,
    ],
    "racks": [
        Line(f"{BATCHES[load]}, {racks.replace('-', ' ')}", f"{racks}-{load}", (RATE, EXCHANGED), "replicated")
        for load in ("json-1k", "json-16k")
        for racks in ("one-rack", "three-racks")
    ],
    "idle": [Line(f"{count:,} partitions", f"idle-{count}", IDLE, "replicated") for count in (100, 10_000)],
}


def values(found: Figures, line: Line, metric: Metric) -> dict[str, list[float]]:
    """The results of all rounds, by side."""
    return found.get((line.suite, line.load), {}).get(metric.key, {})


def cell(results: Sequence[float] | None, rounds: int) -> str:
    if not results:
        return "-"
    return told(results) + shortfall(results, rounds)


def shortfall(results: Sequence[float], rounds: int) -> str:
    return f", {len(results)} of {rounds} rounds" if len(results) < rounds else ""


def sourced(labels: Sequence[str], numbers: Sequence[str], rows: list[list[str]], sources: list[dict[str, Any]]) -> str:
    """A table that names its runs, in a column if there are several. `sources` has each row's values of SOURCE."""
    by_row = [sorted({run for runs in by_side.values() for run in runs}) for by_side in sources]
    runs = sorted({run for each in by_row for run in each})
    if len(runs) > 1:
        numbers = [*numbers, SOURCE.title]
        rows = [[*row, ", ".join(str(number) for number, _ in each)] for row, each in zip(rows, by_row, strict=True)]
    named = " and ".join(f"run {number} (jangbu {version})" for number, version in runs)
    return markdown(labels, numbers, rows) + (f"\n\nMeasured in {named}." if runs else "")


def comparison(by_side: dict[str, list[float]], other: str, metric: Metric) -> str:
    """jangbu's median over the other's, in bold if jangbu loses."""
    if metric.more_is_better is None or not {"jangbu", other} <= set(by_side):
        return ""
    factor = ratio(by_side["jangbu"], by_side[other])
    if factor is None:
        return ""
    shown = f"{factor:.2f}" if 0.01 <= factor < 10 else digits(factor)
    loses = round(factor, 2) < 1 if metric.more_is_better else round(factor, 2) > 1
    return f"**{shown}**" if loses else shown


def compared(found: Figures, line: Line, metric: Metric, other: str) -> str:
    """`comparison`, unless it would be one of latencies with an overloaded side."""
    tails = values(found, line, END_TO_END[-1] if metric in END_TO_END else P99)
    for side in (other, "jangbu"):
        if metric.key.endswith("_ms") and side in tails and spread(tails[side])[0] > OVERLOADED_MS:
            return f"{NAMES[side].split()[0]} overloaded"
    return comparison(values(found, line, metric), other, metric)


def table(lines: Sequence[Line], found: Figures, rounds: int) -> str:
    """The lines that have been measured."""
    lines = [line for line in lines if (line.suite, line.load) in found]
    results = [(line, metric, values(found, line, metric)) for line in lines for metric in line.metrics]
    sides = [side for side in NAMES if any(side in by_side for _, _, by_side in results)]
    if not sides:
        return NOT_MEASURED
    others = [side for side in sides if side != "jangbu"]
    rows = [
        [
            line.title if metric == line.metrics[0] else "",
            metric.title,
            *(cell(by_side.get(side), 1 if line.suite == "retention" else rounds) for side in sides),
            *(compared(found, line, metric, other) for other in others),
        ]
        for line, metric, by_side in results
    ]
    columns = [*(NAMES[side] for side in sides), *(f"jangbu / {NAMES[other]}" for other in others)]
    return sourced(["Workload", "Metric"], columns, rows, [values(found, line, SOURCE) for line, _, _ in results])
