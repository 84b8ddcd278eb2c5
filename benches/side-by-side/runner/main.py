"""Runs one command in a temporary directory, prints its results and chooses the exit code."""

import json
import signal
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from http.client import HTTPException

from brokers.small_volume import enter_own_mounts
from host.tools import progress
from runner.options import COMMANDS, parse
from runner.values import UsageError


def main(arguments: Sequence[str]) -> int:
    options = parse(arguments)
    command = COMMANDS[options.command].module
    # Unwinding ends the brokers and deletes their data.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    try:
        if options.command == "space":
            enter_own_mounts()
        with tempfile.TemporaryDirectory(dir=options.data, prefix=f"bench-{options.command}-") as work:
            results = command.measure(options, work)
    except (UsageError, OSError, RuntimeError, ValueError, HTTPException, subprocess.SubprocessError) as error:
        progress(f"error: {error}")
        return 2 if isinstance(error, UsageError) else 1
    except KeyboardInterrupt:
        return 130
    print(json.dumps(results) if options.json else "\n\n".join(command.report(results)))
    if problems := results.get("problems"):
        progress(f"error: {problems}")
        return 1
    if options.smoke and not options.json:
        print(f"ok bench {options.command} runs")
    return 0
