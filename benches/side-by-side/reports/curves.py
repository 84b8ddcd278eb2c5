"""Line charts of throughput, CPU and memory against partitions, record size and stored data. Pure: figures in, SVG out."""

import re
from typing import NamedTuple

from reports.charts import LEFT, PLOT, TOP, WIDTH, colour, frame, line, scale, text
from reports.stats import Figures, digits, spread

MARGIN = 40  # between the y axis and the first point

Series = dict[str, dict[float, float]]  # y by side and x


class Dimension(NamedTuple):
    name: str
    title: str
    suite: str
    loads: str  # matches workload labels; group `x` is the value, which group `kib` multiplies by 1,024


DIMENSIONS = (
    Dimension("partitions", "partitions", "run", r"produce 1 KiB, (?P<x>\d+) part\."),
    Dimension("record-size", "record size (bytes)", "run", r"produce (?P<x>\d+) (?P<kib>Ki)?B, 1 part\."),
    Dimension("stored", "stored data (GB)", "stored", r"produce up to (?P<x>[\d.]+) GB stored"),
)
# File name, title, unit and whether the y axis is logarithmic.
METRICS = {
    "mb_per_s": ("throughput", "Produce throughput", "MB/s", False),
    "broker_cpu_s_per_gb": ("cpu", "Broker CPU per GB produced", "s/GB", True),
    "rss_mb": ("rss", "Broker RSS", "MB", False),
}


def series(found: Figures, dimension: Dimension, metric: str, sides: list[str]) -> Series:
    """The medians of each side that has at least two points."""
    points: Series = {side: {} for side in sides}
    for (suite, load), by_metric in found.items():
        match = re.fullmatch(dimension.loads, load)
        if suite != dimension.suite or not match:
            continue
        x = float(match["x"]) * (1024 if match.groupdict().get("kib") else 1)
        for side, values in by_metric.get(metric, {}).items():
            if side in points and (median := spread(values)[0]) > 0:
                points[side][x] = median
    return {side: by_x for side, by_x in points.items() if len(by_x) > 1}


def draw(title: str, unit: str, x_title: str, points: Series, logarithmic: bool) -> str:
    sides = list(points)
    xs = sorted({x for by_x in points.values() for x in by_x})
    parts, height_of = frame(title, unit, [y for by_x in points.values() for y in by_x.values()], sides, logarithmic)
    position = scale(xs, True)
    left = {x: LEFT + MARGIN + (WIDTH - LEFT - 2 * MARGIN) * position(x) for x in xs}
    parts += [text(left[x], TOP + PLOT + 18, digits(x), 11.5) for x in xs]
    parts.append(text((LEFT + WIDTH) / 2, TOP + PLOT + 40, f"{x_title}, log scale", 11.5, fill="#666"))
    for side, by_x in points.items():
        stroke = colour(side, sides)
        path = [(left[x], TOP + PLOT * (1 - height_of(y))) for x, y in sorted(by_x.items())]
        parts += [line(*start, *end, stroke, 2) for start, end in zip(path, path[1:], strict=False)]
        parts += [f'<circle cx="{x:.1f}" cy="{y:.1f}" r="3.5" fill="{stroke}"/>' for x, y in path]
    return "\n".join([*parts, "</svg>", ""])


def draw_all(found: Figures, sides: list[str]) -> dict[str, str]:
    """SVG by file name, for every dimension and metric with results."""
    return {
        f"{name}-by-{dimension.name}.svg": draw(f"{title} by {dimension.title}", unit, dimension.title, points, log)
        for dimension in DIMENSIONS
        for metric, (name, title, unit, log) in METRICS.items()
        if (points := series(found, dimension, metric, sides))
    }
