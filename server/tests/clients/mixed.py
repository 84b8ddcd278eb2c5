#!/usr/bin/env python3
"""Random, overlapping faults under load: nothing acknowledged is lost, duplicated or reordered, and replicas agree.

The faults are in cluster/mixed_faults.py, the clients in cluster/load.py and the checks in cluster/ledger.py. The seed
fixes the faults and their victims, but not the timing. The run stops at the first violation. Needs root.

Examples:
  cluster.sh target/release/jangbu mixed --minutes 60
  cluster.sh target/release/jangbu mixed --minutes 5 --seed 7 --faults kill,slow-all,power-all
"""

import argparse
import os
import random
import sys
import time

from cluster.history import History, conclude
from cluster.load import Load
from cluster.mixed_faults import NAMES, Round, plan
from cluster.rig import open_rig

AUDIT_EVERY_ROUNDS = 15


def run(options: argparse.Namespace) -> None:
    history, rng = History(), random.Random(options.seed)
    with open_rig(options.jangbu, "mixed") as rig:
        history.note(f"seed {options.seed}; the logs are in {rig.home}")
        try:
            rig.start()
            rig.settle()
            load = Load(rig)
            load.progress(consumers=True)
            start = time.monotonic()
            for count, names in enumerate(plan(options.faults, rng), 1):
                minutes = (time.monotonic() - start) / 60
                if count > 1 and minutes >= options.minutes:
                    break
                history.note(f"round {count}, minute {minutes:.1f} of {options.minutes:g}: {' + '.join(names)}")
                # Each round has its own generator, so that timing in one does not change the next.
                Round(rig, load, random.Random(rng.random()), history.note).run(names)
                if count % AUDIT_EVERY_ROUNDS == 0:
                    history.note(f"audit: {load.audit()}")
            history.note(f"final audit: {load.audit()}")
            load.stopping.set()
            rig.stop_and_verify()
            history.note(f"the test and its nodes used {sum(os.times()[:4]) / (time.monotonic() - start):.2f} cores")
        finally:
            (rig.home / "history.log").write_text("".join(f"{line}\n" for line in history.lines))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("jangbu")
    parser.add_argument("--minutes", type=float, default=60, help="default: %(default)s")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30), help="default: random")
    parser.add_argument("--faults", type=lambda text: text.split(","), default=NAMES, help=f"of {','.join(NAMES)}")
    options = parser.parse_args()
    if unknown := set(options.faults) - set(NAMES):
        parser.error(f"unknown faults: {', '.join(sorted(unknown))}; choose from {', '.join(NAMES)}")
    advice = f"(the fault history is above; repeat with --seed {options.seed} --faults {','.join(options.faults)})"
    return int(not conclude("mixed-faults-lose-duplicate-and-reorder-nothing", lambda: run(options), advice))


if __name__ == "__main__":
    sys.exit(main())
