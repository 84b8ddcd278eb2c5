"""Runs the tests whose name contains PATTERN on one three-node cluster with default settings.

Usage: python -m schemas JANGBU [PATTERN]
"""

import sys
import tempfile
from functools import partial
from pathlib import Path

from named import exit_code, passes, select

from schemas import admin, enforcement, failover, serializers
from schemas.harness import Cluster

# Failover comes last, so that its restarts also load what the other tests have registered.
TESTS = [*serializers.TESTS, *admin.TESTS, *enforcement.TESTS, *failover.TESTS]


def main(binary: str, pattern: str = "") -> int:
    selected = select(TESTS, pattern)
    home = Path(tempfile.mkdtemp(prefix="jangbu-schemas-"))
    cluster = Cluster(binary, home)
    try:
        passed = passes("three-nodes-form-a-cluster", cluster.start_all)
        passed = passed and all(
            [passes(name, partial(test, cluster), cluster.assert_running) for name, test in selected]
        )
    finally:
        cluster.close()
    return exit_code(passed, home)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:3]) if len(sys.argv) > 1 else __doc__)
