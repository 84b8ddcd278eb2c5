"""Builds and calls the compiled load generators. Each takes `VERB ADDRESS ARGUMENT...` and prints JSON."""

import json
import subprocess
import time
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from brokers.sides import Side
from host.tools import ROOT, shell

HERE = Path(__file__).resolve().parent
TIMEOUT_S = 900
LIBRDKAFKA_VERSION = "2.14.1"


@dataclass(frozen=True)
class Program:
    path: str
    options: tuple[str, ...] = ()  # appended to every command
    address: str = ""  # replaces the broker's default listener

    def start(self, verb: str, side: Side, *arguments: object) -> subprocess.Popen[str]:
        command = [self.path, verb, self.address or side.address, *map(str, arguments), *self.options]
        return subprocess.Popen(command, stdout=subprocess.PIPE, text=True)

    def __call__(self, verb: str, side: Side, *arguments: object) -> dict[str, float]:
        with self.start(verb, side, *arguments) as process:
            try:
                return result(process, side)
            finally:
                process.kill()


def result(process: subprocess.Popen[str], side: Side | None, timeout_s: float = TIMEOUT_S) -> dict[str, Any]:
    """The JSON that a client prints when it exits. Gives up early if the broker of `side` exits."""
    deadline = time.monotonic() + timeout_s
    while True:
        try:
            out, _ = process.communicate(timeout=1)
            break
        except subprocess.TimeoutExpired:
            if side and side.ended():
                raise RuntimeError("the broker exited") from None
            if time.monotonic() > deadline:
                raise RuntimeError(f"the client did not finish in {timeout_s:g} s") from None
    if process.returncode:
        assert isinstance(process.args, list)
        raise RuntimeError(f"{' '.join(process.args[1:])} exited with status {process.returncode}: {out}")
    return json.loads(out) or {}


@cache
def librdkafka_flags() -> tuple[str, ...]:
    """Selects a current librdkafka from conda-forge, or the system's. Debian's 2.0.2 has Nagle's algorithm on."""
    if prefix := shell('"$1" conda librdkafka "$2" || true', ROOT / "scripts/install-deps", LIBRDKAFKA_VERSION):
        return f"-I{prefix}/include", f"{prefix}/lib/librdkafka.so", f"-Wl,-rpath,{prefix}/lib"
    shell("[ -e /usr/include/librdkafka/rdkafka.h ] || packages librdkafka-dev")
    return ("-lrdkafka",)


@cache
def librdkafka(work: str) -> Program:
    shell("need gcc gcc libc6-dev")
    path, sources = f"{work}/load", sorted(HERE.glob("c/*.c"))
    subprocess.run(["gcc", "-std=c23", "-O2", "-o", path, *sources, *librdkafka_flags(), "-lpthread"], check=True)
    return Program(path)


def librdkafka_version(work: str) -> str:
    return subprocess.check_output([librdkafka(work).path, "version"], text=True).strip()


@cache
def capacity(work: str) -> Program:
    shell("need gcc gcc libc6-dev")
    path, sources = f"{work}/capacity", sorted(HERE.glob("capacity/*.c"))
    subprocess.run(["gcc", "-std=c23", "-O2", "-flto", "-msse4.2", "-o", path, *sources], check=True)
    return Program(path)


@cache
def go(name: str, work: str) -> Program:
    path = f"{work}/load-{name}"
    shell('need_go && "$GO" -C "$1" build -o "$2" . >&2', HERE / "go" / name, path)
    return Program(path)


@cache
def java() -> tuple[str, ...]:
    """The start of a command that has Kafka's clients and tools on its class path."""
    jars = shell('kafka_jars >&2 && echo "$KAFKA_JARS"')
    return "java", "-Xmx512m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", f"{jars}/*"
