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
SIMULATION = str(TARGET / "debug/examples/simulate")
SCALE = str(TARGET / "optimised/release/examples/scale")
# Optimised builds with test hooks have a directory of their own, so that they cannot replace the release binary.
OPTIMISED = ("--release", f"--target-dir={TARGET / 'optimised'}")
# Selecting only some packages changes the features of dependencies and recompiles them, unless this is among them.
ALL_FEATURES = "--package=jangbu-tools"


def build_example(name: str, *options: str) -> list[str]:
    return ["cargo", "build", "--locked", "--workspace", f"--example={name}", *options]


def build(selection: Sequence[str]) -> list[str]:
    return ["cargo", "test", "--locked", "--no-run", *selection]


def test(*filters: str, selection: Sequence[str], threads_per_core: int = 2) -> list[str]:
    """Runs the tests whose name contains one of `filters`."""
    # Many tests wait for a node.
    threads = f"--test-threads={threads_per_core * len(os.sched_getaffinity(0))}"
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


def select(is_wanted: Callable[[Path, bool], bool]) -> list[str]:
    """Options that select the wanted test executables; none if there is no such executable.

    `is_wanted` gets the source directory of each, and whether a plain `cargo test` runs it.
    """
    command = ["cargo", "metadata", "--no-deps", "--format-version", "1"]
    options = set()
    for package in json.loads(subprocess.check_output(command, cwd=ROOT))["packages"]:
        for target in package["targets"]:
            kind = target["kind"][0]
            if (target["test"] or kind == "test") and is_wanted(Path(target["src_path"]).parent, target["test"]):
                options |= {f"--package={package['name']}", "--lib" if kind == "lib" else f"--{kind}={target['name']}"}
    return sorted({*options, ALL_FEATURES}) if options else []


def run(*commands: Sequence[str]) -> int:
    """Runs the commands until one fails."""
    return next(filter(None, (subprocess.call(command, cwd=ROOT) for command in commands)), 0)


def main() -> int:
    match sys.argv[1:]:
        case ["one", name, *arguments] if name:
            selection = select(lambda source, _: may_have(source, name))
            if not selection:
                sys.exit(f"error: no test name contains {name!r}")
            return run(test(name, *arguments, selection=selection))
        case ["sim", *arguments]:
            return run(build_example("simulate"), [SIMULATION, *arguments])
        case ["scale", *arguments]:
            return run(build_example("scale", *OPTIMISED), [SCALE, *arguments])
    sys.exit(__doc__)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
