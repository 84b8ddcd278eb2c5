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
from ports import free_port

from security.harness import TIMEOUT_S, Node, World, until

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


def roll(nodes: Sequence[Node], flags: Callable[[Node], list[str]], acknowledged: list[bytes]) -> None:
    def progress(what: str) -> None:
        """Of every partition; a record's value names its partition."""
        start = len(acknowledged)
        until(what, lambda: len({int(value) % PARTITIONS for value in acknowledged[start:]}) == PARTITIONS)

    for node in nodes:
        node.stop()
        progress("the other nodes accept writes")
        node.start(flags(node))
        until("the restarted node is ready", node.is_ready)
        progress("all nodes accept writes")


def wait_for_metadata(nodes: Sequence[Node]) -> None:
    """A node that lists a new topic has also applied the users and ACLs that were created before it."""
    addresses = [node.addresses["PLAINTEXT"] for node in nodes]
    until("the marker topic exists", lambda: direct.create_topic(addresses[0], "marker", [[1, 2, 3]], {}))
    until("every node lists it", lambda: all(("marker", 0) in direct.metadata(at).partitions for at in addresses))


def stored(settings: Mapping[str, Any], count: int) -> list[bytes]:
    consumer = Consumer({**settings, "group.id": TOPIC, "auto.offset.reset": "earliest", "log_level": 0})
    consumer.subscribe([TOPIC])
    values = list[bytes]()

    def read() -> bool:
        values.extend(message.value() for message in consumer.consume(10_000, 0.2) if not message.error())
        return len(values) >= count

    until("every record is read", read)
    consumer.close()
    return values


def rolling(world: World) -> None:
    nodes, peers = [world.new_node() for _ in range(3)], [f"127.0.0.1:{free_port()}" for _ in range(3)]
    cluster = ",".join(f"{number}@{peer}" for number, peer in enumerate(peers, 1))
    secret = world.home / "peer-secret"
    secret.write_bytes(world.pki.openssl("rand", "-base64", "32"))

    def member(node: Node) -> list[str]:
        return ["--node", str(nodes.index(node) + 1), "--cluster", cluster]

    def secured(node: Node) -> list[str]:
        flags = [*node.listen("SASL_SSL"), *world.pki.jangbu_flags(), "--authorize"]
        return [*member(node), *flags, "--peer-secret-file", str(secret)]

    def both(node: Node) -> list[str]:
        return [*node.listen("PLAINTEXT"), *secured(node), "--peer-auth", "optional", "--super-users", "User:ANONYMOUS"]

    def bootstrap(protocol: str) -> str:
        return ",".join(node.addresses[protocol] for node in nodes)

    for node in nodes:
        node.start([*member(node), "--listen", node.addresses["PLAINTEXT"]])
    plain, acknowledged = {"bootstrap.servers": bootstrap("PLAINTEXT")}, list[bytes]()
    until("the cluster is ready", lambda: all(node.is_ready() for node in nodes))
    admin = AdminClient({**plain, "log_level": 0})
    until("all brokers are registered", lambda: len(admin.list_topics(timeout=TIMEOUT_S).brokers) == len(nodes))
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
    before = len(nodes[0].log())
    outsider.start(["--listen", "127.0.0.1:0", "--join", peers[0], "--peer-listen", "127.0.0.1:0"])
    until("a node without the secret is refused", lambda: "refused a peer connection" in nodes[0].log()[before:])
    assert not outsider.is_ready()
    metadata = ["kcat", "-L", "-m", "2", "-b", nodes[0].addresses["PLAINTEXT"]]
    assert subprocess.run(metadata, capture_output=True).returncode != 0
    for node in [outsider, *nodes]:
        node.stop()


TESTS = [("rolling-restarts-secure-a-cluster", rolling)]
