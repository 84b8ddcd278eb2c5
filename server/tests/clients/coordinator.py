"""Three nodes, a group of two members, and the node that coordinates it killed with -9 again and again; then all three at once.

Members commit after each record and note what was acknowledged. In the end:
- every record that was produced was read, and none was passed over behind a commit;
- for each partition the committed offset is what was acknowledged last, or a commit after it that was not answered. So it is, too, when all
  nodes have come back.

Usage: coordinator.py JANGBU [ROUNDS [classic|consumer]], the group protocol. One line, `ok groups-...` or `FAIL groups-...: why`; the exit code says the same.
"""

import faulthandler
import pathlib
import shutil
import sys
import tempfile
import threading
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from harness import Cluster, loopback_nodes, wait_until

TOPIC, GROUP, PARTITIONS = "work", "workers", 6
TIMEOUT_S = 90
# What the members follow, and how they are heard: the coordinator says that in the consumer protocol.
PROTOCOLS = {
    "classic": {"session.timeout.ms": 10000, "heartbeat.interval.ms": 1000},
    "consumer": {"group.protocol": "consumer"},
}
# Errors of a commit after which nothing is known of it, or that say that it is not there.
PASSING = {
    KafkaError.REBALANCE_IN_PROGRESS, KafkaError.ILLEGAL_GENERATION, KafkaError.UNKNOWN_MEMBER_ID,
    KafkaError._TIMED_OUT, KafkaError._WAIT_COORD, KafkaError.REQUEST_TIMED_OUT, KafkaError._TRANSPORT,
    KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_NOT_AVAILABLE, KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
    KafkaError.STALE_MEMBER_EPOCH, KafkaError.FENCED_MEMBER_EPOCH, KafkaError._ASSIGNMENT_LOST, KafkaError._NO_OFFSET, KafkaError._STATE, KafkaError._ALL_BROKERS_DOWN,
}


class Member(threading.Thread):
    """Reads, commits after each record, and notes what was acknowledged."""

    def __init__(self, bootstrap, seen, protocol):
        super().__init__(daemon=True)
        self.protocol = PROTOCOLS[protocol]
        self.bootstrap, self.seen, self.ended, self.failure = bootstrap, seen, threading.Event(), None
        self.closing = threading.Event()

    def run(self):
        consumer = Consumer({
            "bootstrap.servers": self.bootstrap, "group.id": GROUP, "auto.offset.reset": "earliest",
            "enable.auto.commit": False, "log_level": 0, **self.protocol,
        })
        consumer.subscribe([TOPIC])
        try:
            while not self.ended.is_set():
                self.step(consumer)
        except Exception as error:  # told by the main thread
            self.failure = error
        self.closing.set()
        consumer.close()

    def step(self, consumer):
        message = consumer.poll(0.2)
        if message is None:
            return
        if message.error():
            if message.error().fatal():
                raise KafkaException(message.error())
            return
        self.seen.read(message)
        self.seen.asked(message)
        try:
            consumer.commit(message=message, asynchronous=False)
        except KafkaException as error:
            if error.args[0].code() not in PASSING:
                raise
            return
        self.seen.acknowledged(message)


class Seen:
    """What members have read and committed."""

    def __init__(self):
        self.lock, self.values = threading.Lock(), set()
        self.sure, self.maybe, self.commits, self.failure = {}, {}, 0, None

    def read(self, message):
        with self.lock:
            self.values.add((message.partition(), message.offset()))
            # Whoever begins to read a partition begins where the last acknowledged commit says, or behind one not answered.
            before = self.sure.get(message.partition(), 0)
            gone = [o for o in range(before) if (message.partition(), o) not in self.values]
            if gone:
                self.failure = f"partition {message.partition()}: {gone[:5]} were passed over"

    def asked(self, message):
        with self.lock:
            self.maybe[message.partition()] = max(self.maybe.get(message.partition(), 0), message.offset() + 1)

    def acknowledged(self, message):
        with self.lock:
            self.commits += 1
            self.sure[message.partition()] = message.offset() + 1


def described(bootstrap):
    """The group; its coordinator may move while this asks. An old client would wait to connect again."""
    end = time.monotonic() + 60
    while True:
        admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
        try:
            return admin.describe_consumer_groups([GROUP], request_timeout=10)[GROUP].result(15)
        except KafkaException:
            if time.monotonic() > end:
                raise
            time.sleep(0.1)


def committed(reader):
    """What the group has committed, once its coordinator has been found: librdkafka tells of the search as an error."""
    deadline = time.monotonic() + 60
    while True:
        try:
            return reader.committed([TopicPartition(TOPIC, p) for p in range(PARTITIONS)], 60)
        except KafkaException as error:
            if error.args[0].code() not in PASSING or time.monotonic() > deadline:
                raise
            time.sleep(0.1)


def check_committed(bootstrap, seen):
    """Whether nothing that was acknowledged is lost; members may go on meanwhile."""
    acknowledged = dict(seen.sure)
    # With automatic commits, closing waits for a coordinator.
    reader = Consumer({"bootstrap.servers": bootstrap, "group.id": GROUP, "enable.auto.commit": False})
    for at in committed(reader):
        low, high = acknowledged.get(at.partition, 0), seen.maybe.get(at.partition, 0)
        if not low <= max(at.offset, 0) <= high:
            raise AssertionError(f"partition {at.partition}: {at.offset} is committed, {low} to {high} was")
    reader.close()


def run(binary, rounds, protocol, home):
    cluster = Cluster(loopback_nodes(binary, home))
    try:
        cluster.start()
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        wait_until(lambda: len(admin.list_topics(timeout=30).brokers) == 3, "three nodes", TIMEOUT_S)
        admin.create_topics([NewTopic(TOPIC, PARTITIONS, 3)])[TOPIC].result(60)
        seen, produced, stop = Seen(), [], threading.Event()
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "linger.ms": 5,
            "log_level": 0})

        def delivered(error, message):
            if error is None:
                # librdkafka reports no offset for a batch whose success it infers from a later one.
                offset = int(message.value()) // PARTITIONS
                if message.offset() not in (None, offset):
                    seen.failure = f"partition {message.partition()}: {offset} was acknowledged as {message.offset()}"
                produced.append((message.partition(), offset))

        def produce():
            number = 0
            while not stop.is_set():
                # Never far ahead of the members, who wait for each commit: on a slow disk they would not come to the end in time.
                if len(produced) < len(seen.values) + 500:
                    producer.produce(TOPIC, b"%d" % number, partition=number % PARTITIONS, on_delivery=delivered)
                    number += 1
                producer.poll(0.01)

        writer = threading.Thread(target=produce, daemon=True)
        writer.start()
        members = [Member(cluster.bootstrap, seen, protocol) for _ in range(2)]
        for member in members:
            member.start()
        wait_until(lambda: seen.commits > 50, "members read and commit", TIMEOUT_S)
        slowest = 0.0
        for _ in range(rounds):
            victim = cluster.node(described(cluster.bootstrap).coordinator.id)
            victim.kill()
            killed, before = time.monotonic(), seen.commits
            wait_until(lambda: seen.commits > before + 3, "commits go on", TIMEOUT_S)
            slowest = max(slowest, time.monotonic() - killed)
            victim.start()
            wait_until(lambda: len(admin.list_topics(timeout=30).brokers) == 3, "the node is back", TIMEOUT_S)
            before = seen.commits
            wait_until(lambda: seen.commits > before + 50, "commits go on", TIMEOUT_S)
        cluster.kill()
        before = seen.commits
        cluster.start()
        wait_until(lambda: len(admin.list_topics(timeout=30).brokers) == 3, "all nodes are back", TIMEOUT_S)
        check_committed(cluster.bootstrap, seen)
        wait_until(lambda: seen.commits > before + 50, "commits go on after all nodes were killed", TIMEOUT_S)
        stop.set()
        writer.join()
        producer.flush(60)
        wait_until(lambda: set(produced) <= seen.values, "everything is read", TIMEOUT_S)
        time.sleep(1)
        for member in members:
            member.ended.set()
        for member in members:
            if not member.closing.wait(120):
                faulthandler.dump_traceback()
                raise AssertionError("a member's poll or commit does not return within 120 s")
            if member.failure:
                raise member.failure
        # Asks the broker: after broker restarts, librdkafka can hang while it frees a closed consumer (its issues 4131 and 4674).
        wait_until(lambda: not described(cluster.bootstrap).members, "the members have left the group", TIMEOUT_S)
        for member in members:
            member.join(10)
        if seen.failure:
            raise AssertionError(seen.failure)
        check_committed(cluster.bootstrap, seen)
        print(f"# {len(produced)} records, {seen.commits} commits, {rounds} kills, commits again after at most {slowest:.1f} s")
    finally:
        cluster.kill()


if __name__ == "__main__":
    home = pathlib.Path(tempfile.mkdtemp(prefix="jangbu-groups-"))
    protocol = sys.argv[3] if len(sys.argv) > 3 else "classic"
    try:
        run(str(pathlib.Path(sys.argv[1]).resolve()), int(sys.argv[2]) if len(sys.argv) > 2 else 5, protocol, home)
        print(f"ok groups-survive-their-coordinators-{protocol}")
        shutil.rmtree(home)
    except Exception as error:
        print(f"FAIL groups-survive-their-coordinators-{protocol}: {type(error).__name__}: {error} (nodes' logs: {home})".replace("\n", " "))
        sys.exit(1)
