"""A link that release 0.4.0 stored keeps running through the steps of docs/guides/upgrade.md."""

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


def fail_over_to_upgraded(deployment):
    """The application stops first, because the release cannot set a diverged topic aside."""
    deployment.application.stop()
    wait_while(deployment.difference, "convergence: the link follows")
    deployment.active.interrupt("kill")
    deployment.fail_over()
    deployment.standby.recover()
    deployment.reverse(deployment.active)
    deployment.wait_for_mirrors()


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

    fail_over_to_upgraded(deployment)
    # The release removes only the grants that its link has added.
    added = deployment.grant()
    check_following(deployment, deployment.grant())
    check_following(deployment, added)

    install(deployment, deployment.standby, program)
    deployment.settle()
    deployment.swap_roles()
    incidents.failover(deployment, random.Random(seed))
    deployment.settle()
