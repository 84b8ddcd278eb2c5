"""Controls the share consumers of three client libraries in the same way.

Each library runs in one process, which prints a loopback port and serves one client per connection. A command is a
line of words, and the reply is `ok WORD...` or `error TEXT`.

    open BOOTSTRAP GROUP TOPIC explicit|implicit LIMIT   a share consumer; LIMIT is its records per poll, or 0
    poll                     waits up to 200 ms; replies with OFFSET:DELIVERY_COUNT:VALUE for each record
    acknowledge [TYPE...]    one type per record of the last poll, or none if implicit; replies with the error code
    producer BOOTSTRAP       a producer instead of a share consumer
    produce TOPIC VALUE      waits for the acknowledgement
    close
"""

import os
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import NamedTuple

TIMEOUT_S = 60


class Delivery(NamedTuple):
    offset: int
    attempt: int
    value: str


class ClientError(Exception):
    """An error that the library reported to its application."""


class Client:
    def __init__(self, port: int, *opening: object) -> None:
        with socket.create_connection(("127.0.0.1", port), TIMEOUT_S) as connection:
            self.stream = connection.makefile("rw")
        self.call(*opening)

    def call(self, *words: object) -> list[str]:
        print(*words, file=self.stream, flush=True)
        reply = self.stream.readline()
        if not reply.startswith("ok"):
            raise ClientError(f"{words[0]}: {reply.strip() or 'no reply'}")
        return reply.split()[1:]

    def poll(self) -> list[Delivery]:
        fields = (word.split(":") for word in self.call("poll"))
        return [Delivery(int(offset), int(attempt), value) for offset, attempt, value in fields]

    def acknowledge(self, types: Sequence[str]) -> int:
        return int(self.call("acknowledge", *types)[0])

    def close(self) -> None:
        if not self.stream.closed:
            with self.stream:
                self.call("close")


@contextmanager
def libraries() -> Iterator[dict[str, int]]:
    """Starts the programs that queues.sh has built, and yields the port of each."""
    built = os.environ["WORKERS"]
    jvm = ["-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
    commands = {
        "java": ["java", *jvm, "-cp", f"{built}:{os.environ['KAFKA_JARS']}/*", "Worker"],
        "librdkafka": [sys.executable, "-m", "queues.rdkafka"],
        "franz-go": [f"{built}/worker"],
    }
    with ExitStack() as stack:
        ports = {}
        for name, command in commands.items():
            process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
            stack.callback(process.kill)
            assert process.stdout
            ports[name] = int(process.stdout.readline())
        yield ports
