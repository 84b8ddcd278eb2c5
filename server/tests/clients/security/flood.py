"""Failed logins and connections that never log in do not stop the clients that have."""

import socket
import struct
import threading
import time
from contextlib import ExitStack, suppress

from confluent_kafka import KafkaError, Producer
from harness import wait_until

from security.harness import TIMEOUT_S, World
from security.mechanisms import VALUE, confluent_kafka, librdkafka_settings

CONNECTIONS_MAX, THREADS, FAILURES = 200, 40, 1000
# The audit log's limit on the refusals of one source: so many in each window.
AUDITED_MAX, AUDIT_WINDOW_S = 50, 10
SASL_HANDSHAKE, SASL_AUTHENTICATE = 17, 36


def request(key: int, version: int, body: bytes) -> bytes:
    return struct.pack(">ihhih", 10 + len(body), key, version, 0, -1) + body


def fail_login(address: tuple[str, int], password: bytes) -> None:
    token = b"\0alice\0" + password
    with suppress(OSError), socket.create_connection(address, TIMEOUT_S) as connection:
        connection.sendall(request(SASL_HANDSHAKE, 1, b"\0\5PLAIN"))
        connection.recv(4096)
        connection.sendall(request(SASL_AUTHENTICATE, 0, struct.pack(">i", len(token)) + token))
        connection.recv(4096)


def flood(world: World) -> None:
    config = world.home / "few-connections.toml"
    config.write_text(f"connections_max = {CONNECTIONS_MAX}\n")
    node = world.secured_node("--config", str(config))
    host, port = node.addresses["SASL_PLAINTEXT"].split(":")
    login, errors = world.alice(node, "SASL_SSL", "SCRAM-SHA-512"), list[KafkaError]()
    producer, attempts, stop = Producer(librdkafka_settings(login, errors)), list[int](), threading.Event()

    def send() -> None:
        producer.produce("app-flood", VALUE, on_delivery=lambda error, _: error and errors.append(error))
        assert producer.flush(TIMEOUT_S) == 0 and not errors, errors

    def keep_failing() -> None:
        while not stop.is_set():
            fail_login((host, int(port)), b"wrong-%d" % len(attempts))
            attempts.append(1)

    def await_failures(count: int) -> None:
        wait_until(lambda: send() or len(attempts) >= count, f"{count} logins have failed", TIMEOUT_S)

    send()
    started = time.monotonic()
    with ExitStack() as running:
        for _ in range(2 * CONNECTIONS_MAX):
            last = running.enter_context(socket.create_connection((host, int(port)), TIMEOUT_S))
        # Waits until the node has accepted them all: those in its backlog would evict the client during its login.
        with suppress(ConnectionError):
            last.sendall(request(SASL_HANDSHAKE, 1, b"\0\5PLAIN"))
            last.recv(4096)
        assert (result := confluent_kafka(world, login, world.name("app"))) == VALUE, result
        for thread in [threading.Thread(target=keep_failing) for _ in range(THREADS)]:
            thread.start()
            running.callback(thread.join)
        running.callback(stop.set)
        # Each failure costs a password hash, so the deadline is for progress and not for all of them.
        for count in range(THREADS, FAILURES + 1, THREADS):
            await_failures(count)
        assert node.is_ready()
    logged = sum("audit" in line and "alice" in line for line in node.logged().splitlines())
    windows = (time.monotonic() - started) // AUDIT_WINDOW_S + 2
    assert 0 < logged <= AUDITED_MAX * windows, f"{logged} audit events for {len(attempts)} failed logins"
    node.stop(TIMEOUT_S)


TESTS = [("flood-of-failed-logins", flood)]
