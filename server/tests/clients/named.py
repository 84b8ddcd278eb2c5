"""Selects and runs the named tests of a suite that starts its own brokers."""

import shutil
import sys
import time
import traceback
from collections.abc import Callable, Sequence
from pathlib import Path


def select[Test](tests: Sequence[tuple[str, Test]], pattern: str) -> list[tuple[str, Test]]:
    selected = [(name, test) for name, test in tests if pattern in name]
    if not selected:
        sys.exit(f"error: no test name contains {pattern!r}")
    return selected


def passes(name: str, *steps: Callable[[], object]) -> bool:
    started = time.monotonic()
    try:
        for step in steps:
            step()
    except Exception as error:
        traceback.print_exc()
        print(f"FAIL {name}: {type(error).__name__}: {error}".replace("\n", " ")[:600], flush=True)
        return False
    print(f"ok {name}", flush=True)
    print(f"{name}: {time.monotonic() - started:.1f} s", file=sys.stderr)
    return True


def exit_code(passed: bool, home: Path) -> int:
    """Keeps `home` after a failure."""
    if passed:
        shutil.rmtree(home)
    else:
        print(f"# data and logs of the nodes: {home}")
    return int(not passed)
