"""The incidents of a seeded run. Each ends with both sites up and the link defined, but not necessarily caught up.

A seed fixes the choices, not the timing. Each step has its own generator, so that timing cannot shift later choices.
"""

import random
import shutil

from confluent_kafka import Consumer
from harness import attempts

from .records import GROUP, ORDERS, TOPICS, decode
from .site import LINK, answer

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


def drill(deployment, rng):
    """A consumer of the job's group reads a few orders on the standby, commits and leaves."""
    settings = {"group.id": GROUP, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    count, orders = rng.randint(1, 10), set()
    with Consumer(deployment.standby.config | settings) as consumer:
        consumer.subscribe([ORDERS])
        for _ in attempts("convergence: the drill receives orders", 120):
            if (message := consumer.poll(0.5)) and not message.error():
                orders.add(decode(message.value())[0])
            if len(orders) == count:
                break
        answer(lambda: consumer.commit(asynchronous=False), "the drill commits")
    deployment.say(f"a drill on {deployment.standby} has consumed {sorted(orders)}")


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
DECK = (throttle, outage, outage, drill, restore, failover, failover, reversal, rest, rest)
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
    deployment.say("the last step")
    rng = random.Random(f"{seed}/last")
    if not deployment.oracle.counts["switches"]:
        failover(deployment, rng)
    revoke_any(deployment, rng)
    deployment.evolve(ORDERS)
    deployment.settle()
