"""The steps that a seed draws from. The last node has the small disk; in a cluster the other two have room."""

import random
import struct
import threading
import time
from collections.abc import Callable, Collection, Sequence

from cluster import direct
from cluster.wire import text
from harness import Cluster, Failed

from space import oracles
from space.batches import Batch, Shape
from space.client import Client
from space.machine import Machine
from space.model import COMPACTED, Topic
from space.services import Services
from space.workload import Workload

# While the retained records take at most this share of the disk, every write must be accepted.
CAPACITY_SHARE = 0.5
# A disk counts as full once it has refused writes for this long.
FULL_SECONDS = 2
BROKER_CONFIGS = {
    "log.cleaner.backoff.ms": "200",
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "3",
}


class Scenario:
    def __init__(
        self, nodes: Sequence[Machine], patience: float, skipped: Collection[str], note: Callable[[str], None]
    ) -> None:
        self.nodes, self.small, self.skipped, self.note = nodes, nodes[-1], skipped, note
        self.cluster = Cluster(nodes)
        self.client = Client({node.number: node.kafka for node in nodes}, self.supervise, patience)
        self.draw = random.Random()
        self.load = Workload(self.client, self.draw, CAPACITY_SHARE * self.small.size, note)

    def supervise(self) -> None:
        for node in self.nodes:
            node.supervise()

    def start(self) -> None:
        self.cluster.start()
        self.client.configure_brokers(BROKER_CONFIGS)

    def stop(self, node: Machine) -> None:
        self.await_start(node)
        stop = self.draw.choice([node.kill, node.terminate])
        self.note(f"{stop.__name__} {node}")
        node.may_exit = True
        stop()

    def await_start(self, node: Machine) -> None:
        self.client.wait_while(
            lambda: None if direct.metadata(node.kafka).brokers else "no brokers", f"availability: {node} starts"
        )

    def await_replicas(self) -> None:
        """Also elects the preferred leaders, so that the replicas of every node get read."""

        def lagging() -> str | None:
            problem = None
            for partition, placed in direct.metadata(self.client.address).partitions.items():
                if len(placed.in_sync) < len(placed.replicas) or placed.leader != placed.replicas[0]:
                    direct.elect_preferred(self.client.address, partition)
                    problem = f"{partition} is {placed}"
            return problem

        self.client.wait_while(lagging, "availability: all replicas catch up and can lead")

    def check(self, is_full: bool = False) -> None:
        """On a full disk the cleaner may wait, and a follower may hold what its leader has compacted away."""
        if not is_full:
            self.await_replicas()
        oracles.read_back(self.client, awaits_cleaner=not is_full or len(self.nodes) > 1)
        for node in self.nodes[:2] if is_full else self.nodes:
            if "bound" not in self.skipped:
                oracles.check_bound(self.client, node)
            if "erasure" not in self.skipped and (deadline_ms := node.settings.get("erase_deadline_ms")):
                oracles.check_erased(self.client, node, deadline_ms / 1000)
        self.client.wait_while(lambda: self.note(oracles.usage(self.small, self.client.stored_bytes())), "metrics")

    def finish(self) -> None:
        self.supervise()
        for node in self.nodes:
            node.terminate()
            if problem := node.verify():
                raise Failed(f"durability: {node}: {problem}")

    def churn(self) -> None:
        """Writes go on while earlier deletions are reclaimed."""
        for _ in range(2):
            self.load.write()
            self.load.shrink(self.load.largest())
            self.load.reconfigure()
        self.load.make_room(0)

    def share(self) -> None:
        """A busy topic shrinks beside one that keeps a part of every bucket."""
        self.load.make_room(0.9 * self.load.capacity)
        busy, quiet = self.load.create_pair()
        self.client.write(self.draw, [busy, quiet], 0.9 * self.load.capacity)
        self.load.shrink(busy)

    def restart(self) -> None:
        """A node is killed during writes, and one is stopped just after a deletion."""
        timer = threading.Timer(self.draw.uniform(0.1, 1), self.draw.choice(self.nodes).crash)
        timer.start()
        self.load.write()
        timer.join()
        self.load.shrink(self.load.largest())
        time.sleep(self.draw.uniform(0, 0.7))
        self.stop(self.draw.choice(self.nodes))

    def erase(self) -> None:
        """Records that are known to be findable leave in each possible way, beside large batches that stay."""
        load, shapes = self.load, [Shape(200), Shape(200, 20), Shape(3000), Shape(20_000, 3)]
        load.make_room(load.capacity / 2)
        ways = [load.delete, load.delete_records, load.expire, self.supersede]
        topics = [load.create("personal", self.draw.choice(shapes), each) for each in ({}, {}, {}, COMPACTED)]
        archive = load.create("archive", Shape(150_000), {"retention.ms": self.draw.choice(["-1", "604800000"])})
        self.client.write(self.draw, [*topics, archive], load.capacity / 3, 40)
        for node in self.nodes:
            oracles.check_findable(self.client, node, topics)
        for way, topic in zip(ways, topics, strict=True):
            way(topic)

    def supersede(self, topic: Topic) -> None:
        """Deletes a third of the keys, including the smallest and the largest, and overwrites another third."""
        (log,) = topic.logs
        keys = sorted(log.keys)
        self.client.send({log: Batch.build([(key, None) for key in [*keys[::3], keys[-1]]])})
        self.client.send({log: Batch.build([(key, Shape(50).value(self.draw)) for key in keys[1:-1:3]])})

    def index(self) -> None:
        """Compaction is enabled on small records, whose key index and cleaned copy do not fit beside them."""
        self.load.make_room(0.9 * self.load.capacity)
        topic = self.load.create("table", Shape(240, 500), {}, 2)
        self.client.write(self.draw, [topic], 0.9 * self.load.capacity)
        self.load.configure(topic, COMPACTED)
        peak, grown_at = 0, time.monotonic()
        while time.monotonic() < grown_at + FULL_SECONDS:
            self.supervise()
            if (used := self.small.used_bytes()) > 1.01 * peak:
                peak, grown_at = used, time.monotonic()
            time.sleep(0.1)
        for log in topic.logs:
            self.client.read(log)
        self.load.make_room(0)

    def open_services(self) -> Services:
        self.client.configure_brokers({"transaction.state.log.num.partitions": "3"})
        return Services(self.client, f"services{next(self.load.numbers)}")

    def fill(self) -> None:
        """Producers fill the disk, everything else goes on, and writes resume after a deletion."""
        services, (busy, quiet) = self.open_services(), self.load.create_pair()
        if len(self.nodes) == 1:
            self.write_until_refused([busy, quiet])
        else:
            self.outgrow_small_node([busy, quiet])
        self.note("the disk is full")
        if self.draw.random() < 0.5:
            self.stop(self.small)
            self.await_start(self.small)
        services.check()
        self.check(is_full=True)
        self.load.reconfigure()
        self.load.shrink(busy)
        oracles.read_back(self.client, awaits_cleaner=False)
        self.resume()

    def resume(self) -> None:
        self.load.make_room(self.load.capacity / 10)
        self.load.create_drawn()
        self.client.write(self.draw, self.client.topics, self.load.capacity / 10, 10)

    def write_until_refused(self, topics: Sequence[Topic]) -> None:
        self.client.write(self.draw, self.client.topics, self.load.capacity - self.client.stored_bytes(), 50)
        accepted_at = time.monotonic()
        while True:
            self.supervise()
            if not self.client.offer(self.client.draw_request(self.draw, topics), 1):
                accepted_at = time.monotonic()
            elif time.monotonic() > accepted_at + FULL_SECONDS and self.client.stored_bytes() > self.load.capacity:
                return
            elif time.monotonic() > accepted_at + self.client.patience:
                raise Failed(f"bound: writes are refused: {oracles.usage(self.small, self.client.stored_bytes())}")
            else:
                time.sleep(0.1)

    def outgrow_small_node(self, topics: Sequence[Topic]) -> None:
        def still_leads() -> str | None:
            placements = direct.metadata(self.client.address).partitions
            led = [str(log) for log in self.client.logs() if placements[log.partition].leader == self.small.number]
            return f"it leads {led}" if led else None

        def gets_replicas() -> str | None:
            name = f"placed{next(self.load.numbers)}"
            topic = text(name) + struct.pack(">ihii", 3, 2, 0, 0)
            body = direct.array([topic]) + struct.pack(">ib", 5000, 0)
            direct.request(self.client.address, direct.CREATE_TOPICS, 4, body)
            placements = direct.metadata(self.client.address).partitions
            used = {each for (topic, _), placed in placements.items() if topic == name for each in placed.replicas}
            self.client.delete_named(name)
            return None if used and self.small.number not in used else f"a new topic is on the nodes {used}"

        self.client.write(self.draw, topics, 1.1 * self.small.size - self.client.stored_bytes())
        self.client.wait_while(still_leads, "availability: the full node hands over its leaderships")
        self.client.wait_while(gets_replicas, "availability: the full node gets no new replicas")

    def foreign(self) -> None:
        """Another program takes the last byte. A running node may exit on a failed write, but it must start again."""
        self.load.write()
        services, node = self.open_services(), self.small
        if self.draw.random() < 0.5:
            self.note("a foreign file fills the disk of the running node")
            node.take_last_byte()
            self.client.offer(self.client.draw_request(self.draw, self.client.topics), 1)
            node.crash()
        else:
            self.stop(node)
            self.note("a foreign file fills the disk of the stopped node")
            node.take_last_byte()
        self.await_start(node)
        services.check()
        self.load.reconfigure()
        self.load.delete(self.load.largest())
        oracles.read_back(self.client, awaits_cleaner=False)
        node.remove_foreign_file()
        self.resume()

    def run(self, name: str, seed: str) -> None:
        """Each step has its own seed, so that the timing of one changes little in the next."""
        self.note(f"step {name}")
        self.draw.seed(seed)
        getattr(self, name)()
        self.check()


STEPS = ["churn", "share", "restart", "erase", "index", "fill", "foreign"]
