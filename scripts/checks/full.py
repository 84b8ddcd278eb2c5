"""The fourth tier: every test that the others leave out, one part after the other. Each has a fixed size.

Processes run the release binary, unless a part needs test hooks or debug assertions.
"""

import shlex
from collections.abc import Sequence
from dataclasses import replace

from checks import plan, rust
from checks.plan import BUILD, CLIENTS
from checks.runner import Step
from checks.rust import OPTIMISED
from checks.soak import BUILD_RELEASE, CLUSTER, POWER_CUTS, part

BUILD_OPTIMISED_TESTS = plan.cargo("build the optimised tests", *rust.build(["--workspace", *OPTIMISED]))
BENCH = 'benches/side-by-side/bench {} --jangbu "$JANGBU"'
DEPLOYMENTS = ("systemd", "compose", "kubernetes")
FRESH_SEED = "$((RANDOM * 32768 + RANDOM))"


def rust_part(name: str, settings: str, targets: str, filters: Sequence[str]) -> Step:
    # Not nextest, whose timeout is too short for these. The settings are printed, so that a seed can be replayed.
    tests = shlex.join(
        ["cargo", "test", "--locked", "--no-fail-fast", "--workspace", targets, *OPTIMISED, "--", *filters]
    )
    shell = f'settings="{settings}"; echo "$settings"; env $settings {tests}'
    return replace(part(name, shell, BUILD_OPTIMISED_TESTS), has_tests=True)


def with_assertions() -> list[Step]:
    """The runs on the shared build, with its debug assertions, that are too long for the second tier."""
    steps = [
        plan.suite("console in a browser", "scripts/test-console", rust.JANGBU, minutes=60),
        plan.script("TLS, SASL and ACLs", "security.sh"),
        *plan.rust_tests("the tools with mounts and other clients", ["--workspace", "--test=system"]),
        *plan.rust_tests("the workspace that take long", ["--workspace"], filters=plan.LONG_TESTS),
        replace(plan.cargo("doctests", "cargo", "test", "--locked", "--workspace", "--doc"), has_tests=True),
        plan.clients(["java", "franz-go", "frames"]),
        plan.simulation("cluster simulation, seeds that have failed", "--fixed"),
        plan.script("bank transfers under faults", "cluster.sh", "bank"),
        plan.script("cluster faults: a hung node and a full disk", "cluster.sh", "--faults", "hang,full"),
        plan.script("damage to one node", "cluster.sh", "damage"),
        plan.script("an application fails over to a standby", "standby.sh", "--seed", "177", "--steps", "4"),
        plan.script("backup and tiered storage on S3", "s3.sh"),
        plan.script("positions from before a restore", "gaps.sh"),
        plan.script("object store providers", "providers.sh"),
    ]
    return [replace(step, resource="cargo") for step in steps]


def faults() -> list[Step]:
    # Each run passes only if the test notices the injected bug.
    lost = r"grep '^FAIL \(writing\|acknowledged\)'"
    no_sync = f'for kind in payloads wal; do {lost} <({POWER_CUTS} --cuts 30 --skip-sync "$kind"); done'
    bugs = "skip-marker no-aborted-after-snapshot no-fencing"
    mutations = f'for bug in {bugs}; do {CLIENTS}/cluster.sh "{rust.JANGBU}" bank --mutation "$bug"; done'
    return [
        part("replica killed during a snapshot transfer", f"{CLUSTER} transfer"),
        part("slow disks and relaxed power cuts in a cluster", f"{CLUSTER} disk_faults"),
        part("link faults and a lost rack", f"{CLUSTER} link_faults"),
        part("300 trials of damage to one node", f"{CLUSTER} damage --trials 300"),
        part("growth to six brokers", f'{CLIENTS}/scale_out.py "$JANGBU"'),
        part("lost records and readiness", f"{CLUSTER} lost_records"),
        part("bank transfers with injected bugs", mutations, build=BUILD),
        part("disk space properties, fixed seeds", f"{CLUSTER} space"),
        part("coordinator failover, classic protocol", f'{CLIENTS}/coordinator.sh "$JANGBU"'),
        part("coordinator failover, consumer protocol", f'{CLIENTS}/coordinator.sh "$JANGBU" 3 consumer'),
        part("power cuts during flushes and checkpoints", f"{POWER_CUTS} --cuts 200 --memory 32MiB"),
        part("power cuts under an embedded store", f"{POWER_CUTS} --embedded --cuts 200"),
        part("power cuts without a sync", no_sync),
        part("power cuts of an embedded store without a sync", no_sync.replace("--cuts", "--embedded --cuts")),
        part("kill -9 with relaxed durability", f'{CLIENTS}/crash.sh "$JANGBU" --config jangbu.durability=relaxed'),
        part("memory bound", f'{CLIENTS}/memory.py "$JANGBU"'),
        part("memory bound on three nodes", f'{CLIENTS}/memory_cluster.py "$JANGBU"'),
        part("kill -9 during compaction", f'{CLIENTS}/compaction.sh "$JANGBU"'),
    ]


def compatibility() -> list[Step]:
    tests = rust.test("client::", "everyday::", selection=["--workspace", "--test=tools", "--test=system"])
    against_kafka = shlex.join(["scripts/with-kafka", *tests])
    return [
        part("every Kafka client", f'{CLIENTS}/run.sh --start "$JANGBU"'),
        part("Kafka's tools against a cluster", f'{CLIENTS}/cluster-tools.sh "$JANGBU"'),
        part("schema registry and enforcement", f'{CLIENTS}/schemas.sh "$JANGBU"'),
        part("tables read and maintained by Spark", f'{CLIENTS}/tables.sh "$JANGBU" --spark'),
        part("share groups with real clients", f'{CLIENTS}/queues.sh "$JANGBU"'),
        part("Kafka Streams, exactly once", f"{CLUSTER} streams --rounds 3"),
        part("streams groups, compared with Kafka", f'{CLIENTS}/streams-groups.sh "$JANGBU"'),
        part("Flink, exactly once", f"{CLUSTER} flink --rounds 3"),
        part("responses compared with a live Kafka", f'{CLIENTS}/responses.sh "$JANGBU" --live'),
        part("cluster links from Kafka", f'{CLIENTS}/links.sh "$JANGBU"'),
        part("the migration guide, from a secured Kafka", f'{CLIENTS}/migration.sh "$JANGBU"'),
        replace(part("Rust client and CLI against Kafka", against_kafka, build=BUILD), has_tests=True),
        part("HTTP API against its OpenAPI document", 'scripts/test-openapi "$JANGBU"'),
    ]


def delivery() -> list[Step]:
    smoke = ["schemas", "transactions", "queues", "security", "http", "formats", "tables", "repair"]
    return [
        part("cluster demo", 'scripts/demo cluster_demo "$JANGBU"'),
        part("Debian package", 'scripts/test-deb "$JANGBU"'),
        *(part(f"deployment: {name}", f'scripts/test-deploy "$JANGBU" {name}') for name in DEPLOYMENTS),
        *(part(f"platform: {name}", f"scripts/test-platforms {name}") for name in ("aarch64", "macos")),
        part("older CPUs", 'scripts/test-cpu "$JANGBU"'),
        part("benchmark smoke test", 'benches/side-by-side/tests/smoke "$JANGBU"'),
        *(part(f"benchmark smoke test: {name}", BENCH.format(f"{name} --smoke")) for name in smoke),
        part("cache misses and allocations", BENCH.format("misses --check")),
        part("a million aborted transactions", BENCH.format("aborts")),
        plan.RUSTDOC,
        plan.clippy("clippy without test hooks", "--package=jangbu-tools"),
        plan.cargo("clippy with each feature of the client", "scripts/check-wire", "features"),
        plan.clippy("clippy without default features", "--package=jangbu-tools", "--no-default-features"),
    ]


def randomised() -> list[Step]:
    simulation = f'"{rust.TARGET}/optimised/release/examples/simulate"'
    decoders = ["panic", "decode", "damage", "changed", "come_back", "frames"]
    models = ["model::", "compaction::", "retention::", "reclamation::"]
    damage = ["damage::", "salvage::", "corruption::", "inspect::", "crash::"]
    raft_seeds = f"JANGBU_SIM_FROM={FRESH_SEED} JANGBU_SIM_SEEDS=20000"
    cases = f"PROPTEST_CASES=20000 PROPTEST_RNG_SEED={FRESH_SEED}"
    return [
        rust_part("Raft simulation", raft_seeds, "--lib", ["whatever_happens"]),
        rust_part("engine models", "PROPTEST_CASES=500", "--test=engine", models),
        rust_part("decoders with mutated input", cases, "--lib", decoders),
        rust_part("schemas with mutated input", cases, "--lib", ["fuzz_"]),
        rust_part("engine damage", "JANGBU_DAMAGE_SEEDS=20", "--test=engine", damage),
        rust_part("tables after 10,000 commits", "JANGBU_TABLE_COMMITS=10000", "--test=tools", ["a_long_history"]),
        rust_part("ageing", "JANGBU_AGEING_DAYS=400", "--test=node", ["ageing::"]),
        rust_part("cluster simulation with injected bugs", "", "--test=injected_bugs", []),
        part("cluster simulation, seeds 1 to 220", f"{simulation} 1-220", build=BUILD_OPTIMISED_TESTS),
    ]


def full() -> list[Step]:
    builds = [BUILD_RELEASE, BUILD, plan.BUILD_SIMULATION, BUILD_OPTIMISED_TESTS]
    return [*builds, *with_assertions(), *faults(), *compatibility(), *delivery(), *randomised()]
