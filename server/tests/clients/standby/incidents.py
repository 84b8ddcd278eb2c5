"""The incidents of a seeded run. Each ends with both sites up and the link defined, but not necessarily caught up.

A seed fixes the choices, not the timing. Each step has its own generator, so that timing cannot shift later choices.
"""

import random
import shutil

from . import early
from .records import ORDERS, TOPICS
from .site import LINK

# The job writes about 40 KiB/s.
RATES = ("4KiB", "8KiB", "16KiB")


def revoke_any(deployment, rng):
    draw, users = rng.random(), sorted(deployment.oracle.granted)
    if users:
        deployment.revoke(users[int(draw * len(users))])


def change(deployment, rng):
    """Everyday changes of rights and schemas on the active site."""
    if rng.random() < 0.6:
        deployment.grant()
    if rng.random() < 0.5:
        revoke_any(deployment, rng)
    if rng.random() < 0.15:
        deployment.recreate_subject()
    if rng.random() < 0.7:
        deployment.evolve(rng.choice(TOPICS))


def throttle(deployment, rng):
    deployment.define_link(rng.choice(RATES))
    deployment.watch(rng.uniform(3, 7))


def outage(deployment, rng):
    site, how = rng.choice([deployment.active, deployment.standby]), rng.choice(["kill", "freeze", "stop"])
    nodes = rng.choice([site.cluster.nodes, [rng.choice(site.cluster.nodes)]])
    deployment.say(f"{how} {site}, nodes {[node.number for node in nodes]}")
    site.interrupt(how, nodes)
    if deployment.active.is_up:
        change(deployment, rng)
    deployment.watch(rng.uniform(1, 8))
    if site is deployment.active and rng.random() < 0.4:
        deployment.say(f"restart {deployment.standby} meanwhile")
        deployment.standby.interrupt("kill")
        deployment.standby.recover()
        deployment.watch(2)
    site.recover()
    deployment.say(f"{site} is back")


def too_early(deployment, rng):
    """Clients use the standby. One of the job's group stays connected to it until the next switch."""
    site, protocol, count = deployment.standby, rng.choice(early.PROTOCOLS), rng.randint(1, 10)
    deployment.say(f"a {protocol} member of the job's group starts on {site}")
    deployment.warm.start(site, protocol)
    early.change_group(site)
    early.change_rights_and_schemas(site, deployment.oracle.granted)
    trial = f"trial-{next(deployment.serials)}"
    deployment.trials[trial] = early.run_trial(site, trial, count)
    deployment.oracle.counts["early uses"] += 1
    deployment.say(f"{site} has refused the changes, and {trial} is at {deployment.trials[trial]}")


def restore(deployment, rng):
    """The standby is lost, and a new cluster is restored from its backup."""
    lost = deployment.standby
    lost.must("backup now")
    change(deployment, rng)
    deployment.watch(rng.uniform(0, 4))
    deployment.say(f"restore {lost} from its backup")
    lost.interrupt("kill")
    for node in lost.cluster.nodes:
        shutil.rmtree(node.data)
    deployment.standby = deployment.new_site(lost.program, len(lost.cluster.nodes), lost.name, lost.store)
    deployment.oracle.covered.clear()
    deployment.warm.follow(deployment.standby)
    deployment.observe()
    deployment.standby.must(f"link resume {LINK}")
    deployment.wait_for_mirrors()


def lose_source(deployment, rng):
    """Takes the source away, often just after a change. With "mistake", it is in fact still running."""
    if rng.random() < 0.4:
        throttle(deployment, rng)
    if rng.random() < 0.4:
        revoke_any(deployment, rng)
    if rng.random() < 0.5:
        deployment.evolve(rng.choice(TOPICS))
        deployment.application.wait_for_orders(8)
    how = rng.choice(["kill", "kill", "freeze", "mistake"])
    deployment.say(f"lose {deployment.active}: {how}")
    if how != "mistake":
        deployment.active.interrupt(how)
    deployment.watch(rng.uniform(0, 2))


def failover(deployment, rng):
    """The application moves to the standby. The former source returns, and becomes the standby."""
    lose_source(deployment, rng)
    former_schema = deployment.application.schemas[ORDERS]
    unrevoked = deployment.fail_over()
    change(deployment, rng)
    deployment.standby.recover()
    stray = deployment.write_to_former_source(former_schema) if rng.random() < 0.4 else set()
    sets_aside = rng.random() < 0.75
    deployment.reverse(deployment.active, "--set-aside" if sets_aside else "--discard-diverged")
    deployment.wait_for_mirrors()
    deployment.delete_tails(stray if sets_aside else set())
    deployment.repeat_revocations(unrevoked & deployment.oracle.granted.keys())


def reversal(deployment, _rng):
    deployment.swap_roles()


def rest(deployment, _rng):
    deployment.settle()


# Steps are dealt from shuffled copies of this list, so that a run of its length has every incident.
DECK = (throttle, outage, outage, too_early, restore, failover, failover, reversal, rest, rest)
NAMES = sorted({incident.__name__ for incident in DECK})


def deal(seed, names):
    rng, deck = random.Random(seed), [incident for incident in DECK if incident.__name__ in names]
    while True:
        yield from rng.sample(deck, len(deck))


def run(deployment, seed, names, steps):
    """`steps` yields the number of each step for as long as the run should last."""
    deployment.open(random.Random(f"{seed}/link").choice([None, None, RATES[0]]))
    for step, incident in zip(steps, deal(seed, names), strict=False):
        rng = random.Random(f"{seed}/{step}")
        deployment.say(f"step {step}: {incident.__name__}")
        change(deployment, rng)
        incident(deployment, rng)
        deployment.watch(rng.choice([0, 0.5, 3]))
        deployment.oracle.check_revocations(deployment.standby)
        deployment.check_trials()
    deployment.say("the last step")
    rng = random.Random(f"{seed}/last")
    if not deployment.oracle.counts["switches"]:
        failover(deployment, rng)
    revoke_any(deployment, rng)
    deployment.evolve(ORDERS)
    deployment.settle()
