"""Runs the tests whose name contains PATTERN on one node. tables.sh installs what they need."""

import argparse
import random
import sys
import tempfile
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from named import exit_code, passes, select

from tables import formats, lifecycle, spark
from tables.site import Site


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("jangbu")
    parser.add_argument("pattern", nargs="?", default="")
    parser.add_argument("--spark", type=Path, help="the directory with Spark and the REST catalog")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32), help="fixes the data, not the timing")
    options = parser.parse_intermixed_args()
    print(f"# --seed {options.seed}")
    tests = [*formats.TESTS, *lifecycle.TESTS, *(spark.TESTS if options.spark else [])]
    selected = select([(test.__name__.replace("_", "-"), test) for test in tests], options.pattern)
    home = Path(tempfile.mkdtemp(prefix="jangbu-tables-"))
    with ExitStack() as stack:
        site = Site(options.jangbu, home, stack)
        if options.spark:
            spark.attach(site, options.spark)
        results = []
        for name, test in selected:
            random.seed(options.seed)
            results.append(passes(name, partial(test, site), site.node.check_running))
    return exit_code(all(results), home)


if __name__ == "__main__":
    sys.exit(main())
