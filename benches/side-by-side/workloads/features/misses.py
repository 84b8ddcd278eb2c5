"""Count the last-level cache misses and the allocations of a keyed batch, on a leader and on a follower, with callgrind.

The cache is simulated. The counts include all threads but not the kernel, and hardly depend on the machine or its load.
"""

import argparse
import os
import re
import signal
from collections.abc import Iterator, Mapping
from pathlib import Path

from brokers.cluster import ClusterSide
from brokers.counted import Counted
from brokers.jangbu import UNCOMPRESSED, Jangbu
from brokers.launch import running
from generators import kafka_load, programs
from generators.payloads import events
from generators.shapes import KEYED
from host.tools import ROOT, progress, shell
from reports import profile
from reports.markdown import markdown
from reports.stats import Row

TOPIC = "keyed"
PUBLISHED = ROOT / "benches/RESULTS.md"
GROWTH_MAX = 1.1


def per_batch(options: argparse.Namespace, work: str, role: str, leader: Jangbu, counted: Counted) -> Row:
    """{part: {count: value}} of `counted`, while `leader` gets the load."""
    payload = f"{work}/events.jsonl"
    events.write(payload)
    limits = ["seconds=inf", f"bytes={options.megabytes * 10**6}", "pause=1"]
    with programs.capacity(work).start("produce", leader, TOPIC, *KEYED.options(payload), *limits) as client:
        try:
            change = os.waitid(os.P_PID, client.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            if not change or change.si_code != os.CLD_STOPPED:
                raise RuntimeError("the client exited during its warm-up")
            counted.start_counting()
            client.send_signal(signal.SIGCONT)
            batches = programs.result(client, counted)["batches"]
        finally:
            client.kill()
    text = counted.profile()
    if options.profiles:
        Path(options.profiles, f"{role}.profile").write_text(text)
    return {
        part: {name: count / batches for name, count in counts.items()}
        for part, counts in profile.by_part(text).items()
    }


def leader(options: argparse.Namespace, work: str) -> Row:
    with running(Counted("jangbu", f"{work}/leader", options.jangbu)) as node:
        kafka_load.create_topics(node.port, [TOPIC], KEYED.partitions, 1, UNCOMPRESSED)
        return per_batch(options, work, "leader", node, node)


def follower(options: argparse.Namespace, work: str) -> Row:
    """With two replicas, every commit waits for the follower, so it cannot fall behind and catch up in bulk."""

    def new_node(name: str, directory: str) -> Jangbu:
        return (Counted if name.endswith("3") else Jangbu)(name, directory, options.jangbu)

    with running(ClusterSide(new_node, "jangbu", f"{work}/follower")) as nodes:
        first, counted = nodes.node(1), nodes.node(3)
        assert isinstance(counted, Counted)
        kafka_load.create_placed_topic(first.port, TOPIC, KEYED.partitions, [1, 3], UNCOMPRESSED)
        return per_batch(options, work, "follower", first, counted)


ROLES = {"leader": leader, "follower": follower}


def regressions(roles: Mapping[str, Row], page: str) -> Iterator[str]:
    """The totals that have grown too much beyond those in `page`."""
    for role, parts in roles.items():
        for name, count in parts[profile.ALL].items():
            title = row_title(role, name)
            if not (cell := re.search(rf"^\| {title} \| ([\d,.]+) \|", page, re.M)):
                progress(f"{title}: not checked, because no count is published")
            elif count > GROWTH_MAX * float(cell[1].replace(",", "")):
                yield f"{title}: {count:,.1f}, up from {cell[1]}"


def measure(options: argparse.Namespace, work: str) -> Row:
    shell("need valgrind valgrind")
    roles = {}
    for role in options.parts:
        progress(f"counting on the {role}")
        roles[role] = ROLES[role](options, work)
    return {"roles": roles, "problems": "; ".join(regressions(roles, PUBLISHED.read_text()) if options.check else [])}


def row_title(role: str, count: str) -> str:
    return f"{role.capitalize()}, {count}"


def report(results: Row) -> Iterator[str]:
    rows = [
        [row_title(role, name), *(f"{counts[name]:,.1f}" for counts in parts.values())]
        for role, parts in results["roles"].items()
        for name in profile.COUNTS
    ]
    yield markdown(["Per batch"], [profile.ALL, *profile.PARTS], rows)
