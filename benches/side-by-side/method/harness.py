"""What all parts of the side-by-side benchmark share: the rounds, the journal of raw lines, and the table at the end.

A part is a class of loads (Bench) and a dictionary of sides; `main` is its command line. All sides run at the same time and
idle while another is measured; their order turns round every round. A step (one load on one side in one round) is written
to the journal as a whole or not at all, so a run that was broken off goes on behind the last whole one.

Not here: how a broker starts (sides.py), the page and its charts (page.py).
"""

import argparse
import functools
import json
import os
import random
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from typing import Any, Callable, NamedTuple

import disk
import warmup
from sides import HERE, Side, shell, speaks_kafka
from stats import LABELS, done, duration, figures, parse, ratio, seconds_left, told
from tables import label

DEFAULT_BATCH = 1_000_000  # librdkafka's own batch.size
WARM = 20_000  # records that a new topic gets before the clock starts
FULL_SCALE = 0.4  # below this scale, fixed-rate and idle workloads are shortened
DEFAULT_SECONDS = 12  # of a throughput workload; README.md gives the reason
MAX_BYTES_PER_S = 1_000_000_000  # times its duration, the most that a throughput workload may store on all replicas
DELETION_TIMEOUT_S = 15
STEP_KEYS = ("part", "round", "step", "side")
FAILURES = (RuntimeError, OSError, subprocess.SubprocessError, ValueError, KeyError, StopIteration, ZeroDivisionError)


def everyone(_):
    return True


def build_load(program: str) -> None:
    shell("need gcc gcc libc6-dev; [ -e /usr/include/librdkafka/rdkafka.h ] || packages librdkafka-dev")
    sources = [os.path.join(HERE, name) for name in ("load.c", "endtoend.c", "gets.c", "payload.c", "traffic.c")]
    subprocess.run(["gcc", "-O2", "-o", program, *sources, "-lrdkafka", "-lpthread"], check=True)


class Shape(NamedTuple):
    """What a producer sends, as far as it selects code paths in a broker."""

    size: int = 1024
    partitions: int = 1
    idempotent: bool = False
    batch: int = DEFAULT_BATCH
    options: tuple = ()  # of load.c; config= options apply to the topic

    def __str__(self):
        size = f"{self.size // 1024} KiB" if self.size % 1024 == 0 else f"{self.size} B"
        batches = f", {self.batch >> 10} KiB batches" if self.batch != DEFAULT_BATCH else ""
        return f"{size}, {self.partitions} part.{batches}{', idempotent' if self.idempotent else ''}"


SMALL_REQUESTS = Shape(idempotent=True, batch=8192)  # a few records per request, as in the latency workloads


class Load(NamedTuple):
    """A step of every round."""

    name: str
    action: Callable[[Side], None]
    rounds: int = 1_000_000  # at most
    fits: Callable[[Side], bool] = speaks_kafka
    shapes: tuple[object, ...] = (Shape(),)  # passed to warm_up_passes if this workload is selected


class Journal:
    """The raw lines of a file, if there is one, and of this run."""

    def __init__(self, path):
        self.path, rows = path, []
        if path and os.path.exists(path):
            with open(path) as f:
                text = f.read()
            rows = parse(text)
            if text and not text.endswith("\n"):  # the end of a run that was broken off
                self.write("")
        self.rows, self.took = rows, done(rows)
        self.has_header = any("header" in row for row in rows)

    def write(self, lines):
        if self.path:
            with open(self.path, "a") as f:
                f.write(lines + "\n")

    def add(self, rows: list[dict[str, Any]]) -> None:
        self.rows += rows
        self.took |= done(rows)
        self.write("\n".join(json.dumps(row) for row in rows))


class Bench:
    """Loads, and how a client is called. Subclasses say which loads there are."""

    replicas = 1  # of the topics
    client_timeout_s: float = 900
    warm_up_factor: float = 1  # multiplies the time limit of the warm-up

    def __init__(self, options: argparse.Namespace, work: str) -> None:
        self.options, self.work, self.load, self.results = options, work, os.path.join(work, "load"), []
        self.part = os.path.splitext(os.path.basename(sys.argv[0]))[0]
        self.journal, self.label = Journal(options.out), None
        self.sides, self.topics, self.clients = [], set(), []
        build_load(self.load)

    def scaled(self, count):
        return max(1000, int(count * self.options.scale))

    def seconds(self, full):
        """Of a load that takes a time: all of it from a scale of 0.4 on."""
        return max(1, round(full * min(1, self.options.scale / FULL_SCALE)))

    def start_client(self, verb: str, side: Side, *arguments: object) -> subprocess.Popen[str]:
        self.clients.append(subprocess.Popen(self.command(verb, side, *arguments), stdout=subprocess.PIPE, text=True))
        return self.clients[-1]

    def command(self, verb, side, *arguments):
        return [side.client or self.load, verb, side.address, *map(str, arguments)]

    def answer(self, process: subprocess.Popen[str], side: Side | None = None) -> dict[str, Any]:
        """The JSON that a client prints when it exits. Gives up early if the broker of `side` exits."""
        deadline = time.monotonic() + self.client_timeout_s
        while True:
            try:
                out, _ = process.communicate(timeout=1)
                break
            except subprocess.TimeoutExpired:
                if side and side.ended():
                    raise RuntimeError("the broker exited") from None
                if time.monotonic() > deadline:
                    raise RuntimeError(f"the client did not finish in {self.client_timeout_s:g} s") from None
        if process.returncode:
            raise RuntimeError(f"{' '.join(process.args[1:])} exited with status {process.returncode}: {out}")
        return json.loads(out) or {}

    def call(self, verb: str, side: Side, *arguments: object) -> dict[str, Any]:
        if verb == "create":
            self.topics.add(arguments[0])
        elif verb == "delete":
            self.topics.discard(arguments[0])
        return self.answer(self.start_client(verb, side, *arguments), side)

    def record(self, load: str, side: Side, values: dict[str, Any]) -> None:
        values["load_avg"] = os.getloadavg()[0]
        row = {"load": load, "side": side.name, **values}
        self.results.append(row)
        if not self.label:  # no step: a part with rounds of its own
            self.journal.add([{"part": self.part, **row}])
        numbers = "  ".join(f"{k}={v:g}" for k, v in values.items())
        print(f"  {label(load):<32} {side.name:<12} {numbers}", flush=True)

    def settle(self) -> None:
        """Waits for deletions and writeback, so that one broker's leftovers do not slow the next one down."""
        deadline = time.monotonic() + DELETION_TIMEOUT_S
        while any(side.is_deleting() for side in self.sides) and time.monotonic() < deadline:
            time.sleep(0.1)
        os.sync()

    def measure(self, load: str, side: Side, gigabytes: float | None, action: Callable[[], dict[str, Any]],
                writes: bool = False) -> dict[str, Any]:
        """Runs action, records its result with the broker's resource use, and returns the result.

        CPU time is per GB if `gigabytes` is set, preferring the client's own count. `writes` adds the write amplification.
        """
        self.settle()
        cpu, written = side.cpu(), side.written_bytes()
        result = action()
        values, cpu = dict(result), side.cpu() - cpu
        if gigabytes:
            if "mb_per_s" in values and "seconds" in values:  # of what really went over the wire
                gigabytes = values["mb_per_s"] * values["seconds"] / 1e3
            values["gb"] = gigabytes
            values["broker_cpu_s_per_gb"] = cpu / gigabytes
            if "client_cpu_s" in values:
                values["client_cpu_s_per_gb"] = values.pop("client_cpu_s") / gigabytes
        else:
            values["broker_cpu_share"] = cpu / values["seconds"]
        values["rss_mb"] = side.rss_mb()
        if writes:
            since = time.monotonic()
            os.sync()
            values["final_sync_s"] = time.monotonic() - since
            values["written_per_byte"] = (side.written_bytes() - written) / self.replicas / (gigabytes * 1e9)
        for unused in ("seconds", "records"):
            values.pop(unused, None)
        self.record(load, side, values)
        return result

    def produce_for(self, seconds, side, topic, shape):
        """Produces at full speed for that long, or up to the byte limit of such a run."""
        limit = int(seconds * MAX_BYTES_PER_S / self.replicas)
        disk.await_space(self.work, limit * self.replicas)
        return self.call("produce", side, topic, shape.partitions, shape.size, limit // shape.size, shape.batch, *shape.options,
                         f"idempotent={int(shape.idempotent)}", f"seconds={seconds}", f"bytes={limit}")

    def measure_produce(self, load, side, topic, shape, extend=lambda result: result):
        """Measures a throughput workload. `extend` may add metrics to the client's result."""
        seconds = self.options.seconds
        disk.await_space(self.work, seconds * MAX_BYTES_PER_S)  # before the broker's CPU time counts
        return self.measure(load, side, 1, lambda: extend(self.produce_for(seconds, side, topic, shape)), writes=True)

    def new_topic(self, side: Side, partitions: int, *settings: str) -> str:
        topic = f"bench-{random.randrange(1 << 40)}"
        self.create(side, topic, partitions, *settings)
        return topic

    def warm_topic(self, side: Side, partitions: int) -> str:
        """A new topic that has been written to: the first write to a partition is not what is measured."""
        topic = self.new_topic(side, partitions)
        self.call("produce", side, topic, partitions, 100, self.warm(partitions), DEFAULT_BATCH, "idempotent=0")
        return topic

    @staticmethod
    def warm(partitions):
        return max(WARM, 2 * partitions)

    def create(self, side, topic, partitions, *settings):
        self.call("create", side, topic, partitions, self.replicas, *settings)

    def warm_up(self, sides):
        """Runs unmeasured passes on each broker until its rates are steady, and records how that went."""
        steps = self.plan(sides)
        for side in sides:
            shapes = list(dict.fromkeys(shape for _, load, s in steps if s is side for shape in load.shapes))
            if not shapes:
                continue
            limit = self.warm_up_limit(side, len(shapes))
            print(f"[{self.part}] warming up {side.name} for up to {duration(limit)}", flush=True)
            try:
                outcome = warmup.until_steady(self.warm_up_passes(side, shapes), limit)
                print(f"  {outcome}", flush=True)
                self.journal.add([{"part": self.part, "side": side.name, **outcome._asdict()}])
            except FAILURES as error:
                self.fail({"part": self.part, "step": "warm-up", "side": side.name}, error)
            self.clean_up(side)

    def warm_up_limit(self, side: Side, count: int) -> float:
        """Seconds for the warm-up of that many shapes."""
        return self.options.seconds * max(3, count) * self.warm_up_factor

    def warm_up_passes(self, side, shapes):
        """{name: a function that runs one pass and returns its rates}"""
        def one_pass(topic, shape):
            produced = self.produce_for(self.options.seconds / 10, side, topic, shape)
            consumed = self.call("consume", side, topic, shape.partitions, int(produced["records"]))
            return produced["records_per_s"], consumed["records_per_s"]

        topics = {shape: self.new_topic(side, shape.partitions, *shape.options) for shape in shapes}
        return {str(shape): functools.partial(one_pass, topic, shape) for shape, topic in topics.items()}

    def keep(self, topic: str) -> None:
        """Exempts a topic that later steps use from the cleanup after this one."""
        self.topics.discard(topic)

    def end_clients(self):
        while self.clients:
            client = self.clients.pop()
            client.kill()
            client.wait()

    def close(self) -> None:
        self.end_clients()

    def clean_up(self, side):
        """Ends the clients and deletes the topics that a step has left, and restarts a broker that has exited."""
        self.end_clients()
        try:
            side.revive()
            for topic in list(self.topics):
                self.call("delete", side, topic)
        except FAILURES as error:
            print(f"  cleanup failed: {error}", flush=True)
        self.topics.clear()

    def fail(self, step, error):
        reason = str(error) or type(error).__name__
        print(f"  not measured: {reason}", flush=True)
        self.journal.add([{**step, "error": reason[:300]}])

    def start_sides(self, sides: list[Side]) -> list[Side]:
        """Starts the brokers and returns those that run. The steps of the others are recorded as failed."""
        for side in sides:
            try:
                side.start()
                self.sides.append(side)
            except FAILURES as error:
                for number, load, _ in self.plan([side]) or ():
                    self.fail(dict(zip(STEP_KEYS, self.key(number, load, side))), error)
        return self.sides

    def loads(self):
        """Each a Load, or its first fields; None for a part that has rounds of its own."""

    def plan(self, sides):
        """[(round, load, side)] of what is still to be measured, in order; None if that is not known."""
        loads = self.loads()
        if loads is None:
            return None
        chosen = [load for load in (Load(*each) for each in loads) if re.search(self.options.loads, load.name)]
        steps = []
        for number in range(self.options.rounds):
            for load in chosen:
                if number >= load.rounds:
                    continue
                for side in sides if number % 2 == 0 else sides[::-1]:
                    if load.fits(side) and self.key(number, load, side) not in self.journal.took:
                        steps.append((number, load, side))
        return steps

    def key(self, number, load, side):
        return self.part, number, load.name, side.name

    def rounds(self, sides):
        steps = self.plan(sides)
        for at, (number, load, side) in enumerate(steps):
            left = seconds_left([self.key(*step) for step in steps[at:]], self.journal.took)
            told_left = f", about {duration(left)} left" if left else ""
            print(f"[{self.part} {at + 1}/{len(steps)}{told_left}] {load.name} on {side.name}, "
                  f"round {number + 1} of {self.options.rounds}", flush=True)
            self.step(number, load, side)

    def step(self, number, load, side):
        self.label = dict(zip(STEP_KEYS, self.key(number, load, side)))
        mark, since = len(self.results), time.monotonic()
        try:
            if self.options.deadline and time.time() + 2 * self.options.seconds > self.options.deadline:
                raise RuntimeError("the time limit was reached; rerun the command to resume")
            load.action(side)
        except FAILURES as error:
            del self.results[mark:]
            self.fail(self.label, error)
        else:
            rows = [{**self.label, **row} for row in self.results[mark:]]
            self.journal.add([*rows, {**self.label, "took_s": round(time.monotonic() - since, 2)}])
        self.clean_up(side)


def fsync_ms(directory, size, count=200):
    """Median and 99th percentile of the time of writing and fdatasyncing `size` bytes."""
    times = []
    with tempfile.NamedTemporaryFile(dir=directory) as f:
        for _ in range(count):
            start = time.perf_counter()
            os.write(f.fileno(), b"x" * size)
            os.fdatasync(f.fileno())
            times.append((time.perf_counter() - start) * 1e3)
    return statistics.median(times), sorted(times)[int(count * 0.99)]


def machine(directory, seconds):
    """What the sides run on."""
    with open("/proc/cpuinfo") as f:
        model = next((line.split(":")[1].strip() for line in f if line.startswith("model name")), "?")
    about = {"cpus": os.cpu_count(), "model": model, "kernel": os.uname().release, "fdatasync_ms": {}}
    print(f"{os.cpu_count()} CPUs ({model}), shared by all brokers and the client")
    for size in (4096, 65536, 1 << 20):
        median, worst = fsync_ms(directory, size)
        about["fdatasync_ms"][f"{size // 1024} KiB"] = [round(median, 3), round(worst, 3)]
        print(f"write + fdatasync of {size // 1024} KiB: p50 {median:.3f} ms, p99 {worst:.3f} ms", flush=True)
    try:
        about["disk_mb_per_s"] = round(disk.synced_write_rate(directory, seconds / 2), 1)
        print(f"disk limit, 1 MiB direct writes with fdatasync: {about['disk_mb_per_s']:.0f} MB/s", flush=True)
    except OSError as error:
        print(f"disk limit not measured: {error}", flush=True)
    return about


def table(results, sides):
    """Markdown: one row per load and figure; the ratio is that of the last side over each other one."""
    names = [side.name for side in sides]
    lines = ["| workload | metric | " + " | ".join(names) + "".join(f" | {names[-1]} / {n}" for n in names[:-1]) + " |"]
    lines.append("|" + "---|" * (2 + len(names) + len(names) - 1))
    for (_, load), found in figures(results).items():
        for figure, by_side in found.items():
            if figure in LABELS or figure == "load_avg":
                continue
            row = [label(load), figure] + [told(by_side[n]) if n in by_side else "" for n in names]
            for n in names[:-1]:
                both = n in by_side and names[-1] in by_side
                factor = ratio(by_side[names[-1]], by_side[n]) if both else None
                row.append("" if factor is None else f"{factor:.2f}")
            lines.append("| " + " | ".join(row) + " |")
    return "\n".join(lines)


def arguments(doc, sides, **jangbu):
    """The command line of a harness that `doc` describes; `sides` are measured unless others are asked for."""
    parser = argparse.ArgumentParser(description=doc.split("\n")[0])
    parser.add_argument("--jangbu", **jangbu)
    parser.add_argument("--baseline", help="a second jangbu binary to compare with, in the traffic suite's `random` workload")
    parser.add_argument("--rounds", type=int, default=5, help="number of rounds (default: %(default)s)")
    parser.add_argument("--loads", default=".", help="regular expression that selects workloads by name")
    parser.add_argument("--scale", type=float, default=1.0, help="record count multiplier")
    parser.add_argument("--seconds", type=float, default=DEFAULT_SECONDS, help="duration of a throughput workload (default: %(default)s)")
    parser.add_argument("--deadline", type=float, help="Unix time by which to finish; later steps are recorded as not measured")
    parser.add_argument("--sides", default=sides, help=f"broker configurations to measure, from {sides}; other names are ignored")
    parser.add_argument("--out", help="append raw results to this JSON Lines file, and skip steps that it already contains")
    parser.add_argument("--data", help="parent directory for broker data (default: a temporary directory)")
    return parser.parse_args()


def measure(kind, options, work, sides):
    """Starts the sides, runs the loads of a kind of bench, prints the table, and leaves nothing behind."""
    bench = None
    try:
        bench = kind(options, work)
        if bench.plan(sides) == []:
            print(f"{bench.part}: all requested workloads are already measured")
            return
        if not bench.journal.has_header:
            machine(work, options.seconds)
        running = bench.start_sides(sides)
        bench.warm_up(running)
        bench.rounds(running)
    finally:
        if bench:
            bench.close()
        for side in sides:
            side.end()
        if bench and bench.results and not bench.journal.has_header:  # bench.py prints its own tables
            print("\n" + table(bench.results, sides))
        shutil.rmtree(work, ignore_errors=True)


def main(doc: str, kind: type[Bench], makers: dict[str, Callable[[str, str], Side]], optional: bool = False) -> None:
    """The command line of a part. `makers`: how to make each side of a directory and the jangbu binary."""
    about = "path to the jangbu binary" + ("; if omitted, only the other brokers are measured" if optional else "")
    options = arguments(doc, ",".join(makers), required=not optional, help=about)
    binary = os.path.abspath(options.jangbu) if options.jangbu else None
    chosen = [n for n in options.sides.split(",") if n in makers and n != "baseline" and (binary or n != "jangbu")]
    if not chosen:
        sys.exit(f"--sides {options.sides} selects no broker; valid values: {', '.join(makers)}")
    work = tempfile.mkdtemp(dir=options.data, prefix=f"{kind.__name__.lower()}-")
    sides = [makers[n](os.path.join(work, n), binary) for n in chosen]
    if options.baseline and "baseline" in makers:
        sides.insert(-1, makers["baseline"](os.path.join(work, "baseline"), os.path.abspath(options.baseline)))
    measure(kind, options, work, sides)
