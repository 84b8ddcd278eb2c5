"""Benchmark single-node jangbu, Kafka and NATS with interleaved workloads.

Sides: `kafka` (4.4.0 with its defaults: an acknowledged record is in memory only), `kafka-fsync` (the same with
log.flush.interval.messages=1: fsync before the acknowledgement, as jangbu does), `nats` (JetStream, which syncs every two
minutes), `nats-always` (sync_interval: always) and `jangbu`. NATS takes part where its protocol has the
same. Every load gets a topic of its own, which is deleted afterwards. See README.md.
"""

import statistics
import subprocess
import time

from brokers.nats import speaks_kafka
from generators import programs
from generators.payloads import flights
from host import disk
from host.throttle import WriteThrottle
from method.harness import DEFAULT_BATCH, SMALL_REQUESTS, Bench, Load, Shape, everyone

MIB = 1 << 20
PAUSE_S, IDLE_S = 60, 30  # until a node is at rest, and how long it is watched then
PEAK = 100_000  # records at least, to say what a broker does at most
STEP = 2000  # Kafka's controller refuses a topic of 10,000 partitions at once, and takes them in pieces
TAIL_RATE = 30_000_000 // 1024  # records per second in the 30 MB/s latency workloads
SLOW_DISK = 50_000_000  # bytes per second of a throttled broker


class Node(Bench):
    part = "run"
    brokers: tuple[str, ...] = ("kafka", "kafka-fsync", "nats", "nats-always", "jangbu")

    def create(self, side, topic, partitions, *settings):
        step = [f"step={STEP}"] if partitions > STEP else []
        super().create(side, topic, partitions, *settings, *step)

    def produce_consume(self, side, shape, consume=True):
        topic = self.warm_topic(side, shape.partitions)
        count = int(self.measure_produce(f"produce {shape}", side, topic, shape)["records"]) + self.warm(shape.partitions)
        if consume:
            self.measure(f"consume {shape}", side, 1, lambda: self.call("consume", side, topic, shape.partitions, count))

    def produce_json(self, side):
        """The flights as JSON: the produce rate, and the growth of the data directory."""
        shape, topic = Shape(100, options=(f"payload={flights.json_lines()}",)), self.warm_topic(side, 1)
        before = side.file_sizes()

        def with_growth(result):
            grown = disk.growth(before, side.file_sizes())
            return {**result, "stored_per_byte": grown / (result["mb_per_s"] * result["seconds"] * 1e6)}

        self.measure_produce("produce flights JSON, 1 part.", side, topic, shape, with_growth)

    def disk_bound(self, side):
        """The flights as JSON with the broker's writes throttled, timed until everything is on disk."""
        payload, size = flights.json_lines(), int(SLOW_DISK * self.options.seconds)
        with WriteThrottle(side.pid, side.directory, SLOW_DISK) as throttle:
            topic = self.warm_topic(side, 1)

            def action():
                written, throttled = side.written_bytes(), throttle.written_bytes()
                client = self.start_client("produce", side, topic, 1, 0, size, DEFAULT_BATCH, "idempotent=0",
                                           f"payload={payload}", f"bytes={size}")
                with throttle.writing_back():
                    result, acknowledged = self.answer(client, side), time.monotonic()
                seconds = result["seconds"] + time.monotonic() - acknowledged
                share = (throttle.written_bytes() - throttled) / (side.written_bytes() - written)
                if share < 0.8:
                    raise RuntimeError(f"only {share:.0%} of the broker's writes passed through the throttle")
                return {"seconds": seconds, "mb_per_s": size / seconds / 1e6, "throttled_share": share}

            self.measure("produce flights JSON, disk limited to 50 MB/s", side, 1, action, writes=True)

    def latency(self, side, partitions, rate, seconds):
        topic = self.warm_topic(side, partitions)
        self.measure(f"latency {rate}/s, {partitions} part.", side, None,
                     lambda: self.call("latency", side, topic, partitions, 1024, rate * seconds, rate))
        self.call("delete", side, topic)

    def end_to_end(self, side, partitions, count, seconds):
        """The most that is produced and read at the same time, then shares of it at a fixed rate."""
        def once(what, count, rate):
            topic, got = self.warm_topic(side, partitions), []

            def action():
                got.append(self.call("endtoend", side, topic, partitions, 1024, count, rate))
                return dict(got[0])

            self.measure(f"end to end, {partitions} part., {what}", side, None, action)
            self.call("delete", side, topic)
            return got[0]["records_per_s"]

        peak = once("peak", count, 0)
        for percent in (10, 50, 80):
            rate = max(1, int(peak * percent / 100))
            once(f"{percent} % of the peak", rate * seconds, rate)

    def catch_up(self, side, partitions, count, seconds, rate=2000, name="2000/s"):
        """Cold data is read again and again while something else is written at a fixed rate."""
        cold, hot, speeds = self.warm_topic(side, partitions), self.warm_topic(side, partitions), []
        self.call("produce", side, cold, partitions, 1024, count, DEFAULT_BATCH)

        def action():
            writer = self.start_client("latency", side, hot, partitions, 1024, int(rate * seconds), rate)
            while writer.poll() is None:
                side.cool()
                speeds.append(self.call("consume", side, cold, partitions, count)["mb_per_s"])
            values = self.answer(writer)
            return {**values, "cold_mb_per_s": statistics.median(speeds)}

        self.measure(f"{name} while cold data is read, {partitions} part.", side, None, action)
        self.call("delete", side, cold)
        self.call("delete", side, hot)

    def java(self, side, tool, *arguments_):
        """What one of Kafka's own tools prints."""
        command = [*programs.java(), f"org.apache.kafka.tools.{tool}", "--bootstrap-server", side.address, *map(str, arguments_)]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, timeout=900).stdout

    def perf_test(self, side, partitions, count):
        """kafka-producer-perf-test and kafka-consumer-perf-test as they are, with what they have to be told."""
        topic = self.warm_topic(side, partitions)

        def produce():
            said = self.java(side, "ProducerPerformance", "--topic", topic, "--num-records", count, "--record-size", 1024,
                             "--throughput", -1, "--command-property", "acks=all", "linger.ms=5", "batch.size=131072")
            return rated(produced_per_s(said) * 1024 / 1e6)

        def consume():
            said = self.java(side, "ConsumerPerformance", "--topic", topic, "--num-records", count)
            return rated(consumed_mb_per_s(said))

        gigabytes = count * 1024 / 1e9
        self.measure(f"perf-test produce 1 KiB, {partitions} part.", side, gigabytes, produce)
        self.measure(f"perf-test consume 1 KiB, {partitions} part.", side, gigabytes, consume)
        self.call("delete", side, topic)

    def idle(self, side, partitions):
        """A node that has nothing to do, after every partition was written to."""
        topic = self.warm_topic(side, partitions)
        time.sleep(self.seconds(PAUSE_S))
        before, seconds = side.cpu(), self.seconds(IDLE_S)
        time.sleep(seconds)
        share = (side.cpu() - before) / seconds
        self.record(f"idle, {partitions} part.", side, {"broker_cpu_share": share, "rss_mb": side.rss_mb()})
        self.call("delete", side, topic)

    def restart(self, side, partitions, count):
        """kill -9 and start again, with a topic of many partitions full of data."""
        topic = f"restart-{partitions}"
        if not getattr(side, "filled", False):
            self.create(side, topic, partitions)
            self.call("produce", side, topic, partitions, 1024, count, DEFAULT_BATCH)
            side.filled = True
            self.keep(topic)
        else:
            self.call("produce", side, topic, partitions, 1024, partitions * 10, DEFAULT_BATCH)
        side.kill()
        since = time.time()
        side.start()
        values = self.call("ready", side, topic, partitions, since)
        self.record(f"restart, {partitions} part.", side, {**values, "rss_mb": side.rss_mb()})

    def plan(self, sides):
        """Restarts come after all rounds, because a restarted JVM is cold again."""
        return sorted(super().plan(sides), key=lambda step: step[1].name.startswith(("restart-", "gap-")))

    def loads(self):
        scaled = self.scaled

        def throughput(name, shape, warm=None, consume=True, **more):
            return Load(f"produce-{name}", lambda s: self.produce_consume(s, shape, consume), shapes=(warm or shape,), **more)

        yield throughput("1k-1", Shape(), fits=everyone)
        yield throughput("1k-10", Shape(1024, 10), Shape(1024, 100))
        yield throughput("1k-100", Shape(1024, 100), fits=everyone)
        yield throughput("1k-1-idempotent", Shape(idempotent=True), consume=False)
        yield throughput("1k-1-small", Shape(idempotent=True, batch=128 << 10), SMALL_REQUESTS, consume=False)
        yield throughput("100b-1", Shape(100), fits=everyone)
        yield throughput("100b-100", Shape(100, 100), Shape(100), fits=everyone)
        yield throughput("10k-1", Shape(10 << 10), Shape())
        yield Load("produce-json", self.produce_json, shapes=(Shape(100),))
        yield Load("disk-bound-json", self.disk_bound, shapes=(Shape(100),))
        yield throughput("1k-1000", Shape(1024, 1000))
        for partitions in (1, 100):
            yield Load(f"perf-{partitions}", lambda s, n=partitions: self.perf_test(s, n, scaled(500_000)),
                       shapes=(Shape(1024, partitions),))
            yield Load(f"latency-{partitions}", lambda s, n=partitions: self.latency(s, n, 2000, self.seconds(8)),
                       fits=everyone, shapes=(SMALL_REQUESTS,))
        yield Load("end-to-end-100", lambda s: self.end_to_end(s, 100, max(PEAK, scaled(1_000_000)), self.seconds(8)),
                   shapes=(Shape(1024, 100),))
        yield Load("catch-up-100", lambda s: self.catch_up(s, 100, scaled(2_000_000), self.seconds(10)),
                   shapes=(Shape(1024, 100), SMALL_REQUESTS))
        yield Load("tail-cold", lambda s: self.catch_up(s, 1, scaled(5_000_000), self.options.seconds, TAIL_RATE, "30 MB/s"),
                   shapes=(Shape(), SMALL_REQUESTS))
        yield Load("idle-1000", lambda s: self.idle(s, 1000), 2, lambda s: speaks_kafka(s) and s.name != "kafka-fsync")
        # Late, because the memory that it takes would show in the RSS of the following workloads.
        yield throughput("1k-10000", Shape(1024, 10_000), Shape(1024, 1000), rounds=2)
        yield Load("restart-1000", lambda s: self.restart(s, 1000, scaled(500_000)), 3)


def rated(mb_per_s):
    return {"mb_per_s": mb_per_s, "records_per_s": mb_per_s * 1e6 / 1024}


def produced_per_s(said):
    """Records a second, of the last line of kafka-producer-perf-test that counts all."""
    last = [line for line in said.splitlines() if "records sent" in line and "99th" in line][-1:]
    if not last:
        raise ValueError(f"no throughput in the output of kafka-producer-perf-test: {said[-300:]}")
    return float(last[0].split(" records/sec")[0].split()[-1])


def consumed_mb_per_s(said):
    """Of the line of figures under kafka-consumer-perf-test's heading: its time of fetching, without that of joining a group."""
    lines = [line.split(", ") for line in said.splitlines() if ", " in line]
    for names, values in zip(lines, lines[1:]):
        row = dict(zip(names, values))
        if "fetch.MB.sec" in row:
            return float(row["fetch.MB.sec"]) * MIB / 1e6
    raise ValueError(f"no throughput in the output of kafka-consumer-perf-test: {said[-300:]}")
