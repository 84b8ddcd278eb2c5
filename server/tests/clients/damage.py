#!/usr/bin/env python3
"""Damage to any file on one node of three heals without an operator, and clients see no error. Needs root.

A seed fixes the kind of file, the kind of damage, the state of the node and the relative position, but not the timing.

Examples:
  cluster.sh target/release/jangbu damage
  cluster.sh target/release/jangbu damage --trials 300
  cluster.sh target/release/jangbu damage --trials 10 --files wal,manifest --states killed
  cluster.sh target/release/jangbu damage --seeds 17 --verbose
"""

import argparse
import contextlib
import copy
import itertools
import random
import shutil
import sys
import tempfile
import time
from pathlib import Path

from cluster.arguments import integers, names
from cluster.device import build_library
from cluster.history import conclude
from cluster.network import enter_own_namespaces, run
from damage.files import DAMAGES, FILES
from damage.loopback import Loopback
from damage.records import Records
from damage.trial import CASES, STATES, Case, populate, run_trial
from harness import PATIENCE_SECONDS

# One for each remedy: a repair from peers, a salvage and an empty disk.
DEFAULT_CASES = [Case("bucket", "zero", "running"), Case("wal", "zero", "killed"), Case("disk", "eio", "stopped")]


def select_seeds(options: argparse.Namespace) -> list[int]:
    def is_selected(seed: int) -> bool:
        file, damage, state = Case.of(seed)
        return file in options.files and damage in options.damages and state in options.states

    if options.seeds:
        return options.seeds
    matching = sum(map(is_selected, range(len(CASES))))
    if options.trials is None and matching == len(CASES):
        return [CASES.index(case) for case in DEFAULT_CASES]
    return list(itertools.islice(filter(is_selected, itertools.count(options.first)), options.trials or matching))


def run_seed(options: argparse.Namespace, template: Path, library: Path, records: Records, seed: int) -> bool:
    name, start = f"damage-seed-{seed}-{'-'.join(Case.of(seed))}", time.monotonic()
    home = Path(tempfile.mkdtemp(prefix=f"jangbu-damage-{seed}-"))
    run("cp", "-a", "--sparse=always", *map(str, template.glob("disk*")), str(home))
    with contextlib.ExitStack() as cleanup:
        rig = Loopback(options.jangbu, home, library, options.patience, cleanup)
        advice = f"(logs and data: {home}; replay with --seeds {seed})"
        passed = conclude(name, lambda: run_trial(rig, copy.deepcopy(records), seed, cleanup), advice)
    if options.verbose:
        print("".join(f"# {line}" for line in (home / "history.log").read_text().splitlines(keepends=True)), end="")
    print(f"# {time.monotonic() - start:.0f} s", flush=True)
    if passed:
        shutil.rmtree(home)
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("jangbu")
    add("--seeds", type=integers, help="replay these seeds, separated by commas")
    add("--trials", type=int, help=f"run so many consecutive seeds; {len(CASES)} cover every case")
    add("--first", type=int, default=random.randrange(1 << 30), help="the first of them (default: random)")
    for flag, valid in [("--files", FILES), ("--damages", DAMAGES), ("--states", STATES)]:
        add(flag, type=names(valid), default=valid, help=f"only seeds with one of these: {','.join(valid)}")
    add("--patience", type=float, default=PATIENCE_SECONDS, help="seconds to wait for anything (default: %(default)s)")
    add("--verbose", action="store_true", help="print the history of each trial")
    options = parser.parse_args()
    if options.trials is not None and options.trials < 1:
        parser.error("--trials must be at least 1")
    enter_own_namespaces()
    run("ip", "link", "set", "lo", "up")
    with tempfile.TemporaryDirectory(prefix="jangbu-damage-") as directory:
        template = Path(directory)
        library = build_library(template)
        with contextlib.ExitStack() as cleanup:
            records = populate(Loopback(options.jangbu, template, library, PATIENCE_SECONDS, cleanup))
        results = [run_seed(options, template, library, records, seed) for seed in select_seeds(options)]
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
