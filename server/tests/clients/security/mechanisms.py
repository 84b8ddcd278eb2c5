"""Each client produces and consumes in a group with each way of logging in that it has, and is refused with a wrong one."""

import json
import re
import subprocess
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

from cluster.tools import CONSUME, PRODUCE
from confluent_kafka import Consumer, KafkaError, Producer

from security.harness import ADMIN_PASSWORD, CLIENTS_DIR, PASSWORD, TIMEOUT_S, Login, World

LOGINS = [
    ("SASL_SSL", "PLAIN"),
    ("SASL_SSL", "SCRAM-SHA-256"),
    ("SASL_SSL", "SCRAM-SHA-512"),
    ("SASL_SSL", "OAUTHBEARER"),
    ("SASL_PLAINTEXT", "SCRAM-SHA-512"),
    ("SSL", ""),
]
VALUE = "hello"
# Sends VALUE to the topic, and returns what a group of the same name reads, or else the client's error text.
Client = Callable[[World, Login, str], str]


def run(*command: object, given: str = "") -> str:
    done = subprocess.run([*map(str, command)], input=given, capture_output=True, text=True, timeout=TIMEOUT_S)
    return (done.stderr if done.returncode else done.stdout).strip()


def program(*command: object) -> Client:
    return lambda _, login, topic: run(*command, given=json.dumps({**login.plain_fields(), "topic": topic}))


def kcat(_: World, login: Login, topic: str) -> str:
    settings = [word for key, value in login.librdkafka().items() for word in ("-X", f"{key}={value}")]
    error = run("kcat", *settings, "-P", "-t", topic, given=VALUE)
    return error or run("kcat", *settings, "-G", topic, "-X", "auto.offset.reset=earliest", "-c", 1, "-q", topic)


def librdkafka_settings(login: Login, errors: list[KafkaError]) -> dict[str, Any]:
    settings: dict[str, Any] = {**login.librdkafka(), "error_cb": errors.append, "log_level": 0}
    if login.mechanism == "OAUTHBEARER":
        settings["oauth_cb"] = lambda _: (login.secret, time.time() + 3600)
    return settings


def confluent_kafka(_: World, login: Login, topic: str) -> str:
    errors: list[KafkaError] = []
    settings = librdkafka_settings(login, errors)
    producer = Producer({**settings, "enable.idempotence": True})
    producer.produce(topic, VALUE, on_delivery=lambda error, _: error and errors.append(error))
    deadline = time.monotonic() + TIMEOUT_S
    while producer.flush(0.1) and not errors and time.monotonic() < deadline:
        pass
    if errors:
        return str(errors)
    consumer = Consumer({**settings, "group.id": topic, "group.protocol": "consumer", "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    message = consumer.poll(TIMEOUT_S)
    consumer.close()
    return str(message.error() or message.value().decode()) if message else f"no record; {errors}"


def java(world: World, login: Login, topic: str) -> str:
    code, output = world.tool(login, PRODUCE, "--topic", topic, "--sync", given=[VALUE])
    if code:
        return output
    options = ("--topic", topic, "--group", topic, "--from-beginning", "--max-messages", "1")
    _, output = world.tool(login, CONSUME, *options)
    return VALUE if VALUE in output.splitlines() else output


CLIENTS: dict[str, Client] = {
    "kcat": kcat,
    "confluent-kafka": confluent_kafka,
    "java": java,
    "franz-go": program(CLIENTS_DIR / "franz-go-secure", "round-trip"),
    "sarama": program(CLIENTS_DIR / "sarama-secure"),
    "kafkajs": program("node", CLIENTS_DIR / "kafkajs/secure.mjs"),
}


def round_trip(client: Client, protocol: str, mechanism: str, world: World) -> None:
    result = client(world, world.alice(world.node, protocol, mechanism), world.name("app"))
    assert result == VALUE, result


def refused(client: Client, world: World) -> None:
    login = world.alice(world.node, "SASL_SSL", "SCRAM-SHA-256")
    result = client(world, replace(login, secret="wrong-secret"), world.name("app"))
    assert re.search(r"(?i)authentication.failed", result), result
    result = client(world, login, world.name("other"))
    assert re.search(r"(?i)authoriz", result), result


def wrong_token_and_certificate(world: World) -> None:
    login = replace(world.alice(world.node, "SASL_SSL", "OAUTHBEARER"), secret=world.pki.token("alice", "another"))
    assert "invalid_token" in (result := java(world, login, world.name("app"))), result
    login = replace(world.alice(world.node, "SSL", ""), user="stranger")
    assert "SSL" in (result := confluent_kafka(world, login, world.name("app"))), result


def reauthentication(world: World) -> None:
    """Java renews its session several times on one connection, and loses no record."""
    node = world.secured_node("--sasl-reauth", "1s")
    login = world.alice(node, "SASL_SSL", "SCRAM-SHA-512")
    # The tool paces from its own start, so a slow connection or topic creation shortens the time in which it sends.
    for count in (400, 800, 1600, 3200):
        options = ("--topic", "app-renewed", "--num-records", str(count), "--record-size", "10", "--throughput", "100")
        _, output = world.tool(login, "org.apache.kafka.tools.ProducerPerformance", *options, "--print-metrics")
        metrics = re.findall(r"producer-metrics:([\w-]+)-total:.*: (\S+)", output)
        totals = {name: float(value) for name, value in metrics}
        assert totals["record-send"] >= count, totals
        assert totals["failed-reauthentication"] == totals["record-error"] == 0, totals
        if totals["successful-reauthentication"] >= 2:
            break
    else:
        raise AssertionError(f"{totals['successful-reauthentication']} re-authentications in {count} records")
    node.stop(TIMEOUT_S)


def log_has_failures_and_no_secrets(world: World) -> None:
    refused(CLIENTS["franz-go"], world)
    log = world.node.logged()
    assert any("audit" in line and "alice" in line for line in log.splitlines()), log[-500:]
    # Every JWT begins with "eyJ".
    assert not [secret for secret in (ADMIN_PASSWORD, PASSWORD, "wrong-secret", "eyJ") if secret in log]


TESTS = [
    (f"{name}-{protocol}-{mechanism or 'certificate'}".lower(), partial(round_trip, client, protocol, mechanism))
    for name, client in CLIENTS.items()
    for protocol, mechanism in LOGINS
    # kcat can only make unsigned tokens.
    if (name, mechanism) != ("kcat", "OAUTHBEARER")
]
TESTS += [(f"{name}-is-refused", partial(refused, client)) for name, client in CLIENTS.items()]
TESTS += [
    ("wrong-token-and-certificate", wrong_token_and_certificate),
    ("java-reauthenticates", reauthentication),
    ("log-has-failures-and-no-secrets", log_has_failures_and_no_secrets),
]
