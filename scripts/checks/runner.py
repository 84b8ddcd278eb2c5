"""Runs steps side by side, within a load limit, and counts the tests that they report.

Each step has its own log and its own process group. A failed step stops only the steps that need it.
"""

import os
import re
import signal
import subprocess
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

POLL_SECONDS = 0.1
PROGRESS_SECONDS = 60
# Time for an interrupted step to stop its servers and remove its files before it is killed.
CLEANUP_SECONDS = 20.0


@dataclass(frozen=True)
class Step:
    """A command, and the conditions under which it may run."""

    name: str
    command: Sequence[str]
    # Share of the runner's capacity that the step occupies.
    load: int = 1
    timeout_seconds: float = 1800
    # Names of earlier steps that must pass first.
    needs: Sequence[str] = ()
    # Steps that name the same resource never overlap.
    resource: str | None = None
    # Whether reporting no test is a failure. A step that reports none counts as one check.
    has_tests: bool = False
    env: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Result:
    """The outcome of a step. `problem` is empty if it passed."""

    passed: int
    failed: int
    problem: str = ""
    seconds: float = 0


@dataclass(frozen=True)
class Budget:
    """The time that a tier should take, and what an earlier run has used of it."""

    minutes: int
    spent_seconds: float = 0

    def share(self, seconds: float) -> str:
        return f"{seconds / 60 / self.minutes:.0%}"


def count(output: str) -> tuple[int, int]:
    """Returns the passed and failed tests in the output of nextest, libtest, unittest or a suite's `ok` and `FAIL` lines."""

    def total(pattern: str) -> int:
        return sum(map(int, re.findall(pattern, output, re.MULTILINE)))

    def lines(pattern: str) -> int:
        return len(re.findall(pattern, output, re.MULTILINE))

    passed = total(r"^test result: .* (\d+) passed;") + total(r"^Ran (\d+) tests? in .*\n\nOK") + lines(r"^ok ")
    failed = total(r"^test result: .* (\d+) failed;") + lines(r"^FAIL ")
    return passed + total(r"^ +Summary \[.* run: (\d+) passed"), failed + total(r"^ +Summary \[.* (\d+) failed")


def as_root(*command: str) -> bool:
    """Runs a command as root, through sudo if necessary and without prompting. Returns whether it succeeded."""
    sudo = [] if os.geteuid() == 0 else ["sudo", "-n"]
    try:
        return subprocess.run([*sudo, *command], stdin=subprocess.DEVNULL, capture_output=True).returncode == 0
    except FileNotFoundError:
        return False


class Job:
    """A running step."""

    def __init__(self, step: Step, log: Path, uses_sudo: bool) -> None:
        self.step, self.log, self.uses_sudo = step, log, uses_sudo
        self.began = time.monotonic()
        self.stop_reason, self.kill_at = "", float("inf")
        with log.open("wb") as file:
            # A process group, not a session: `nice` has no effect between sessions, and sudo's ticket is per session.
            # Through `env`, a missing program is an ordinary failure.
            self.process = subprocess.Popen(
                ["env", *step.command],
                env={**os.environ, **step.env},
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=subprocess.STDOUT,
                process_group=0,
            )

    def seconds(self) -> float:
        return time.monotonic() - self.began

    def send(self, number: signal.Signals) -> None:
        """Signals the step's process group, including the members that it started through sudo."""
        if self.uses_sudo and as_root("bash", "-c", f"kill -{number.value} -- -{self.process.pid}"):
            return
        try:
            os.killpg(self.process.pid, number)
        except ProcessLookupError, PermissionError:
            pass

    def stop(self, reason: str) -> None:
        """Interrupts the step as Ctrl-C would, so that its cleanup handlers run."""
        if not self.stop_reason:
            self.stop_reason, self.kill_at = reason, time.monotonic() + CLEANUP_SECONDS
            self.send(signal.SIGINT)

    def has_ended(self) -> bool:
        """Enforces the timeout. Once the command has exited, kills whatever it left running."""
        if self.process.poll() is None and time.monotonic() < self.kill_at:
            if self.seconds() > self.step.timeout_seconds:
                self.stop(f"timed out after {self.step.timeout_seconds:g} s")
            return False
        self.send(signal.SIGKILL)
        self.process.wait()
        return True

    def result(self, output: str) -> Result:
        passed, failed = count(output)
        if self.stop_reason:
            problem = self.stop_reason
        elif failed:
            problem = f"{failed} failed"
        elif self.process.returncode:
            problem = f"exit code {self.process.returncode}"
        elif self.step.has_tests and not passed:
            problem = "ran no test"
        else:
            return Result(max(passed, 1), 0, seconds=self.seconds())
        return Result(passed, max(failed, 1), problem, self.seconds())


class Runner:
    """Starts each step as soon as it may run. Earlier steps have priority, so long ones should come first."""

    def __init__(
        self, steps: Sequence[Step], capacity: int, logs: Path, uses_sudo: bool = False, budget: Budget | None = None
    ) -> None:
        for at, step in enumerate(steps):
            earlier = {each.name for each in steps[:at]}
            if step.name in earlier or not earlier.issuperset(step.needs) or step.load > capacity:
                raise ValueError(
                    f"step {step.name!r} is a duplicate, needs a step that is not before it, or is too big"
                )
        self.steps, self.capacity, self.logs, self.uses_sudo = steps, capacity, logs, uses_sudo
        self.budget = budget
        self.waiting = list(steps)
        self.jobs: list[Job] = []
        self.results: dict[str, Result] = {}
        self.interrupted = False
        self.began = self.last_progress = time.monotonic()

    def run(self) -> int:
        """Runs all steps, prints the summary and returns the exit code."""
        signals = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
        handlers = [signal.signal(number, self.interrupt) for number in signals]
        try:
            while self.waiting or self.jobs:
                self.start_steps()
                time.sleep(POLL_SECONDS)
                self.collect_jobs()
                self.show_progress()
        finally:
            for job in self.jobs:
                job.send(signal.SIGKILL)
            for number, handler in zip(signals, handlers, strict=True):
                signal.signal(number, handler)
        return self.summarise()

    def interrupt(self, *_: object) -> None:
        self.interrupted = True

    def start_steps(self) -> None:
        for step in list(self.waiting):
            failed = [name for name in step.needs if name in self.results and self.results[name].problem]
            if self.interrupted or failed:
                self.results[step.name] = Result(0, 1, "not run" if self.interrupted else f"needs {failed[0]!r}")
            elif self.may_start(step):
                self.say(f"started: {step.name}")
                log = self.logs / (re.sub(r"\W+", "-", step.name).strip("-") + ".log")
                self.jobs.append(Job(step, log, self.uses_sudo))
            else:
                continue
            self.waiting.remove(step)

    def may_start(self, step: Step) -> bool:
        running = [job.step for job in self.jobs]
        return (
            all(name in self.results for name in step.needs)
            and step.load + sum(each.load for each in running) <= self.capacity
            and (step.resource is None or all(each.resource != step.resource for each in running))
        )

    def collect_jobs(self) -> None:
        for job in list(self.jobs):
            if self.interrupted:
                job.stop("interrupted")
            if job.has_ended():
                self.jobs.remove(job)
                output = job.log.read_text(errors="replace")
                self.results[job.step.name] = job.result(output)
                print(f"\n=== {job.step.name}\n{output}".rstrip())
                self.say(self.line(job.step))

    def show_progress(self) -> None:
        if time.monotonic() - self.last_progress < PROGRESS_SECONDS:
            return
        self.last_progress = time.monotonic()
        running = "; ".join(f"{job.step.name} ({job.seconds():.0f} s)" for job in self.jobs)
        self.say(f"{len(self.results)} of {len(self.steps)} steps done, running: {running}")
        if self.uses_sudo:
            # Keeps sudo's ticket valid: a step cannot prompt for a password.
            as_root("true")

    def say(self, text: str) -> None:
        minutes, seconds = divmod(int(time.monotonic() - self.began), 60)
        print(f"[{minutes:02}:{seconds:02}] {text}", flush=True)

    def line(self, step: Step) -> str:
        result = self.results[step.name]
        status, detail = ("FAILED", f": {result.problem}") if result.problem else ("ok", "")
        share = f"{self.budget.share(result.seconds):>5}" if self.budget else ""
        return f"{status:<7}{result.seconds:5.0f}s{share}  {step.name}{detail}"

    def total(self) -> str:
        seconds, times = time.monotonic() - self.began, os.times()
        text = f"{seconds:.0f} s, {times.children_user + times.children_system:.0f} CPU s"
        if not self.budget:
            return text
        used = self.budget.share(self.budget.spent_seconds + seconds)
        return (
            f"{text}; the tier has used {used} of its budget of {self.budget.minutes} minutes, in which steps overlap"
        )

    def summarise(self) -> int:
        failures_last = sorted(self.steps, key=lambda step: bool(self.results[step.name].problem))
        print("\n=== Result", *map(self.line, failures_last), sep="\n")
        self.say(self.total())
        self.say(f"logs are in {self.logs}")
        failed = sum(result.failed for result in self.results.values())
        print(f"{sum(result.passed for result in self.results.values())} passed, {failed} failed", flush=True)
        return 130 if self.interrupted else min(failed, 1)
