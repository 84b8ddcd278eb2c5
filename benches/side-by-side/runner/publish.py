"""Write the tables of docs/benchmarks.md, benches/RESULTS.md and README.md from the results of `suites`.

The run needs three rounds. In docs/charts/raw.jsonl, its results replace those of the same workloads; the others stay.
"""

import argparse
from collections.abc import Iterator

from host.tools import ROOT
from reports import page
from reports.stats import Row, parse


def measure(options: argparse.Namespace, _work: str) -> Row:
    rows = parse(options.raw.read_text(errors="replace"))
    if not any("header" in row for row in rows):
        raise ValueError(f"{options.raw} is not a result file of `bench suites`")
    page.publish(rows, ROOT)
    return {"written": [page.MANUAL, page.RESULTS, "docs/charts", page.README]}


def report(results: Row) -> Iterator[str]:
    yield f"wrote {', '.join(results['written'])}; review the text around the tables"
