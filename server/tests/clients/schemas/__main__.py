"""Runs the tests whose name contains PATTERN on one three-node cluster with default settings.

Usage: python -m schemas JANGBU [PATTERN]
"""

import shutil
import sys
import tempfile
import time
import traceback
from pathlib import Path

from schemas import admin, enforcement, failover, serializers
from schemas.harness import Cluster, Test

# Failover comes last, so that its restarts also load what the other tests have registered.
TESTS = [*serializers.TESTS, *admin.TESTS, *enforcement.TESTS, *failover.TESTS]


def passes(name: str, test: Test, cluster: Cluster) -> bool:
    started = time.monotonic()
    try:
        test(cluster)
        cluster.assert_running()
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
    home = Path(tempfile.mkdtemp(prefix="jangbu-schemas-"))
    cluster = Cluster(binary, home)
    try:
        passed = passes("three-nodes-form-a-cluster", Cluster.start_all, cluster)
        passed = passed and all([passes(name, test, cluster) for name, test in selected])
    finally:
        cluster.close()
    if passed:
        shutil.rmtree(home)
    else:
        print(f"# data and logs of the nodes: {home}")
    return int(not passed)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:3]) if len(sys.argv) > 1 else __doc__)
