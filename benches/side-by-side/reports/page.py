"""Publishes a run: rewrites the tables of the results pages and README.md, and adds its results to those in docs/charts.

Only the text between `<!-- bench:NAME -->` and `<!-- end of NAME -->` is replaced. A table belongs to the page that has its
markers, so moving them moves it. The run needs three rounds.
"""

import json
import re
from pathlib import Path

from reports import headline, summary
from reports.stats import Row, figures, merged, parse
from reports.tables import content, header, images

ROUNDS_MIN = 3
MANUAL, RESULTS, README = "docs/benchmarks.md", "benches/RESULTS.md", "README.md"
LEGEND = """Cells show the median and range. A ratio is jangbu's median over the other's, and is bold where jangbu loses.
docs/benchmarks.md and benches/RESULTS.md describe the workloads."""
MARKED = re.compile(r"(<!-- bench:([\w-]+) -->)(\n?).*?(<!-- end of \2 -->)", re.S)


def fill(page, texts):
    """The page with `texts` between its markers. Results without a marker are an error: they would get lost."""
    missing = [name for name, text in texts.items() if text != headline.NOT_MEASURED and f"<!-- bench:{name} -->" not in page]
    unknown = [name for _, name, _, _ in MARKED.findall(page) if name not in texts]
    if missing or unknown:
        raise ValueError(f"missing markers: {missing or 'none'}; unknown markers: {unknown or 'none'}")
    return MARKED.sub(lambda found: f"{found[1]}{found[3]}{texts[found[2]]}{found[3]}{found[4]}", page)


def filled_pages(root: Path, texts: dict[str, str]) -> dict[str, str]:
    """Both results pages, by path, with each of `texts` on exactly one of them."""
    manual = (root / MANUAL).read_text()
    main = {name: text for name, text in texts.items() if f"<!-- bench:{name} -->" in manual}
    others = {name: text for name, text in texts.items() if name not in main}
    return {MANUAL: fill(manual, main), RESULTS: fill((root / RESULTS).read_text(), others)}


def write_charts(folder, charts):
    folder.mkdir(parents=True, exist_ok=True)
    for name, svg in charts.items():
        (folder / name).write_text(svg)


def write_report(rows, out):
    """Writes everything that a run measured to a page of its own, and returns the text."""
    texts, charts = content(rows)
    sections = [f"## {name.replace('-', ' ').capitalize()}\n\n{text}" for name, text in texts.items() if text != headline.NOT_MEASURED]
    report = "\n\n".join(["# Benchmark report", LEGEND, *sections, images(charts)]) + "\n"
    write_charts(out.parent / "charts", charts)
    out.write_text(report)
    return report


def publish(rows: list[Row], root: Path) -> None:
    rounds = header(rows).get("rounds", 0)
    if rounds < ROUNDS_MIN:
        raise ValueError(f"published results need {ROUNDS_MIN} rounds, but this run has {rounds}")
    kept = root / "docs/charts/raw.jsonl"
    rows = [row for row in rows if "header" in row or row["side"] != "baseline"]
    rows = merged(parse(kept.read_text()) if kept.exists() else [], rows)
    if not rows:
        raise ValueError("the run has no results")
    texts, charts = content(rows)
    found = figures(rows)
    readme = {"headline": summary.readme(found, ROUNDS_MIN), "single-producer": summary.slow_disk(found)}
    pages = filled_pages(root, texts) | {README: fill((root / README).read_text(), readme)}
    for name, text in pages.items():
        (root / name).write_text(text)
    write_charts(root / "docs/charts", charts)
    kept.write_text("".join(json.dumps(row) + "\n" for row in rows))
