#!/usr/bin/env python3
"""Writes what a run measured into a page, between its markers, and the charts into charts/ beside it.

Usage: page.py RAW.jsonl PAGE.md

A marker is a pair of lines `<!-- bench:NAME -->` and `<!-- end of NAME -->`; everything outside of them is written by hand and
stays. The raw lines are kept in charts/raw.jsonl, so that the page can be made again from the repository alone. The page shows one
run: a section whose suite was not part of it says so.
"""

import json
import os
import re
import sys

from stats import parse
from tables import content

MARKED = re.compile(r"(<!-- bench:([\w-]+) -->\n).*?(^<!-- end of \2 -->$)", re.S | re.M)


def fill(page, texts):
    """The page with `texts` between its markers. What has no marker is an error: it would get lost."""
    missing = [name for name in texts if f"<!-- bench:{name} -->" not in page]
    unknown = [name for _, name, _ in MARKED.findall(page) if name not in texts]
    if missing or unknown:
        raise ValueError(f"missing markers: {missing or 'none'}; unknown markers: {unknown or 'none'}")
    return MARKED.sub(lambda found: f"{found[1]}{texts[found[2]]}\n{found[3]}", page)


def write(raw, page, out):
    """Fills the page `page` from the file `raw`, and writes it to `out`."""
    folder = os.path.join(os.path.dirname(out), "charts")
    os.makedirs(folder, exist_ok=True)
    kept = os.path.join(folder, "raw.jsonl")
    with open(raw) as f:
        rows = parse(f.read())
    with open(page) as f:
        text = f.read()
    texts, charts = content(rows)
    filled = fill(text, texts)
    for name in os.listdir(folder):
        if name.endswith(".svg"):
            os.remove(os.path.join(folder, name))  # of a load that is no more
    for name, svg in charts.items():
        with open(os.path.join(folder, name), "w") as f:
            f.write(svg)
    with open(kept, "w") as f:
        f.writelines(json.dumps(row) + "\n" for row in rows)
    with open(out, "w") as f:
        f.write(filled)
    return sorted(charts)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit("usage: page.py RAW.jsonl PAGE.md")
    print(f"wrote {sys.argv[2]} and charts: {', '.join(write(sys.argv[1], sys.argv[2], sys.argv[2]))}")
