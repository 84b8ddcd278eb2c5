"""The checks after each step: retained records read back, disk use is within the bound, and deleted records are erased."""

import collections
import time
from collections.abc import Sequence
from functools import partial

from harness import Failed

from space.client import Client
from space.machine import MIB, Machine
from space.model import Log, Topic

FACTOR = 1.25
# A node cannot pass by stating a larger allowance than this share of its disk.
ALLOWANCE_SHARE_MAX = 0.25


def read_back(client: Client, awaits_cleaner: bool) -> None:
    """Reads every partition until retention and compaction have removed what they must."""

    def unfinished(log: Log) -> str | None:
        client.read(log)
        if log.awaits_retention():
            return "it exceeds its retention"
        return "it has superseded records or expired tombstones" if awaits_cleaner and log.awaits_compaction() else None

    for log in client.logs():
        client.wait_while(partial(unfinished, log), f"bound: {log} loses its obsolete records")


def allowance(node: Machine) -> float:
    stated, cap = node.metric("jangbu_disk_allowance_bytes"), ALLOWANCE_SHARE_MAX * node.size
    return cap if stated is None else min(stated, cap)


def usage(node: Machine, retained: int) -> str:
    stated = node.metric("jangbu_disk_retained_bytes")
    metric = "" if stated is None else f" (its metric says {stated / MIB:.1f})"
    return (
        f"{node} uses {node.used_bytes() / MIB:.1f} MiB for {retained / MIB:.1f} MiB retained{metric}, "
        f"with an allowance of {allowance(node) / MIB:.1f} MiB"
    )


def over_bound(node: Machine, retained: int) -> str | None:
    if node.used_bytes() <= FACTOR * retained + allowance(node):
        return None
    return f"{usage(node, retained)}: {node.breakdown()}"


def check_bound(client: Client, node: Machine) -> None:
    client.wait_while(partial(over_bound, node, client.stored_bytes()), "bound: disk use follows the retained records")


def check_findable(client: Client, node: Machine, topics: Sequence[Topic]) -> None:
    """Without this, finding nothing would prove nothing. A few needles are split by WAL blocks or LZ4 matches."""

    def hidden() -> str | None:
        found = node.needles().keys()
        for topic in topics:
            records = [record for log in topic.logs for record in log.by_offset(log.held).values()]
            for needles in ({each.key_needle for each in records}, {each.needle for each in records}):
                if len(needles & found) <= 0.75 * len(needles):
                    return f"{node} has {len(needles & found)} of {len(needles)} needles of {topic.name}"
        return None

    client.wait_while(hidden, "keys and values are found in files before their deletion")


def check_erased(client: Client, node: Machine, deadline_seconds: float) -> None:
    """No file has a needle that the last read did not return."""
    deleted = client.origins.keys() - {each for log in client.logs() for each in log.needles()}
    deleted_by = time.time()

    def remains() -> str | None:
        claimed = node.metric("jangbu_disk_erased_before_timestamp_seconds") or 0
        found = node.needles()
        if not (left := deleted & found.keys()):
            return None
        places = collections.Counter(f"{client.origins[each][0]} in {found[each]}" for each in left)
        problem = f"{node} has {len(left)} deleted keys and values, such as {min(left).hex()}: {places.most_common(6)}"
        # A follower deletes and compacts later than the leader that was read.
        if len(client.brokers) == 1 and claimed > deleted_by + 1:
            raise Failed(f"erasure: {problem}; deleted by {deleted_by:.1f}, reported erased before {claimed:.1f}")
        return problem

    client.wait_while(remains, "erasure: deleted records are in no file", deadline_seconds + client.patience / 2)
