"""Compare the throughput and CPU time of jangbu-client and librdkafka against the same broker.

The load generators are load.c (Debian's librdkafka) and client/benches/load.rs, which is built unless --client is given.
The workloads produce and consume 100 B and 1 KiB records, uncompressed and with lz4 and zstd. In produce-100b-none-one,
the Rust client sends one record per call instead of 1,000, as load.c always does. Both clients consume a topic that
librdkafka wrote.
"""

import os
import random
from functools import partial

from brokers.launch import named
from generators import programs
from method.harness import DEFAULT_BATCH, Bench, Load

PARTITIONS = 4
BYTES = 500_000_000  # of a load at scale 1
SIZES = {"100b": 100, "1k": 1024}
CODECS = ["none", "lz4", "zstd"]


class Client:
    """A client of the one broker: to the bench it is a side."""

    def __init__(self, name, broker):
        self.name, self.broker = name, broker

    def __getattr__(self, name):  # address, pid, cpu ...
        return getattr(self.broker, name)


class Clients(Bench):
    part = "clients"

    def chosen_sides(self):
        broker = named(self.options.broker, self.work, self.options.jangbu)
        return [Client("librdkafka", broker), Client("jangbu-client", broker)]

    def prepare(self, sides):
        self.rust = programs.Program(self.options.client) if self.options.client else programs.rust()
        super().prepare(sides)

    def start_sides(self, sides):
        self.start_side(sides[0].broker)
        self.sides = sides

    def program(self, verb, side):
        """Topics are made and deleted by one and the same program."""
        return self.rust if side.name == "jangbu-client" and verb in ("produce", "consume") else super().program(verb, side)

    def call(self, verb, side, *arguments):
        """The Rust load generator is always idempotent, so both are."""
        return super().call(verb, side, *(each for each in arguments if each != "idempotent=0"))

    def repeated_value(self, size):
        """A payload file with one value, because the Rust load generator also repeats one value of 7-bit bytes."""
        path = os.path.join(self.work, f"value-{size}")
        with open(path, "wb") as f:
            f.write(bytes(random.choices([byte for byte in range(128) if byte != ord("\n")], k=size)))
        return path

    def producer(self, side, size, count, codec, one_by_one=False):
        """A new topic, and the function that fills it."""
        topic = self.warm_topic(side, PARTITIONS)
        more = [f"codec={codec}"]
        if one_by_one and side.name == "jangbu-client":
            more.append("one-by-one")
        if side.name == "librdkafka":
            more.append(f"payload={self.repeated_value(size)}")
        return topic, partial(self.call, "produce", side, topic, PARTITIONS, size, count, DEFAULT_BATCH, *more)

    def produce(self, name, size, count, codec, side):
        _, fill = self.producer(side, size, count, codec, one_by_one=name.endswith("-one"))
        self.measure(name, side, size * count / 1e9, fill)

    def consume(self, name, size, count, codec, side):
        topic, fill = self.producer(self.sides[0], size, count, codec)
        fill()
        self.measure(name, side, size * count / 1e9, partial(self.call, "consume", side, topic, PARTITIONS, count))

    def warm_up(self, sides):
        for side in sides:
            topic = self.warm_topic(side, PARTITIONS)
            self.call("consume", side, topic, PARTITIONS, 20_000)
            self.call("delete", side, topic)

    def loads(self):
        def load(name, action, size, codec):
            # In whole thousands for each partition, as both programs group records.
            count = max(1, int(BYTES * self.options.scale / size / 1000 / PARTITIONS)) * 1000 * PARTITIONS
            return Load(name, partial(action, name, size, count, codec))

        for label, size in SIZES.items():
            for codec in CODECS:
                yield load(f"produce-{label}-{codec}", self.produce, size, codec)
                yield load(f"consume-{label}-{codec}", self.consume, size, codec)
        yield load("produce-100b-none-one", self.produce, 100, "none")
