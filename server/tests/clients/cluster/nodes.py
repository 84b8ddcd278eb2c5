"""The cluster of cluster.py, and its state according to the Kafka protocol."""

import pathlib
import random
import shutil
import signal
import time

from confluent_kafka.admin import AdminClient

from cluster.network import Network
from disk import Disk
from harness import Cluster, Node, wait_until

# Seconds after which a dead broker's replicas are rebuilt, on a fourth node if there is one. Longer than a fault lasts.
HEAL_AFTER = 20


def addresses(place):
    """The arguments of `Node` for the default ports in a network namespace."""
    return {name: f"{place.address}:{port}" for name, port in (("kafka", 9092), ("http", 9600), ("peer", 9093))}


class BridgedCluster(Cluster):
    """Three nodes, and a fourth while a case needs it. The last one's data lie on a file system of their own, which can be
    filled up."""

    def __init__(self, binary, home):
        self.binary, self.home, self.extra = binary, home, None
        self.network, self.disk = Network(), Disk("cluster-disk-")
        self.disk.mount()
        data = {1: home / "node1", 2: home / "node2", 3: pathlib.Path(self.disk.root, "node3")}
        super().__init__([self.new_node(number, data[number]) for number in data])
        self.on_disk = self.nodes[2]

    def new_node(self, number, data):
        place = self.network.place(number)
        return Node(self.binary, data, self.home / f"node{number}.log", number=number, launcher=place.enter,
                    flags=["--heal-after", f"{HEAL_AFTER}s"], **addresses(place))

    def start(self, nodes=None):
        """Starts them in a random order."""
        nodes = list(self.nodes if nodes is None else nodes)
        random.shuffle(nodes)
        for node in nodes:
            node.start()
            time.sleep(random.choice([0, 0.2]))

    def join(self):
        """A fourth node joins the three; the controller gives it its id."""
        number = len(self.nodes) + 1
        node = self.new_node(number, self.home / f"node{number}")
        node.joins, self.extra = self.nodes[0].peer, node
        node.start()
        wait_until(lambda: node.readiness()[0], lambda: f"a node joins ({node.readiness()[1]})", 60)
        host = self.network.place(number).address
        ids = {}

        def is_known():
            ids.update((b.host, b.id) for b in self.brokers())
            return host in ids

        wait_until(is_known, "a node that has joined is known", 60)
        node.number = ids[host]
        return node

    def forget(self, node):
        """It has been removed, and never comes back."""
        self.extra = None
        shutil.rmtree(node.data)

    def running(self):
        """All nodes that run."""
        return [node for node in [*self.nodes, self.extra] if node and node.runs()]

    def brokers(self):
        return self.admin().list_topics(timeout=30).brokers.values()

    def admin(self):
        return AdminClient({"bootstrap.servers": self.bootstrap, "log_level": 0})

    def wait_ready(self, nodes=None, seconds=60):
        """Does not require the nodes to run yet: a Kafka node's process appears some time after its start."""
        nodes = nodes or [node for node in [*self.nodes, self.extra] if node]
        wait_until(lambda: all(n.readiness()[0] for n in nodes),
                   lambda: f"/readyz of all nodes ({[n.readiness()[1] for n in nodes]})", seconds)

    def partitions(self, topic):
        return self.admin().list_topics(topic, timeout=30).topics[topic].partitions.values()

    def out_of_sync(self, topics):
        """The partitions that lack a leader or a replica in sync, in words."""
        try:
            found = [(t, p) for t in topics for p in self.partitions(t)]
        except Exception as error:  # nobody answers yet
            return [str(error)]
        if unknown := set(topics) - {t for t, _ in found}:
            return [f"{t}: unknown topic" for t in sorted(unknown)]
        return [f"{t}-{p.id}: leader {p.leader}, in sync {p.isrs} of {p.replicas}" for t, p in found
                if p.leader <= 0 or len(p.isrs) != len(p.replicas)]

    def wait_in_sync(self, topics, seconds=60):
        wait_until(lambda: not self.out_of_sync(topics),
                   lambda: f"all replicas in sync ({'; '.join(self.out_of_sync(topics)[:3])})", seconds)

    def led(self, topics):
        """How many partitions each node leads."""
        leaders = [p.leader for t in topics for p in self.partitions(t)]
        return {node: leaders.count(node.number) for node in self.nodes}

    def leader_of_some(self, topics):
        """A node that leads a partition, one of them at random."""
        return random.choice([node for node, count in self.led(topics).items() if count] or self.nodes)

    def stop(self):
        self.network.heal()
        nodes = self.running()
        for node in nodes:
            node.send(signal.SIGCONT)
            node.send(signal.SIGTERM)
        for node in nodes:
            node.expect_clean_exit()

    def remove(self):
        """What is left of it, however it went."""
        for node in self.running():
            node.kill()
        self.network.remove()
        self.disk.remove()
