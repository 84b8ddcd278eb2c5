"""Builds the Rust tests once and runs their executables without cargo, which would wait for other builds.

Usage: python3 -m checks.rust build                  build all test executables
       python3 -m checks.rust run SUITE [ARG...]     run one executable of the last build, such as server/node
       python3 -m checks.rust one NAME [ARG...]      build and run the tests whose name contains NAME
       python3 -m checks.rust sim [ARG...]           build and run the cluster simulation
       python3 -m checks.rust scale [ARG...]         build and run the scale test
"""

import json
import os
import re
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target").resolve()
PROFILE = ["--release", "--locked", "--config", "scripts/tests.toml"]
FLAGS = [*PROFILE, "--features", "jangbu-engine/failpoints,jangbu-simulation/simulation"]
WORKSPACE = ("--workspace",)
# Selecting only some packages changes the features of dependencies and recompiles them, unless these are among them.
ALL_FEATURES = ["--package=jangbu-tools", "--package=jangbu-simulation", "--package=jangbu-benches"]
# Not TARGET itself, where the test build would replace the release/jangbu of `make build`.
TEST_BUILD = TARGET / "test-build"
JANGBU = str(TEST_BUILD / "release/jangbu")
EXECUTABLES = TEST_BUILD / "executables.json"
SIMULATION = str(TEST_BUILD / "release/jangbu-simulation")
SCALE = str(TEST_BUILD / "release/jangbu-scale")
# Fewer repetitions than the tests' own defaults, which `make soak` uses or exceeds. The environment overrides them.
REPETITIONS = {"JANGBU_SIM_SEEDS": "200", "JANGBU_AGEING_DAYS": "120"}


def wrapped(wrapper: str) -> dict[str, str]:
    """The environment in which cargo compiles the workspace, but no dependency, with a script of scripts/wrappers."""
    # Found through PATH, because cargo recompiles if the wrapper's path changes, as it does in another checkout.
    return {"RUSTC_WORKSPACE_WRAPPER": wrapper, "PATH": f"{ROOT}/scripts/wrappers:{os.environ['PATH']}"}


def cargo_test(*options: str, selection: Sequence[str] = WORKSPACE) -> list[str]:
    env = {**wrapped("rustc-quick-tests"), "CARGO_BUILD_BUILD_DIR": TARGET, "CARGO_TARGET_DIR": TEST_BUILD}
    return ["env", *(f"{name}={value}" for name, value in env.items()), "cargo", "test", *FLAGS, *selection, *options]


def suite_name(manifest: str, target: dict[str, Any]) -> str:
    """Names a test executable: `server/node` for an integration test, `server/lib` or `tools/bin` for unit tests."""
    kind = target["kind"][0]
    return f"{Path(manifest).parent.relative_to(ROOT)}/{target['name'] if kind == 'test' else kind}"


def targets() -> list[tuple[dict[str, Any], dict[str, Any]]]:
    """The package and the target of each test executable of the workspace."""
    command = ["cargo", "metadata", "--no-deps", "--format-version", "1"]
    packages = json.loads(subprocess.check_output(command, cwd=ROOT))["packages"]
    return [(each, target) for each in packages for target in each["targets"] if target["test"]]


def suites() -> list[str]:
    """Lists the test executables of the workspace without building them."""
    return [suite_name(package["manifest_path"], target) for package, target in targets()]


def may_have(source: Path, name: str) -> bool:
    """Whether each part of a test's name is in the name of a module or function under `source`."""
    text = "\n".join(file.read_text("utf-8") for file in source.rglob("*.rs"))
    declared = " ".join(re.findall(r"\b(?:fn|mod) (\$?\w+)", text))
    # A macro can name a test after any identifier.
    names = text if re.search(r"test\b.*\]\s*(async )?fn \$|\bmod \$", text) else declared
    return all(part in names for part in name.split(":"))


def selections(name: str) -> list[list[str]]:
    """Options for the cargo commands that build only the executables which may have a test of this name."""
    libraries, others = [], []
    for package, target in targets():
        if may_have(Path(target["src_path"]).parent, name):
            if target["kind"] == ["lib"]:
                libraries.append(f"--package={package['name']}")
            else:
                others.append(f"--{target['kind'][0]}={target['name']}")
    choices = [(["--lib", *ALL_FEATURES], libraries), ([*WORKSPACE], others)]
    return [common + chosen for common, chosen in choices if chosen]


def build(selection: Sequence[str] = WORKSPACE) -> dict[str, str]:
    """Builds test executables, and returns their paths by suite."""
    command = cargo_test("--no-run", "--message-format", "json-render-diagnostics", selection=selection)
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True)
    if done.returncode:
        sys.exit(done.returncode)
    messages = [json.loads(line) for line in done.stdout.splitlines() if line.startswith("{")]
    built = [each for each in messages if each.get("executable") and each["profile"]["test"]]
    return {suite_name(each["manifest_path"], each["target"]): each["executable"] for each in built}


def run(suite: str, executable: str, arguments: list[str]) -> int:
    """Runs a test executable in its package's directory, as cargo does."""
    package = (ROOT / suite).parent
    env = {**REPETITIONS, **os.environ, "CARGO_MANIFEST_DIR": str(package)}
    return subprocess.run([executable, *arguments], cwd=package, env=env).returncode


def run_matching(name: str, arguments: list[str]) -> int:
    codes = []
    for suite, executable in sorted(each for selection in selections(name) for each in build(selection).items()):
        if ": test\n" in subprocess.check_output([executable, "--list", name, *arguments], text=True):
            print(f"=== {suite}", flush=True)
            codes.append(run(suite, executable, [name, *arguments]))
    if not codes:
        sys.exit(f"error: no test name contains {name!r}")
    return int(any(codes))


def simulate(program: str, arguments: list[str]) -> int:
    # Building its test builds the program, with the features of the test build.
    code = subprocess.run(cargo_test("--no-run", "--test", "replay"), cwd=ROOT).returncode
    return code or subprocess.run([program, *arguments], cwd=ROOT).returncode


def main() -> int:
    match sys.argv[1:]:
        case ["build"]:
            EXECUTABLES.write_text(json.dumps(build()))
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
