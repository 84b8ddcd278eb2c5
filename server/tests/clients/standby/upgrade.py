"""A link that the previous release stored keeps running through the steps of docs/guides/upgrade.md."""

import random

from harness import Failed, wait_until, wait_while

from . import early, incidents
from .records import ORDERS, PARTITIONS, TOPICS
from .site import LINK

# Groups of the source that were used in drills on the release. The writer has also committed in a writable topic.
READER, WRITER = DRILLED = ("reader", "writer")
OWN_TOPIC = "own"
COPIED_OFFSET, DRILLED_OFFSET = 1, 5
WAIVER = f"--waive shared-group:{WRITER}"


def install(deployment, site, program, *flags):
    """A rolling restart."""
    deployment.say(f"restart {site} with {' '.join([program, *flags])}")
    for node in site.cluster.nodes:
        site.interrupt("stop", [node])
        node.binary, node.flags = program, [*(flag for flag in node.flags if flag != "--hold-version"), *flags]
        site.recover()
    site.program = program


def check_following(deployment, revoked):
    """Changes each part on the active site, and waits for it on the standby. It does not rely on the status."""
    deployment.grant()
    deployment.revoke(revoked)
    for topic in TOPICS:
        deployment.evolve(topic)
    with deployment.idle():
        wait_while(deployment.difference, "convergence: the link follows")
        deployment.oracle.check_decoding(deployment.standby)
    deployment.say(f"{deployment.standby} follows")


def is_at(site, group, offset):
    return site.positions(group) == [offset] * len(PARTITIONS)


def drill(deployment):
    """The release lets the standby's clients commit for the source's groups."""
    site = deployment.standby
    site.run(f"topic create {OWN_TOPIC} --partitions {len(PARTITIONS)}")
    for group in DRILLED:
        deployment.active.commit(group, ORDERS, COPIED_OFFSET)
    wait_until(lambda: all(is_at(site, it, COPIED_OFFSET) for it in DRILLED), "convergence: the groups are copied")
    for group in DRILLED:
        site.commit(group, ORDERS, DRILLED_OFFSET)
    site.commit(WRITER, OWN_TOPIC, 0)
    # Its round stores the drills.
    deployment.observe("failover --dry-run")


def check_held(deployment):
    """Nothing is stored that the release could not read."""
    site = deployment.standby
    site.commit(READER, ORDERS, DRILLED_OFFSET)
    if not site.attempt(f"link create {LINK} --source {deployment.active.address} --replace {WAIVER}").returncode:
        raise Failed("ownership: a waiver is accepted before the upgrade is final")


def check_drills(deployment):
    site = deployment.standby

    def are_listed():
        status = deployment.observe()
        return len(status.find("rewound-group", READER)) == len(status.find("shared-group", WRITER)) == 1

    wait_until(lambda: site.mirrors(READER), f"ownership: {READER} is mirrored")
    wait_until(lambda: is_at(site, READER, COPIED_OFFSET), f"ownership: {READER} returns to the source's position")
    wait_until(are_listed, "ownership: each drilled group is listed once", pause=0.5)
    if not is_at(site, WRITER, DRILLED_OFFSET) or site.mirrors(WRITER):
        raise Failed(f"ownership: {WRITER} must stay as it was")
    early.change_group(site)
    deployment.define_link(None, f"--replace {WAIVER}")
    wait_until(lambda: any(it["waived"] for it in site.status().find("shared-group", WRITER)), "the waiver is stored")


def end_drills(deployment):
    """Only an hour or a restart ends the notice about the reader."""
    site = deployment.standby
    site.run(f"group delete {WRITER}")
    site.run(f"topic delete {OWN_TOPIC}")
    wait_until(lambda: is_at(site, WRITER, COPIED_OFFSET), f"convergence: {WRITER} is mirrored once its name is free")
    deployment.define_link(None)
    install(deployment, site, site.program)


def run(deployment, program, seed):
    """Both sites run the release at first."""
    released = deployment.standby.program
    # The release copies these grants. Each stage revokes one, so it must still be known as the link's.
    copied = [deployment.grant() for _ in range(4)]
    deployment.open()
    check_following(deployment, copied.pop())

    install(deployment, deployment.standby, program, "--hold-version")
    check_following(deployment, copied.pop())
    install(deployment, deployment.standby, released)
    check_following(deployment, copied.pop())

    drill(deployment)
    install(deployment, deployment.standby, program, "--hold-version")
    check_held(deployment)
    deployment.standby.must("cluster finalize")
    check_drills(deployment)
    end_drills(deployment)
    check_following(deployment, copied.pop())
    deployment.settle()

    # The release now mirrors this version.
    rng = random.Random(seed)
    incidents.failover(deployment, rng)
    deployment.lift_throttle()
    check_following(deployment, deployment.grant())

    install(deployment, deployment.standby, program)
    deployment.settle()
    deployment.swap_roles()
    incidents.failover(deployment, rng)
    deployment.settle()
