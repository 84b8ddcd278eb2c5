#!/usr/bin/env python3
"""Compare the throughput and CPU time of jangbu-client and librdkafka against the same broker.

Usage: clients.py --jangbu BINARY [--client BINARY] [--broker jangbu|kafka] [--rounds 5] [--loads PATTERN] [--scale 1.0]
                  [--out raw.jsonl] [--data DIR]

The load generators are load.c (Debian's librdkafka) and client/benches/load.rs, which is built unless --client is given.
The workloads produce and consume 100 B and 1 KiB records, uncompressed and with lz4 and zstd. In produce-100b-none-one,
the Rust client sends one record per call instead of 1,000, as load.c always does. Both clients consume the topic that
librdkafka wrote. The defaults take about 8 minutes. See README.md.

    benches/side-by-side/clients.py --jangbu target/release/jangbu --out clients.jsonl
"""

import argparse
import json
import os
import random
import re
import subprocess
import tempfile

from harness import DEFAULT_SECONDS
from run import DEFAULT_BATCH, HERE, Bench, Jangbu, Kafka, measure

PARTITIONS = 4
BYTES = 500_000_000  # of a load at scale 1
SIZES = {"100b": 100, "1k": 1024}
CODECS = ["none", "lz4", "zstd"]
# What is printed of a load; the rest is in --out.
FIGURES = ["records_per_s", "client_cpu_s_per_gb", "load_avg"]


def built():
    """The crate's load program."""
    command = ["cargo", "build", "--release", "--locked", "-p", "jangbu-client", "--bench", "load", "--message-format=json"]
    out = subprocess.run(command, check=True, cwd=os.path.join(HERE, "../.."), stdout=subprocess.PIPE, text=True).stdout
    messages = (json.loads(line) for line in out.splitlines())
    return next(m["executable"] for m in messages if m.get("executable") and m["target"]["name"] == "load")


class Client:
    """A client of the one broker: to the bench it is a side."""

    def __init__(self, name, broker):
        self.name, self.broker, self.program = name, broker, None

    def __getattr__(self, name):  # address, pid, cpu ...
        return getattr(self.broker, name)

    def start(self):
        pass

    def end(self):
        pass


class Clients(Bench):
    def __init__(self, options, work):
        super().__init__(options, work)
        self.programs = {"librdkafka": self.load, "jangbu-client": options.client or built()}

    def call(self, verb, side, *arguments):
        """Topics are made and deleted by one and the same program."""
        program = self.programs[side.name] if verb in ("produce", "consume") else self.programs["librdkafka"]
        # The Rust load generator is always idempotent, so both are.
        command = [program, verb, side.address, *(str(each) for each in arguments if each != "idempotent=0")]
        out = subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=900)
        if out.returncode:
            raise RuntimeError(f"{' '.join(command)} exited with status {out.returncode}: {out.stdout}")
        return json.loads(out.stdout)

    def record(self, load, side, values):
        super().record(load, side, values)
        row = self.results[-1]
        self.results[-1] = {key: row[key] for key in ("load", "side", *FIGURES) if key in row}

    def repeated_value(self, size):
        """A payload file with one value, because the Rust load generator also repeats one value of 7-bit bytes."""
        path = os.path.join(self.work, f"value-{size}")
        with open(path, "wb") as f:
            f.write(bytes(random.choices([byte for byte in range(128) if byte != ord("\n")], k=size)))
        return path

    def produce(self, name, side, size, count, codec, one_by_one):
        topic = self.warm_topic(side, PARTITIONS)
        more = [f"codec={codec}"]
        if one_by_one and side.name == "jangbu-client":
            more.append("one-by-one")
        if side.name == "librdkafka":
            more.append(f"payload={self.repeated_value(size)}")
        action = lambda: self.call("produce", side, topic, PARTITIONS, size, count, DEFAULT_BATCH, *more)  # noqa: E731
        self.measure(f"produce-{name}", side, size * count / 1e9, action)
        return topic

    def consume(self, name, side, size, count, topic):
        action = lambda: self.call("consume", side, topic, PARTITIONS, count)  # noqa: E731
        self.measure(f"consume-{name}", side, size * count / 1e9, action)

    def warm_up(self, sides):
        for side in sides:
            topic = self.warm_topic(side, PARTITIONS)
            self.call("consume", side, topic, PARTITIONS, 20_000)
            self.call("delete", side, topic)

    def rounds(self, sides):
        combos = [(f"{label}-{codec}", SIZES[label], codec, False) for label in SIZES for codec in CODECS]
        combos.append(("100b-none-one", 100, "none", True))
        for number in range(self.options.rounds):
            print(f"round {number + 1} of {self.options.rounds}", flush=True)
            order = sides if number % 2 == 0 else sides[::-1]
            for name, size, codec, one_by_one in combos:
                self.combo(order, name, size, codec, one_by_one)

    def combo(self, order, name, size, codec, one_by_one):
        def wanted(verb):
            return re.search(self.options.loads, f"{verb}-{name}")

        reads = wanted("consume") and not one_by_one
        if not wanted("produce") and not reads:
            return
        # In whole thousands for each partition, as both programs group records.
        count = max(1, int(BYTES * self.options.scale / size / 1000 / PARTITIONS)) * 1000 * PARTITIONS
        topics = {side.name: self.produce(name, side, size, count, codec, one_by_one) for side in order}
        for side in order if reads else ():
            self.consume(name, side, size, count, topics["librdkafka"])
        for side in order:
            self.call("delete", side, topics[side.name])


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--jangbu", help="path to the jangbu binary")
    parser.add_argument("--client", help="prebuilt client/benches/load.rs binary (default: build it with cargo)")
    parser.add_argument("--broker", choices=["jangbu", "kafka"], default="jangbu")
    parser.add_argument("--rounds", type=int, default=5, help="number of rounds (default: %(default)s)")
    parser.add_argument("--loads", default=".", help="regular expression that selects workloads by name")
    parser.add_argument("--scale", type=float, default=1.0, help="record count multiplier")
    parser.add_argument("--out", help="append raw results to this JSON Lines file")
    parser.add_argument("--data", help="parent directory for broker data (default: a temporary directory)")
    parser.set_defaults(seconds=DEFAULT_SECONDS)
    options = parser.parse_args()
    if options.broker == "jangbu" and not options.jangbu:
        parser.error("--jangbu BINARY is required; `cargo build --release` creates target/release/jangbu")
    work = tempfile.mkdtemp(dir=options.data, prefix="clients-")
    directory = os.path.join(work, options.broker)
    if options.broker == "kafka":
        broker = Kafka("kafka", directory)
    else:
        broker = Jangbu("jangbu", directory, os.path.abspath(options.jangbu))
    broker.start()
    try:
        measure(Clients, options, work, [Client("librdkafka", broker), Client("jangbu-client", broker)])
    finally:
        broker.end()


if __name__ == "__main__":
    main()
