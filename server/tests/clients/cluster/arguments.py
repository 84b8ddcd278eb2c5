"""Types of command-line options that take a list separated by commas."""

import argparse
from collections.abc import Callable, Sequence


def names(valid: Sequence[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        if not set(text.split(",")) <= set(valid):
            raise argparse.ArgumentTypeError(f"choose from {','.join(valid)}")
        return text.split(",")

    return parse


def integers(text: str) -> list[int]:
    return [int(each) for each in text.split(",")]
