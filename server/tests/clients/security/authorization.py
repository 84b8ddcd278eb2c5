"""Authorization, compared with Kafka 4.4 in the same run."""

import difflib
import subprocess
import sys

from cluster.tools import CONFIGS, NOISE
from harness import wait_until

from security.harness import ACLS, ADMIN_PASSWORD, CLIENTS_DIR, PASSWORD, TIMEOUT_S, Login, World

BOB = ("--allow-principal", "User:bob")
# Changes, and then queries whose output shows their result.
TOOL_STEPS = [
    (ACLS, "--add", *BOB, "--producer", "--topic", "t", "--transactional-id", "x", "--idempotent"),
    (ACLS, "--add", *BOB, "--consumer", "--topic", "t", "--group", "g", "--resource-pattern-type", "prefixed"),
    (ACLS, "--add", "--deny-principal", "User:*", "--deny-host", "192.0.2.1", "--operation", "All", "--topic", "*"),
    (ACLS, "--list", "--topic", "t"),
    (ACLS, "--list", "--topic", "tt", "--resource-pattern-type", "match"),
    (ACLS, "--list", "--topic", "t", "--resource-pattern-type", "any"),
    (ACLS, "--list", "--principal", "User:bob"),
    (ACLS, "--remove", "--force", *BOB, "--operation", "Write", "--topic", "t"),
    (ACLS, "--remove", "--force", "--topic", "*"),
    (ACLS, "--list", "--topic", "t", "--resource-pattern-type", "match"),
    (CONFIGS, "--alter", "--user", "bob", "--add-config", "SCRAM-SHA-256=[iterations=8192,password=b]"),
    (CONFIGS, "--alter", "--user", "bob", "--add-config", "SCRAM-SHA-512=[password=b]"),
    (CONFIGS, "--alter", "--user", "bob", "--add-config", "SCRAM-SHA-512=[iterations=100,password=b]"),
    (CONFIGS, "--describe", "--user", "bob"),
    (CONFIGS, "--alter", "--user", "bob", "--delete-config", "SCRAM-SHA-256"),
    (CONFIGS, "--alter", "--user", "bob", "--delete-config", "SCRAM-SHA-256"),
    (CONFIGS, "--describe", "--user", "bob"),
]


def matrix(world: World) -> None:
    # The program replaces all ACLs of the node, so it gets one of its own.
    node = world.secured_node()
    brokers = (node.addresses["SASL_PLAINTEXT"], world.kafka)
    command = [CLIENTS_DIR / "franz-go-secure", "matrix", *brokers, ADMIN_PASSWORD, PASSWORD]
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=400)
    print(done.stdout, file=sys.stderr)
    node.stop(TIMEOUT_S)
    assert done.returncode == 0, done.stdout[-500:]


def tools(world: World) -> None:
    def result(bootstrap: str, step: tuple[str, ...]) -> list[str]:
        login = Login(bootstrap, "SASL_PLAINTEXT", "PLAIN", "admin", ADMIN_PASSWORD, world.pki)
        code, output = world.tool(login, *step)
        # Error texts differ, and so does the order of sets.
        lines = [line for line in output.splitlines() if not NOISE.search(line) and not code]
        lines = [" ".join(sorted(line.replace(",", " ").split())) for line in lines]
        return [f"exit {code}", *sorted(lines)]

    def agree(step: tuple[str, ...]) -> bool:
        ours, theirs = result(world.node.addresses["SASL_PLAINTEXT"], step), result(world.kafka, step)
        print(*difflib.unified_diff(theirs, ours, "kafka", "jangbu", lineterm=""), sep="\n", file=sys.stderr)
        return ours == theirs

    for step in TOOL_STEPS:
        if "--list" in step or "--describe" in step:
            # Kafka's broker learns of a change after the controller has acknowledged it.
            wait_until(lambda step=step: agree(step), f"both brokers print the same for {step}", TIMEOUT_S)
        else:
            assert agree(step), step


TESTS = [("authorization-tools-match-kafka", tools), ("authorization-matrix-matches-kafka", matrix)]
