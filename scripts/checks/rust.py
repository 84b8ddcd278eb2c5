"""The cargo commands of the tests. All but the scale test share one build.

Usage: python3 -m checks.rust one NAME [ARG...]      build and run the tests whose name contains NAME
       python3 -m checks.rust sim [ARG...]           build and run the cluster simulation
       python3 -m checks.rust scale [ARG...]         build and run the scale test, optimised
"""

import json
import os
import re
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target").resolve()
JANGBU = str(TARGET / "debug/jangbu")
SIMULATION = str(TARGET / "debug/jangbu-simulation")
SCALE = str(TARGET / "release/jangbu-scale")
# With jangbu-tools selected, most dependencies are those of `make build`.
SCALE_PROGRAM = ("-p", "jangbu-tools", "-p", "jangbu-simulation", "--features=simulation", "--bin=jangbu-scale")
# Building this test builds the simulation.
SIMULATION_TEST = ("--workspace", "--test=replay")
# Selecting only some packages changes the features of dependencies and recompiles them, unless these are among them.
ALL_FEATURES = ("--package=jangbu-tools", "--package=jangbu-simulation", "--package=jangbu-benches")


def build(selection: Sequence[str]) -> list[str]:
    return ["cargo", "test", "--locked", "--no-run", *selection]


def test(*filters: str, selection: Sequence[str]) -> list[str]:
    """Runs the tests whose name contains one of `filters`. `--skip` and the text after it leave tests out."""
    # Many tests wait for a node.
    threads = f"--test-threads={2 * len(os.sched_getaffinity(0))}"
    if nextest := os.environ.get("JANGBU_NEXTEST"):
        return [nextest, "nextest", "run", "--locked", threads, *selection, "--", *filters]
    return ["cargo", "test", "--locked", "--no-fail-fast", *selection, "--", threads, *filters]


def may_have(source: Path, name: str) -> bool:
    """Whether each part of a test's name is in the name of a module or function under `source`."""
    text = "\n".join(file.read_text("utf-8") for file in source.rglob("*.rs"))
    declared = " ".join(re.findall(r"\b(?:fn|mod) (\$?\w+)", text))
    # A macro can name a test after any identifier.
    names = text if re.search(r"test\b.*\]\s*(async )?fn \$|\bmod \$", text) else declared
    return all(part in names for part in name.split(":"))


def select(is_wanted: Callable[[Path], bool]) -> list[str]:
    """Options that select the test executables whose source directory is wanted; none if there is no such executable."""
    command = ["cargo", "metadata", "--no-deps", "--format-version", "1"]
    options = set()
    for package in json.loads(subprocess.check_output(command, cwd=ROOT))["packages"]:
        for target in package["targets"]:
            if target["test"] and is_wanted(Path(target["src_path"]).parent):
                kind = target["kind"][0]
                options |= {f"--package={package['name']}", "--lib" if kind == "lib" else f"--{kind}={target['name']}"}
    return sorted(options.union(ALL_FEATURES)) if options else []


def run(*commands: Sequence[str]) -> int:
    """Runs the commands until one fails."""
    return next(filter(None, (subprocess.call(command, cwd=ROOT) for command in commands)), 0)


def main() -> int:
    match sys.argv[1:]:
        case ["one", name, *arguments] if name:
            selection = select(lambda source: may_have(source, name))
            if not selection:
                sys.exit(f"error: no test name contains {name!r}")
            return run(test(name, *arguments, selection=selection))
        case ["sim", *arguments]:
            return run(build(SIMULATION_TEST), [SIMULATION, *arguments])
        case ["scale", *arguments]:
            return run(["cargo", "build", "--release", "--locked", *SCALE_PROGRAM], [SCALE, *arguments])
    sys.exit(__doc__)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
