"""Paths, progress output, and the installers, ports and certificates shared with the client test suites."""

import importlib
import subprocess
import sys
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[3]
CLIENTS = ROOT / "server/tests/clients"
sys.path.append(str(CLIENTS))


def progress(text: str) -> None:
    """Writes to stderr, because stdout holds only results."""
    print(text, file=sys.stderr, flush=True)


def shell(script: str, *arguments: object) -> str:
    """The output of a bash script that can call the functions of env.sh."""
    command = ["bash", "-c", f'source "$0"; {script}', *map(str, [CLIENTS / "env.sh", *arguments])]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def free_port() -> int:
    return int(importlib.import_module("ports").free_port())


def free_address() -> str:
    return f"127.0.0.1:{free_port()}"


def certificates(directory: Path) -> Any:
    """A new CA and a server certificate for loopback."""
    return importlib.import_module("security.pki").Pki(directory)
