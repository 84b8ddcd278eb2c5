"""Builds and calls the load generator in transactions/, for transaction_bench.py and transaction_aborts.py."""

import argparse
import json
import os
import shlex
import subprocess
import sys
from collections.abc import Callable
from typing import TypeVar

from sides import HERE, Side, shell

TIMEOUT_S = 900
T = TypeVar("T")


class Generator:
    def __init__(self, directory: str) -> None:
        self.program = os.path.join(directory, "transactions")
        source = shlex.quote(os.path.join(HERE, "transactions"))
        shell(f'need_go && "$GO" -C {source} build -o {shlex.quote(self.program)} . >&2')

    def __call__(self, verb: str, side: Side, topic: str, *numbers: int) -> dict[str, float]:
        command = [self.program, verb, str(side.address), topic, *map(str, numbers)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)
        if done.returncode:
            raise RuntimeError(f"`{verb}` failed on {side.name}: {done.stderr.strip()[-500:]}")
        return dict(json.loads(done.stdout))


def progress(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def arguments(description: str | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("jangbu", type=os.path.abspath, help="path of the binary")
    output = parser.add_mutually_exclusive_group()
    output.add_argument("--json", action="store_true", help="print the results as one JSON object")
    output.add_argument("--smoke", action="store_true", help="only check that the benchmark works")
    parser.add_argument("--data", help="where the brokers store their data (default: the temporary directory)")
    options = parser.parse_args()
    if not os.path.isfile(options.jangbu) or not os.access(options.jangbu, os.X_OK):
        parser.error(f"{options.jangbu} is not an executable file; build it with `make build`")
    return options


def or_exit(measure: Callable[[], T]) -> T:
    try:
        return measure()
    except (OSError, RuntimeError, subprocess.SubprocessError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
