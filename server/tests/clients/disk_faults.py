#!/usr/bin/env python3
"""Three nodes with slow, hung or full disks, and power cuts that take the unsynced tail of a relaxed topic.

Each test has its own cluster. They mostly wait, so several run at a time. Needs root.

Examples:
  cluster.sh target/release/jangbu disk_faults
  cluster.sh target/release/jangbu disk_faults --only relaxed
"""

import argparse
import contextlib
import multiprocessing
import os
import signal
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial

from cluster import direct, replicas
from cluster.device import HUNG
from cluster.history import conclude
from cluster.ledger import Ledger, Observed, Record
from cluster.network import both_ways
from cluster.rig import Rig, Server, open_rig
from confluent_kafka import Producer
from harness import PATIENCE_SECONDS, Failed, wait_while

TOPIC, SECOND_TOPIC = "events", "second"
PARTITION = (TOPIC, 0)
TAIL_RECORDS = 10
SIDE_BY_SIDE = 4
SLOW_MS = 1500
# The default of Kafka's clients. A write may wait for a running sync and then for its own.
REQUEST_SECONDS = 30
# At one slow sync or more each, these writes take longer than a leader needs to notice a slow disk.
SLOW_WRITES = 12
# Several times the write queue.
LARGE_RECORDS, LARGE_RECORD_BYTES = 60, 300_000
# RocksDB writes a larger WAL record in pieces of 512 KiB. The quota ends in the second, and leaves room for small files.
TORN_RECORD_BYTES, QUOTA_BYTES = 900_000, 700_000
FULL_ROUNDS = 2


class Scenario:
    """One partition whose leader is also the controller, and a producer that never retries a record."""

    def __init__(self, rig: Rig, durability: str = "strict") -> None:
        rig.start()
        rig.settle()
        self.rig, self.ledger, self.leader = rig, Ledger(), rig.controller()
        self.followers = rig.others(self.leader)
        rig.create_topic(TOPIC, [self.leader], {"jangbu.durability": durability})
        replicas.move_leaders(rig, {PARTITION: self.leader})
        self.write([self.leader])

    def try_write(self, node: Server, seconds: float = REQUEST_SECONDS) -> bool:
        number, self.ledger.sent = self.ledger.sent, self.ledger.sent + 1
        with contextlib.suppress(OSError):
            offset = direct.produce(node.kafka, PARTITION, replicas.value_of(number), seconds)
            if offset is not None:
                self.ledger.acknowledged.append(Observed(Record(offset, number), time.monotonic()))
                return True
        return False

    def write(self, nodes: Sequence[Server], count: int = 1) -> None:
        """Writes until one of these nodes has acknowledged so many records."""
        for _ in range(count):
            wait_while(
                lambda: None if any(map(self.try_write, nodes)) else "none does", "a leader acknowledges a record"
            )

    def write_unsynced_tail(self, losers: Sequence[Server]) -> None:
        """Acknowledges records that only the other nodes sync."""

        def attempt() -> str | None:
            for node in self.rig.nodes:
                node.device.flush()
            for node in losers:
                node.device.hang()
            if all(self.try_write(self.leader, 2) for _ in range(TAIL_RECORDS)):
                return None
            # A metadata write came in between and waits for its sync.
            for node in losers:
                node.device.delay_syncs(0)
            replicas.move_leaders(self.rig, {PARTITION: self.leader})
            return "a write waited for a sync"

        wait_while(attempt, "relaxed writes are acknowledged without a sync")
        for node in set(self.rig.nodes) - set(losers):
            node.device.flush()

    def cut_power(self, nodes: Sequence[Server], losers: Sequence[Server], paused: Sequence[Server] = ()) -> None:
        start = time.monotonic()
        self.write_unsynced_tail(losers)
        for node in paused:
            node.send(signal.SIGSTOP)
        self.rig.cut_power(nodes)
        if len(losers) > 1:
            self.ledger.at_risk.append((start, time.monotonic()))
        for node in losers:
            if len(node.batches(*PARTITION)) > self.ledger.acknowledged[-1].record.offset:
                raise Failed(f"the power cut took nothing from {node}, so the test proves nothing")

    def audit(self) -> None:
        self.rig.start()
        self.rig.settle()
        self.write(self.rig.nodes)
        replicas.audit(self.rig, {PARTITION: self.ledger})


def followers_lose_tail(rig: Rig, records_after: int) -> None:
    """The old leader returns last, with a log that is longer or shorter than the new leader's."""
    scenario = Scenario(rig, "relaxed")
    scenario.cut_power(rig.nodes, losers=scenario.followers)
    rig.start(scenario.followers)
    scenario.write(scenario.followers, records_after // 2)
    rig.run("config", "set", "topic", TOPIC, "jangbu.durability=strict")
    scenario.write(scenario.followers, records_after // 2)
    scenario.audit()


def all_lose_tail(rig: Rig) -> None:
    scenario = Scenario(rig, "relaxed")
    scenario.cut_power(rig.nodes, losers=rig.nodes)
    rig.start()
    scenario.write(rig.nodes, 2 * TAIL_RECORDS)
    scenario.audit()


def leader_loses_tail(rig: Rig) -> None:
    """The followers have the tail, so nothing may be lost, even if the leader is back before they elect another."""
    scenario = Scenario(rig, "relaxed")
    scenario.cut_power([scenario.leader], losers=[scenario.leader], paused=scenario.followers)
    rig.start([scenario.leader])
    wait_while(lambda: None if scenario.leader.get("/healthz") else "no response", "the leader restarts")
    for node in scenario.followers:
        node.send(signal.SIGCONT)
    scenario.write(rig.nodes, 2 * TAIL_RECORDS)
    scenario.audit()


def wait_for_new_controller(scenario: Scenario) -> None:
    """A node that knows no controller names itself, so two nodes must agree."""

    def disagreement() -> str | None:
        named = {direct.metadata(node.kafka).controller for node in scenario.followers}
        return None if len(named) == 1 and scenario.leader.number not in named else f"the followers name {named}"

    wait_while(disagreement, "another node becomes the controller")
    address, ids = scenario.followers[0].kafka, [node.number for node in scenario.followers]
    wait_while(
        lambda: None if direct.create_topic(address, SECOND_TOPIC, [ids], {}) else "an error", "a topic is created"
    )


def election(rig: Rig, delay_ms: int) -> None:
    scenario = Scenario(rig)
    for node in rig.nodes:
        node.device.delay_syncs(delay_ms)
    rig.kill([scenario.leader])
    scenario.write(scenario.followers)
    wait_for_new_controller(scenario)


def leader_steps_down(rig: Rig, delay_ms: int, unreachable_followers: int = 0) -> None:
    scenario = Scenario(rig)
    unreachable = [node.place.number for node in scenario.followers[:unreachable_followers]]
    rig.network.cut(both_ways(scenario.leader.place.number, unreachable))
    scenario.leader.device.delay_syncs(delay_ms)

    def still_leads() -> str | None:
        scenario.try_write(scenario.leader, 2)
        return None if any(map(scenario.try_write, scenario.followers)) else "no follower acknowledges writes"

    wait_while(still_leads, "the leader gives up leadership")
    wait_for_new_controller(scenario)
    scenario.leader.device.delay_syncs(0)
    rig.network.heal()
    # It has only two replicas, so the cluster would not count as settled.
    rig.run("topic", "delete", SECOND_TOPIC)
    scenario.audit()


def blocked_produce_ends(rig: Rig) -> None:
    """A producer whose requests wait for the full write queue of a hung disk continues with the new leader."""
    scenario = Scenario(rig)
    leader = scenario.leader
    config = {"bootstrap.servers": leader.kafka, "enable.idempotence": True, "log_level": 0}
    # A client that is left waiting would give up the connection only after these.
    producer = Producer(config | {"socket.timeout.ms": 300_000, "request.timeout.ms": 300_000})
    producer.produce(TOPIC, b"connect")
    producer.flush(PATIENCE_SECONDS)
    leader.device.delay_syncs(HUNG)
    errors = []
    for _ in range(LARGE_RECORDS):
        producer.produce(TOPIC, os.urandom(LARGE_RECORD_BYTES), on_delivery=lambda error, _: errors.append(error))
        # Paced, so that a request arrives when the queue is full already.
        producer.flush(0.1)
    if (waiting := producer.flush(PATIENCE_SECONDS)) or any(errors):
        producer.purge()
        raise Failed(f"{waiting} records still wait for the hung disk; errors: {set(errors)}")


def restart_after_failed_write(rig: Rig) -> None:
    """RocksDB must not flush some column families past the torn end of the WAL, or it refuses the store."""
    scenario = Scenario(rig)
    victim, flood = scenario.followers[0], (SECOND_TOPIC, 0)
    rig.create_topic(SECOND_TOPIC, [scenario.leader])
    replicas.move_leaders(rig, {flood: scenario.leader})

    for _ in range(FULL_ROUNDS):
        # Too large to be flushed within the quota.
        for _ in range(2):
            direct.produce(scenario.leader.kafka, flood, os.urandom(LARGE_RECORD_BYTES), REQUEST_SECONDS)
        rig.settle()
        victim.device.set_quota(QUOTA_BYTES)
        direct.produce(scenario.leader.kafka, flood, os.urandom(TORN_RECORD_BYTES), REQUEST_SECONDS)
        wait_while(lambda: "it still runs" if victim.runs() else None, "the node exits after a failed write")
        victim.device.set_quota(0)
        rig.start([victim])
        rig.settle()
        scenario.write(rig.nodes)
    scenario.audit()


def leader_stays(rig: Rig) -> None:
    scenario = Scenario(rig)

    def changes() -> list[float | None]:
        names = ("jangbu_elections_total", "jangbu_leader_transfers_total")
        return [rig.controller().number, *(node.metric(name) for node in rig.nodes for name in names)]

    before = changes()
    for node in rig.nodes:
        node.device.delay_syncs(SLOW_MS)
    for _ in range(SLOW_WRITES):
        scenario.write([scenario.leader])
    if (after := changes()) != before:
        raise Failed(f"the controller and each node's elections and transfers went from {before} to {after}")


# The longest first.
TESTS: dict[str, Callable[[Rig], None]] = {
    "partition-and-controller-elect-leaders-with-3-s-syncs": partial(election, delay_ms=3000),
    "leader-stays-when-all-disks-are-equally-slow": leader_stays,
    "hung-leader-with-an-unreachable-follower-steps-down": partial(
        leader_steps_down, delay_ms=HUNG, unreachable_followers=1
    ),
    "leader-with-a-far-slower-disk-steps-down": partial(leader_steps_down, delay_ms=SLOW_MS),
    "leader-with-a-hung-disk-steps-down": partial(leader_steps_down, delay_ms=HUNG),
    "produce-blocked-by-a-hung-disk-ends": blocked_produce_ends,
    "node-restarts-after-a-wal-write-ran-out-of-space": restart_after_failed_write,
    "relaxed-followers-lose-their-tail-and-write-past-it": partial(followers_lose_tail, records_after=2 * TAIL_RECORDS),
    "relaxed-followers-lose-their-tail-and-write-less": partial(followers_lose_tail, records_after=2),
    "relaxed-replicas-all-lose-their-tail": all_lose_tail,
    "relaxed-leader-alone-loses-its-tail": leader_loses_tail,
}


def run(binary: str, name: str) -> bool:
    def test() -> None:
        with open_rig(binary, name) as rig:
            TESTS[name](rig)

    start = time.monotonic()
    passed = conclude(name, test)
    print(f"# {name}: {time.monotonic() - start:.0f} s", flush=True)
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("jangbu")
    parser.add_argument("--only", default="", metavar="TEXT", help="run the tests whose name contains TEXT")
    options = parser.parse_args()
    names = [name for name in TESTS if options.only in name]
    if not names:
        parser.error(f"no test matches; the tests are {', '.join(TESTS)}")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    # A process for each test, because a rig moves its process into new namespaces.
    with multiprocessing.get_context("spawn").Pool(SIDE_BY_SIDE, maxtasksperchild=1) as pool:
        return int(not all(pool.map(partial(run, options.jangbu), names, chunksize=1)))


if __name__ == "__main__":
    sys.exit(main())
