"""A Kafka client in its own process, driven by one command per line.

The programs are java/src/Teller.java, librdkafka/teller.py and franz-go/teller. Each takes `BOOTSTRAP GROUP` and replies
to every command with `ok [WORD...]` or `error REASON`. A slot holds one transactional producer.

| Command | Effect |
|---|---|
| `init SLOT ID TIMEOUT_MS` | Replaces the slot's producer and initialises the new one |
| `begin SLOT`, `commit SLOT`, `abort SLOT` | |
| `send SLOT TOPIC:PARTITION:KEY:VALUE...` | Does not wait |
| `flush SLOT` | Waits, and returns the offsets of the records sent since `begin` or `flush` |
| `offset SLOT N` | Adds offset N of `transfers-0` to the transaction |
| `committed` | Returns the group's stable offset, or 0 |
| `assign TOPIC:PARTITION:OFFSET...` | Positions the `read_committed` consumer |
| `poll` | Returns `TOPIC:PARTITION:OFFSET:KEY:VALUE` for each record, with the value cut at its first `/` |
"""

import contextlib
import os
import subprocess
import sys
import threading
from pathlib import Path

from cluster.network import WITH_ME

HERE = Path(__file__).parent.parent
# Longer than the clients' own timeouts. A client that exceeds it is killed.
REPLY_SECONDS = 45


class ClientError(Exception):
    """The client returned an error, or its process is gone."""


def programs() -> dict[str, list[str]]:
    """The command of each client, as cluster.sh installs it."""
    installed = os.environ["JANGBU_CLIENTS_DIR"]
    java = ["java", "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
    return {
        "java": [*java, "-cp", f"{installed}/java/classes:{installed}/java/jars/*", "Teller"],
        "librdkafka": [sys.executable, str(HERE / "librdkafka/teller.py")],
        "franz-go": [f"{installed}/franz-go-teller"],
    }


class Client:
    def __init__(self, command: list[str], log: Path) -> None:
        self.command, self.log, self.lock = command, log, threading.Lock()
        self.start()

    def start(self) -> None:
        """The process is killed when the calling thread ends."""
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                [*WITH_ME, *self.command], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True
            )

    def runs(self) -> bool:
        return self.process.poll() is None

    def kill(self) -> None:
        process = self.process
        process.kill()
        process.wait()

    def ask(self, *words: object) -> list[str]:
        with self.lock:
            process, reply = self.process, ""
            watchdog = threading.Timer(REPLY_SECONDS, process.kill)
            watchdog.daemon = True
            watchdog.start()
            with contextlib.suppress(OSError):
                print(*words, file=process.stdin, flush=True)
                reply = process.stdout.readline()
            watchdog.cancel()
        if not reply.endswith("\n"):
            process.kill()
            raise ClientError(f"{words[0]}: the process exited with {process.wait()}")
        status, *rest = reply.split()
        if status != "ok":
            raise ClientError(f"{words[0]}: {' '.join(rest)}")
        return rest
