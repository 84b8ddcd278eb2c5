"""Markdown tables, and the cells and lines that several reports share."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any


def markdown(
    labels: Sequence[str], numbers: Sequence[str], rows: Iterable[Sequence[str]], notes: Sequence[str] = ()
) -> str:
    """A table with the columns `labels`, `numbers` and `notes`. Numbers are aligned right."""
    head, *body = (f"| {' | '.join(row)} |" for row in [[*labels, *numbers, *notes], *rows])
    return "\n".join([head, "|" + "---|" * len(labels) + "--:|" * len(numbers) + "---|" * len(notes), *body])


def ratio_cell(row: Mapping[str, Any]) -> str:
    """The result of `stats.paired_ratios`, if the row has one."""
    return f"{row['ratio']:.2f} ({min(row['ratios']):.2f} to {max(row['ratios']):.2f})" if "ratio" in row else ""


def footer(results: Mapping[str, Any]) -> str:
    return f"Medians of {results['settings']['rounds']} rounds on {results['cores']} cores, in {results['run_s']:.0f} s"
