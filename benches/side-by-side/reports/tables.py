"""Which rows and charts the page has, and how they are told in Markdown. Pure: figures in, text out.

A section takes loads of one part by their labels and shows some of their figures. What a load measured and no section shows
is in the raw lines all the same. A ratio is jangbu's median over another side's; bold says that jangbu is behind there.
"""

import re
from typing import NamedTuple

from reports import curves, headline
from reports.charts import bars
from reports.headline import NOT_MEASURED
from reports.markdown import markdown
from reports.stats import digits, failures, figures, ratio, spread, told

US = ("jangbu", "jangbu-client")  # whose ratios are told


class Figure(NamedTuple):
    title: str
    more_is_better: bool = False


FIGURES = {
    "mb_per_s": Figure("MB/s", True),
    "cold_mb_per_s": Figure("Cold read (MB/s)", True),
    "records_per_s": Figure("Records/s", True),
    "commits_per_s": Figure("Commits/s", True),
    "gets_per_s": Figure("Lookups/s", True),
    "broker_cpu_s_per_gb": Figure("Broker CPU (s/GB)"),
    "written_per_byte": Figure("Bytes written per byte"),
    "stored_per_byte": Figure("Bytes stored per byte"),
    "client_cpu_s_per_gb": Figure("Client CPU (s/GB)"),
    "broker_cpu_share": Figure("Broker CPU (cores)"),
    "cpu_share_of_a_node": Figure("CPU per node (cores)"),
    "idle_cpu_share_of_a_node": Figure("Idle CPU per node (cores)"),
    "p50_ms": Figure("p50 (ms)"),
    "p99_ms": Figure("p99 (ms)"),
    "p999_ms": Figure("p99.9 (ms)"),
    "start_s": Figure("Start time (s)"),
    "metadata_s": Figure("Metadata available (s)"),
    "readable_s": Figure("All partitions readable (s)"),
    "ready_s": Figure("Time to ready (s)"),
    "longest_gap_s": Figure("Longest produce pause (s)"),
    "joined_s": Figure("Time to join (s)"),
    "moved_s": Figure("Rebalance after a leave (s)"),
    "clean_s": Figure("First write to compacted (s)"),
    "clean_after_s": Figure("Last write to compacted (s)"),
    "cpu_s": Figure("Broker CPU (s)"),
    "create_s": Figure("Create (s)"),
    "write_s": Figure("Write one record each (s)"),
    "write_cpu_s": Figure("Write CPU (s)"),
    "peak_rss_mb": Figure("Peak RSS (MB)"),
    "rss_more_mb": Figure("RSS increase (MB)"),
    "rss_created_mb": Figure("RSS after create (MB)"),
    "rss_written_mb": Figure("RSS after write (MB)"),
    "rss_mb": Figure("RSS (MB)"),
}
# How a load is shown. Its label in the raw lines is a key, which joins the rounds of different runs, and so is not reworded.
WORDING = (
    (r"\b1 part\.", "1 partition"),
    (r"\bpart\.", "partitions"),
    (r"\b(\d+)(\d{3})\b", r"\1,\2"),
    (r"^latency (\S+)/s", r"\1 records/s"),
    (r"^(\S+)/s while cold data is read", r"\1 records/s during cold reads"),
    (r"^(30 MB/s) while cold data is read", r"\1 during cold reads"),
    (r"^end to end, .* partitions, ", ""),
    (r" % of the peak", "% of peak"),
    (r"^leader gone by kill.*|^kill$", "leader killed (SIGKILL)"),
    (r"^leader gone by stop.*|^stop$", "leader shut down (SIGTERM)"),
    (r"^leader gone by hang.*|^hang$", "leader hung (SIGSTOP)"),
    (r" made, idle, written$", ""),
    (r"^produce, plain", "produce, not compacted"),
    (r", alone$", ", cleaner idle"),
    (r", while another topic is cleaned$", ", cleaner active"),
    (r" updates, cleaned$", " updates"),
    (r"^gets of (.*), (\d+) at a time", r"HTTP lookups in \1, concurrency \2"),
    (r"^start with", "startup with"),
    (r"^commits of (.*), (\d+) at a time", r"offset commits, \1, \2 in flight each"),
    (r" members, (classic|consumer)$", r" members, \1 protocol"),
    (r" groups of (\d+), idle$", r" idle groups of \1, classic protocol"),
    (r" groups of (\d+), idle, consumer$", r" idle groups of \1, consumer protocol"),
    (r"^(produce|consume)-100b-", r"\1 100 B, "),
    (r"^(produce|consume)-1k-", r"\1 1 KiB, "),
    (r", none$", ", uncompressed"),
    (r", none-one$", ", uncompressed, one record per call"),
)
THROUGHPUT = ("mb_per_s",)
LATENCY = ("p50_ms", "p99_ms", "p999_ms")


class Chart(NamedTuple):
    name: str  # of its file
    title: str
    figure: str
    loads: str = ""  # a regular expression over their labels; its first group is what a group of bars is called
    logarithmic: bool = False


class Section(NamedTuple):
    name: str
    part: str
    loads: str
    shown: tuple = ()  # figures; all if none is named
    charts: tuple = ()
    sides: tuple = ()  # those that are shown; all if none is named
    with_side: str = ""  # only loads that this side took part in
    costs: tuple = ()  # figures that get a column instead of rows: the medians of all sides in one cell


PARTS = {"traffic": "One node", "replicated": "Three replicas",
         "run": "Single node", "compaction": "Compacted topics", "groups": "Consumer groups", "cluster": "Three nodes", "stored": "Stored data",
         "clients": "Rust client"}
KAFKAS = ("kafka", "kafka-fsync", "jangbu")
SECTIONS = (
    Section("produce", "run", r"^(perf-test )?produce", (*THROUGHPUT, "stored_per_byte"), (
        Chart("produce", "Produce throughput, 1 KiB records, single node", "mb_per_s", r"^produce 1 KiB, ([\d]+ part\.)$"),
        Chart("produce-cpu", "Broker CPU per GB produced, 1 KiB records", "broker_cpu_s_per_gb",
              r"^produce 1 KiB, ([\d]+ part\.)$", True),
    ), KAFKAS, costs=("broker_cpu_s_per_gb", "written_per_byte", "rss_mb")),
    Section("consume", "run", r"^(perf-test )?consume", THROUGHPUT, (
        Chart("consume", "Consume throughput, 1 KiB records, single node", "mb_per_s", r"^consume 1 KiB, ([\d]+ part\.)$"),
    ), KAFKAS, costs=("broker_cpu_s_per_gb",)),
    Section("latency", "run", r"^latency|while cold data", ("cold_mb_per_s", *LATENCY), (
        Chart("latency", "p99 produce latency at 2,000 records/s", "p99_ms", r"^latency 2000/s, ([\d]+ part\.)$", True),
    ), KAFKAS, costs=("broker_cpu_share",)),
    Section("end-to-end", "run", r"^end to end", ("records_per_s", "p50_ms", "p99_ms"), costs=("broker_cpu_share",)),
    Section("restart", "run", r"^(restart|idle)", ("metadata_s", "readable_s", "broker_cpu_share"), costs=("rss_mb",)),
    Section("nats", "run", r"^(produce|consume|latency)", ("mb_per_s", "p50_ms", "p99_ms"), (), ("nats", "nats-always", "jangbu"), "nats",
            ("broker_cpu_s_per_gb",)),
    Section("clients", "clients", r".", ("records_per_s",), costs=("client_cpu_s_per_gb",)),
    Section("compaction", "compaction", r".", ("mb_per_s", "gets_per_s", "p50_ms", "p99_ms", "clean_s", "clean_after_s", "cpu_s", "peak_rss_mb", "ready_s")),
    Section("groups", "groups", r".", ("commits_per_s", "p99_ms", "joined_s", "moved_s", "rss_more_mb"), costs=("broker_cpu_share",)),
    Section("cluster", "cluster", r".", (
        "mb_per_s", "p50_ms", "p99_ms", "longest_gap_s", "cpu_share_of_a_node", "create_s", "write_s",
        "idle_cpu_share_of_a_node", "rss_written_mb"), (
        Chart("cluster-gap", "Longest produce pause during a leader failover", "longest_gap_s", r"^leader gone by (\w+),", True),
    ), costs=("broker_cpu_s_per_gb", "written_per_byte", "rss_mb")),
    Section("stored", "stored", r".", ("mb_per_s", "p50_ms", "p99_ms", "start_s"), costs=("broker_cpu_s_per_gb", "rss_mb")),
)


def label(load):
    """A load, or a part of its label, as readers see it."""
    for pattern, shown in WORDING:
        load = re.sub(pattern, shown, load)
    return load


def chosen(section, found):
    """[(load, {figure: {side: [values]}})] of a section."""
    rows = [(load, by_figure) for (part, load), by_figure in found.items() if part == section.part and re.search(section.loads, load)]
    if section.with_side:
        rows = [(load, f) for load, f in rows if any(section.with_side in by_side for by_side in f.values())]
    return rows


def sides_of(section, rows, known):
    """Those that have values, in the order of `known` (that of the run), us last."""
    there = {side for _, by_figure in rows for by_side in by_figure.values() for side in by_side}
    sides = [s for s in known if s in there and (not section.sides or s in section.sides)]
    return [s for s in sides if s not in US] + [s for s in sides if s in US]


def is_behind(figure, value):
    """Whether a ratio is against jangbu by more than rounding."""
    return value is not None and (value < 0.995 if FIGURES[figure].more_is_better else value > 1.005)


def factor(figure, one, other):
    """A ratio as a cell; bold if jangbu is behind."""
    value = ratio(one, other)
    if value is None:
        return "-"
    return f"**{digits(value)}**" if is_behind(figure, value) else digits(value)


def cost(figure, by_side, sides):
    """The medians of all sides as one cell; jangbu's is bold if it is behind any other."""
    there = [side for side in sides if side in by_side]

    def median(side):
        if side not in there:
            return "-"
        shown = digits(spread(by_side[side])[0])
        behind = side in US and any(is_behind(figure, ratio(by_side[side], by_side[other])) for other in there)
        return f"**{shown}**" if behind else shown

    return " / ".join(map(median, sides)) if there else ""


def table(rows, sides, shown, costs=()):
    """Markdown of it, or nothing."""
    us = next((side for side in sides if side in US), None)
    others = [side for side in sides if us and side != us]
    columns = [*sides, *(f"vs {side}" for side in others), *(FIGURES[figure].title for figure in costs)]
    lines = []
    for load, by_figure in rows:
        named, spent = label(load), [cost(figure, by_figure.get(figure, {}), sides) for figure in costs]
        for figure in [f for f in FIGURES if f in by_figure and (not shown or f in shown)]:
            by_side = by_figure[figure]
            if not any(side in by_side for side in sides):
                continue
            cells = [told(by_side[side]) if side in by_side else "" for side in sides]
            cells += [factor(figure, by_side[us], by_side[s]) if s in by_side and us in by_side else "" for s in others]
            lines.append([named, FIGURES[figure].title, *cells, *spent])
            named, spent = "", [""] * len(costs)
    return markdown(["Workload", "Metric"], columns, lines) if lines else ""


def drawn(section, rows, sides):
    """{file name: SVG} of a section's charts."""
    charts = {}
    for chart in section.charts:
        groups = []
        for load, by_figure in rows:
            match = re.search(chart.loads, load)
            if match and chart.figure in by_figure:
                groups.append((label(match.group(1)), by_figure[chart.figure]))
        svg = bars(chart.title, FIGURES[chart.figure].title, groups, sides, chart.logarithmic)
        if svg:
            charts[f"{chart.name}.svg"] = svg
    return charts


def images(charts):
    return "\n".join(f"![{name.removesuffix('.svg')}](charts/{name})" for name in charts)


def reason(why):
    """Why a step failed, without the command line of its client."""
    ended = re.search(r" (?:ended with|exited with status) (-?\d+)", why)
    if not ended:
        return why.splitlines()[0][:160] if why else "no reason given"
    got = re.search(r'"seconds": ([\d.]+), "records": (\d+)', why)
    progress = f" after {int(got[2]):,} records in {digits(float(got[1]))} s" if got else ""
    return f"the client exited with status {ended[1]}{progress}"


def failed(rows):
    """A line for each step that could not be measured."""
    return "\n".join(f"- {PARTS.get(part, part)}: `{step}` was not measured on {side}: {reason(why)}"
                     for (part, step, side), why in failures(rows).items())


def header(rows):
    return next((row["header"] for row in rows if "header" in row), {})


def about(head):
    """When, where and how a run was made."""
    if not head:
        return NOT_MEASURED
    syncs = "; ".join(f"{size}: {median} / {worst}" for size, (median, worst) in head["fdatasync_ms"].items())
    return markdown(["Run", head["date"]], [], [
        ["Software", ", ".join(f"{name} {version}" for name, version in head["versions"].items())],
        ["Machine", f"{head['cpus']} CPUs ({head['model']}), Linux {head['kernel']}, {head['filesystem']}"],
        ["Write + `fdatasync`, p50 / p99, ms", syncs],
        ["Synced 1 MiB direct writes, MB/s", str(head.get("disk_mb_per_s", "-"))],
        ["Rounds", f"{head['rounds']}, with {head['seconds']:g} s per workload"]])


def warm_ups(rows):
    """A table of how long each JVM was warmed up, and whether its rates became steady."""
    lines = [[PARTS.get(row["part"], row["part"]), row["side"], str(row["passes"]), f"{row['warm_up_s']:.0f}",
              "**no**: " + "; ".join(map(label, row["unsteady"])) if row["unsteady"] else "yes"]
             for row in rows if "warm_up_s" in row and row["side"].startswith("kafka")]
    return markdown(["Suite", "Broker"], ["Warm-up passes", "Seconds"], lines, ["Steady within 10%"]) if lines else ""


def headline_content(rows):
    """({marker: Markdown}, {file name: SVG}) of the results page."""
    found, head = figures(rows), header(rows)
    texts = {name: headline.table(lines, found, head.get("rounds", 1)) for name, lines in headline.TABLES.items()}
    charts = {"throughput.svg": svg} if (svg := headline.chart(found)) else {}
    texts["throughput"] = "\n\n".join(filter(None, [texts["throughput"], images(charts)]))
    texts["about"] = "\n\n".join(filter(None, [about(head), warm_ups(rows), failed(rows)]))
    return texts, charts


def content(rows):
    """({section: Markdown}, {file name: SVG}) of all suites."""
    found = figures(rows)
    known = list(dict.fromkeys(row["side"] for row in rows if "side" in row))
    texts, charts = headline_content(rows)
    for section in SECTIONS:
        chosen_rows = chosen(section, found)
        sides = sides_of(section, chosen_rows, known)
        pictures = drawn(section, chosen_rows, sides)
        charts |= pictures
        shown = table(chosen_rows, sides, section.shown, section.costs)
        whole = "\n\n".join(filter(None, [images(pictures), shown]))
        texts[section.name] = whole or NOT_MEASURED
    lines = curves.draw_all(found, [side for side in KAFKAS if side in known])
    texts["curves"] = images(lines) or NOT_MEASURED
    return texts, charts | lines
