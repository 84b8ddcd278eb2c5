"""Runs the tests whose name contains PATTERN.

Usage: python -m security JANGBU [PATTERN]
"""

import shutil
import sys
import tempfile
import time
import traceback
from contextlib import ExitStack
from pathlib import Path

from security import authorization, flood, mechanisms, rolling
from security.harness import Test, World

TESTS = [*mechanisms.TESTS, *authorization.TESTS, *flood.TESTS, *rolling.TESTS]


def passes(name: str, test: Test, world: World) -> bool:
    started = time.monotonic()
    try:
        test(world)
    except Exception as error:
        traceback.print_exc()
        print(f"FAIL {name}: {type(error).__name__}: {error}".replace("\n", " ")[:600], flush=True)
        return False
    print(f"ok {name}", flush=True)
    print(f"{name}: {time.monotonic() - started:.1f} s", file=sys.stderr)
    return True


def main(binary: str, pattern: str = "") -> int:
    selected = [(name, test) for name, test in TESTS if pattern in name]
    if not selected:
        sys.exit(f"error: no test name contains {pattern!r}")
    home = Path(tempfile.mkdtemp(prefix="jangbu-security-"))
    with ExitStack() as running:
        world = World(binary, home, running)
        passed = all([passes(name, test, world) for name, test in selected])
    if passed:
        shutil.rmtree(home)
    else:
        print(f"# data and logs of the nodes: {home}")
    return int(not passed)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:3]) if len(sys.argv) > 1 else __doc__)
