"""The options, progress output and exit codes of the benchmarks of single features."""

import argparse
import os
import subprocess
import sys
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")


def progress(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def arguments(
    description: str | None, add_options: Callable[[argparse.ArgumentParser], None] | None = None
) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("jangbu", type=os.path.abspath, help="path of the binary")
    output = parser.add_mutually_exclusive_group()
    output.add_argument("--json", action="store_true", help="print the results as one JSON object")
    output.add_argument("--smoke", action="store_true", help="only check that the benchmark works")
    parser.add_argument("--data", help="where the brokers store their data (default: the temporary directory)")
    if add_options:
        add_options(parser)
    options = parser.parse_args()
    if not os.path.isfile(options.jangbu) or not os.access(options.jangbu, os.X_OK):
        parser.error(f"{options.jangbu} is not an executable file; build it with `make build`")
    return options


def or_exit(measure: Callable[[], T], *expected: type[Exception]) -> T:
    """Turns an interruption, an error of the system or one of `expected` into an exit code."""
    failures = (OSError, RuntimeError, subprocess.SubprocessError) + expected
    try:
        return measure()
    except failures as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
