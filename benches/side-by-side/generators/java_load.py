"""Drives JavaLoad.java. The JVM starts on first use, and again after a failure."""

import json
import select
import subprocess

from brokers.sides import Side
from generators.programs import HERE, java
from reports.stats import Row


class JavaLoad:
    def __init__(self, payload: str, timeout_s: float) -> None:
        self.payload, self.timeout_s = payload, timeout_s
        self.process: subprocess.Popen[str] | None = None

    def call(self, verb: str, side: Side, topic: str, amount: float) -> Row:
        """The command's result, with the CPU time that the broker used meanwhile."""
        if not self.process:
            command = [*java(), "-Xms512m", f"{HERE}/JavaLoad.java", self.payload]
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self.process.stdout
        before = side.cpu()
        try:
            print(verb, side.address, topic, amount, file=self.process.stdin, flush=True)
            ready, _, _ = select.select([self.process.stdout], [], [], self.timeout_s)
            result = json.loads(self.process.stdout.readline() if ready else "")
        except OSError, ValueError:
            self.end()
            raise RuntimeError(f"the Java client failed or took more than {self.timeout_s:g} s") from None
        return {**result, "broker_cpu_s": side.cpu() - before}

    def end(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None
