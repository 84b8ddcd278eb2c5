"""Checks what `read_committed` readers saw against what the transactional producers were told. No I/O.

Every record names the attempt that wrote it. A transfer is an attempt that also commits its number plus one as a group
offset, so the offset decides an attempt whose commit returned no result, and the records must agree with it.
Each violation begins with one of `ANOMALIES`.
"""

import enum
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

Partition = tuple[str, int]

LEDGER, BALANCES = "ledger", "balances"
ANOMALIES = ABORTED_READ, LOST_COMMIT, TORN, DUPLICATE, STUCK, UNFENCED, WRONG_RECORD = (
    "aborted read",
    "lost commit",
    "torn transaction",
    "duplicate",
    "stuck last stable offset",
    "unfenced producer",
    "wrong record",
)


class Outcome(enum.Enum):
    # Also an attempt that is still open, or whose producer died, as long as no commit was requested.
    ABORTED = enum.auto()
    UNKNOWN = enum.auto()
    COMMITTED = enum.auto()


class Write(NamedTuple):
    """A change of an account in the ledger, or its new balance in the compacted topic."""

    partition: Partition
    account: str
    amount: int


@dataclass
class Attempt:
    """One transaction. It writes each account at most once per partition."""

    id: int
    teller: str
    # The number of the transfer, or None if the transaction commits no offset.
    number: int | None
    writes: list[Write] = field(default_factory=list)
    # The acknowledged offsets, for those writes that have one.
    offsets: dict[Write, int] = field(default_factory=dict)
    outcome: Outcome = Outcome.ABORTED
    commit_requested_at: float | None = None
    # Whether another producer had taken its transactional id before the commit was requested.
    is_fenced: bool = False
    # The group's stable offset, if it was fetched between this attempt and the next.
    next_number: int | None = None

    def __str__(self) -> str:
        return f"attempt {self.id} of {self.teller} (transfer {self.number}, {self.outcome.name.lower()})"

    def is_committed(self) -> bool | None:
        """None if neither the producer nor the offset tells."""
        if self.is_fenced:
            return False
        if self.outcome is not Outcome.UNKNOWN:
            return self.outcome is Outcome.COMMITTED
        return None if self.number is None or self.next_number is None else self.next_number > self.number


class Seen(NamedTuple):
    """A record that a reader received at time `at`."""

    write: Write
    offset: int
    attempt: int
    at: float


class View(NamedTuple):
    """The records of one reader in order of arrival. It is complete from the log `starts` (default 0) to the end."""

    reader: str
    records: Sequence[Seen]
    starts: Mapping[Partition, int]


def check_attempts(attempts: Iterable[Attempt]) -> Iterator[str]:
    """Fencing holds, offsets follow their transaction, and no transfer commits twice."""
    done: dict[tuple[str, int], Attempt] = {}
    for attempt in attempts:
        if attempt.is_fenced and attempt.outcome is Outcome.COMMITTED:
            yield f"{UNFENCED}: {attempt} committed after its transactional id was taken over"
        if attempt.number is None:
            continue
        committed = attempt.is_committed()
        if attempt.next_number not in (None, attempt.number + bool(committed)):
            kind = ABORTED_READ if attempt.next_number > attempt.number + bool(committed) else LOST_COMMIT
            yield f"{kind}: the group's offset is {attempt.next_number} after {attempt}"
        if committed and (first := done.setdefault((attempt.teller, attempt.number), attempt)) is not attempt:
            yield f"{DUPLICATE}: {first} and {attempt} both committed"


def check_records(attempts: Mapping[int, Attempt], reader: str, records: Iterable[Seen]) -> Iterator[str]:
    """Each record was written as it was read, and became visible only through a commit."""
    for seen in records:
        attempt = attempts.get(seen.attempt)
        where = f"{reader} read offset {seen.offset} of {seen.write.partition}"
        if attempt is None or seen.write not in attempt.writes:
            yield f"{WRONG_RECORD}: {where}, which nobody wrote: {seen}"
        elif attempt.is_committed() is False:
            kind = TORN if attempt.outcome is Outcome.UNKNOWN and not attempt.is_fenced else ABORTED_READ
            yield f"{kind}: {where}, from {attempt}, which did not commit"
        elif attempt.commit_requested_at is not None and seen.at < attempt.commit_requested_at:
            yield f"{ABORTED_READ}: {where} while {attempt} was open"
        elif attempt.offsets.get(seen.write, seen.offset) != seen.offset:
            yield f"{DUPLICATE}: {where}, which {attempt} wrote at offset {attempt.offsets[seen.write]}"


def check_once_in_order(view: View) -> Iterator[str]:
    last: dict[Partition, int] = {}
    for seen in view.records:
        partition = seen.write.partition
        if seen.offset <= last.get(partition, -1):
            yield f"{DUPLICATE}: {view.reader} read offset {seen.offset} of {partition} after {last[partition]}"
        last[partition] = seen.offset
    for (attempt, write), count in Counter((seen.attempt, seen.write) for seen in view.records).items():
        if count > 1:
            yield f"{DUPLICATE}: {view.reader} read {write} of attempt {attempt} {count} times"


def last_balances(committed: Iterable[Attempt]) -> dict[str, tuple[int, Write]]:
    """The attempt and the write that compaction must keep for each account."""
    ordered = sorted(committed, key=lambda attempt: attempt.id)
    return {w.account: (each.id, w) for each in ordered for w in each.writes if w.partition[0] == BALANCES}


def check_complete(committed: Sequence[Attempt], view: View) -> Iterator[str]:
    """Every committed write is there, unless it was deleted or superseded."""
    present = {(seen.attempt, seen.write) for seen in view.records}
    kept = set(last_balances(committed).values())

    def is_due(attempt: Attempt, write: Write) -> bool:
        if write.partition[0] == BALANCES:
            return (attempt.id, write) in kept
        return attempt.offsets.get(write, 0) >= view.starts.get(write.partition, 0)

    for attempt in committed:
        missing = [write for write in attempt.writes if is_due(attempt, write) and (attempt.id, write) not in present]
        if missing:
            kind = TORN if any((attempt.id, write) in present for write in attempt.writes) else LOST_COMMIT
            places = [(write.partition, attempt.offsets.get(write)) for write in missing]
            yield f"{kind}: {view.reader} did not read {places} of {attempt}"


def check_total(view: View) -> Iterator[str]:
    """Accounts start at zero, so the latest balances sum to zero."""
    latest = {seen.write.account: seen.write.amount for seen in view.records if seen.write.partition[0] == BALANCES}
    if total := sum(latest.values()):
        yield f"{TORN}: the balances that {view.reader} read sum to {total}"


def check_stable(reader: str, ends: Mapping[Partition, tuple[int, int]]) -> Iterator[str]:
    """`ends` has each last stable offset and high watermark, after every transaction has ended or timed out."""
    for partition, (stable, end) in ends.items():
        if stable != end:
            yield f"{STUCK}: {reader} has {partition} stable up to {stable}, and its high watermark is {end}"


def check(attempts: Mapping[int, Attempt], views: Sequence[View]) -> Iterator[str]:
    """All violations. An undecided attempt counts as committed if any reader saw a part of it."""
    visible = {seen.attempt for view in views for seen in view.records}
    committed = [
        each
        for each in attempts.values()
        if each.is_committed() or (each.is_committed() is None and each.id in visible)
    ]
    yield from check_attempts(attempts.values())
    for view in views:
        yield from check_records(attempts, view.reader, view.records)
        yield from check_once_in_order(view)
        yield from check_complete(committed, view)
        yield from check_total(view)
