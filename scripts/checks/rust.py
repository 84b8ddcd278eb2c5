"""Builds the Rust tests once and runs their executables without cargo, which would wait for other builds.

Usage: python3 -m checks.rust build                  build all test executables
       python3 -m checks.rust run SUITE [ARG...]     run one executable of the last build, such as server/node
       python3 -m checks.rust one NAME [ARG...]      build, then run the tests whose name contains NAME
       python3 -m checks.rust sim [ARG...]           build and run the cluster simulation
       python3 -m checks.rust scale [ARG...]         build and run the scale test
"""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target").resolve()
# Always the whole workspace: selecting a package changes the features of dependencies and recompiles them.
FEATURES = "jangbu-engine/failpoints,jangbu-simulation/simulation"
FLAGS = f"--release --workspace --locked --features {FEATURES} --config scripts/tests.toml".split()
# The test build shares compiled dependencies with the optimised build, but must not replace its release/jangbu.
TEST_BUILD = TARGET / "test-build"
CARGO_TEST = ["env", f"CARGO_BUILD_BUILD_DIR={TARGET}", f"CARGO_TARGET_DIR={TEST_BUILD}", "cargo", "test", *FLAGS]
EXECUTABLES = TEST_BUILD / "executables.json"
SIMULATION = str(TEST_BUILD / "release/jangbu-simulation")
SCALE = str(TEST_BUILD / "release/jangbu-scale")
# Fewer repetitions than the tests' own defaults, which `make soak` uses or exceeds. The environment overrides them.
REPETITIONS = {"JANGBU_SIM_SEEDS": "200", "JANGBU_AGEING_DAYS": "120"}


def wrapped(wrapper: str) -> dict[str, str]:
    """The environment in which cargo compiles the workspace, but no dependency, with a script of scripts/wrappers."""
    # Found through PATH, because cargo recompiles if the wrapper's path changes, as it does in another checkout.
    return {"RUSTC_WORKSPACE_WRAPPER": wrapper, "PATH": f"{ROOT}/scripts/wrappers:{os.environ['PATH']}"}


def suite_name(manifest: str, target: dict[str, Any]) -> str:
    """Names a test executable: `server/node` for an integration test, `server/lib` or `tools/bin` for unit tests."""
    kind = target["kind"][0]
    return f"{Path(manifest).parent.relative_to(ROOT)}/{target['name'] if kind == 'test' else kind}"


def suites() -> list[str]:
    """Lists the test executables of the workspace without building them."""
    command = ["cargo", "metadata", "--no-deps", "--format-version", "1"]
    packages = json.loads(subprocess.check_output(command, cwd=ROOT))["packages"]
    return [
        suite_name(each["manifest_path"], target) for each in packages for target in each["targets"] if target["test"]
    ]


def build() -> dict[str, str]:
    """Builds the test executables, and records and returns their paths by suite."""
    command = [*CARGO_TEST, "--no-run", "--message-format", "json-render-diagnostics"]
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True)
    if done.returncode:
        sys.exit(done.returncode)
    messages = [json.loads(line) for line in done.stdout.splitlines() if line.startswith("{")]
    built = [each for each in messages if each.get("executable") and each["profile"]["test"]]
    paths = {suite_name(each["manifest_path"], each["target"]): each["executable"] for each in built}
    EXECUTABLES.write_text(json.dumps(paths))
    return paths


def run(suite: str, executable: str, arguments: list[str]) -> int:
    """Runs a test executable in its package's directory, as cargo does."""
    package = (ROOT / suite).parent
    env = {**REPETITIONS, **os.environ, "CARGO_MANIFEST_DIR": str(package)}
    return subprocess.run([executable, *arguments], cwd=package, env=env).returncode


def run_matching(name: str, arguments: list[str]) -> int:
    codes = []
    for suite, executable in sorted(build().items()):
        if ": test\n" in subprocess.check_output([executable, "--list", name, *arguments], text=True):
            print(f"=== {suite}", flush=True)
            codes.append(run(suite, executable, [name, *arguments]))
    if not codes:
        sys.exit(f"error: no test name contains {name!r}")
    return int(any(codes))


def simulate(program: str, arguments: list[str]) -> int:
    # Building its test builds the program, with the features of the test build.
    code = subprocess.run([*CARGO_TEST, "--no-run", "--test", "replay"], cwd=ROOT).returncode
    return code or subprocess.run([program, *arguments], cwd=ROOT).returncode


def main() -> int:
    match sys.argv[1:]:
        case ["build"]:
            build()
            return 0
        case ["run", suite, *arguments]:
            return run(suite, json.loads(EXECUTABLES.read_text())[suite], arguments)
        case ["one", name, *arguments] if name:
            return run_matching(name, arguments)
        case ["sim", *arguments]:
            return simulate(SIMULATION, arguments)
        case ["scale", *arguments]:
            return simulate(SCALE, arguments)
    sys.exit(__doc__)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
