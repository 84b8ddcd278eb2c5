"""Apache Kafka, controlled through the client suites' reference/kafka.sh."""

import subprocess
from contextlib import suppress
from pathlib import Path

from brokers.sides import Side
from host.tools import CLIENTS

VERSION = "4.4.0"
FSYNC = "log.flush.interval.messages=1"
# By default, a deleted topic's files are removed a minute later, during another broker's measurement.
PROMPT_DELETION = ("log.segment.delete.delay.ms=250", "log.initial.task.delay.ms=1000")


class Kafka(Side):
    def __init__(self, name: str, directory: str, *settings: str, tls_address: str = "") -> None:
        super().__init__(name, directory)
        self.settings = (*PROMPT_DELETION, *settings)
        self.environment["KAFKA_LISTENER"] = tls_address and f"SSL://{tls_address}"

    def join(self, number: int, members: str) -> None:
        self.settings += ("min.insync.replicas=2", "default.replication.factor=3")
        self.environment |= {"KAFKA_NODE": str(number), "KAFKA_QUORUM": members, "KAFKA_REPLICAS": "3"}

    def control(self, verb: str, *more: str) -> str:
        command = [str(CLIENTS / "reference/kafka.sh"), verb, self.directory, *more]
        return subprocess.check_output(command, text=True, env=self.environment).strip()

    def start(self) -> None:
        try:
            self.address = self.control("restart") if self.pid else self.control("start", *self.settings)
        finally:
            # The JVM outlives an interrupted script, so `end` needs its id in that case too.
            with suppress(FileNotFoundError):
                self.pid = int(Path(self.directory, "pid").read_text())

    def ended(self) -> bool:
        return not Path(f"/proc/{self.pid}").exists()

    def compiler_cpu(self) -> float:
        nanoseconds = 0
        for thread in Path(f"/proc/{self.pid}/task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):
                if "Compiler" in (thread / "comm").read_text():
                    nanoseconds += int((thread / "schedstat").read_text().split()[0])
        return nanoseconds / 1e9

    def is_deleting(self) -> bool:
        return any(Path(self.directory).glob("data/*-delete"))

    def kill(self) -> None:
        self.control("kill")
