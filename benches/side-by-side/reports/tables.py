"""Assembles the tables and the chart of a run, and its description. Pure: figures in, text out."""

import re

from reports import headline, summary
from reports.headline import NOT_MEASURED
from reports.markdown import markdown
from reports.stats import digits, failures, figures, runs

PARTS = {"capacity": "Capacity", "capacity-replicated": "Capacity, three replicas", "pairings": "Equal work", "common": "Common workloads", "traffic": "One node", "replicated": "Three replicas", "retention": "Retention"}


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


def about(number, head):
    """When, where and how a run was made."""
    if not head:
        return NOT_MEASURED
    syncs = "; ".join(f"{size}: {median} / {worst}" for size, (median, worst) in head["fdatasync_ms"].items())
    return markdown([f"Run {number}", head["date"]], [], [
        ["Software", ", ".join(f"{name} {version}" for name, version in head["versions"].items())],
        ["Machine", f"{head['cpus']} CPUs ({head['model']}), Linux {head['kernel']}, {head['filesystem']}"],
        ["Write + `fdatasync`, p50 / p99, ms", syncs],
        ["Synced 1 MiB direct writes, MB/s", str(head.get("disk_mb_per_s", "-"))],
        ["Rounds", f"{head['rounds']}, with {head['seconds']:g} s per workload"]])


def warm_ups(rows):
    """A table of how long each JVM was warmed up, and whether its rates became steady."""
    lines = [[PARTS.get(row["part"], row["part"]), row["side"], str(row["passes"]), f"{row['warm_up_s']:.0f}",
              "**no**: " + "; ".join(row["unsteady"]) if row["unsteady"] else "yes"]
             for row in rows if "warm_up_s" in row and row["side"].startswith("kafka")]
    return markdown(["Suite", "Broker"], ["Warm-up passes", "Seconds"], lines, ["Steady"]) if lines else ""


def content(rows):
    """({marker: Markdown}, {file name: SVG}) of the results page."""
    found, rounds = figures(rows), min(header(run).get("rounds", 1) for run in runs(rows))
    charts = {"throughput.svg": svg} if (svg := summary.chart(found)) else {}
    texts = {"pairings": summary.pairings(found, rounds)}
    texts |= {name: headline.table(lines, found, rounds) for name, lines in headline.TABLES.items()}
    described = ([about(number, header(run)), warm_ups(run), failed(run)] for number, run in enumerate(runs(rows), 1))
    texts["about"] = "\n\n".join(text for each in described for text in each if text)
    return texts, charts
