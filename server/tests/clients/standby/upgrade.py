"""A link that the previous release stored keeps running through the steps of docs/guides/upgrade.md."""

import random

from harness import wait_while

from . import incidents
from .records import TOPICS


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

    install(deployment, deployment.standby, program, "--hold-version")
    deployment.standby.must("cluster finalize")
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
