"""Every metric family. `/metrics` announces even those without samples, so label names come from the declarations."""

import re

from reference.inputs import MismatchError, http, source
from reference.markdown import code, page, prose, table


def declared_labels(text: str) -> dict[str, list[str]]:
    """Reads declarations of the form `gauge("name", ...).labels(&["label"])`."""
    parts = re.split(r'\b(?:counter|gauge|histogram)\(\s*"(\w+)"', text)
    labels = {}
    for name, rest in zip(parts[1::2], parts[2::2], strict=True):
        literal = re.search(r'\.labels\(&\[((?:\s*"\w+",?)+)\s*\]\)', rest)
        if not literal and ".labels(" in rest:
            raise MismatchError(f"the labels of {name} are not a list of literals")
        labels[name] = re.findall(r"\w+", literal[1]) if literal else []
    return labels


def render() -> str:
    families = re.findall(r"^# HELP (\w+) (.*)\n# TYPE \1 (\w+)$", http("/metrics"), re.M)
    labels = declared_labels(source("http/src/metrics/**/*.rs"))
    if differing := labels.keys() ^ {name for name, _, _ in families}:
        raise MismatchError(f"only the binary or only the source has {', '.join(sorted(differing))}")
    rows = [(code(name), kind, code(*labels[name]), prose(meaning)) for name, meaning, kind in families]
    return page(
        "Metric families",
        "a node's `/metrics` and the declarations of its families",
        "[Metrics](../metrics.md) explains scraping and the series limit.",
        table(["Metric", "Type", "Labels", "Description"], rows),
    )
