"""The faults. Each does its harm while writing goes on, makes it good again, and says what is not as promised.

The partitions that count are written all the time, and after every fault each of them must get on: also with the fault
still there, as long as a majority can work.
"""

import random
import signal
import subprocess
import time

from cluster.moves import Moves
from cluster.network import both_ways
from cluster.wire import Connection
from cluster.witness import Witness
from cluster.writers import goes_on
from harness import Failed, wait_until

# What a node says whose data are lost: it may come back, as another one.


class Faults(Moves):
    """What the faults need: the cluster, the topics, and who writes to them."""

    def __init__(self, cluster, topics, witnessed, writers, gaps):
        self.cluster, self.topics, self.witnessed, self.writers = cluster, topics, witnessed, writers
        self.gaps, self.witnesses, self.said = gaps, [], ""

    def do(self, name):
        """Does the fault of this name; what there is to say about it."""
        goes_on(self.writers)
        self.gaps.reset()
        self.said = ""
        getattr(self, name)()
        goes_on(self.writers)
        self.cluster.wait_in_sync([*self.topics, self.witnessed])
        return self.said

    def make_good(self):
        """After a fault that went wrong: whatever it left is put right, so that the others can be done."""
        self.cluster.network.heal()
        for node in [*self.cluster.nodes, self.cluster.extra]:
            if node and not node.runs():
                node.start()
            if node:
                node.send(signal.SIGCONT)
        self.cluster.wait_ready()
        self.send_off()
        self.cluster.wait_in_sync([*self.topics, self.witnessed])

    def leader(self):
        return self.cluster.leader_of_some(self.topics)

    # Processes.

    def kill(self):
        """kill -9 of a leader."""
        node = self.leader()
        node.kill()
        goes_on(self.writers)
        node.start()

    def hang(self):
        """A leader hangs for some seconds."""
        node = self.leader()
        node.send(signal.SIGSTOP)
        goes_on(self.writers)
        time.sleep(random.choice([0, 2]))
        node.send(signal.SIGCONT)

    def stop(self):
        """A leader is stopped as an operator does."""
        node = self.leader()
        node.send(signal.SIGTERM)
        goes_on(self.writers)
        node.expect_clean_exit()
        node.start()

    def rolling(self):
        """All three are stopped and started, one after the other."""
        for node in random.sample(self.cluster.nodes, 3):
            node.terminate()
            node.start()
            self.cluster.wait_ready()
            self.cluster.wait_in_sync([*self.topics, self.witnessed])

    def all(self):
        """kill -9 of all three at once; they come back in any order."""
        self.cluster.kill()
        self.cluster.start()

    # The network.

    def cut_while(self, pairs, node):
        """Cuts the network there until writing goes on and some time more; the node is asked meanwhile."""
        led = {topic: [p.id for p in self.cluster.partitions(topic) if p.leader == node.number]
               for topic in [*self.topics, self.witnessed]}
        self.cluster.network.cut(pairs)
        witness = Witness(node, self.writers, self.witnessed, led)
        self.witnesses.append(witness)
        try:
            witness.begin()
            goes_on(self.writers)
            time.sleep(random.uniform(0.5, 3))
        finally:
            witness.end()
            self.cluster.network.heal()
            witness.join()
            answers = ", ".join(f"{what} x {count}" for what, count in sorted(witness.answers.items()))
            self.said = f"node {node.number} led {sum(map(len, led.values()))}; it answered {answers or 'nothing'}"

    def numbers(self, nodes):
        return [node.number for node in nodes]

    def isolate(self):
        """A leader is cut off from both others; clients reach it."""
        node = self.leader()
        self.cut_while(both_ways(node.number, self.numbers(self.cluster.others(node))), node)

    def mute(self):
        """Nothing that a leader sends reaches the others; it hears them."""
        node = self.leader()
        self.cut_while([(node.number, n) for n in self.numbers(self.cluster.others(node))], node)

    def link(self):
        """The node that leads the metadata and another one do not reach each other; the third reaches both."""
        controller = self.cluster.admin().list_topics(timeout=30).controller_id
        one = next(node for node in self.cluster.nodes if node.number == controller)
        other, third = random.sample(self.cluster.others(one), 2)
        self.cluster.network.cut(both_ways(one.number, [other.number]))
        try:
            goes_on(self.writers)
            wait_until(lambda: self.idle_ones_keep_leaders(third, 3), "partitions that nobody writes to have leaders", 30)
            goes_on(self.writers)
        finally:
            self.cluster.network.heal()

    def idle_ones_keep_leaders(self, asked, seconds):
        """Whether a node names a leader for each partition of the witnesses, and the same one for so long."""
        connection, end = Connection(asked.kafka, 10), time.monotonic() + seconds
        try:
            first = connection.leaders(self.witnessed)
            while -1 not in first and connection.leaders(self.witnessed) == first:
                if time.monotonic() > end:
                    return True
                time.sleep(0.1)
            return False
        finally:
            connection.close()

    # The disk.

    def short(self):
        """A disk has less room than its reserve. What its node leads need not go on before there is room again."""
        node = self.cluster.on_disk
        since = node.log_end()
        self.cluster.disk.fill(leave=200 << 20)
        try:
            wait_until(lambda: "the disk is nearly full" in node.logged(since), "the node sees its disk fill up", 20)
            try:
                goes_on(self.writers, 6)
                self.said = "writing went on meanwhile"
            except Failed as why:
                self.said = f"what waited for room: {why}"
        finally:
            self.cluster.disk.make_room()
        if not node.runs():
            raise Failed(f"node {node.number} ended although its disk had room")

    def full(self):
        """A disk has no room at all: the others go on. Its node survives on its ballast, unless a write was under way."""
        node = self.cluster.on_disk
        self.cluster.disk.fill()
        try:
            self.flood(node)
            goes_on(self.writers)
        finally:
            self.cluster.disk.make_room()
        if node.process.returncode == 0:
            raise Failed("a node whose disk was full ended with 0")
        if node.runs():
            # It may still be about to exit.
            node.kill()
        node.start()

    def flood(self, node):
        """Writes some MB that this node must keep a copy of."""
        led = [(p.id, p.leader) for p in self.cluster.partitions(self.witnessed) if p.leader not in (-1, node.number)]
        for partition, leader in led:
            try:
                connection = Connection(self.cluster.nodes[leader - 1].kafka, 3)
                for _ in range(8):
                    connection.produce(self.witnessed, partition, b"%012d" % next(Witness.values) + random.randbytes(900_000))
                connection.close()
            except OSError:
                pass  # The writers show whether the others go on.

    def wiped(self):
        """A node comes back without its data: it rejoins under its ID; the others go on."""
        node = self.leader()
        node.terminate()
        subprocess.run(["rm", "-rf", str(node.data)], check=True)
        node.start()
        goes_on(self.writers)
        wait_until(lambda: node.readiness()[0], lambda: f"a node without its data rejoins ({node.readiness()[1]})", 60)


NAMES = ["kill", "isolate", "hang", "mute", "all", "stop", "link", "short", "full",
         "wiped", "rolling", "moves", "drain", "heal"]
