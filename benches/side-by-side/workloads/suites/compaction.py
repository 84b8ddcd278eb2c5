"""Benchmark compacted topics on jangbu and Kafka: produce throughput, compaction time, latency and key lookups.

Both brokers have their defaults, and their topics the same configs. Those that are to become clean have segments of 100 MB, as neither
cleans the active segment. The client is load.c, with 100,000 keys. See README.md.
"""

import os
import threading
import time
from dataclasses import replace

from brokers.jangbu import Jangbu
from brokers.launch import running
from method.harness import DEFAULT_BATCH, SMALL_REQUESTS, Bench, Load, Shape
from workloads.suites.node import TAIL_RATE

KEYS = 100_000
RECORD = 1024
COMPACT = ["config=cleanup.policy=compact", "config=min.cleanable.dirty.ratio=0.01"]
SEGMENTS = "config=segment.bytes=100000000"
# Rows that are in their key index as they are: the value is small.
SMALL = 100
DIRTY_PER_S = 100_000  # records for the cleaner to work on, per second of the latency workload


def is_jangbu(side):
    return isinstance(side, Jangbu)


def held(side):
    """Bytes of compacted topics, without their active segments. Of Kafka's, only those of the `clean` workload count."""
    if is_jangbu(side):
        return side.metric("jangbu_compaction_dirty_bytes") + side.metric("jangbu_compaction_settled_bytes")
    data, total = os.path.join(side.directory, "data"), 0
    for folder in os.listdir(data):
        if folder.startswith("clean-") and not folder.endswith("-delete"):
            logs = sorted(name for name in os.listdir(os.path.join(data, folder)) if name.endswith(".log"))
            total += sum(os.path.getsize(os.path.join(data, folder, name)) for name in logs[:-1])
    return total


def keyed(partitions, compacted=True):
    return Shape(RECORD, partitions, idempotent=True, options=(f"keys={KEYS}", *(COMPACT if compacted else ())))


class Compaction(Bench):
    part = "compaction"

    def program(self, verb, side):
        return replace(super().program(verb, side), address=side.http_address if verb == "gets" else "")

    def warm_up_passes(self, side, shapes):
        """Keeps the cleaner away from the warm-up topics, whose records are read back by count."""
        lag = "config=min.compaction.lag.ms=3600000"
        return super().warm_up_passes(side, [shape._replace(options=(*shape.options, lag)) for shape in shapes])

    def topic(self, side, name, settings, partitions=1):
        self.call("create", side, name, partitions, 1, *settings)
        return name

    def produce(self, side, kind, shape):
        topic = self.new_topic(side, shape.partitions, *shape.options)
        self.measure_produce(f"produce, {kind}, {shape.partitions} part.", side, topic, shape)

    def clean(self, side, count):
        """Updates as fast as they go, then until no more than 1.5 times the live bytes are left."""
        topic = self.topic(side, f"clean-{time.time_ns()}", [*COMPACT, SEGMENTS])
        cpu, peak, done, before = side.cpu(), [side.rss_mb()], threading.Event(), held(side)

        def watch():
            while not done.wait(0.5):
                peak[0] = max(peak[0], side.rss_mb())

        watcher = threading.Thread(target=watch, daemon=True)
        watcher.start()
        begun = time.time()
        rate = self.call("produce", side, topic, 1, RECORD, count, DEFAULT_BATCH, f"keys={KEYS}")["mb_per_s"]
        produced = time.time()
        time.sleep(3)  # until metrics say what is there now
        while held(side) - before > 1.5 * KEYS * RECORD and time.time() - produced < 1800:
            time.sleep(0.5)
        done.set()
        watcher.join()
        clean = time.time()
        values = {"mb_per_s": rate, "clean_s": clean - begun, "clean_after_s": clean - produced, "peak_rss_mb": peak[0], "cpu_s": side.cpu() - cpu}
        self.record(f"{count:,} updates, cleaned", side, values)
        self.call("delete", side, topic)

    def latency(self, side, seconds):
        """30 MB/s to one topic beside another one that is dirty: while that may not be cleaned yet, and from the moment that it may."""
        other = self.topic(side, f"dirty-{time.time_ns()}", [*COMPACT, SEGMENTS, "config=min.compaction.lag.ms=3600000"])
        self.call("produce", side, other, 1, RECORD, int(seconds * DIRTY_PER_S), DEFAULT_BATCH, f"keys={KEYS}")
        topic, rate = self.topic(side, f"latency-{time.time_ns()}", []), TAIL_RATE

        def measure(what):
            self.measure(f"30 MB/s, {what}", side, None, lambda: self.call("latency", side, topic, 1, RECORD, int(rate * seconds), rate))

        self.config(side, "set", "broker", "1", "log.cleaner.backoff.ms=500")
        try:
            measure("alone")
            self.config(side, "delete", "topic", other, "min.compaction.lag.ms")
            measure("while another topic is cleaned")
        finally:
            self.config(side, "delete", "broker", "1", "log.cleaner.backoff.ms")
        for name in (topic, other):
            self.call("delete", side, name)

    def table(self, side):
        """A topic of as many keys as records, made once."""
        if not hasattr(side, "keys"):
            topic, keys = self.topic(side, "table", [*COMPACT, SEGMENTS]), int(10_000_000 * self.options.scale)
            self.call("produce", side, topic, 1, SMALL, keys, DEFAULT_BATCH, f"keys={keys}")
            side.keys = keys
            self.keep(topic)
        return "table"

    def open(self, side):
        """How long a start takes with the table, and with an empty store."""
        self.table(side)
        self.record(f"start with {side.keys:,} keys", side, {"ready_s": side.restart()})
        with running(Jangbu(side.name, os.path.join(self.work, "empty"), side.binary)) as empty:
            self.record("start with an empty store", side, {"ready_s": empty.restart()})

    def gets(self, side, count, threads):
        topic = self.table(side)
        self.measure(f"gets of {side.keys:,} keys, {threads} at a time", side, None, lambda: self.call(
            "gets", side, topic, side.keys, count, threads))

    def loads(self):
        scaled = self.scaled
        for kind, partitions in (("plain", 1), ("compacted", 1), ("compacted", 100)):
            shape = keyed(partitions, kind == "compacted")
            yield Load(f"produce-{kind}-{partitions}", lambda s, kind=kind, shape=shape: self.produce(s, kind, shape),
                       shapes=(keyed(partitions),))
        yield Load("tail-compaction", lambda s: self.latency(s, self.options.seconds), shapes=(keyed(1), SMALL_REQUESTS))
        yield Load("clean", lambda s: self.clean(s, scaled(10_000_000)), 2, lambda s: s.name != "kafka-fsync", (keyed(1),))
        for threads in (1, 8):
            yield Load(f"gets-{threads}", lambda s, t=threads: self.gets(s, scaled(200_000), t), 3, is_jangbu)
        yield Load("open", self.open, 3, is_jangbu)
