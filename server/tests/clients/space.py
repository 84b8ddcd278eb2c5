#!/usr/bin/env python3
"""Property test of disk space: drawn workloads on small disks keep the guarantees of docs/reference/disk-space.md. Needs root.

A seed draws the disk size, the settings, the topics and the order of the steps, but does not fix the timing.
Multiples of 3 run three nodes. Even seeds have an erasure deadline of seconds; odd ones keep the default, so that
erasure cannot do the work of reclamation.

Examples:
  cluster.sh target/release/jangbu space
  cluster.sh target/release/jangbu space --seeds 7 --steps share,fill
  cluster.sh target/release/jangbu space --minutes 30
"""

import argparse
import contextlib
import datetime
import multiprocessing
import random
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from cluster.arguments import integers, names
from cluster.history import conclude
from cluster.network import Network, enter_own_namespaces
from harness import PATIENCE_SECONDS
from space.machine import MIB, Machine
from space.scenario import STEPS, Scenario

SEEDS = [1, 3, 8]
SIDE_BY_SIDE = 3
DISKS_MIB = [48, 64, 64, 96, 128, 256, 512]


def note(home: Path, text: str) -> None:
    with open(home / "history.log", "a") as history:
        print(f"{datetime.datetime.now(datetime.UTC):%H:%M:%S.%f}"[:-3], text, file=history)


def draw_setup(seed: int) -> tuple[list[int], dict[str, int]]:
    """The disk size of each node, and their settings."""
    draw = random.Random(seed)
    size = draw.choice(DISKS_MIB) * MIB
    settings = {"memory": draw.choice([32, 64, 256]) * MIB, "retention_check_ms": draw.choice([200, 500, 1000])}
    settings["idle_ms"] = draw.choice([1000, 60_000])
    if seed % 2 == 0:
        settings["erase_deadline_ms"] = draw.choice([2000, 4000])
    return [3 * size, 3 * size, size] if seed % 3 == 0 else [size], settings


def keep_data(nodes: Sequence[Machine]) -> None:
    for node in nodes:
        if node.runs():
            with contextlib.suppress(OSError):
                node.log.with_suffix(".metrics").write_text(node.get("/metrics"))
            node.kill()
        subprocess.run(["cp", "-a", node.data, node.log.with_suffix(".data")])


def test(options: argparse.Namespace, seed: int, home: Path) -> None:
    enter_own_namespaces()
    sizes, settings = draw_setup(seed)
    note(home, f"seed {seed}: disks of {[size // MIB for size in sizes]} MiB, {settings}")
    with contextlib.ExitStack() as cleanup:
        network, nodes = Network(), []
        cleanup.callback(network.remove)
        for number, size in enumerate(sizes, 1):
            nodes.append(Machine(options.jangbu, home, network.place(number), size, settings))
            cleanup.callback(nodes[-1].remove)
        scenario = Scenario(nodes, options.patience, options.skip, partial(note, home))
        try:
            scenario.start()
            for number, step in enumerate(options.steps or random.Random(seed).sample(STEPS, len(STEPS))):
                scenario.run(step, f"{seed} {number}")
            scenario.finish()
        except Exception:
            keep_data(nodes)
            raise


def replay_command(options: argparse.Namespace, seed: int) -> str:
    command = [str(Path(__file__).with_name("cluster.sh")), options.jangbu, "space", f"--seeds={seed}"]
    given = {"steps": ",".join(options.steps), "skip": ",".join(options.skip)}
    return shlex.join(command + [f"--{name}={value}" for name, value in given.items() if value])


def run(options: argparse.Namespace, seed: int) -> bool:
    name, start = f"disk-space-seed-{seed}", time.monotonic()
    home = Path(tempfile.mkdtemp(prefix=f"jangbu-{name}-"))
    advice = f"(logs and data: {home}; replay: {replay_command(options, seed)})"
    passed = conclude(name, partial(test, options, seed, home), advice)
    if options.verbose or not passed:
        with contextlib.suppress(FileNotFoundError):
            lines = (home / "history.log").read_text().splitlines()
            print("\n".join(f"# {line}" for line in (lines if options.verbose else lines[-8:])))
    print(f"# {name}: {time.monotonic() - start:.0f} s", flush=True)
    if passed:
        shutil.rmtree(home)
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("jangbu")
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--seeds", type=integers, default=SEEDS, help="separated by commas (default: %(default)s)")
    which.add_argument("--minutes", type=float, default=0, help="run new seeds for this long")
    add("--steps", type=names(STEPS), default=[], help=f"run these in order, from {','.join(STEPS)}")
    add("--skip", type=names(["bound", "erasure"]), default=[], help="checks to omit: bound, erasure")
    add("--patience", type=float, default=PATIENCE_SECONDS, help="seconds to wait for anything (default: %(default)s)")
    add("--verbose", action="store_true", help="print the whole history of each seed")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    end = time.monotonic() + 60 * options.minutes
    # A process for each seed, because it moves into new namespaces.
    with multiprocessing.get_context("spawn").Pool(SIDE_BY_SIDE, maxtasksperchild=1) as pool:
        while True:
            first = random.randrange(1 << 30)
            seeds = range(first, first + SIDE_BY_SIDE) if options.minutes else options.seeds
            passed = all(pool.map(partial(run, options), seeds, chunksize=1))
            if not passed or time.monotonic() >= end:
                return int(not passed)


if __name__ == "__main__":
    sys.exit(main())
