"""Runs an application on two linked clusters through seeded incidents, or through an upgrade. See oracle.py for the checks."""

import argparse
import itertools
import random
import shutil
import signal
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from harness import Failed

from . import incidents, upgrade
from .deployment import Deployment
from .oracle import require_none


def parse_arguments():
    def program(path):
        return str(Path(path).resolve())

    parser = argparse.ArgumentParser("standby.sh", description=__doc__)
    parser.add_argument("jangbu", type=program)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30), help="default: a fresh one")
    length = parser.add_mutually_exclusive_group()
    length.add_argument("--steps", type=int, default=len(incidents.DECK), help="default: enough for every incident")
    length.add_argument("--minutes", type=float, help="begin steps for this long")
    parser.add_argument("--nodes", type=int, choices=(1, 3), default=1, help="of each cluster")
    parser.add_argument("--incidents", default=",".join(incidents.NAMES), help="default: %(default)s")
    parser.add_argument("--released", type=program, help="instead, upgrade a link that this binary has stored")
    arguments = parser.parse_args()
    if unknown := set(arguments.incidents.split(",")) - set(incidents.NAMES):
        parser.error(f"unknown incidents {sorted(unknown)}; choose from {incidents.NAMES}")
    return arguments


def steps(arguments):
    if arguments.minutes is None:
        return range(1, arguments.steps + 1)
    end = time.monotonic() + 60 * arguments.minutes
    return itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(1))


def run(arguments, home):
    """Returns what the oracle has counted."""
    with ExitStack() as stack:
        deployment = Deployment(stack, home, arguments.released or arguments.jangbu, arguments.nodes)
        if arguments.released:
            upgrade.run(deployment, arguments.jangbu, arguments.seed)
        else:
            incidents.run(deployment, arguments.seed, arguments.incidents.split(","), steps(arguments))
    panicked = [str(log) for log in home.glob("*/*.log") if b" panicked at " in log.read_bytes()]
    require_none(panicked, "panic", "logs with a panic")
    deployment.oracle.check_not_vacuous()
    return deployment.oracle.counts


def main():
    arguments, home = parse_arguments(), Path(tempfile.mkdtemp(prefix="standby-"))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    name = f"{'upgraded link' if arguments.released else 'standby'}, seed {arguments.seed}"
    print(f"{name}; a failure keeps its logs in {home}", flush=True)
    try:
        counts = run(arguments, home)
    except Failed as failure:
        print(f"FAIL {name}: {failure}\nlogs: {home}\n0 passed, 1 failed")
        return 1
    shutil.rmtree(home)
    print(f"ok {name}: {', '.join(f'{count} {what}' for what, count in sorted(counts.items()))}\n1 passed, 0 failed")
    return 0


if __name__ == "__main__":
    sys.exit(main())
