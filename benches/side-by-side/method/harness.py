"""What all parts of the side-by-side benchmark share: the rounds and the journal of raw lines.

A part is a class of loads (Bench) that names its sides. All sides run at the same time and
idle while another is measured; their order turns round every round. A step (one load on one side in one round) is written
to the journal as a whole or not at all, so a run that was broken off goes on behind the last whole one.

Not here: how a broker starts (brokers/), the page and its charts (reports/).
"""

import argparse
import json
import os
import random
import re
import subprocess
import time
from contextlib import ExitStack
from functools import partial
from http.client import HTTPException
from typing import Any, Callable, NamedTuple

from brokers.launch import named, running
from brokers.sides import Side
from generators import programs
from host.tools import progress
from method import warmup
from method.rounds import in_turn
from reports.stats import done, duration, parse, seconds_left

DEFAULT_BATCH = 1_000_000  # librdkafka's own batch.size
WARM = 20_000  # records that a new topic gets before the clock starts
MAX_BYTES_PER_S = 1_000_000_000  # times its duration, the most that a throughput workload may store on all replicas
DELETION_TIMEOUT_S = 15
HUNG_S = 45  # a step that fails after this long is left to the next run
WARM_UP_DURATIONS_MAX = 12  # times the duration of a workload, for each one that is warmed up
STEP_KEYS = ("part", "round", "step", "side")
FAILURES = (RuntimeError, OSError, HTTPException, subprocess.SubprocessError, ValueError, KeyError, StopIteration, ZeroDivisionError)


def everyone(_):
    return True


class Load(NamedTuple):
    """A step of every round."""

    name: str
    action: Callable[[Side], None]
    fits: Callable[[Side], bool] = everyone
    shapes: tuple[object, ...] = ()  # passed to warm_up_passes if this workload is selected


class Journal:
    """The raw lines of a file, if there is one, and of this run."""

    def __init__(self, path):
        self.path, rows = path, []
        if os.path.exists(path):
            with open(path) as f:
                text = f.read()
            rows = parse(text)
            if text and not text.endswith("\n"):  # the end of a run that was broken off
                self.write("")
        self.rows, self.took = rows, done(rows)
        self.has_header = any("header" in row for row in rows)

    def write(self, lines):
        with open(self.path, "a") as f:
            f.write(lines + "\n")

    def add(self, rows: list[dict[str, Any]]) -> None:
        self.rows += rows
        self.took |= done(rows)
        self.write("\n".join(json.dumps(row) for row in rows))


class Jvms(ExitStack):
    """The Kafkas that consecutive suites share, because a JVM takes minutes to warm up."""

    def __init__(self) -> None:
        super().__init__()
        self.started: dict[str, Side] = {}

    def start(self, side: Side) -> Side:
        """The running side of that name."""
        if side.name not in self.started:
            self.started[side.name] = self.enter_context(running(side))
        return self.started[side.name]


class Bench:
    """Loads, and how a client is called. Subclasses say which loads there are."""

    part: str  # its name in --parts and in the journal
    brokers: tuple[str, ...] = ("kafka", "kafka-fsync", "jangbu")
    replicas = 1  # of the topics
    client_timeout_s: float = programs.TIMEOUT_S

    def __init__(self, options: argparse.Namespace, work: str, journal: Journal) -> None:
        """Builds and starts nothing, so that a run can be planned first."""
        self.options, self.work, self.journal, self.results = options, work, journal, []
        self.sides, self.topics, self.clients = [], set(), []
        self.cleanup, self.hung = ExitStack(), set()

    def chosen_sides(self):
        names = [name for name in self.options.sides if name in self.brokers and name != "baseline"]
        sides = [named(name, self.work, self.options.jangbu, self.replicas > 1) for name in names]
        if self.options.baseline and "baseline" in self.brokers:
            sides.insert(-1, named("baseline", self.work, self.options.baseline))
        return sides

    def prepare(self, sides: list[Side]) -> None:
        """Builds what the loads need, before any broker starts."""
        programs.librdkafka(self.work)

    def run(self, sides, jvms):
        """Measures the steps that the journal lacks, and leaves nothing running but `jvms`."""
        with self.cleanup:
            self.prepare(sides)
            self.start_sides(sides, jvms)
            self.cleanup.callback(self.end_clients)
            self.warm_up(self.sides)
            self.rounds(self.sides)

    def start_client(self, verb: str, side: Side, *arguments: object) -> subprocess.Popen[str]:
        self.clients.append(programs.librdkafka(self.work).start(verb, side, *arguments))
        return self.clients[-1]

    def answer(self, process: subprocess.Popen[str], side: Side | None = None) -> dict[str, Any]:
        return programs.result(process, side, self.client_timeout_s)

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
        numbers = "  ".join(f"{k}={v:g}" for k, v in values.items())
        progress(f"  {load:<32} {side.name:<12} {numbers}")

    def settle(self) -> None:
        """Waits for deletions and writeback, so that one broker's leftovers do not slow the next one down."""
        deadline = time.monotonic() + DELETION_TIMEOUT_S
        while any(side.is_deleting() for side in self.sides) and time.monotonic() < deadline:
            time.sleep(0.1)
        os.sync()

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

    def create(self, side: Side, topic: str, partitions: int, *settings: str) -> None:
        self.call("create", side, topic, partitions, self.replicas, *settings)

    def warm_up(self, sides):
        """Runs unmeasured passes on each broker until its rates are steady, and records how that went."""
        steps = self.plan(sides)
        for side in sides:
            shapes = list(dict.fromkeys(shape for _, load, s in steps if s is side for shape in load.shapes))
            if not shapes:
                continue
            limit = min(self.options.seconds * len(shapes) * WARM_UP_DURATIONS_MAX, self.until_deadline())
            if limit <= 0:
                return
            progress(f"[{self.part}] warming up {side.name} for up to {duration(limit)}")
            try:
                passes = self.warm_up_passes(side, shapes)
                outcome = warmup.until_steady({name: partial(self.retried, side, run) for name, run in passes.items()}, limit)
                progress(f"  {outcome}")
                self.journal.add([{"part": self.part, "side": side.name, **outcome._asdict()}])
            except FAILURES as error:
                self.fail({"part": self.part, "step": "warm-up", "side": side.name}, error)
            self.clean_up(side)

    def retried(self, side: Side, run: Callable[[], warmup.Pass]) -> warmup.Pass:
        """One failure must not end a warm-up, because the broker would be measured cold."""
        try:
            return run()
        except FAILURES as error:
            progress(f"  repeating a failed pass: {error}")
            self.clean_up(side)
            return run()

    def until_deadline(self) -> float:
        return self.options.deadline - time.time()

    def warm_up_passes(self, side, shapes):
        """{name: a function that runs one pass and returns a warmup.Pass}"""
        raise NotImplementedError

    def end_clients(self):
        while self.clients:
            client = self.clients.pop()
            client.kill()
            client.wait()

    def clean_up(self, side):
        """Ends the clients and deletes the topics that a step has left, and restarts a broker that has exited."""
        self.end_clients()
        try:
            side.revive()
            for topic in list(self.topics):
                self.call("delete", side, topic)
        except FAILURES as error:
            progress(f"  cleanup failed: {error}")
        self.topics.clear()

    def fail(self, step, error):
        reason = str(error) or type(error).__name__
        progress(f"  not measured: {reason}")
        self.journal.add([{**step, "error": reason[:300]}])

    def start_sides(self, sides, jvms):
        """The steps of a broker that does not start are recorded as failed."""
        for side in sides:
            try:
                is_jvm = side.name.startswith("kafka")
                self.sides.append(jvms.start(side) if is_jvm else self.cleanup.enter_context(running(side)))
            except FAILURES as error:
                for number, load, _ in self.plan([side]):
                    self.fail(dict(zip(STEP_KEYS, self.key(number, load, side))), error)

    def loads(self):
        raise NotImplementedError

    def chosen_loads(self, sides):
        return [load for load in self.loads() if re.search(self.options.loads, load.name) and any(map(load.fits, sides))]

    def plan(self, sides: list[Side]) -> list[tuple[int, Load, Side]]:
        """[(round, load, side)] of what is still to be measured, in order."""
        chosen = self.chosen_loads(sides)
        steps = []
        for number in range(self.options.rounds):
            for load in chosen:
                for side in in_turn(number, sides):
                    if load.fits(side) and self.key(number, load, side) not in self.journal.took:
                        steps.append((number, load, side))
        return steps

    def key(self, number, load, side):
        return self.part, number, load.name, side.name

    def rounds(self, sides):
        steps = self.plan(sides)
        for at, (number, load, side) in enumerate(steps):
            if (load.name, side.name) in self.hung:
                continue
            left = seconds_left([self.key(*step) for step in steps[at:]], self.journal.took)
            told_left = f", about {duration(left)} left" if left else ""
            progress(f"[{self.part} {at + 1}/{len(steps)}{told_left}] {load.name} on {side.name}, "
                     f"round {number + 1} of {self.options.rounds}")
            self.step(number, load, side)

    def step(self, number, load, side):
        step = dict(zip(STEP_KEYS, self.key(number, load, side)))
        self.results, since = [], time.monotonic()
        try:
            if self.until_deadline() < 2 * self.options.seconds:
                raise RuntimeError("the time limit was reached; rerun the command to resume")
            load.action(side)
        except FAILURES as error:
            self.fail(step, error)
            if time.monotonic() - since > HUNG_S:
                self.hung.add((load.name, side.name))
        else:
            rows = [{**step, **row} for row in self.results]
            self.journal.add([*rows, {**step, "took_s": round(time.monotonic() - since, 2)}])
        self.clean_up(side)
