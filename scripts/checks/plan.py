"""The steps of the first two tiers and of the smaller `make` targets, in order of priority. The third tier is in soak.py.

One cargo command runs at a time. Builds run under `nice`, and take the CPU time that the suites leave while they wait.
"""

import os
import sys
from collections.abc import Sequence
from dataclasses import replace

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
# One of each kind: links, elections, racks, metadata, damage, backups, share and streams groups, a second history
# and a careless operator.
QUICK_SEEDS = ["8", "9", "16", "22", "30", "33", "116", "2000", "2052", "7010", "4011", "5086"]
QUICK_CLIENTS = ["kcat", "librdkafka"]
# The Rust tests that run in the soak instead, because each takes the time of hundreds of others.
LONG_TESTS = (
    "a_broker_that_drains_gets_nothing_and_leads_nothing_until_it_is_cancelled",
    "a_failover_undoes_drills_and_deletions_around_a_restart_without_the_source",
    "a_step_of_cleaning_may_end_anywhere",
    "a_table_equals_a_map_and_a_list",
    "aborted_writes_never_displace_committed_ones_and_markers_disappear",
    "any_damage_is_repaired_from_a_donor_with_any_cleaning_schedule",
    "any_history_ends_bounded_and_erased",
    "costs_level_off_over_400_days",
    "every_entry_with_an_intact_copy_is_restored_on_all_replicas",
    "every_workload_of_the_engine_runs_on_its_defaults_and_leaves_nothing",
    "ids_keep_their_meaning_through_random_changes_failovers_and_reversals",
    "the_controller_fills_a_new_broker_once_it_is_told_to",
    "the_log_starts_at_the_first_batch_that_has_not_expired",
    "the_oracle_finds_each_mutation",
    "two_processes_give_the_same_trace_whatever_they_log",
    "two_thousand_topics_and_ten_thousand_acls_apply_once",
    "what_a_broker_refuses_ends_it_and_names_the_side",
    "whoever_is_killed_while_partitions_move_they_end_in_one_of_both_places_with_every_record",
)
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
        simulation("cluster simulation, twelve seeds", *QUICK_SEEDS),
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
    """What is cheap and broad, and a short run of the durability suites. A long run belongs in soak.py."""
    return [
        BUILD,
        # These mostly wait for the processes that they start.
        *rust_tests("the client and the tools", folders(is_core=False), threads_per_core=4),
        replace(cargo("doctests", "cargo", "test", "--locked", "--workspace", "--doc"), has_tests=True),
        script("cluster faults", "cluster.sh", "--faults", "isolate,wiped"),
        script("power cuts", "powercut.sh", "--cuts", "8", "--memory", "32MiB"),
        script("power cuts under an embedded store", "powercut.sh", "--embedded", "--cuts", "14"),
        script("responses compared with Kafka's", "responses.sh"),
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
