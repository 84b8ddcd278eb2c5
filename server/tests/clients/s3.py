"""Backup, tiered reads, tables, an outage and a restore with librdkafka, against SeaweedFS. Each step builds on the last.

Usage: s3.py JANGBU
"""

import json
import random
import re
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import seaweed
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from harness import Node, wait_until
from seaweed import BUCKET, HOST, SECRET, TIMEOUT_S

URL = f"s3://{BUCKET}/site/a"
TIERED = ["remote.storage.enable=true", "local.retention.ms=1", "segment.bytes=1048576"]
VALUES = [random.Random(number).randbytes(10_000) for number in range(800)]
BEFORE_OUTAGE, COMMITTED = 700, 123
FAILING = "jangbu_backup_failing"


class Unconditional(BaseHTTPRequestHandler):
    """An S3 server that ignores If-None-Match."""

    def respond(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.wfile.write(b'HTTP/1.0 200 OK\r\nETag: "1"\r\n\r\n<ListBucketResult></ListBucketResult>')

    do_GET = do_PUT = do_POST = respond


class Scenario:
    def __init__(self, binary: str, home: Path, proxy: seaweed.Proxy) -> None:
        self.binary, self.home, self.proxy = binary, home, proxy
        self.log, self.kafka = home / "jangbu.log", ""
        (home / "node.toml").write_text("retention_check_ms = 200\nbackup_interval_ms = 1000")

    def run(self, *arguments: str, fails: bool = False, variables: dict[str, str] | None = None) -> str:
        env = self.proxy.environment() | (variables or {})
        command = [self.binary, *arguments]
        done = subprocess.run(
            command, cwd=self.home, env=env, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
        )
        output = done.stdout + done.stderr
        assert bool(done.returncode) == fails and SECRET not in output, f"{arguments}: {output}"
        return output

    def new_node(self, data: str, url: str, *flags: str) -> Node:
        flags = ("--json", "--config", "node.toml", "--object-store", url, *flags)
        return Node(self.binary, self.home / data, self.log, flags=flags, env=self.proxy.environment(), cwd=self.home)

    @contextmanager
    def node(self, data: str, *flags: str) -> Iterator[Node]:
        node = self.new_node(data, URL, "--log-filter=debug,openraft=off", *flags)
        node.start()
        try:
            node.wait_started(TIMEOUT_S)
            self.kafka = node.kafka
            yield node
        finally:
            node.kill()
        assert SECRET not in node.logged()

    def produce(self, topic: str, values: list[bytes]) -> None:
        producer = Producer({"bootstrap.servers": self.kafka, "enable.idempotence": True})
        errors: list[object] = []
        for value in values:
            producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        producer.flush(TIMEOUT_S)
        assert errors == [None] * len(values), set(errors)

    def consumer(self, topic: str, *offset: int) -> closing[Any]:
        """Without an offset, it starts at the group's."""
        settings = {"group.id": "readers", "enable.auto.commit": False, "auto.offset.reset": "error"}
        consumer = Consumer({"bootstrap.servers": self.kafka, "check.crcs": True, **settings})
        consumer.assign([TopicPartition(topic, 0, *offset)])
        return closing(consumer)

    def expect(self, consumer: Any, start: int, end: int = len(VALUES)) -> None:
        for offset in range(start, end):
            message = consumer.poll(TIMEOUT_S)
            assert message is not None and not message.error(), (
                f"at {offset}: {message is not None and message.error()}"
            )
            assert (message.offset(), message.value()) == (offset, VALUES[offset]), f"wrong record at {offset}"

    def wrong_settings_are_named(self) -> None:
        def refused(named: str, url: str = URL, **variables: str) -> None:
            output = self.run(*self.new_node("refused", url).arguments(), fails=True, variables=variables)
            assert named in output, output

        refused("bucket absent does not exist", "s3://absent")
        refused("access key ID is unknown", AWS_ACCESS_KEY_ID="nobody")
        refused("secret key does not match", AWS_SECRET_ACCESS_KEY=f"{SECRET}x")
        refused("a URL with credentials", f"s3://id:{SECRET}@{BUCKET}")
        self.run("serve", "--help", variables={"JANGBU_OBJECT_STORE": f"s3://id:{SECRET}@{BUCKET}"})
        for command in (["restore", "--data", "none"], ["backup", "list"]):
            self.run(*command, "--from", f"s3://id:{SECRET}@{BUCKET}", fails=True)
        with ThreadingHTTPServer((HOST, 0), Unconditional) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            refused("conditional PUT", AWS_ENDPOINT_URL=f"http://{HOST}:{server.server_port}")
            server.shutdown()
        self.proxy.is_down = True
        refused(f"unavailable at {URL}")
        self.proxy.is_down = False

    def records_are_backed_up_and_tiered(self) -> None:
        (self.home / "secret").write_text(f"{SECRET}\r\n")
        with self.node("original", "--object-store-secret-key-file", "secret"):
            self.run("topic", "create", "tiered", "--brokers", self.kafka, *(f"--config={c}" for c in TIERED))
            for topic in ("tiered", "local"):
                self.produce(topic, VALUES[:BEFORE_OUTAGE])
            with self.consumer("local", 0) as consumer:
                self.expect(consumer, 0, COMMITTED)
                wait_until(lambda: commits(consumer), "the commit", TIMEOUT_S)
            self.run("backup", "now", "--brokers", self.kafka)
            describe = ["topic", "describe", "tiered", "--json", "--brokers", self.kafka]
            wait_until(
                lambda: json.loads(self.run(*describe))["partitions"][0]["local_start"], "local retention", TIMEOUT_S
            )
            with self.consumer("tiered", 0) as consumer:
                self.expect(consumer, 0, BEFORE_OUTAGE)

    def tables_are_filled_from_the_tier_and_merged(self) -> None:
        with self.node("original", "--table-store", f"s3://{BUCKET}/lake"):

            def table(*arguments: str) -> Any:
                return json.loads(self.run("table", *arguments, "--json", "--brokers", self.kafka).splitlines()[0])

            def sync(topic: str) -> Any:
                return table("sync", topic, "--to", f"s3://{BUCKET}/own/{topic}", "--once", "--keep-snapshots", "1s")

            assert sync("tiered")["rows"] == BEFORE_OUTAGE
            self.run("topic", "create", "small", "--config=jangbu.table=append", "--brokers", self.kafka)
            for count in range(1, 9):
                self.produce("small", VALUES[:20])
                status = sync("small")
                assert (status["rows"], status["files"]) == (20 * count, count % 8 or 1), status
            wait_until(lambda: table("status", "small")["rows"] == status["rows"], "the broker's table", TIMEOUT_S)

    def an_outage_stops_no_restart_or_produce_and_skips_no_record(self) -> None:
        self.proxy.is_down = True
        with self.node("original") as node, self.consumer("tiered", 0) as waiting:
            for topic in ("tiered", "local"):
                self.produce(topic, VALUES[BEFORE_OUTAGE:])
                with self.consumer(topic, BEFORE_OUTAGE) as consumer:
                    self.expect(consumer, BEFORE_OUTAGE)
            wait_until(lambda: node.metric(FAILING, TIMEOUT_S), "the failure to show", TIMEOUT_S)
            assert waiting.poll(0.5) is None
            self.proxy.is_down = False
            self.expect(waiting, 0)
            wait_until(lambda: node.metric(FAILING, TIMEOUT_S) == 0, "the backup to recover", TIMEOUT_S)
            self.run("backup", "now", "--brokers", self.kafka)

    def a_restored_cluster_does_not_need_the_original_objects(self) -> None:
        self.run("backup", "verify", "--from", URL)
        originals = self.proxy.keys("site")
        self.run("restore", "--from", URL, "--data", "restored", "--object-store", URL)
        assert set(originals) <= set(self.proxy.keys("site"))
        for key in originals:
            self.proxy.request("DELETE", key)
        with self.node("restored"), self.consumer("tiered", 0) as tiered, self.consumer("local") as resumed:
            self.expect(tiered, 0)
            self.expect(resumed, COMMITTED)
            self.run("backup", "now", "--brokers", self.kafka)
            self.run("backup", "verify", "--brokers", self.kafka)


def commits(consumer: Any) -> bool:
    """False while the group has no coordinator."""
    try:
        return not consumer.commit(offsets=[TopicPartition("local", 0, COMMITTED)], asynchronous=False)[0].error
    except KafkaException:
        return False


def main() -> None:
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    with ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="jangbu-s3-")))
        scenario = Scenario(sys.argv[1], home, stack.enter_context(seaweed.running(home / "seaweed")))
        scenario.log.touch()
        for step in (
            scenario.wrong_settings_are_named,
            scenario.records_are_backed_up_and_tiered,
            scenario.tables_are_filled_from_the_tier_and_merged,
            scenario.an_outage_stops_no_restart_or_produce_and_skips_no_record,
            scenario.a_restored_cluster_does_not_need_the_original_objects,
        ):
            try:
                step()
            except Exception as error:
                lines = [line for line in scenario.log.read_text().splitlines() if not re.search("DEBUG|::retry", line)]
                print(*lines[-20:], f"FAIL {step.__name__}: {error!r}", sep="\n")
                raise
            print(f"ok {step.__name__}", flush=True)


if __name__ == "__main__":
    main()
