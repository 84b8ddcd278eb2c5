#!/usr/bin/env python3
"""The operator's side of damage: giving up records without an intact copy, and the readiness check. Needs root.

Example:
  cluster.sh target/release/jangbu lost_records
"""

import contextlib
import json
import random
import shutil
import sys
import tempfile
import urllib.error
from pathlib import Path

from cluster import direct
from cluster.device import build_library
from cluster.history import conclude
from cluster.network import enter_own_namespaces, run
from confluent_kafka import Producer
from crash import read_kafka_python, read_librdkafka
from damage.loopback import Loopback
from harness import PATIENCE_SECONDS, Failed

TOPIC, RECORDS = "events", 30
# The last record of the log is among them.
LOST = [7, RECORDS - 1]
RATE = "leader.replication.throttled.rate"


def expect(got, wanted, what):
    if got != wanted:
        raise Failed(f"{what}: {got} instead of {wanted}")


def value(number):
    return b"%012d" % number + random.Random(number).randbytes(100_000)


def produce(rig, numbers):
    producer = Producer({"bootstrap.servers": rig.bootstrap, "enable.idempotence": True, "log_level": 0})
    for number in numbers:
        producer.produce(TOPIC, value(number))
        expect(producer.flush(PATIENCE_SECONDS), 0, "unacknowledged records")


def fill(rig):
    rig.start()
    rig.wait_healthy()
    rig.create_topic(TOPIC, rig.nodes[:1])
    produce(rig, range(RECORDS))
    rig.wait_healthy()


def corrupt(node, number):
    needle = value(number)[5000:5032]
    for path in node.data.glob("payloads/bucket-*"):
        if (position := path.read_bytes().find(needle)) >= 0:
            with path.open("r+b") as file:
                file.seek(position)
                file.write(bytes(len(needle)))
            return
    raise Failed(f"record {number} is in no payload file of {node}")


def discard(rig, *flags):
    """The exit code, the status and the lost ranges."""
    done = rig.command("cluster", "discard-lost", "--json", *flags)
    result = json.loads(done.stdout or "{}")
    lost = [(each["start_offset"], each["end_offset"], len(each["brokers"])) for each in result.get("lost", [])]
    return done.returncode, result.get("status"), lost


def gives_up_only_what_is_lost(rig):
    fill(rig)
    for node in rig.nodes:
        node.terminate()
    for node in rig.nodes:
        # The record after the first lost one keeps one copy.
        for number in LOST if node is rig.nodes[-1] else [*LOST, LOST[0] + 1]:
            corrupt(node, number)
    rig.start()
    rig.wait_ready()
    for node in rig.nodes:
        rig.scrub(node)
    lost = [(number, number + 1, len(rig.nodes)) for number in LOST]

    def not_listed():
        preview = discard(rig, "--dry-run")
        return None if preview == (0, "dry-run", lost) else str(preview)

    rig.wait_while(not_listed, "the preview lists the lost offsets")
    health = rig.command("cluster", "health")
    expect((health.returncode, f"{TOPIC}-0 offset {LOST[0]}" in health.stdout), (1, True), health.stdout)
    expect(discard(rig)[:2], (2, "unconfirmed"), "without --yes")
    expect(discard(rig, "--yes", "--topic", "other"), (0, "unchanged", []), "another topic")
    for node in rig.nodes[2:]:
        node.terminate()
        expect(discard(rig, "--yes")[1] == "discarded", False, "discarded while a replica is down")
        rig.start([node])
    rig.wait_while(not_listed, "nothing has been discarded")
    expect(discard(rig, "--yes")[:2], (0, "discarded"), "with --yes")
    rig.wait_healthy()
    produce(rig, [RECORDS])
    kept = [(number, number) for number in range(RECORDS + 1) if number not in LOST]
    for read in (read_librdkafka, read_kafka_python):
        expect(read(rig.bootstrap, TOPIC, 1), [kept], read.__name__)
    rig.stop_and_verify()


def gives_up_on_a_single_node(rig):
    rig.set_members(rig.nodes[:1])
    gives_up_only_what_is_lost(rig)


def not_caught_up(node):
    try:
        node.get("/readyz/replicas")
    except urllib.error.HTTPError as error:
        return error.read().decode()
    return None


def readiness_waits_for_replicas(rig):
    fill(rig)
    _, other, node = rig.nodes
    rig.configure({RATE: "100"})
    node.kill()
    shutil.rmtree(node.data)
    rig.start([node])
    rig.wait_ready([node])
    waiting = "waiting for 1 of its replicas to catch up\n"
    rig.wait_while(
        lambda: None if (reason := not_caught_up(node)) == waiting else reason or "ready", "the node names its lag"
    )
    rig.configure({RATE: str(1 << 30)})
    rig.wait_while(lambda: not_caught_up(node), "the node has caught up")
    expect(node.number in direct.metadata(node.kafka).partitions[TOPIC, 0].in_sync, True, "in sync once it is ready")
    other.kill()
    produce(rig, [RECORDS])
    expect(not_caught_up(node), None, "readiness while another node is down")


def check(test):
    home = Path(tempfile.mkdtemp(prefix="jangbu-lost-records-"))
    with contextlib.ExitStack() as cleanup:
        rig = Loopback(sys.argv[1], home, build_library(home), PATIENCE_SECONDS, cleanup)
        passed = conclude(test.__name__.replace("_", "-"), lambda: test(rig), f"(logs and data: {home})")
    if passed:
        shutil.rmtree(home)
    return passed


if __name__ == "__main__":
    enter_own_namespaces()
    run("ip", "link", "set", "lo", "up")
    results = [
        check(test) for test in (gives_up_only_what_is_lost, gives_up_on_a_single_node, readiness_waits_for_replicas)
    ]
    sys.exit(not all(results))
