"""The tables of the traffic and replicated suites, for the results page and the README. Pure: figures in, text out."""

from collections.abc import Sequence
from typing import NamedTuple

from reports.charts import bars
from reports.markdown import markdown
from reports.stats import Figures, digits, ratio, told

NOT_MEASURED = "Not measured in this run."
NAMES = {"kafka": "Kafka", "kafka-fsync": "Kafka with fsync", "baseline": "Baseline", "jangbu": "jangbu"}


class Metric(NamedTuple):
    key: str
    title: str
    more_is_better: bool | None = False  # None: describes the run, and is not compared
    over_one_node: bool = False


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
CPU_FACTOR = Metric("broker_cpu_us", "CPU / CPU of one node", over_one_node=True)
END_TO_END = (
    Metric("rate", "Records/s offered", None),
    Metric("end_to_end_p50_ms", "p50, ms"),
    Metric("end_to_end_p99_ms", "p99, ms"),
)
COLD = (
    Metric("cold_mb_per_s", "Cold reads, MB/s", True),
    Metric("read_per_byte", "Bytes read from disk per byte", None),
)
MEMORY = (
    Metric("rss_created_mb", "RSS after creation, MB"),
    Metric("rss_written_mb", "RSS after writes to all, MB"),
    Metric("batches_each", "Batches per partition", None),
)
BATCHES = {"json-1k": "1 kB batches", "json-16k": "16 kB batches", "json-1m": "1 MB batches"}

PRODUCE = [Line(f"Produce, {title}", load, (RATE, CPU, TOTAL_CPU)) for load, title in BATCHES.items()]
REPLAY = [Line(f"Three consumers replay {title}", f"replay-{load}", (RATE, CPU)) for load, title in BATCHES.items()]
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
    "eight-16k": "Eight idempotent producers, up to 16 kB",
}
RETENTION = (Metric("first_p99_ms", "p99 of the first quarter, ms"), Metric("p99_ms", "Of the last, ms"), CPU)

TABLES = {
    "common": [
        *(Line(title, load, (CPU, P50, P99), "common") for load, title in TAILED.items()),
        *(Line(title, load, (RATE, CPU, TOTAL_CPU), "common") for load, title in FULL_SPEED.items()),
        Line("A cold backlog beside 20 MB/s", "drain", (Metric("drain_s", "Time to drain, s"), P99), "common"),
        Line("20 MB/s at the retention limit", "retention", RETENTION, "retention"),
    ],
    "throughput": [*PRODUCE, *REPLAY, TAIL, RANDOM],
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
        Line("Produce, 1 kB batches", "json-1k", (RATE, CPU, CPU_FACTOR), "replicated"),
        Line("Tail workload", "tail", (CPU, CPU_FACTOR, P50), "replicated"),
        Line(TAILED["tail-4"], "tail-4", (CPU, P50, P99), "replicated"),
        Line("10,000 partitions", "memory", MEMORY, "replicated"),
        Line("Leader killed", "leader gone by kill, 200/s", (Metric("longest_gap_s", "Pause, s"),), "replicated"),
    ],
}
README_COMMON = [
    *(Line(title, load, (RATE, TOTAL_CPU._replace(title=CPU.title)), "common") for load, title in FULL_SPEED.items()),
    *(Line(TAILED[load], load, (CPU, P99), "common") for load in ("tail-4", "tail-50")),
]
README = [*PRODUCE, *REPLAY, TAIL, CONNECTIONS, JAVA, SLOW[1], RANDOM]


def values(found: Figures, line: Line, metric: Metric) -> dict[str, list[float]]:
    """The results of all rounds, by side."""
    by_side = found.get((line.suite, line.load), {}).get(metric.key, {})
    if not metric.over_one_node:
        return by_side
    single = found.get(("traffic", line.load), {}).get(metric.key, {})
    return {
        side: [three / one for three, one in zip(rounds, single[side], strict=False)]
        for side, rounds in by_side.items()
        if side in single
    }


def cell(results: Sequence[float] | None, rounds: int) -> str:
    if not results:
        return "-"
    return told(results) + (f", {len(results)} of {rounds} rounds" if len(results) < rounds else "")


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


def table(lines: Sequence[Line], found: Figures, rounds: int) -> str:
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
            *(comparison(by_side, other, metric) for other in others),
        ]
        for line, metric, by_side in results
    ]
    columns = [*(NAMES[side] for side in sides), *(f"jangbu / {NAMES[other]}" for other in others)]
    return markdown(["Workload", "Metric"], columns, rows)


def readme(found: Figures, rounds: int) -> str:
    """One row per workload, with its rate and CPU time side by side. The CPU time includes deferred work."""

    def cells(line: Line, metric: Metric) -> list[str]:
        if metric not in line.metrics:
            return [""] * 3
        by_side = values(found, line, metric)
        return [
            *(cell(by_side.get(side), rounds) for side in ("kafka", "jangbu")),
            comparison(by_side, "kafka", metric),
        ]

    columns = ["Kafka, MB/s", "jangbu, MB/s", "Ratio", "Kafka, CPU µs/record", "jangbu, CPU µs/record", "Ratio"]
    rows = [
        [line.title, *cells(line, RATE), *cells(line, TOTAL_CPU if TOTAL_CPU in line.metrics else CPU)]
        for line in README
    ]
    return markdown(["One broker"], columns, rows)


def chart(found: Figures) -> str | None:
    groups = [
        (line.title.replace("Three consumers replay", "Replay,"), values(found, line, RATE))
        for line in [*PRODUCE, *REPLAY]
    ]
    sides = [side for side in NAMES if any(side in by_side for _, by_side in groups)]
    return bars("Throughput with 300-byte JSON records, one node", RATE.title, groups, sides, logarithmic=True)
