#!/usr/bin/env python3
"""Bank transfers in transactions of Java, librdkafka and franz-go, on three nodes under faults.

No reader may see an aborted, torn or duplicated transfer or miss a committed one, and no last stable offset may get
stuck. The workload is in bank/teller.py, the faults in bank/faults.py and the checks in bank/checker.py. The seed fixes
the faults, but not the timing. Needs root.

Examples:
  cluster.sh target/release/jangbu bank
  cluster.sh target/release/jangbu bank --minutes 5 --seed 7 --faults kill,rebuild
"""

import argparse
import os
import random
import sys
import time
from collections.abc import Iterator

from bank import checker, faults
from bank.load import Bank, require_none
from cluster.history import History, conclude
from cluster.rig import Rig, open_rig
from harness import Failed

# The bugs of server/replication/src/mutation.rs. Only a build with the `failpoints` feature has them.
MUTATIONS = ["skip-marker", "no-aborted-after-snapshot", "no-fencing"]


def rounds(options: argparse.Namespace, rng: random.Random) -> Iterator[tuple[list[str], str]]:
    if not options.minutes:
        yield from faults.SHORT
        return
    end = time.monotonic() + 60 * options.minutes
    for each in faults.plan(options.faults, rng):
        yield each
        if time.monotonic() > end:
            return


def work(rig: Rig, options: argparse.Namespace, history: History) -> None:
    rng = random.Random(options.seed)
    rig.start()
    rig.settle()
    bank = Bank(rig, rng)
    try:
        for count, (names, target) in enumerate(rounds(options, rng), 1):
            history.note(f"round {count}: {' + '.join(names)}")
            faults.Round(rig, bank, random.Random(rng.random()), history.note, target).run(names)
            require_none(bank.check_so_far())
        with bank.paused():
            history.note(f"final audit: {bank.audit()}")
            bank.stop()
    finally:
        bank.stop()
        for teller in bank.tellers:
            history.note(f"most frequent errors of {teller.name}: {dict(teller.errors.most_common(4))}")
        (rig.home / "attempts.log").write_text("".join(f"{each!r}\n" for each in list(bank.attempts.values())))
    rig.stop_and_verify()


def run(options: argparse.Namespace) -> None:
    history = History()
    with open_rig(options.jangbu, "bank") as rig:
        history.note(f"seed {options.seed}; the logs are in {rig.home}")
        (rig.home / "node.toml").write_text("retention_check_ms = 1000\n")
        os.environ["JANGBU_CONFIG"] = str(rig.home / "node.toml")
        if not options.mutation:
            work(rig, options, history)
            return
        os.environ["JANGBU_TEST_MUTATION"] = options.mutation
        try:
            work(rig, options, history)
        except Failed as error:
            if not str(error).startswith(checker.ANOMALIES):
                raise
            if not any("test mutation is active" in node.logged() for node in rig.nodes):
                raise Failed(f"without the mutation: {error}") from None
            history.note(f"found: {error}")
        else:
            raise Failed("the checker found no anomaly; was the binary built with the `failpoints` feature?")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("jangbu")
    parser.add_argument("--minutes", type=float, help="random faults for this long, instead of six fixed rounds")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30), help="default: random")
    parser.add_argument(
        "--faults", type=lambda text: text.split(","), help=f"with --minutes: of {','.join(faults.NAMES)}"
    )
    parser.add_argument("--mutation", choices=MUTATIONS, help="switch a bug on, and pass only if the checker finds it")
    options = parser.parse_args()
    if options.faults and not options.minutes:
        parser.error("--faults needs --minutes")
    options.faults = options.faults or faults.NAMES
    if unknown := set(options.faults) - set(faults.NAMES):
        parser.error(f"unknown faults: {', '.join(sorted(unknown))}; choose from {', '.join(faults.NAMES)}")
    name = (
        f"bank-checker-finds-{options.mutation}" if options.mutation else "bank-transfers-are-atomic-and-exactly-once"
    )
    return int(not conclude(name, lambda: run(options), f"(repeat with --seed {options.seed})"))


if __name__ == "__main__":
    sys.exit(main())
