"""Validates option values, so that bad input fails before a broker starts."""

import math
import os
import re
from argparse import ArgumentTypeError
from collections.abc import Callable, Collection
from contextlib import suppress


class UsageError(Exception):
    """Options that are valid one by one, but not together."""


def count(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise ArgumentTypeError(f"expected a whole number of at least 1, got {text!r}")
    return int(text)


def positive(text: str) -> float:
    with suppress(ValueError):
        if 0 < float(text) < math.inf:
            return float(text)
    raise ArgumentTypeError(f"expected a number above 0, got {text!r}")


def limit(text: str) -> float:
    return 0 if text == "0" else positive(text)


def pattern(text: str) -> str:
    try:
        return re.compile(text).pattern
    except re.error as error:
        raise ArgumentTypeError(f"invalid regular expression {text!r}: {error}") from None


def executable(text: str) -> str:
    if not os.path.isfile(text) or not os.access(text, os.X_OK):
        raise ArgumentTypeError(f"{text} is not an executable file; `make build` builds jangbu")
    return os.path.abspath(text)


def directory(text: str) -> str:
    if not os.path.isdir(text) or not os.access(text, os.W_OK):
        raise ArgumentTypeError(f"{text} is not a writable directory")
    return os.path.abspath(text)


def output_file(text: str) -> str:
    """An empty value, as from an unset make variable, selects the default."""
    if os.path.isdir(text):
        raise ArgumentTypeError(f"{text} is a directory; expected a file")
    return text and os.path.abspath(text)


def some_of(known: Collection[str]) -> Callable[[str], list[str]]:
    """Comma-separated names, without repetitions. An empty value selects all."""

    def names(text: str) -> list[str]:
        chosen = list(dict.fromkeys(text.split(",") if text else known))
        if unknown := [name for name in chosen if name not in known]:
            raise ArgumentTypeError(f"unknown name {unknown[0]!r}; choose from {', '.join(known)}")
        return chosen

    return names
