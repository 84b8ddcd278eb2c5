"""Compares what clients observed of a partition with what its replicas hold. No I/O.

A producer numbers the records of a partition in the order it sends them. Each check yields one line per violation.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise, zip_longest
from typing import NamedTuple

# The keys of a compacted partition. Every eleventh record has a key of its own, so compaction must keep it.
KEYS = 50
UNIQUE_EVERY = 11
# librdkafka reports no offset for a record whose response was lost, once a later record is acknowledged.
NO_OFFSET = -1


class Record(NamedTuple):
    offset: int
    number: int


class Observed(NamedTuple):
    """A record that was acknowledged or consumed at a time of the monotonic clock."""

    record: Record
    time: float


@dataclass
class Ledger:
    """What clients observed of one partition."""

    compacted: bool = False
    sent: int = 0
    acknowledged: list[Observed] = field(default_factory=list)
    consumed: list[Observed] = field(default_factory=list)
    # Periods that ended in a power cut of a majority. A relaxed topic may lose the last records of each.
    at_risk: list[tuple[float, float]] = field(default_factory=list)

    def is_at_risk(self, observed: Observed) -> bool:
        return any(start <= observed.time <= end for start, end in self.at_risk)


def key_of(number: int) -> int:
    return KEYS + number if number % UNIQUE_EVERY == 0 else number % KEYS


def latest(log: Sequence[Record]) -> list[Record]:
    """What complete compaction leaves of a log."""
    return sorted({key_of(record.number): record for record in log}.values())


def missing(ledger: Ledger, observations: Sequence[Observed], log: Sequence[Record]) -> list[Observed]:
    """The observed records that are not at their offset and that compaction cannot have removed."""
    stored = dict(log)
    numbers = set(stored.values())
    newest = {key_of(record.number): record.number for record in log} if ledger.compacted else {}

    def is_kept(record: Record) -> bool:
        if record.offset in stored:
            return stored[record.offset] == record.number
        is_superseded = newest.get(key_of(record.number), -1) > record.number
        return is_superseded or (record.offset == NO_OFFSET and record.number in numbers)

    return [each for each in observations if not is_kept(each.record)]


def check_log(ledger: Ledger, log: Sequence[Record]) -> Iterator[str]:
    """Every acknowledged record is at its offset, once and in order. An unacknowledged one may be there, once."""
    lost = missing(ledger, ledger.acknowledged, log)
    yield from (f"lost: acknowledged {each.record}" for each in lost if not ledger.is_at_risk(each))
    gone = set(lost)
    for start, end in ledger.at_risk:
        period = (each for each in ledger.acknowledged if start <= each.time <= end)
        for one, following in pairwise(period):
            # A later acknowledgement at a lower offset follows another power cut.
            if one in gone and following not in gone and 0 <= one.record.offset < following.record.offset:
                yield f"lost: {one.record}, although the later {following.record} survived the power cut"
    for number, count in Counter(record.number for record in log).items():
        if count > 1:
            yield f"duplicated: record {number} is stored {count} times"
        if not 0 <= number < ledger.sent:
            yield f"invented: record {number} was never sent"
    for one, following in pairwise(log):
        if following.offset <= one.offset or (following.offset > one.offset + 1 and not ledger.compacted):
            yield f"offsets are not consecutive: {following} follows {one}"
    acknowledged = {each.record.number for each in ledger.acknowledged}
    for one, following in pairwise(record for record in log if record.number in acknowledged):
        if following.number < one.number:
            yield f"reordered: {following} follows {one}"


def check_consumer(ledger: Ledger, log: Sequence[Record]) -> Iterator[str]:
    """A consumer that has reached the end saw every record of the log, and none that is not in it."""
    for each in missing(ledger, ledger.consumed, log):
        if not ledger.is_at_risk(each):
            yield f"lost: consumed {each.record}"
    seen = {each.record for each in ledger.consumed}
    required = latest(log) if ledger.compacted else log
    yield from (f"skipped: the consumer never received {record}" for record in required if record not in seen)


def check_replicas(ledger: Ledger, logs: Mapping[str, Sequence[Record]]) -> Iterator[str]:
    """Each replica is right, and all are equal. Replicas compact independently, so they are compared fully compacted."""
    for name, log in logs.items():
        yield from (f"{name}: {problem}" for problem in check_log(ledger, log))
    (first, expected), *others = ((name, latest(log) if ledger.compacted else log) for name, log in logs.items())
    for name, log in others:
        difference = next((pair for pair in zip_longest(expected, log) if pair[0] != pair[1]), None)
        if difference:
            yield f"diverged: {first} has {difference[0]} where {name} has {difference[1]}"
