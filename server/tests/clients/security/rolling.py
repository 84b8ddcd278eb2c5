"""Secures a plaintext cluster by the steps of docs/guides/security.md while a producer writes to it."""

import subprocess
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

from cluster import direct
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from harness import Cluster, wait_until

from security.harness import TIMEOUT_S, Broker, World

TOPIC, PARTITIONS = "app-rolling", 6


@contextmanager
def writing(settings: Mapping[str, Any], acknowledged: list[bytes]) -> Iterator[None]:
    """No record may fail while the block runs."""
    producer = Producer({**settings, "enable.idempotence": True, "log_level": 0})
    errors, stop = list[object](), threading.Event()

    def delivered(error: object, message: Any) -> None:
        errors.append(error) if error else acknowledged.append(message.value())

    def write(number: int) -> None:
        while not stop.is_set():
            producer.produce(TOPIC, b"%d" % number, partition=number % PARTITIONS, on_delivery=delivered)
            producer.poll(0)
            stop.wait(0.005)
            number += 1

    thread = threading.Thread(target=write, args=[len(acknowledged)])
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
    assert producer.flush(TIMEOUT_S) == 0 and not errors, errors[:3]


def roll(nodes: Sequence[Broker], flags: Callable[[Broker], list[str]], acknowledged: list[bytes]) -> None:
    def progress(what: str) -> None:
        """Of every partition; a record's value names its partition."""
        start = len(acknowledged)
        wait_until(
            lambda: len({int(value) % PARTITIONS for value in acknowledged[start:]}) == PARTITIONS, what, TIMEOUT_S
        )

    for node in nodes:
        node.stop(TIMEOUT_S)
        progress("the other nodes accept writes")
        node.start_with(flags(node))
        wait_until(node.is_ready, "the restarted node is ready", TIMEOUT_S)
        progress("all nodes accept writes")


def wait_for_metadata(nodes: Sequence[Broker]) -> None:
    """A node that lists a new topic has also applied the users and ACLs that were created before it."""
    addresses = [node.addresses["PLAINTEXT"] for node in nodes]
    wait_until(
        lambda: direct.create_topic(addresses[0], "marker", [[1, 2, 3]], {}), "the marker topic exists", TIMEOUT_S
    )
    wait_until(
        lambda: all(("marker", 0) in direct.metadata(at).partitions for at in addresses),
        "every node lists it",
        TIMEOUT_S,
    )


def stored(settings: Mapping[str, Any], count: int) -> list[bytes]:
    consumer = Consumer({**settings, "group.id": TOPIC, "auto.offset.reset": "earliest", "log_level": 0})
    consumer.subscribe([TOPIC])
    values = list[bytes]()

    def read() -> bool:
        values.extend(message.value() for message in consumer.consume(10_000, 0.2) if not message.error())
        return len(values) >= count

    wait_until(read, "every record is read", TIMEOUT_S)
    consumer.close()
    return values


def rolling(world: World) -> None:
    nodes = Cluster([world.new_node(number) for number in (1, 2, 3)]).nodes
    secret = world.home / "peer-secret"
    secret.write_bytes(world.pki.openssl("rand", "-base64", "32"))

    def secured(node: Broker) -> list[str]:
        flags = [*node.listen("SASL_SSL"), *world.pki.jangbu_flags(), "--authorize"]
        return [*flags, "--peer-secret-file", str(secret)]

    def both(node: Broker) -> list[str]:
        exceptions = ["--peer-auth", "optional", "--http-auth", "optional", "--super-users", "User:ANONYMOUS"]
        return [*node.listen("PLAINTEXT"), *secured(node), *exceptions]

    def bootstrap(protocol: str) -> str:
        return ",".join(node.addresses[protocol] for node in nodes)

    for node in nodes:
        node.start_with(["--listen", node.addresses["PLAINTEXT"]])
    plain, acknowledged = {"bootstrap.servers": bootstrap("PLAINTEXT")}, list[bytes]()
    wait_until(lambda: all(node.is_ready() for node in nodes), "the cluster is ready", TIMEOUT_S)
    admin = AdminClient({**plain, "log_level": 0})
    wait_until(
        lambda: len(admin.list_topics(timeout=TIMEOUT_S).brokers) == len(nodes), "all brokers are registered", TIMEOUT_S
    )
    admin.create_topics([NewTopic(TOPIC, PARTITIONS, 3)])[TOPIC].result(TIMEOUT_S)
    with writing(plain, acknowledged):
        roll(nodes, both, acknowledged)
        world.add_alice(nodes[0])
        wait_for_metadata(nodes)
    alice = replace(world.alice(nodes[0], "SASL_SSL", "SCRAM-SHA-512"), bootstrap=bootstrap("SASL_SSL")).librdkafka()
    with writing(alice, acknowledged):
        roll(nodes, secured, acknowledged)
    assert sorted(stored(alice, len(acknowledged))) == sorted(acknowledged)

    outsider = world.new_node()
    before = len(nodes[0].logged())
    outsider.start_with(["--listen", "127.0.0.1:0", "--join", nodes[0].peer, "--peer-listen", "127.0.0.1:0"])
    wait_until(
        lambda: "refused a peer connection" in nodes[0].logged()[before:],
        "a node without the secret is refused",
        TIMEOUT_S,
    )
    assert not outsider.is_ready()
    metadata = ["kcat", "-L", "-m", "2", "-b", nodes[0].addresses["PLAINTEXT"]]
    assert subprocess.run(metadata, capture_output=True).returncode != 0
    for node in [outsider, *nodes]:
        node.stop(TIMEOUT_S)


TESTS = [("rolling-restarts-secure-a-cluster", rolling)]
