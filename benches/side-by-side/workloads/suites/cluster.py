"""Benchmark three-node jangbu and Kafka clusters on one machine.

Three replicas everywhere. `kafka`: min.insync.replicas=2 and otherwise its defaults, so an acknowledged record is in the
memory of two nodes. `jangbu`: its defaults, so it is on the disk of two nodes. The client is load.c. See README.md.
"""

import os
import signal
import time

from method.harness import DEFAULT_BATCH, SMALL_REQUESTS, Load, Shape
from workloads.suites.node import IDLE_S, Node


class Cluster(Node):
    part = "cluster"
    brokers: tuple[str, ...] = ("kafka", "jangbu")
    replicas = 3
    warm_up_factor = 2.5  # three JVMs compile on the same CPUs

    def create(self, side, topic, partitions, *settings):
        """A node that has just started takes a moment to be known to the others."""
        deadline = time.monotonic() + 30
        while True:
            try:
                return super().create(side, topic, partitions, *settings)
            except RuntimeError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.5)

    def leader(self, side, topic):
        """The node that leads partition 0."""
        return side.node(self.call("leader", side, topic)["leader"])

    def gap(self, side, fault, rate=200, seconds=12):
        """The longest time without an acknowledgement while the leader of the only partition goes away."""
        topic = self.warm_topic(side, 1)
        node = self.leader(side, topic)
        # A time of its own: nothing else tells a client that an open connection is of no use.
        own = [1000] if fault == "hang" else []
        load = self.start_client("latency", side, topic, 1, 1024, rate * seconds, rate, *own)
        time.sleep(4)
        os.kill(node.pid, {"kill": signal.SIGKILL, "stop": signal.SIGTERM, "hang": signal.SIGSTOP}[fault])
        if fault == "hang":
            time.sleep(seconds - 4)
            os.kill(node.pid, signal.SIGCONT)
        values = self.answer(load)
        if fault != "hang":
            while os.path.exists(f"/proc/{node.pid}") and not node.ended():
                time.sleep(0.05)
            node.start()
            time.sleep(5)
        self.record(f"leader gone by {fault}, 200/s", side, {"longest_gap_s": values["longest_gap_ms"] / 1e3})
        self.call("delete", side, topic)

    def idle(self, side, partitions):
        """CPU of one node while nothing happens, and its memory after every partition was written to."""
        topic = self.warm_topic(side, partitions)
        time.sleep(self.seconds(90))
        share = self.share_at_rest(side)
        self.record(f"idle, {partitions} part.", side, {"cpu_share_of_a_node": share, "rss_mb": side.rss_mb()})
        self.call("delete", side, topic)

    def share_at_rest(self, side):
        before, seconds = side.cpu(), self.seconds(IDLE_S)
        time.sleep(seconds)
        return (side.cpu() - before) / seconds / len(side.nodes)

    def many(self, side, partitions):
        """Partitions made, left alone, then written one record each."""
        topic, begun, values = f"many-{partitions}", time.monotonic(), {}
        self.create(side, topic, partitions)  # and waits for the leaders
        values["create_s"] = time.monotonic() - begun
        time.sleep(self.seconds(60))
        values["rss_created_mb"] = side.rss_mb()
        values["idle_cpu_share_of_a_node"] = self.share_at_rest(side)
        before, begun = side.cpu(), time.monotonic()
        self.call("produce", side, topic, partitions, 100, partitions, DEFAULT_BATCH)
        values["write_s"], values["write_cpu_s"] = time.monotonic() - begun, side.cpu() - before
        values["rss_written_mb"] = side.rss_mb()
        self.record(f"{partitions} part. made, idle, written", side, values)
        self.call("delete", side, topic)

    def loads(self):
        for shape in (Shape(), Shape(1024, 100), Shape(1024, 1000)):
            yield Load(f"produce-1k-{shape.partitions}", lambda s, shape=shape: self.produce_consume(s, shape), shapes=(shape,))
        yield Load("latency-100", lambda s: self.latency(s, 100, 1000, self.seconds(8)), shapes=(SMALL_REQUESTS,))
        for fault in ("kill", "stop", "hang"):
            yield Load(f"gap-{fault}", lambda s, fault=fault: self.gap(s, fault))
        yield Load("idle-1100", lambda s: self.idle(s, 1100), 2)
        # Three Kafka brokers on two CPUs do not acknowledge these records within the client's five-minute timeout.
        yield Load("many-10000", lambda s: self.many(s, 10_000), 1, lambda s: s.name == "jangbu")
