#!/usr/bin/env python3
"""A replica is added to a compacted topic, and killed again and again while it is sent what was cleaned.

Usage: transfer.py [--kills N] [--drop-one] JANGBU

Two of three nodes hold the topic, and have cleaned it, so that a third cannot be sent the log from its beginning. librdkafka goes on overwriting and
deleting keys meanwhile. When the third node has everything it is made the only replica: then the last acknowledged value of every key is there, none
that was deleted is back, and no offset holds anything but what was acknowledged there. `jangbu inspect verify` finds nothing in any store.

Needs root, as cluster.py does. --drop-one forgets a key that was read: the check must then fail.
"""

import argparse
import os
import pathlib
import random
import sys

from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

from cluster import network
from cluster.moves import Moves
from cluster.nodes import BridgedCluster
from compacted import KEYS, PARTITIONS, TOPIC, Updates, create, read, stale, untrue
from crash import report
from disk import Disk
from harness import Failed, wait_until

# Keys that are written once, so that there is something to send: 1,000 bytes each, which do not compress.
LASTING = range(KEYS, KEYS + 15_000)
LASTING_BYTES = 1000 * len(LASTING)
# Bytes a second for the new replicas: some seconds for everything.
SLOW = 3_000_000


class Topic(Moves):
    """Where the topic is, and what is sent of it."""

    def __init__(self, cluster):
        self.cluster = cluster

    def everything(self):
        return [TOPIC]

    def sent(self):
        return sum(node.metric("jangbu_compaction_transferred_bytes_total") for node in self.cluster.running())


def on(*nodes):
    """The whole topic on these nodes, as Moves takes it."""
    return {(TOPIC, p): list(nodes) for p in range(PARTITIONS)}


def set_compaction_lag(admin, lag_ms):
    entry = ConfigEntry("min.compaction.lag.ms", str(lag_ms), incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(ConfigResource.Type.TOPIC, TOPIC, incremental_configs=[entry])
    admin.incremental_alter_configs([resource])[resource].result(60)


def fill(topic):
    """The topic on the first two nodes, cleaned, with a writer that goes on."""
    cluster = topic.cluster
    create(cluster.admin(), replica_assignment=[[1, 2]] * PARTITIONS)
    # If cleaning began early, the last records could land in a bucket of their own, too small to be worth reclaiming.
    set_compaction_lag(cluster.admin(), 3_600_000)
    updates = Updates(cluster.bootstrap)
    for key in LASTING:
        updates.send(key, os.urandom(1000))
    updates.producer.flush()
    set_compaction_lag(cluster.admin(), 0)
    wait_until(lambda: all(node.metric("jangbu_compaction_settled_bytes") >= LASTING_BYTES for node in cluster.nodes[:2]),
               "two replicas have cleaned every lasting key", 120)

    # A log is purged where that gives space back: the bucket of what was written, of which the cleaned batches are a copy.
    def held():
        return [node.metric("jangbu_log_stored_bytes") for node in cluster.nodes[:2]]

    wait_until(lambda: max(held()) < 1.5 * LASTING_BYTES,
               lambda: f"two replicas have cleaned and purged their logs ({held()})", 120)
    updates.start()
    return updates


def add_and_kill(topic, kills):
    """The third node becomes a replica, though it is killed while it is sent what it lacks."""
    *_, third = topic.cluster.nodes
    topic.throttle(SLOW)
    topic.begin(on(1, 2, 3))
    for kill in range(kills):
        before, more = topic.sent(), random.uniform(1, 2) * (1 << 20)
        wait_until(lambda: topic.sent() > before + more, f"something is sent before kill {kill + 1}", 60)
        if not topic.status()["moving"]:
            raise Failed(f"everything was sent before kill {kill + 1}")
        third.kill()
        third.start()
        topic.cluster.wait_ready()
    topic.throttle(None)
    topic.wait_moved(on(1, 2, 3))
    print(f"# {topic.sent():,.0f} bytes of cleaned batches were sent", flush=True)


def check_alone(topic, acked, drop_one):
    """What the third node answers when there is no other replica."""
    topic.begin(on(3))
    topic.wait_moved(on(3))
    found = read(topic.cluster.bootstrap, [0] * PARTITIONS)
    if drop_one:
        found[1] = [record for record in found[1] if record[1] != b"key-1"]
    bad = report("the new replica holds what was acknowledged, where it was", untrue(acked, found))
    return bad | report("the new replica has the last value of every key", stale(acked, found))


def go_through(cluster, options):
    cluster.start()
    cluster.wait_ready()
    topic = Topic(cluster)
    updates = fill(topic)
    add_and_kill(topic, options.kills)
    bad = report(f"a replica is added although it is killed {options.kills} times", None)
    updates.stopping.set()
    updates.join()
    bad |= report("every update was acknowledged", "; ".join(updates.failed[:3]))
    bad |= check_alone(topic, updates.acked, options.drop_one)
    cluster.stop()
    for node in cluster.nodes:
        bad |= report(f"store-of-node-{node.number}-is-sound", node.verify())
    return bad


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("jangbu")
    parser.add_argument("--kills", type=int, default=4)
    parser.add_argument("--drop-one", action="store_true")
    options = parser.parse_args()
    disk, cluster, bad = Disk("transfer-disk-"), None, True
    try:
        network.enter_own_namespaces()
        disk.mount()
        home = pathlib.Path(disk.root)
        (home / "node.toml").write_text("retention_check_ms = 500\n")
        os.environ["JANGBU_CONFIG"] = str(home / "node.toml")
        cluster = BridgedCluster(options.jangbu, home)
        bad = go_through(cluster, options)
    except Failed as why:
        report("transfer", str(why))
    finally:
        if cluster:
            cluster.remove()
        disk.remove()
    sys.exit(bad)


if __name__ == "__main__":
    main()
