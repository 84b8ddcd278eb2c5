"""Benchmark TLS and ACLs on one node, in under six minutes.

Measures produce and consume with TLS against plaintext and against Kafka with TLS and fsync, and with 10,000 ACLs
against no authorization.
"""

import argparse
import itertools
import os
import struct
import time
from collections.abc import Iterator, Mapping
from contextlib import nullcontext
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from brokers.jangbu import Jangbu
from brokers.kafka import FSYNC, Kafka
from brokers.launch import running
from brokers.sides import Side
from generators import kafka_load, programs
from generators.programs import Program
from host import disk
from host.memory import resident
from host.tools import certificates, free_address, progress
from method import warmup
from method.rounds import about_run, alternate
from reports.markdown import footer, markdown, ratio_cell
from reports.stats import Row, Sample, compare

RECORD_BYTES, BYTES_PER_S_MAX, ACLS = 1024, 1_000_000_000, 10_000
TOPIC_PREFIX = "bench-"
# Kafka's codes.
CREATE_ACLS, TOPIC, GROUP, LITERAL, PREFIXED, ALL, DENY, ALLOW = 30, 2, 3, 3, 4, 2, 2, 3


@dataclass(frozen=True)
class Settings:
    rounds: int = 10
    seconds: float = 2
    warm_up_s: float = 30


SMOKE = Settings(rounds=1, seconds=0.3, warm_up_s=0)


@dataclass(frozen=True)
class Target:
    """A broker, and how the client reaches it."""

    side: Side
    address: str = ""
    options: tuple[str, ...] = ()


class Load:
    def __init__(self, directory: str, settings: Settings) -> None:
        self.program, self.settings, self.numbers = programs.librdkafka(directory), settings, itertools.count()

    def call(self, verb: str, target: Target, *more: object) -> Sample:
        return Program(self.program.path, target.options, target.address)(verb, target.side, *more)

    def once(self, partitions: int, batch_bytes: int, target: Target) -> Sample:
        """Fills a new topic and reads it back."""
        topic, seconds = f"{TOPIC_PREFIX}{next(self.numbers)}", self.settings.seconds
        count_max = int(seconds * BYTES_PER_S_MAX / RECORD_BYTES)
        disk.await_space(target.side.directory, count_max * RECORD_BYTES)
        self.call("create", target, topic, partitions)
        shape = (topic, partitions, RECORD_BYTES, count_max, batch_bytes, f"seconds={seconds}", "idempotent=0")
        before = target.side.cpu()
        produced = self.call("produce", target, *shape)
        consumed = self.call("consume", target, topic, partitions, int(produced["records"]))
        cpu_per_gb = (target.side.cpu() - before) / (produced["records"] * RECORD_BYTES / 1e9)
        self.call("delete", target, topic)
        return {"produce": produced["mb_per_s"], "consume": consumed["mb_per_s"], "broker_cpu_s_per_gb": cpu_per_gb}

    def measure(self, targets: Mapping[str, Target], partitions: int, batch_bytes: int) -> dict[str, Any]:
        """The ratios are those of the first target to each other one."""
        loads = {name: partial(self.once, partitions, batch_bytes, target) for name, target in targets.items()}

        def rates(name: str) -> warmup.Pass:
            return warmup.Pass(list(loads[name]().values())[:2])

        for name in loads:
            outcome = warmup.until_steady({name: partial(rates, name)}, self.settings.warm_up_s)
            progress(f"warm-up of {name}: {outcome}")
        samples = alternate(self.settings.rounds, loads)
        return {key: compare(samples, next(iter(targets)), key) for key in ("produce", "consume")}


def create_acls(port: int) -> None:
    """Literal and prefixed ACLs, half of them for the benchmark's own principal, and two that allow its load."""

    def acl(kind: int, name: str, pattern: int, user: str, permission: int) -> bytes:
        texts = [kafka_load.text(text) for text in (name, f"User:{user}", "*")]
        return bytes([kind]) + texts[0] + bytes([pattern]) + texts[1] + texts[2] + bytes([ALL, permission])

    acls = [acl(TOPIC, TOPIC_PREFIX, PREFIXED, "ANONYMOUS", ALLOW), acl(GROUP, "*", LITERAL, "ANONYMOUS", ALLOW)]
    for n in range(ACLS - len(acls)):
        name, user = f"{TOPIC_PREFIX}{n}-other", "ANONYMOUS" if n % 2 else f"user-{n}"
        acls.append(acl(TOPIC, name, LITERAL if n % 3 else PREFIXED, user, ALLOW if n % 5 else DENY))
    response = kafka_load.call(port, CREATE_ACLS, 1, struct.pack(">i", len(acls)) + b"".join(acls))
    _throttle_ms, count, error = struct.unpack_from(">iih", response)
    if error or count != ACLS:
        raise RuntimeError(f"CreateAcls failed with error {error}")


def measure_tls(binary: str, work: str, load: Load) -> dict[str, Any]:
    pki, ours, theirs = certificates(Path(work, "pki")), free_address(), free_address()
    node = Jangbu("jangbu", os.path.join(work, "jangbu"), binary)
    node.flags = ["--listen", f"SSL://{ours}", *pki.jangbu_flags()]
    kafka = Kafka("kafka", os.path.join(work, "kafka"), FSYNC, *pki.kafka_settings(), tls_address=theirs)
    tls = ("client=security.protocol=SSL", f"client=ssl.ca.location={pki.path('ca.pem')}")
    with running(node), running(kafka):
        targets = {
            "jangbu, TLS": Target(node, ours, tls),
            "jangbu, plaintext": Target(node),
            "Kafka, TLS and fsync": Target(kafka, theirs, tls),
        }
        return load.measure(targets, partitions=100, batch_bytes=1_000_000)


def measure_acls(binary: str, work: str, load: Load) -> dict[str, Any]:
    guarded, plain = (Jangbu(name, os.path.join(work, name), binary) for name in ("acls", "no-acls"))
    guarded.flags = ["--authorize", "--super-users", "User:ANONYMOUS"]
    with running(guarded), running(plain):
        create_acls(guarded.port)
        guarded.flags = ["--authorize"]
        guarded.restart()
        targets = {f"jangbu, {ACLS:,} ACLs": Target(guarded), "jangbu, no authorization": Target(plain)}
        # Small batches, because ACLs are checked per request.
        return load.measure(targets, partitions=100, batch_bytes=16_384)


def measure(options: argparse.Namespace, work: str) -> Row:
    settings = SMOKE if options.smoke else Settings()
    began, load = time.monotonic(), Load(work, settings)
    with nullcontext() if options.smoke else resident():
        results = {"tls": measure_tls(options.jangbu, work, load), "acls": measure_acls(options.jangbu, work, load)}
    return about_run(settings, began) | results


def report(results: Row) -> Iterator[str]:
    rows = [
        [load, name, f"{row[load]:,.0f}", f"{row['broker_cpu_s_per_gb']:.2f}", ratio_cell(row)]
        for part in ("tls", "acls")
        for load, by_name in results[part].items()
        for name, row in by_name.items()
    ]
    yield markdown(["Load", "Broker"], ["MB/s", "Broker CPU s/GB, both loads", "First row / this row"], rows)
    yield footer(results)
