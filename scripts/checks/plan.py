"""The steps of the first two tiers and of the smaller `make` targets, in order of priority. See also soak.py and full.py.

One cargo command runs at a time. Builds run under `nice`, and take the CPU time that the suites leave while they wait.
"""

import os
import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from checks import rust
from checks.runner import Step

# Two cores carry three suites, since suites spend much of their time waiting. Other steps have a load of 1.
CAPACITY_PER_CORE = 3
SUITE_LOAD = 2

# For rustc, as in scripts/build.
HUGE_PAGES = ["MALLOC_CONF=thp:always,metadata_thp:always"] * os.path.exists("/sys/kernel/mm/transparent_hugepage")

CLIENTS = "server/tests/clients"
JANGBU = rust.JANGBU

# The first tier runs the Rust tests in these folders, and the second tier the others.
CORE_FOLDERS = ("engine", "server")
# One of each kind: links, elections, racks, metadata, damage, backups, share and streams groups, a second history,
# a careless operator, lost disks and a recovery.
QUICK_SEEDS = ["8", "9", "16", "22", "30", "33", "116", "2000", "2052", "7010", "4011", "5086", "4003", "8157"]
QUICK_CLIENTS = ["kcat", "librdkafka"]
# The Rust tests that run in the fourth tier instead, because each takes at least ten times the average.
LONG_TESTS = Path(__file__).with_name("long-tests.txt").read_text("utf-8").split()
WITHOUT_LONG_TESTS = tuple(word for name in LONG_TESTS for word in ("--skip", name))


def cargo(name: str, *command: str) -> Step:
    # The timeout allows for compiling the bundled RocksDB.
    command = ("nice", "-n", "10", "env", *HUGE_PAGES, *command)
    return Step(name, command, load=0, timeout_seconds=3 * 3600, resource="cargo")


def unittest(name: str, directory: str, *options: str) -> Step:
    return Step(name, [sys.executable, "-m", "unittest", "discover", "-s", directory, *options], has_tests=True)


BUILD = cargo("build the binary", "scripts/build", "dev")
BUILD_SIMULATION = cargo("build the simulation", *rust.build_example("simulate"))
CHECK_DOCS = Step("links and module headers", ["scripts/check-docs"])
RUSTDOC = replace(
    cargo("rustdoc", "cargo", "doc", "--locked", "--workspace", "--no-deps", "--document-private-items"),
    env={"RUSTDOCFLAGS": "-D warnings"},
)


def clippy(name: str, *selection: str) -> Step:
    return cargo(name, "cargo", "clippy", "--locked", *selection, "--", "-D", "warnings")


def suite(name: str, *command: str, minutes: float = 30) -> Step:
    """A suite that drives the shared build's binary. The timeout only ends a hang: it is three times the slowest run."""
    return Step(name, command, load=SUITE_LOAD, timeout_seconds=60 * minutes, needs=[BUILD.name], has_tests=True)


def script(name: str, file: str, *options: str) -> Step:
    return suite(name, f"{CLIENTS}/{file}", JANGBU, *options)


def clients(names: Sequence[str]) -> Step:
    return suite(f"Kafka clients: {', '.join(names)}", f"{CLIENTS}/run.sh", "--start", JANGBU, *names)


def folders(is_core: bool) -> list[str]:
    """Selects the tests of `cargo test` inside the core folders, or outside them."""
    return rust.select(
        lambda source, is_default: is_default and (source.relative_to(rust.ROOT).parts[0] in CORE_FOLDERS) == is_core
    )


def rust_tests(
    subject: str, selection: Sequence[str], threads_per_core: int = 2, filters: Sequence[str] = WITHOUT_LONG_TESTS
) -> list[Step]:
    """Other builds go on while the tests run."""
    build = cargo(f"build the tests of {subject}", *rust.build(selection))
    command = rust.test(*filters, selection=selection, threads_per_core=threads_per_core)
    run = suite(f"Rust tests of {subject}", *command, minutes=60)
    return [build, replace(run, load=CAPACITY_PER_CORE, needs=[build.name])]


def simulation(name: str, *seeds: str) -> Step:
    return replace(
        suite(name, rust.SIMULATION, *seeds, minutes=60), load=CAPACITY_PER_CORE, needs=[BUILD_SIMULATION.name]
    )


def generated_reference(*options: str) -> Step:
    command = [JANGBU, "run", "--default-settings", "--strict", sys.executable, "-m", "reference", JANGBU, *options]
    return Step("generated reference", command, needs=[BUILD.name], env={"PYTHONPATH": "scripts"})


def test() -> list[Step]:
    """Needs no root, JVM, browser or S3 server."""
    return [
        BUILD,
        BUILD_SIMULATION,
        clients(QUICK_CLIENTS),
        script("kill -9", "crash.sh", "--kills", "3"),
        script("failover in a cluster", "coordinator.sh", "1"),
        *rust_tests("the engine and the server", folders(is_core=True)),
        simulation("cluster simulation, fourteen seeds", *QUICK_SEEDS),
    ]


def lint() -> list[Step]:
    return [
        # The pattern adds the tests that `cargo test` leaves out.
        clippy("clippy", "--workspace", "--lib", "--bins", "--tests", "--benches", "--examples", "--test=*"),
        Step("rustfmt", ["cargo", "fmt", "--all", "--check"]),
        Step("one binary, and no file of one machine", ["scripts/check-repository"]),
        Step("layers", ["scripts/check-layers"]),
        Step("Python, shell, Go and workflow linters", ["scripts/lint"], has_tests=True),
        Step("console linters, unit tests and bundle", ["scripts/console", "check"], has_tests=True),
        Step("dependency licences and duplicates", ["scripts/check-deps"]),
        unittest("tests of the scripts", "scripts/tests"),
    ]


def system() -> list[Step]:
    """What is cheap and broad, and a short run of the durability suites. A long run belongs in soak.py or full.py."""
    return [
        BUILD,
        # These mostly wait for the processes that they start.
        *rust_tests("the client and the tools", folders(is_core=False), threads_per_core=4),
        script("cluster faults", "cluster.sh", "--faults", "isolate,wiped"),
        script("power cuts", "powercut.sh", "--cuts", "8", "--memory", "32MiB"),
        script("power cuts under an embedded store", "powercut.sh", "--embedded", "--cuts", "14"),
        script("responses compared with Kafka's", "responses.sh"),
        script("tables read by PyIceberg and DuckDB", "tables.sh"),
        suite("commands in the docs", "scripts/test-docs", JANGBU),
        replace(suite("demo", "scripts/demo", "demo", JANGBU), has_tests=False),
        *lint(),
        cargo("programs of the last release", "scripts/check-released-programs"),
        cargo("dependencies and packaging of the client crates", "scripts/check-wire"),
        CHECK_DOCS,
        generated_reference("--check"),
        Step("code generated from Kafka's messages", ["scripts/kafka-messages", "--check"]),
        Step("alert rules and dashboard", ["scripts/check-alerts"], has_tests=True),
        Step("Helm chart and manifests", ["scripts/check-chart"], has_tests=True),
        unittest("tests of the benchmark report", "benches/side-by-side"),
        unittest("tests of the soak test's checker", f"{CLIENTS}/cluster", "-t", CLIENTS),
        unittest("tests of the bank workload's checker", f"{CLIENTS}/bank", "-t", CLIENTS),
    ]


def docs() -> list[Step]:
    return [CHECK_DOCS, RUSTDOC]


def reference() -> list[Step]:
    return [BUILD, generated_reference()]
