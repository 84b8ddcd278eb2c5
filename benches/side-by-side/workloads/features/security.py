#!/usr/bin/env python3
"""Benchmark TLS and ACLs on one node, in under six minutes.

Measures produce and consume with TLS against plaintext and against Kafka with TLS and fsync, and with 10,000 ACLs
against no authorization. Progress goes to stderr. See README.md.
"""

import itertools
import json
import os
import socket
import struct
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import Any

import disk
import warmup
from command_line import arguments, or_exit, progress
from harness import build_load
from sides import Jangbu, Kafka, Side
from transaction_bench import FSYNC, Sample, alternate, compare, ratio

# isort: split
# sides has added the client suites to the module path.
from ports import free_port  # type: ignore[import-not-found]
from security.pki import Pki  # type: ignore[import-not-found]

RECORD_BYTES, BYTES_PER_S_MAX, ACLS = 1024, 1_000_000_000, 10_000
TOPIC_PREFIX = "bench-"
# Kafka's codes.
CREATE_ACLS, TOPIC, GROUP, LITERAL, PREFIXED, ALL, DENY, ALLOW = 30, 2, 3, 3, 4, 2, 2, 3


@dataclass(frozen=True)
class Settings:
    rounds: int = 10
    seconds: float = 2
    warm_up_s: float = 30


@dataclass(frozen=True)
class Target:
    """A broker, and how the client reaches it."""

    side: Side
    address: str
    options: Sequence[str] = ()


class Load:
    def __init__(self, directory: str, settings: Settings) -> None:
        self.program, self.settings, self.numbers = os.path.join(directory, "load"), settings, itertools.count()
        build_load(self.program)

    def call(self, verb: str, target: Target, *more: object) -> Sample:
        command = [self.program, verb, target.address, *map(str, more), *target.options]
        done = subprocess.run(command, capture_output=True, text=True, timeout=300)
        if done.returncode:
            raise RuntimeError(f"`{verb}` failed on {target.side.name}: {done.stderr.strip()[-500:]}")
        return dict(json.loads(done.stdout))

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

        def rates(name: str) -> warmup.Rates:
            return list(loads[name]().values())[:2]

        for name in loads:
            outcome = warmup.until_steady({name: partial(rates, name)}, self.settings.warm_up_s)
            progress(f"warm-up of {name}: {outcome}")
        samples = alternate(self.settings.rounds, loads)
        return {key: compare(samples, next(iter(targets)), key) for key in ("produce", "consume")}


def create_acls(port: int) -> None:
    """Literal and prefixed ACLs, half of them for the benchmark's own principal, and two that allow its load."""

    def acl(kind: int, name: str, pattern: int, user: str, permission: int) -> bytes:
        texts = [struct.pack(">h", len(text)) + text.encode() for text in (name, f"User:{user}", "*")]
        return bytes([kind]) + texts[0] + bytes([pattern]) + texts[1] + texts[2] + bytes([ALL, permission])

    acls = [acl(TOPIC, TOPIC_PREFIX, PREFIXED, "ANONYMOUS", ALLOW), acl(GROUP, "*", LITERAL, "ANONYMOUS", ALLOW)]
    for n in range(ACLS - len(acls)):
        name, user = f"{TOPIC_PREFIX}{n}-other", "ANONYMOUS" if n % 2 else f"user-{n}"
        acls.append(acl(TOPIC, name, LITERAL if n % 3 else PREFIXED, user, ALLOW if n % 5 else DENY))
    request = struct.pack(">hhihi", CREATE_ACLS, 1, 0, -1, len(acls)) + b"".join(acls)
    with socket.create_connection(("127.0.0.1", port), 60) as connection, connection.makefile("rb") as response:
        connection.sendall(struct.pack(">i", len(request)) + request)
        size, _correlation_id, _throttle_ms, count, error = struct.unpack(">iiiih", response.read(18))
        response.read(size - 14)
    if error or count != ACLS:
        raise RuntimeError(f"CreateAcls failed with error {error}")


def measure_tls(binary: str, work: str, load: Load, running: ExitStack) -> dict[str, Any]:
    pki, ours, theirs = Pki(Path(work, "pki")), f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
    node = Jangbu("jangbu", os.path.join(work, "jangbu"), binary)
    node.extra = ["--listen", f"SSL://{ours}", *pki.jangbu_flags()]
    kafka = Kafka("kafka", os.path.join(work, "kafka"), FSYNC, *pki.kafka_settings(), tls_address=theirs)
    sides: list[Jangbu | Kafka] = [node, kafka]
    for side in sides:
        running.callback(side.end)
        side.start()
    tls = ("client=security.protocol=SSL", f"client=ssl.ca.location={pki.path('ca.pem')}")
    targets = {
        "jangbu, TLS": Target(node, ours, tls),
        "jangbu, plaintext": Target(node, str(node.address)),
        "Kafka, TLS and fsync": Target(kafka, theirs, tls),
    }
    return load.measure(targets, partitions=100, batch_bytes=1_000_000)


def measure_acls(binary: str, work: str, load: Load, running: ExitStack) -> dict[str, Any]:
    guarded, plain = (Jangbu(name, os.path.join(work, name), binary) for name in ("acls", "no-acls"))
    running.callback(guarded.end)
    running.callback(plain.end)
    guarded.extra = ["--authorize", "--super-users", "User:ANONYMOUS"]
    guarded.start()
    create_acls(guarded.port)
    guarded.stop()
    guarded.extra = ["--authorize"]
    targets = {}
    for name, side in ((f"jangbu, {ACLS:,} ACLs", guarded), ("jangbu, no authorization", plain)):
        side.start()
        targets[name] = Target(side, str(side.address))
    # Small batches, because ACLs are checked per request.
    return load.measure(targets, partitions=100, batch_bytes=16_384)


def measure(binary: str, data: str | None, settings: Settings) -> dict[str, Any]:
    start = time.monotonic()
    results: dict[str, Any] = {"settings": asdict(settings), "cores": os.cpu_count()}
    with tempfile.TemporaryDirectory(dir=data, prefix="security-") as work:
        load = Load(work, settings)
        for name, part in (("tls", measure_tls), ("acls", measure_acls)):
            with ExitStack() as running:
                results[name] = part(binary, work, load, running)
    return {**results, "run_s": time.monotonic() - start}


def report(results: Mapping[str, Any]) -> Iterator[str]:
    yield "| Load | Broker | MB/s | Broker CPU s/GB, both loads | First row / this row |"
    yield "|---|---|--:|--:|--:|"
    for part in ("tls", "acls"):
        for load, rows in results[part].items():
            for name, row in rows.items():
                figures = f"{row[load]:,.0f} | {row['broker_cpu_s_per_gb']:.2f}"
                yield f"| {load} | {name} | {figures} | {ratio(row)} |"
    yield f"\nMedians of {results['settings']['rounds']} rounds on {results['cores']} cores, in {results['run_s']:.0f} s"


def main() -> None:
    options = arguments(__doc__)
    settings = Settings(rounds=1, seconds=0.3, warm_up_s=0) if options.smoke else Settings()
    results = or_exit(lambda: measure(options.jangbu, options.data, settings))
    print(json.dumps(results) if options.json else "\n".join(report(results)))
    if options.smoke:
        print("ok the security benchmark runs")


if __name__ == "__main__":
    main()
