"""The data directories that all trials start from, and one trial."""

import contextlib
import itertools
import os
import random
import signal
from typing import NamedTuple

from cluster.rig import Server
from harness import Failed

from damage.files import DAMAGES, FILES, inflict
from damage.loopback import Loopback
from damage.records import TOPICS, Records

STATES = ["running", "killed", "stopped"]


class Case(NamedTuple):
    file: str
    damage: str
    state: str

    @staticmethod
    def of(seed: int) -> Case:
        """Any `len(CASES)` consecutive seeds cover every case."""
        return CASES[seed % len(CASES)]


CASES = [Case(*each) for each in itertools.product(FILES, DAMAGES, STATES)]
random.Random(0).shuffle(CASES)


def populate(rig: Loopback) -> Records:
    """Leaves stopped nodes with SST files in every column family."""
    records, draw = Records(), random.Random(0)
    rig.start()
    rig.wait_healthy()
    internal = {"offsets.topic.num.partitions": "2", "transaction.state.log.num.partitions": "2"}
    rig.configure(internal | {"log.cleaner.backoff.ms": "500"})
    leaders = itertools.cycle(rig.nodes)
    for name, topic in TOPICS.items():
        rig.create_topic(name, [next(leaders) for _ in range(topic.partitions)], topic.configs)

    def not_compacted() -> str | None:
        records.write(rig, draw)
        return next((str(node) for node in rig.nodes if not node.metric("jangbu_compaction_passes_total")), None)

    for _ in range(2):
        rig.start()
        rig.wait_healthy()
        records.write(rig, draw)
        rig.wait_while(not_compacted, "every node has compacted")
        for node in rig.nodes:
            node.send(signal.SIGTERM)
        for node in rig.nodes:
            node.expect_clean_exit()
    return records


def halt(node: Server, state: str) -> None:
    if state == "running":
        # Keeps it from deleting the file that is being chosen.
        node.send(signal.SIGSTOP)
        os.waitpid(node.process.pid, os.WUNTRACED)
    elif state == "killed":
        node.kill()
    else:
        node.terminate()


def run_trial(rig: Loopback, records: Records, seed: int, undo: contextlib.ExitStack) -> None:
    case, draw = Case.of(seed), random.Random(seed)
    victim, other = draw.sample(rig.nodes, 2)
    rig.start()
    rig.wait_healthy()
    if draw.random() < 0.5:
        rig.wait_while(lambda: rig.not_leading(victim), f"{victim} leads")
    records.write(rig, draw)
    if case.file == "wal" and case.state == "stopped":
        # A graceful shutdown may leave the WAL empty, so it is damaged just before.
        halt(victim, "running")
        place = inflict(victim, case.file, case.damage, draw, undo)
        victim.send(signal.SIGCONT)
        halt(victim, case.state)
    else:
        halt(victim, case.state)
        place = inflict(victim, case.file, case.damage, draw, undo)
    rig.note(f"DAMAGE on {victim}: {case.damage} {place}")
    if case.state == "running":
        rig.may_exit.add(victim)
        victim.send(signal.SIGCONT)
        recover(rig, records, victim, case, draw)
        # Caches and open files hide some damage until the next start.
        rig.note(f"restart {victim}")
        rig.may_exit.clear()
        victim.send(draw.choice([signal.SIGKILL, signal.SIGTERM]))
        victim.process.wait(rig.patience)
    rig.start([victim])
    recover(rig, records, victim, case, draw)
    rig.note(f"kill {other}, so that every majority needs {victim}")
    other.kill()
    rig.create_topic("afterwards", [victim])
    records.write(rig, draw)
    records.consume(rig)
    # The records are repaired by now, but `verify` also reads the file that they have left.
    pending = "jangbu_repair_pending_buckets"
    rig.wait_while(lambda: f"{pending} is not 0" if victim.metric(pending) else None, "damaged buckets are deleted")
    victim.terminate()
    if problem := victim.verify() or next(iter(rig.panics()), None):
        raise Failed(problem)


def recover(rig: Loopback, records: Records, victim: Server, case: Case, draw: random.Random) -> None:
    """Clients work throughout. Either a read or the scrub is the first to reach the damage."""
    records.write(rig, draw)
    steps = [lambda: (records.consume(rig), records.read_from(rig, victim)), lambda: rig.scrub(victim)]
    for step in draw.sample(steps, 2):
        step()
    rig.wait_healthy(may_have_failing_disk=case.file == "disk")
