"""Benchmark three replicas: rate, CPU and latency, traffic between racks, idle partitions, and failover."""

import os
import signal
import time
from collections.abc import Iterator
from contextlib import suppress
from functools import partial

from brokers.cluster import NUMBERS, ClusterSide
from brokers.jangbu import Jangbu
from brokers.sides import Side
from generators import kafka_load
from method.harness import Bench, Load
from workloads.suites.pairings import EIGHT
from workloads.suites.traffic import MEDIUM, SMALL, Traffic, Workload, step

PARTITIONS = (100, 10_000)
STEP = 2000  # Kafka's controller refuses a topic of 10,000 partitions at once, and takes them in pieces
FAILOVER_RATE, FAILOVER_S = 200, 5
ACTIVE_PARTITIONS = 6
IDLE_AFTER_S = 10
NOT_LEADER = 6
# With only four partitions on a broker, an idempotent librdkafka producer busy-polls, and takes both cores.
ONE, MANY = (each._replace(partitions=each.partitions * len(NUMBERS)) for each in (MEDIUM, EIGHT))
# Low enough that three JVMs and the clients leave part of two cores idle.
SUSTAINED = Workload("sustained", 12, "batch=16384 consumers=1 rate=250")


def is_jangbu(side: Side) -> bool:
    return side.name == "jangbu"


def responds(node: Jangbu, topic: str) -> bool:
    """Whether the node serves a produce request, as the leader or with a redirection."""
    with suppress(OSError, RuntimeError):
        return kafka_load.produce_once(node.port, topic, 0, kafka_load.batch([b"probe"])) in (0, NOT_LEADER)
    return False


class Replicated(Traffic):
    part = "replicated"
    brokers = Bench.brokers
    replicas = 3

    def create(self, side: Side, topic: str, partitions: int, *settings: str) -> None:
        """Retries, because a node that has just started takes a moment to be known to the others."""
        steps = [f"step={STEP}"] if partitions > STEP else []
        deadline = time.monotonic() + 30
        while True:
            try:
                return super().create(side, topic, partitions, *settings, *steps)
            except RuntimeError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.5)

    def new_cluster(self, has_racks: bool = False) -> ClusterSide[Jangbu]:
        cluster: ClusterSide[Jangbu] = ClusterSide(Jangbu, "jangbu", f"{self.work}/new", self.options.jangbu)
        for number in NUMBERS if has_racks else ():
            cluster.node(number).flags += ["--rack", f"rack-{number}"]
        return cluster

    def pause_after_kill(self, side: Side, node: Side, topic: str, partitions: int) -> float:
        """Kills the node under load, and returns the longest time without an acknowledgement."""
        load = self.start_client("latency", side, topic, partitions, 1024, FAILOVER_RATE * FAILOVER_S, FAILOVER_RATE)
        time.sleep(FAILOVER_S - 1)
        os.kill(node.pid, signal.SIGKILL)
        values = self.answer(load)
        while os.path.exists(f"/proc/{node.pid}") and not node.ended():
            time.sleep(0.05)
        return float(values["longest_gap_ms"] / 1e3)

    def gap(self, side: Side) -> None:
        assert isinstance(side, ClusterSide)
        topic = self.warm_topic(side, 1)
        node = side.node(self.call("leader", side, topic)["leader"])
        pause = self.pause_after_kill(side, node, topic, 1)
        node.start()
        time.sleep(5)
        self.record("leader gone by kill, 200/s", side, {"longest_gap_s": pause})
        self.call("delete", side, topic)

    def plan(self, sides: list[Side]) -> list[tuple[int, Load, Side]]:
        """Failovers come after all rounds, because a restarted JVM is cold again."""
        return sorted(super().plan(sides), key=lambda each: each[1].name == "gap-kill")

    def racks(self, workload: Workload, side: Side) -> None:
        for name, has_racks in (("one-rack", False), ("three-racks", True)):
            with self.temporary(self.new_cluster(has_racks)) as nodes:
                self.produce(nodes, workload, 0.25)
                before = sum(nodes.peer_traffic().values())
                _, result = self.produce(nodes, workload, 1)
                exchanged = (sum(nodes.peer_traffic().values()) - before) / result["bytes"]
                self.report(f"{name}-{workload.name}", side, {**result, "exchanged_per_byte": exchanged})

    def idle(self, partitions: int, side: Side) -> None:
        """Memory, a failover and a start, on a new cluster in which each node has a replica of every partition."""
        with self.temporary(self.new_cluster()) as nodes:
            topic = self.new_topic(nodes, partitions)
            time.sleep(self.duration)
            values = {"rss_created_mb": nodes.rss_mb()}
            # The Java client puts many partitions into one request, and librdkafka only one.
            self.jvm.call("sweep", nodes, topic, self.duration)
            values["rss_written_mb"] = nodes.rss_mb()
            active = self.warm_topic(nodes, ACTIVE_PARTITIONS)
            time.sleep(IDLE_AFTER_S)
            node = nodes.node(self.call("leader", nodes, active)["leader"])
            values["longest_gap_s"] = self.pause_after_kill(nodes, node, active, ACTIVE_PARTITIONS)
            start = time.monotonic()
            node.start()
            node.wait_until("it responded", partial(responds, node, active))
            values["responds_s"] = time.monotonic() - start
            node.wait_until("it was ready", node.is_ready)
            self.record(f"idle-{partitions}", side, {**values, "ready_s": time.monotonic() - start})

    def loads(self) -> Iterator[Load]:
        for workload in (ONE, MANY):
            yield step(workload.name, partial(self.full_speed, workload), workload)
        yield step(SUSTAINED.name, partial(self.plain, SUSTAINED, 2), SUSTAINED)
        for workload in (SMALL, ONE):
            yield Load(f"racks-{workload.name}", partial(self.racks, workload), fits=is_jangbu)
        for partitions in PARTITIONS:
            yield Load(f"idle-{partitions}", partial(self.idle, partitions), fits=is_jangbu)
        yield step("gap-kill", self.gap)
