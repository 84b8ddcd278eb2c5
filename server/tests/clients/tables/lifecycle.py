"""Every committed record is one row, through transactions, kills, a second writer, merges and a recreated topic."""

import random
import signal
import time
from collections.abc import Callable
from functools import wraps

from harness import PATIENCE_SECONDS, wait_until
from pyiceberg.exceptions import NoSuchTableError

from tables.formats import avro, encode, name, ratio, record
from tables.readers import POSITION, Address
from tables.site import Site, Topic

KEYS = 100
KILLS, PAUSES, SMALL_COMMITS = 8, 3, 20
FILTERED = ("_kafka_offset", "name")


def in_both_modes(test: Callable[[Topic], None]) -> Callable[[Site], None]:
    @wraps(test)
    def run(site: Site) -> None:
        for mode in ("append", "latest"):
            test(Topic(site, mode))

    return run


def write(topic: Topic, count: int = 60) -> None:
    """Overwrites and deletes random keys."""
    serializer = avro(topic, record("Account", name="string", ratio="double"))
    for _ in range(count):
        key = f"key-{random.randrange(KEYS)}"
        row = {"name": name(), "ratio": ratio()} if random.random() < 0.8 else {}
        topic.send(encode(topic, serializer, row or None), row | {"_kafka_key": key}, key.encode())
    topic.flush()


def write_until_a_commit_begins(topic: Topic) -> None:
    """Returns at a random moment just after a writer has created a file."""
    before = set(topic.table.directory.glob("*/*"))
    write(topic)
    wait_until(lambda: set(topic.table.directory.glob("*/*")) - before, "the writer creates a file", pause=0.001)
    time.sleep(random.uniform(0, 0.2) ** 2)


def wait_until_current(topic: Topic) -> None:
    wanted = {tuple(row[name] for name in POSITION) for row in topic.rows()}

    def is_current() -> bool:
        try:
            found = topic.table.load().scan(selected_fields=POSITION).to_arrow().to_pylist()
        except NoSuchTableError:
            return False
        return {tuple(row[name] for name in POSITION) for row in found} == wanted

    wait_until(is_current, f"the table {topic.name} has the topic's records", pause=0.2)


def host(topic: Topic) -> None:
    site = topic.site
    topic.table = Address(topic.name, site.home / "hosted" / topic.name, f"http://{site.node.http}/iceberg")
    site.run("config", "set", "topic", topic.name, f"jangbu.table={topic.mode}", "jangbu.table.interval.ms=1000")


def only_committed_transactions_are_rows(site: Site) -> None:
    topic = Topic(site)
    producer = topic.producer = site.producer(**{"transactional.id": topic.name})
    producer.init_transactions(PATIENCE_SECONDS)
    for commits in (True, False, True, False):
        producer.begin_transaction()
        write(topic)
        undecided = topic.batches.pop()
        if topic.rows():
            topic.sync()
            topic.check()
        if commits:
            producer.commit_transaction(PATIENCE_SECONDS)
            topic.batches.append(undecided)
        else:
            producer.abort_transaction(PATIENCE_SECONDS)
    topic.sync()
    topic.check(FILTERED)


def latest_has_one_row_per_key_and_none_after_a_tombstone(site: Site) -> None:
    topic = Topic(site, "latest")
    for count in (300, 20, 20):
        write(topic, count)
        topic.sync()
        topic.check()
    assert topic.table.load().inspect.delete_files(), "the readers have seen no position deletes"
    topic.check([*FILTERED, "_kafka_key", "ratio"])


@in_both_modes
def killed_writers_lose_and_repeat_nothing(topic: Topic) -> None:
    for _ in range(KILLS):
        writer = topic.follow()
        write_until_a_commit_begins(topic)
        writer.kill()
        assert writer.wait() == -signal.SIGKILL, "the writer had failed"
    topic.sync()
    topic.check(FILTERED)


@in_both_modes
def a_paused_writer_repeats_nothing_of_a_second_one(topic: Topic) -> None:
    paused = topic.follow()
    for _ in range(PAUSES):
        write_until_a_commit_begins(topic)
        paused.send_signal(signal.SIGSTOP)
        write(topic)
        topic.sync()
        paused.send_signal(signal.SIGCONT)
        write(topic)
        wait_until_current(topic)
    assert paused.poll() is None, "the paused writer has exited"
    paused.terminate()
    paused.wait(PATIENCE_SECONDS)
    topic.check()


@in_both_modes
def small_files_are_merged(topic: Topic) -> None:
    for _ in range(SMALL_COMMITS):
        write(topic, 10)
        topic.sync()
    files = len(topic.table.load().inspect.files())
    assert files < SMALL_COMMITS, f"{files} files after {SMALL_COMMITS} commits of two files each"
    topic.check([*FILTERED, "_kafka_timestamp", "ratio"])


@in_both_modes
def a_recreated_topic_stops_the_table_until_it_is_resumed(topic: Topic) -> None:
    write(topic)
    topic.sync()
    old, topic.batches = topic.batches, []
    topic.site.run("topic", "delete", topic.name, "--yes")
    topic.create()
    write(topic, 200)
    reason = topic.sync(succeeds=False)
    assert "table resume" in reason, reason
    new, topic.batches = topic.batches, old
    topic.check()
    topic.resume()
    topic.batches = old + new if topic.mode == "append" else new
    topic.sync()
    topic.check(["_kafka_offset"])


@in_both_modes
def the_broker_keeps_a_table_and_serves_its_catalog(topic: Topic) -> None:
    write(topic)
    host(topic)
    wait_until(lambda: any(topic.table.directory.glob("metadata/*")), "the broker creates the table")
    wait_until_current(topic)
    write(topic)
    wait_until_current(topic)
    topic.check(["name"])


def a_table_that_is_not_written_yet_is_unknown_to_the_catalog(site: Site) -> None:
    topic = Topic(site)
    write(topic)
    host(topic)
    # Fails on any error but NoSuchTable.
    wait_until_current(topic)


TESTS = [
    only_committed_transactions_are_rows,
    latest_has_one_row_per_key_and_none_after_a_tombstone,
    killed_writers_lose_and_repeat_nothing,
    a_paused_writer_repeats_nothing_of_a_second_one,
    small_files_are_merged,
    a_recreated_topic_stops_the_table_until_it_is_resumed,
    a_table_that_is_not_written_yet_is_unknown_to_the_catalog,
    the_broker_keeps_a_table_and_serves_its_catalog,
]
