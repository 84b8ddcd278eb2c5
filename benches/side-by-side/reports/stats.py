"""Medians, ranges, ratios, and what a file of raw lines holds. Pure: nothing is measured or written here."""

import json
import statistics
from collections.abc import Mapping, Sequence
from typing import Any

Row = dict[str, Any]
Sample = dict[str, float]
# Values by (suite, workload label), metric and side, one per round.
Figures = dict[tuple[str, str], dict[str, dict[str, list[float]]]]

# What a row carries besides its figures.
LABELS = ("part", "round", "step", "load", "side", "error")
RUN = "run"


def spread(values: Sequence[float]) -> tuple[float, float, float]:
    """Median, least and greatest."""
    return statistics.median(values), min(values), max(values)


def ratio(one: Sequence[float], other: Sequence[float]) -> float | None:
    """Of the medians; None where there is nothing to divide by."""
    below = statistics.median(other)
    return statistics.median(one) / below if below else None


def medians(samples: Sequence[Sample]) -> Sample:
    return {key: statistics.median(sample[key] for sample in samples) for key in samples[0]}


def paired_ratios(ours: Sequence[Sample], theirs: Sequence[Sample], key: str) -> Row:
    """The ratio in each round, and their median."""
    ratios = [one[key] / other[key] for one, other in zip(ours, theirs, strict=True)]
    return {"ratio": statistics.median(ratios), "ratios": ratios}


def compare(samples: Mapping[str, Sequence[Sample]], subject: str, key: str) -> dict[str, Row]:
    """The medians of each load, and the ratios of the subject to it, round by round."""
    return {name: medians(rounds) | ({} if name == subject else paired_ratios(samples[subject], rounds, key))
            for name, rounds in samples.items()}


def digits(value: float) -> str:
    """A number as a person reads it: three digits, thousands with commas."""
    size = abs(value)
    if size >= 100:
        return f"{value:,.0f}"
    return f"{value:.3g}" if size >= 0.001 or not size else f"{value:.1g}"


def told(values: Sequence[float]) -> str:
    """`median (least-greatest)`, and the value alone if there is but one."""
    median, least, most = spread(values)
    return digits(median) if len(values) == 1 else f"{digits(median)} ({digits(least)}-{digits(most)})"


def parse(text: str) -> list[Row]:
    """The rows of raw lines. The last line may be cut short: a run can end at any moment."""
    rows = []
    for line in text.splitlines():
        try:
            row = json.loads(line)
        except ValueError:
            continue
        if isinstance(row, dict):
            rows.append(row)
    return rows


def done(rows):
    """What is measured: (part, round, step, side) and how many seconds it took."""
    return {(r["part"], r["round"], r["step"], r["side"]): r["took_s"] for r in rows if "took_s" in r}


def runs(rows: Sequence[Row]) -> list[list[Row]]:
    """The rows of each run, which begin with its header."""
    found: list[list[Row]] = []
    for row in rows:
        if "header" in row or not found:
            found.append([])
        found[-1].append(row)
    return found


def merged(earlier: Sequence[Row], later: Sequence[Row]) -> list[Row]:
    """Each step keeps only the results of the last run that has any, so no comparison of sides spans two runs."""
    by_header = {json.dumps(run[0]): run for run in (*runs(earlier), *runs(later))}
    rows: list[Row] = []
    for head, *run in reversed(by_header.values()):
        replaced = {(row["part"], row["step"]) for row in rows if "load" in row and "step" in row}
        kept = [row for row in run if (row["part"], row.get("step")) not in replaced]
        parts = {row["part"] for row in kept if "load" in row and "step" in row}
        rows = [*([head] if parts else []), *(row for row in kept if row["part"] in parts), *rows]
    return rows


def figures(rows: Sequence[Row]) -> Figures:
    """{(part, load): {figure: {side: [values]}}}, in the order in which they were measured.

    The figure RUN has the number of the run and its version of jangbu.
    """
    found, number, version = {}, 0, ""
    for row in rows:
        if "header" in row:
            number, version = number + 1, row["header"]["versions"]["jangbu"].split()[0]
        if "load" not in row:
            continue
        into = found.setdefault((row.get("part", ""), row["load"]), {})
        into.setdefault(RUN, {})[row["side"]] = [(number, version)]
        for figure, value in row.items():
            if figure not in LABELS and isinstance(value, (int, float)):
                into.setdefault(figure, {}).setdefault(row["side"], []).append(value)
    return found


def failures(rows):
    """{(part, step, side): why} of what went wrong and was not measured later."""
    measured = {(part, step, side) for part, _, step, side in done(rows)}
    wrong = {(r.get("part", ""), r["step"], r["side"]): r["error"] for r in rows if "error" in r}
    return {key: why for key, why in wrong.items() if key not in measured}


def seconds_left(steps, took):
    """How long steps (part, round, step, side) take, judged by what is measured (as `done` tells it); None while nothing is."""
    if not took:
        return None
    alike, sides = {}, {}
    for (part, _, step, side), seconds in took.items():
        alike.setdefault((part, step), []).append(seconds)
        sides.setdefault((part, step, side), []).append(seconds)
    mean = sum(took.values()) / len(took)
    return sum(
        statistics.mean(sides.get((part, step, side)) or alike.get((part, step)) or [mean])
        for part, _, step, side in steps)


def duration(seconds):
    """As a person says it."""
    minutes = round(seconds / 60)
    if seconds < 90:
        return f"{seconds:.0f} s"
    return f"{minutes} min" if minutes < 120 else f"{minutes // 60} h {minutes % 60:02d} min"
