"""With a position from before a restore, Java's and librdkafka's consumers read the next new record.

Kafka's own tool shows no lag for the gap in between. Each step builds on the last.

Usage: gaps.py JANGBU KAFKA_JARS
"""

import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import named
from confluent_kafka import OFFSET_STORED, Consumer, KafkaError, TopicPartition
from harness import PATIENCE_SECONDS, Node

TOPIC = "orders"
# Records in the restore point, after it, and after the restore. Without a gap, a position at LOST_END would skip some.
KEPT, LOST, NEW = 3, 5, 10
LOST_END = KEPT + LOST
JAVA = ["java", "-Xmx200m", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]


def run(*command: str, text: str = "") -> str:
    done = subprocess.run(
        command, input=text, capture_output=True, text=True, timeout=2 * PATIENCE_SECONDS, check=False
    )
    assert not done.returncode, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


class Scenario:
    def __init__(self, binary: str, jars: str, home: Path) -> None:
        self.binary, self.jars, self.home, self.kafka = binary, jars, home, ""

    @contextmanager
    def node(self, data: str, *flags: str) -> Iterator[None]:
        node = Node(self.binary, self.home / data, self.home / f"{data}.log", flags=("--json", *flags))
        node.start()
        try:
            node.wait_started()
            self.kafka = node.kafka
            yield
        finally:
            node.kill()

    def ask(self, line: str, text: str = "") -> None:
        run(self.binary, *line.split(), "--brokers", self.kafka, text=text)

    def tool(self, name: str, line: str) -> str:
        tool = f"org.apache.kafka.tools.consumer.{name}"
        return run(*JAVA, "-cp", f"{self.jars}/*", tool, "--bootstrap-server", self.kafka, *line.split())

    def produce(self, prefix: str, count: int) -> None:
        self.ask(f"produce {TOPIC}", "".join(f"{prefix}-{number}\n" for number in range(count)))

    def restore(self) -> None:
        url = f"file://{self.home}/objects"
        with self.node("original", "--object-store", url, "--backup-interval", "1h"):
            self.ask(f"topic create {TOPIC} --partitions 1")
            self.produce("kept", KEPT)
            for group in ("idle", "java", "librdkafka"):
                self.ask(f"group reset {group} --topic {TOPIC} --to-latest")
            self.ask("backup now")
            self.produce("lost", LOST)
        run(self.binary, "restore", "--from", url, "--data", str(self.home / "restored"))

    def lag(self) -> int:
        printed = self.tool("group.ConsumerGroupCommand", "--describe --group idle")
        header, row = (line.split() for line in printed.splitlines() if line.startswith(("GROUP", "idle")))
        return int(row[header.index("LAG")])

    def consumer(self, offset: int) -> closing[Any]:
        settings = {"group.id": "librdkafka", "enable.auto.commit": False, "auto.offset.reset": "error"}
        consumer = Consumer(
            {"bootstrap.servers": self.kafka, "check.crcs": True, "enable.partition.eof": True, **settings}
        )
        consumer.assign([TopicPartition(TOPIC, 0, offset)])
        return closing(consumer)

    def librdkafka_reads(self, offset: int) -> list[str]:
        """The values up to the end of the partition."""
        values = []
        with self.consumer(offset) as consumer:
            while (message := consumer.poll(PATIENCE_SECONDS)) is not None and not message.error():
                values.append(message.value().decode())
            assert message is not None, f"no end of the partition after {values}"
            assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
        return values

    def librdkafka_reaches_the_end_of_a_log_that_ends_with_a_gap(self) -> None:
        values = self.librdkafka_reads(0)
        assert values == [f"kept-{number}" for number in range(KEPT)], values
        assert not self.librdkafka_reads(LOST_END)

    def kafkas_tool_counts_only_records_as_lag(self) -> None:
        before = self.lag()
        self.produce("new", NEW)
        lags = before, self.lag()
        assert lags == (0, NEW), lags

    def librdkafka_reads_every_new_record(self) -> None:
        for offset in (OFFSET_STORED, KEPT, LOST_END):
            values = self.librdkafka_reads(offset)
            assert values == [f"new-{number}" for number in range(NEW)], f"from {offset}: {values}"

    def java_reads_the_next_new_record(self) -> None:
        one = f"--topic {TOPIC} --max-messages 1 --timeout-ms 60000 --command-property auto.offset.reset=none"
        for position in ("--group java", f"--partition 0 --offset {KEPT}", f"--partition 0 --offset {LOST_END}"):
            printed = self.tool("ConsoleConsumer", f"{one} {position}")
            assert printed.split() == ["new-0"], f"{position}: {printed!r}"


def main() -> int:
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    home = Path(tempfile.mkdtemp(prefix="jangbu-gaps-"))
    scenario = Scenario(sys.argv[1], sys.argv[2], home)
    scenario.restore()
    steps = (
        scenario.librdkafka_reaches_the_end_of_a_log_that_ends_with_a_gap,
        scenario.kafkas_tool_counts_only_records_as_lag,
        scenario.librdkafka_reads_every_new_record,
        scenario.java_reads_the_next_new_record,
    )
    with scenario.node("restored"):
        results = [named.passes(step.__name__, step) for step in steps]
    return named.exit_code(all(results), home)


if __name__ == "__main__":
    sys.exit(main())
