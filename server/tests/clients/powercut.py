#!/usr/bin/env python3
"""Power cuts in the middle of writing: every acknowledged record is back at its offset, once and in order.

Usage: powercut.py [--compacted | --reclaim [--seed N] | --embedded] [--cuts N] [--minutes M] [--partitions P] [--memory SIZE] [--drop-one] [--skip-sync payloads|wal] JANGBU

Needs root: the data lies on an ext4 file system of its own, on a disk with a volatile write cache (write_cache.py).

A cut takes the network first and then the disk: clients reach the node over a wire that this program holds, and
no byte passes it any more when the disk goes down. In a real power cut no call returns, so nothing that the node
says afterwards may reach anybody.

A cut falls while clients write, while the node starts, or while it stops. Producers are librdkafka's (idempotent,
acks=all), the readers librdkafka's and kafka-python's. Small and large records alternate: powercut_load.py.

With --compacted a topic is written to and cleaned meanwhile: powercut_compacted.py.
With --reclaim the cuts fall while the space of deleted records is reclaimed: powercut_reclaim.py.
With --embedded they fall on a program that embeds the engine: powercut_embedded.py.

--drop-one takes one record (with --compacted, one key) away from what was read: the check must then fail, which shows that it can.
--skip-sync removes the node's syncs of payload files or of the WAL, and the check must fail too.
"""

import argparse
import os
import pathlib
import random
import signal
import socket
import subprocess
import sys
import threading
import time

from confluent_kafka.admin import AdminClient, NewTopic

import powercut_compacted
import powercut_embedded
import powercut_reclaim
from crash import check_what_is_there, report
from disk import DiskFailed
from harness import Node, StartFailed, free_address
from ports import free_port
from powercut_load import SKIPPABLE, MixedWriter, without_sync
from write_cache import CachedDisk


class Wire:
    """What clients connect to; it passes bytes on to the node until it is cut."""

    def __init__(self, node_port):
        self.node_port, self.down, self.lock, self.ends = node_port, False, threading.Lock(), set()
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            client, _ = self.listener.accept()
            try:
                node = socket.create_connection(("127.0.0.1", self.node_port), 1)
            except OSError:
                client.close()
                continue
            for end in (client, node):
                end.settimeout(None)
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with self.lock:
                self.ends |= {client, node}
            # Only answers wait for the lock: a client always reads, a node may make its clients wait.
            threading.Thread(target=self.pump, args=(node, client, self.lock), daemon=True).start()
            threading.Thread(
                target=self.pump, args=(client, node, threading.Lock()), daemon=True
            ).start()

    def pump(self, source, target, lock):
        try:
            while data := source.recv(1 << 18):
                with lock:
                    if self.down:
                        break
                    target.sendall(data)
        except OSError:
            pass
        for end in (source, target):
            try:
                end.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass
        with self.lock:
            self.ends -= {source, target}

    def cut(self):
        """No byte reaches a client any more when this returns."""
        with self.lock:
            self.down = True

    def hang_up(self):
        with self.lock:
            for end in self.ends:
                try:
                    end.shutdown(socket.SHUT_RDWR)
                except OSError:
                    pass

    def mend(self):
        self.down = False


class Rig:
    """The node, its disk and the wire to its clients."""

    def __init__(self, binary, launcher, disk, flags):
        self.disk, port = disk, free_port()
        self.wire = Wire(port)
        self.address = f"127.0.0.1:{self.wire.port}"
        self.node = Node(binary, pathlib.Path(disk.root, "data"), kafka=f"127.0.0.1:{port}", http=free_address(),
                         flags=["--advertise", self.address, "--log-filter", "warn", *flags], launcher=launcher)
        self.ended_itself = 0

    def cut(self):
        """The network, then the disk; what is still in the node's memory dies with it."""
        self.wire.cut()
        self.disk.cut()
        try:
            self.node.process.wait(0.1)
            self.ended_itself += 1
        except subprocess.TimeoutExpired:
            self.node.kill()
        self.wire.hang_up()
        self.disk.unmount()
        self.disk.mount()
        self.wire.mend()

    def cut_while_starting(self):
        """At any time, or just after recovery has changed a file."""
        def files():
            store = pathlib.Path(self.disk.root, "data/store")
            return {path.name for pattern in ("*.sst", "*.log", "*.new") for path in store.glob(pattern)}

        before, end, waits = files(), time.monotonic() + random.uniform(0, 1), random.random() < 0.7
        self.node.start()
        while time.monotonic() < end + waits and not (waits and files() != before):
            time.sleep(0.001)
        time.sleep(random.uniform(0, 0.03))
        self.cut()

    def cut_while_stopping(self):
        self.node.send(signal.SIGTERM)
        time.sleep(random.uniform(0, 0.2))
        self.cut()

    def cut_somehow(self, made):
        """Cuts after so many cuts: mostly while it runs, sometimes while it stops, or starts again. How many cuts it were."""
        if made % 5 == 4:
            self.cut_while_stopping()
        else:
            self.cut()
        if made % 5 == 2:
            self.cut_while_starting()
            self.cut_while_starting()
            return 3
        return 1


def cut_while_writing(rig, writer, cuts, minutes):
    """Cuts after some more acknowledgements each time, at no fixed moment. Returns (cuts made, why it stopped)."""
    made, end = 0, time.monotonic() + 60 * minutes
    while made < cuts or time.monotonic() < end:
        why = writer.wait_for_more(random.randrange(50, 2500), pause=0.001)
        if why:
            return made, why
        more = rig.cut_somehow(made)
        rig.node.start_listening()
        made += more
    return made, None


def check(rig, options):
    rig.disk.mount()
    for _ in range(0 if options.skip_sync else 2):
        rig.cut_while_starting()
    rig.node.start_listening()
    topic = f"powercut-{os.getpid()}"
    admin = AdminClient({"bootstrap.servers": rig.address})
    admin.create_topics([NewTopic(topic, options.partitions, 1)])[topic].result(60)
    writer = MixedWriter(rig.address, topic, options.partitions, {"queue.buffering.max.kbytes": 2000})
    writer.start()
    try:
        made, why = cut_while_writing(rig, writer, options.cuts, options.minutes)
    except StartFailed as error:
        return report("writing-goes-on-after-power-cuts", str(error))
    bad = report(f"writing-goes-on-after-{made}-power-cuts", why)
    writer.stopping.set()
    writer.join()
    bad |= report("no-delivery-failed", "; ".join(writer.failed[:3]))
    rig.cut()
    rig.node.start_listening()
    bad |= check_what_is_there(rig.address, topic, writer, options)
    print(f"# {made + 3} cuts, {writer.count()} acknowledged records, {rig.disk.lost_sectors} sector writes lost")
    print(f"# the node ended by itself within 0.1 s of {rig.ended_itself} cuts")
    return bad


def arguments():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--compacted", action="store_true")
    parser.add_argument("--reclaim", action="store_true")
    parser.add_argument("--embedded", action="store_true")
    parser.add_argument("--memory", help="of the node; with little, flushes and checkpoints fall between the cuts")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30), help="of the workload of --reclaim")
    parser.add_argument("--cuts", type=int, default=20)
    parser.add_argument("--minutes", type=float, default=0, help="go on at least this long")
    parser.add_argument("--partitions", type=int, default=8)
    parser.add_argument("--drop-one", action="store_true")
    parser.add_argument("--skip-sync", choices=SKIPPABLE)
    parser.add_argument("jangbu")
    options = parser.parse_args()
    if options.reclaim and (options.compacted or options.drop_one):
        parser.error("--reclaim cannot be combined with --compacted or --drop-one")
    return options


def main():
    options = arguments()
    disk = rig = None
    try:
        disk = CachedDisk(powercut_reclaim.DISK_SIZE) if options.reclaim else CachedDisk()
        prefix = without_sync(options.skip_sync, disk.home) if options.skip_sync else []
        if options.embedded:
            sys.exit(powercut_embedded.check(options.jangbu, prefix, disk, options.cuts))
        rig = Rig(options.jangbu, prefix, disk, ["--memory", options.memory] if options.memory else [])
        suite = powercut_reclaim.check if options.reclaim else powercut_compacted.check if options.compacted else check
        bad = suite(rig, options)
        sys.exit(1 if bad else 0)
    except (StartFailed, DiskFailed, OSError) as why:
        sys.exit(report("the-node-starts-on-a-disk-whose-power-can-be-cut", str(why) or type(why).__name__))
    finally:
        if rig:
            rig.node.kill()
        if disk:
            disk.remove()


if __name__ == "__main__":
    main()
