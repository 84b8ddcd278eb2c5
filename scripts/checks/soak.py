"""The third tier: seeded faults for MINUTES, and the upgrade from the previous release, one part after the other.

Every part but the upgrades stops when its share of the minutes is over. A test of a fixed size belongs in full.py.
Processes run the release binary, unless a part needs test hooks or debug assertions.
"""

import os
from dataclasses import replace

from checks import plan, rust
from checks.plan import CLIENTS
from checks.runner import Step

RELEASE = str(rust.TARGET / "release/jangbu")
BUILD_RELEASE = plan.cargo("build the release binary", "scripts/build", "release")
BUILD_RELEASED = plan.cargo("build the previous release", "scripts/build-released")
CLUSTER = f'{CLIENTS}/cluster.sh "$JANGBU"'
POWER_CUTS = f'{CLIENTS}/powercut.sh "$JANGBU"'
STANDBY = f'{CLIENTS}/standby.sh "$JANGBU"'
# What a part may take beyond its share, to install its clients and finish a round.
OVERRUN_MINUTES = 30


def part(name: str, shell: str, build: Step = BUILD_RELEASE, minutes: float = 180) -> Step:
    """A shell command, with the release binary in $JANGBU. `minutes` is its timeout."""
    command = ["bash", "-eo", "pipefail", "-c", shell]
    env = {"JANGBU": RELEASE}
    return Step(name, command, timeout_seconds=60 * minutes, needs=[build.name], resource="cargo", env=env)


def timed(name: str, percent: int, shell: str, build: Step = BUILD_RELEASE) -> Step:
    minutes = float(os.environ.get("MINUTES") or 60) * percent / 100
    return part(name, f"{shell} --minutes {minutes:g}", build, minutes + OVERRUN_MINUTES)


def upgrade(name: str, shell: str) -> Step:
    step = part(name, f'{shell} --released "$(scripts/build-released)"', minutes=OVERRUN_MINUTES)
    return replace(step, needs=[*step.needs, BUILD_RELEASED.name])


def soak() -> list[Step]:
    """The shares add up to 75%. The upgrades and each part's last round take the rest of an hour."""
    return [
        BUILD_RELEASE,
        BUILD_RELEASED,
        plan.BUILD_SIMULATION,
        upgrade("rolling upgrade from the previous release", f"{CLUSTER} upgrade"),
        upgrade("rollback of one node to the previous release", f"{CLUSTER} rollback"),
        upgrade("upgrade of a link from the previous release", STANDBY),
        timed("mixed faults", 30, f"{CLUSTER} mixed"),
        timed("cluster faults", 4, CLUSTER),
        timed("bank transfers", 6, f"{CLUSTER} bank"),
        timed("an application and its standby", 5, STANDBY),
        timed("an application and its standby, three nodes each", 4, f"{STANDBY} --nodes 3"),
        timed("disk space properties", 4, f"{CLUSTER} space"),
        timed("power cuts under load", 4, POWER_CUTS),
        timed("power cuts during compaction", 3, f"{POWER_CUTS} --compacted"),
        timed("power cuts during reclamation", 3, f"{POWER_CUTS} --reclaim"),
        timed("kill -9 under load", 2, f'{CLIENTS}/crash.sh "$JANGBU"'),
        # In the shared build, which has debug assertions.
        timed("cluster simulation, fresh seeds", 10, f'"{rust.SIMULATION}"', plan.BUILD_SIMULATION),
    ]
