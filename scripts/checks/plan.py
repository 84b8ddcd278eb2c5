"""The steps of each `make` target, in order of priority.

One cargo command runs at a time, under `nice`, and takes the CPU time that the suites leave while they wait.
"""

import os
import sys
from collections.abc import Mapping, Sequence
from dataclasses import replace

from checks import rust
from checks.runner import Step

# Two cores carry three suites, since suites spend much of their time waiting. Other steps have a load of 1.
CAPACITY_PER_CORE = 3
SUITE_LOAD = 2

CLIENTS = "server/tests/clients"
JANGBU = rust.JANGBU
RUST = [sys.executable, "-m", "checks.rust"]

# Rust suites that are not listed start after these.
LONGEST_FIRST = ["tools/tools", "server/node", "engine/engine", "server/replication/lib"]
WITHOUT_TESTS = ["benches/lib"]
# What `make check` leaves to `make test`: tests whose name contains one of these, and most property test cases.
SLOW = {
    "server/base/lib": ["however_many_clients_come"],
    "server/node": [
        "ageing::",
        "compaction::",
        "damage::",
        "fairness::",
        "forming::",
        "healing::",
        "large_records::",
        "replication::",
    ],
    "server/simulation/replay": ["backup_seeds", "queue_seeds", "same_trace"],
    "tools/tools": ["bench::", "client::", "cluster::", "full_disk::", "healing::", "top::", "transactions::"],
}
QUICK_REPETITIONS = {"PROPTEST_CASES": "8", "JANGBU_SIM_SEEDS": "20"}


def cargo(name: str, command: Sequence[str], env: Mapping[str, str] | None = None) -> Step:
    # The timeout allows for compiling the bundled RocksDB.
    return Step(name, ["nice", "-n", "10", *command], load=0, timeout_seconds=5400, resource="cargo", env=env or {})


def lint_build(name: str, *options: str) -> Step:
    """The checks of `cargo clippy` and `cargo doc`, on the dependencies that the test build has compiled."""
    command = ["cargo", "build", *options, "--keep-going", "--target-dir", str(rust.TARGET / "lint")]
    return cargo(name, command, {**rust.wrapped("rustc-lint-only"), "CARGO_BUILD_BUILD_DIR": str(rust.TARGET)})


def unittest(name: str, directory: str, *options: str) -> Step:
    return Step(name, [sys.executable, "-m", "unittest", "discover", "-s", directory, *options], has_tests=True)


TEST_BUILD = cargo("build the tests", [*RUST, "build"])
CLIPPY = cargo("clippy", ["cargo", "clippy", *rust.FLAGS, "--workspace", "--all-targets", "--", "-D", "warnings"])
CLIPPY_AND_RUSTDOC = lint_build("clippy and rustdoc", *rust.FLAGS, "--workspace", "--all-targets")
# A release has no fault points or simulation hooks. The examples and turmoil keep the features of the dependencies.
WITHOUT_HOOKS = ["--workspace", "--bins", "--examples", "--features=jangbu-simulation/turmoil"]
RELEASE_FEATURES = lint_build("clippy with the features of a release", *rust.PROFILE, *WITHOUT_HOOKS)
INSTALL_CLIENTS = Step("install the Kafka clients", [f"{CLIENTS}/install.sh"], timeout_seconds=1800)
CHECK_DOCS = Step("links and module headers", ["scripts/check-docs"])


def rust_suite(suite: str, quick: bool) -> Step:
    skipped = [f"--skip={name}" for name in SLOW.get(suite, []) if quick]
    return Step(
        f"Rust tests: {suite}",
        [*RUST, "run", suite, *skipped],
        load=SUITE_LOAD,
        timeout_seconds=1500,
        needs=[TEST_BUILD.name],
        has_tests=suite not in WITHOUT_TESTS,
        env=QUICK_REPETITIONS if quick else {},
    )


def rust_suites(quick: bool) -> list[Step]:
    found = rust.suites()
    ordered = [each for each in LONGEST_FIRST if each in found] + [each for each in found if each not in LONGEST_FIRST]
    return [rust_suite(suite, quick) for suite in ordered]


def process(name: str, *command: str, minutes: int = 10) -> Step:
    """A suite that drives the binary."""
    needs = [TEST_BUILD.name, INSTALL_CLIENTS.name]
    return Step(name, command, load=SUITE_LOAD, timeout_seconds=60 * minutes, needs=needs, has_tests=True)


def client_suites() -> list[Step]:
    def script(name: str, file: str, *options: str, minutes: int = 10) -> Step:
        # Runs of the same script write the same error log.
        return replace(process(name, f"{CLIENTS}/{file}", JANGBU, *options, minutes=minutes), resource=file)

    run_all = f'exec {CLIENTS}/run.sh "$BOOTSTRAP"'
    return [
        process("Kafka clients", "scripts/with-node", JANGBU, "sh", "-c", run_all, minutes=30),
        script("cluster faults", "cluster.sh", minutes=30),
        script("Kafka's tools against a cluster", "cluster-tools.sh"),
        script("replica killed during a snapshot transfer", "cluster.sh", "transfer"),
        script("slow disks and relaxed power cuts in a cluster", "cluster.sh", "disk_faults"),
        script("link faults and a lost rack", "cluster.sh", "link_faults"),
        replace(script("bank transfers under faults", "cluster.sh", "bank"), resource="bank"),
        replace(script("Kafka Streams, exactly once", "cluster.sh", "streams"), resource="streams"),
        replace(script("disk space properties", "cluster.sh", "space", minutes=15), resource="space"),
        replace(script("damage to one node", "cluster.sh", "damage"), resource="damage"),
        replace(script("lost records and readiness", "cluster.sh", "lost_records"), resource="damage"),
        script("power cuts", "powercut.sh"),
        script("power cuts during reclamation", "powercut.sh", "--reclaim", "--cuts", "6", "--seed", "1"),
        script("power cuts during compaction", "powercut.sh", "--compacted", "--cuts", "6"),
        script("coordinator failover, classic protocol", "coordinator.sh"),
        script("coordinator failover, consumer protocol", "coordinator.sh", "3", "consumer"),
        script("schema registry and enforcement", "schemas.sh"),
        script("backup and tiered storage on S3", "s3.sh"),
        script("TLS, SASL and ACLs", "security.sh", minutes=15),
        script("responses compared with Kafka's", "responses.sh"),
        script("share groups with real clients", "queues.sh"),
        script("kill -9", "crash.sh"),
        script("kill -9 with relaxed durability", "crash.sh", "--kills", "3", "--config", "jangbu.durability=relaxed"),
        script("kill -9 during compaction", "compaction.sh"),
    ]


def delivery_suites() -> list[Step]:
    def demo(name: str, script: str) -> Step:
        return replace(process(name, "scripts/demo", script, JANGBU), resource="demo-data", has_tests=False)

    def bench(name: str, command: str) -> Step:
        return process(name, "benches/side-by-side/bench", command, "--smoke", "--jangbu", JANGBU)

    return [
        demo("demo", "demo"),
        demo("cluster demo", "cluster_demo"),
        process("benchmark smoke test", "benches/side-by-side/tests/smoke", JANGBU),
        bench("schema benchmark smoke test", "schemas"),
        bench("transaction benchmark smoke test", "transactions"),
        bench("aborted transactions smoke test", "aborts"),
        bench("queue benchmark smoke test", "queues"),
        bench("security benchmark smoke test", "security"),
        bench("HTTP benchmark smoke test", "http"),
        bench("repair benchmark smoke test", "repair"),
        process("console in a browser", "scripts/test-console", JANGBU, minutes=20),
        process("HTTP API against its OpenAPI document", "scripts/test-openapi", JANGBU),
        process("Debian package", "scripts/test-deb", JANGBU),
        process("Compose file and StatefulSet", "scripts/test-deploy", JANGBU),
        process("older CPUs", "scripts/test-cpu", JANGBU),
        process("commands in the docs", "scripts/test-docs", JANGBU),
    ]


def lint(rust_linter: Step = CLIPPY) -> list[Step]:
    return [
        Step("rustfmt", ["cargo", "fmt", "--all", "--check"]),
        Step("layers", ["scripts/check-layers"]),
        Step("Python, shell, Go and workflow linters", ["scripts/lint"], has_tests=True),
        Step("console linters, unit tests and bundle", ["scripts/console", "check"], has_tests=True),
        unittest("tests of the scripts", "scripts/tests"),
        rust_linter,
    ]


def docs() -> list[Step]:
    command = ["cargo", "doc", *rust.FLAGS, "--workspace", "--no-deps", "--document-private-items"]
    return [CHECK_DOCS, cargo("rustdoc", command, {"RUSTDOCFLAGS": "-D warnings"})]


def generated_reference(*options: str) -> Step:
    # Node settings in the environment would change what the node reports.
    unset = [f"--unset={name}" for name in os.environ if name.startswith("JANGBU_")]
    command = ["env", *unset, "scripts/with-node", JANGBU, sys.executable, "-m", "reference", JANGBU, *options]
    return Step("generated reference", command, needs=[TEST_BUILD.name], env={"PYTHONPATH": "scripts"})


def reference() -> list[Step]:
    return [TEST_BUILD, generated_reference()]


def check() -> list[Step]:
    return [TEST_BUILD, *lint(CLIPPY_AND_RUSTDOC), CHECK_DOCS, generated_reference("--check"), *rust_suites(quick=True)]


def clients() -> list[Step]:
    return [TEST_BUILD, INSTALL_CLIENTS, *client_suites()]


def everything() -> list[Step]:
    against_kafka = Step(
        "Rust client and CLI against Kafka",
        ["scripts/with-kafka", *RUST, "run", "tools/tools", "client::", "everyday::"],
        load=SUITE_LOAD,
        needs=[TEST_BUILD.name, INSTALL_CLIENTS.name],
        has_tests=True,
    )
    simulation = Step(
        "cluster simulation",
        [rust.SIMULATION, "--fixed", "--jobs", "2"],
        load=CAPACITY_PER_CORE,
        timeout_seconds=3600,
        needs=[TEST_BUILD.name],
        has_tests=True,
    )
    suites = client_suites()
    longest, shorter = suites[:2], suites[2:]
    return [
        TEST_BUILD,
        INSTALL_CLIENTS,
        *lint(CLIPPY_AND_RUSTDOC),
        RELEASE_FEATURES,
        CHECK_DOCS,
        generated_reference("--check"),
        unittest("tests of the benchmark report", "benches/side-by-side"),
        unittest("tests of the soak test's checker", f"{CLIENTS}/cluster", "-t", CLIENTS),
        unittest("tests of the bank workload's checker", f"{CLIENTS}/bank", "-t", CLIENTS),
        Step("alert rules and dashboard", ["scripts/check-alerts"], has_tests=True),
        Step("dependency licences and duplicates", ["scripts/check-deps"]),
        Step("dependencies and packaging of the wire crate", ["scripts/check-wire"]),
        cargo("public API of the client crate", ["scripts/check-api"]),
        replace(cargo("doctests", rust.cargo_test("--doc")), needs=[TEST_BUILD.name], has_tests=True),
        *longest,
        simulation,
        *rust_suites(quick=False),
        *delivery_suites(),
        against_kafka,
        *shorter,
    ]


PLANS = {"all": everything, "clients": clients, "check": check, "lint": lint, "docs": docs, "reference": reference}
