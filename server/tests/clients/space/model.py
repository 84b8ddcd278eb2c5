"""What each partition must hold, may hold and must lose, given what was acknowledged and deleted. Does no I/O."""

import random
from collections.abc import Sequence
from dataclasses import dataclass, field

from harness import Failed

from space.batches import Batch, Record, Shape, new_key

# Any other retention.ms is longer than a run.
BRIEF_MS = 1000
# retention.bytes is applied in steps of about 128 KiB, rounded up to whole batches.
RETENTION_STEP_BYTES = 256 << 10
COMPACTED = {
    "cleanup.policy": "compact,delete",
    "max.compaction.lag.ms": "500",
    "min.cleanable.dirty.ratio": "0",
    "delete.retention.ms": "200",
}


@dataclass(eq=False)
class Topic:
    name: str
    shape: Shape
    configs: dict[str, str]
    partitions: int = 1
    # The share of produce requests that have a batch for partition 0. Partition N gets 1 / (N + 1) ** skew of that.
    rate: float = 1
    skew: float = 0
    # The share of records that reuse a key.
    updates: float = 0
    logs: list[Log] = field(init=False, repr=False)

    def __post_init__(self) -> None:
        self.logs = [Log(self, index) for index in range(self.partitions)]

    @property
    def is_compacted(self) -> bool:
        return "compact" in self.configs.get("cleanup.policy", "")

    @property
    def is_brief(self) -> bool:
        return self.configs.get("retention.ms") == str(BRIEF_MS)

    @property
    def retention_bytes(self) -> float:
        return float(self.configs.get("retention.bytes", "inf"))

    def size_of(self, batch: Batch) -> int:
        return batch.table_bytes if self.is_compacted else batch.log_bytes

    def stored_bytes(self) -> int:
        return sum(self.size_of(batch) for log in self.logs for batch in log.held.values())


class Log:
    def __init__(self, topic: Topic, index: int) -> None:
        self.topic, self.index, self.partition = topic, index, (topic.name, index)
        # By base offset: the batches as they were sent, and as they were last read.
        self.acknowledged: dict[int, Batch] = {}
        self.held: dict[int, Batch] = {}
        # Sent without an acknowledgement, so they may be at any offset, or nowhere.
        self.doubtful: set[Record] = set()
        self.keys: list[bytes] = []
        # Records below `start` are deleted, and those below `deletable` may be.
        self.start = self.deletable = self.end = 0

    def __str__(self) -> str:
        return f"{self.topic.name}-{self.index}"

    def draw_batch(self, draw: random.Random) -> Batch:
        shape, pairs = self.topic.shape, []
        for _ in range(shape.records):
            if self.keys and draw.random() < self.topic.updates:
                pairs.append((draw.choice(self.keys), None if draw.random() < 0.1 else shape.value(draw)))
            else:
                self.keys.append(new_key(draw))
                pairs.append((self.keys[-1], shape.value(draw)))
        return Batch.build(pairs, shape.codec)

    def acknowledge(self, base: int, batch: Batch) -> None:
        if base < self.end:
            raise Failed(f"durability: {self} acknowledged offset {base} after it had reached {self.end}")
        self.acknowledged[base] = self.held[base] = batch
        self.end = base + len(batch.records)

    def trim(self, start: int) -> None:
        self.start = max(self.start, start)
        self.deletable = max(self.deletable, start)
        self.acknowledged, self.held = (
            {base: batch for base, batch in batches.items() if base + max(batch.records, default=0) >= start}
            for batches in (self.acknowledged, self.held)
        )

    def by_offset(self, batches: dict[int, Batch]) -> dict[int, Record]:
        found = ((base + delta, each) for base, batch in batches.items() for delta, each in batch.records.items())
        return {offset: record for offset, record in found if offset >= self.start}

    def observe(self, start: int, fetched: Sequence[bytes], now_ms: float) -> None:
        """Takes in a read of the whole log. Raises `Failed` if a record is lost, changed or back after its deletion."""
        known, self.held = self.held, {}
        for data in fetched:
            base = int.from_bytes(data[:8])
            is_same = base in known and known[base].data[16:] == data[16:]
            self.held[base] = known[base] if is_same else Batch.parse(data)
        self.check_start(start, now_ms)
        self.trim(start)
        wanted, found = self.by_offset(self.acknowledged), self.by_offset(self.held)
        for offset, record in found.items():
            if record != wanted[offset] if offset in wanted else record not in self.doubtful:
                raise Failed(f"durability: {self} has {record} at offset {offset}, not {wanted.get(offset)}")
        if lost := self.required() - found.keys():
            raise Failed(f"durability: {self} lost {len(lost)} acknowledged records, from offset {min(lost)}")

    def required(self) -> set[int]:
        """The acknowledged offsets that compaction may not remove."""
        wanted = self.by_offset(self.acknowledged)
        if not self.topic.is_compacted:
            return set(wanted)
        last = wanted.keys() & self.survivors(wanted | self.by_offset(self.held))
        return {offset for offset in last if Record.of(wanted[offset].key, None) not in self.doubtful}

    def check_start(self, start: int, now_ms: float) -> None:
        if start < self.start:
            raise Failed(f"durability: the log start offset of {self} went back from {self.start} to {start}")
        if sum(len(batch.data) for batch in self.held.values()) >= self.topic.retention_bytes:
            return
        # The log start may pass over what compaction has removed.
        required = self.required()
        for base, batch in self.acknowledged.items():
            is_expired = self.topic.is_brief and batch.timestamp_ms <= now_ms - BRIEF_MS
            passed = range(max(base, self.deletable), min(base + len(batch.records), start))
            if not is_expired and not required.isdisjoint(passed):
                raise Failed(f"durability: {self} starts at offset {start}, but must retain the batch at {base}")

    @staticmethod
    def survivors(records: dict[int, Record]) -> set[int]:
        """The offset of each key's last record, unless that is a tombstone."""
        last = {records[offset].key: offset for offset in sorted(records)}
        return {offset for offset in last.values() if records[offset].needle}

    def awaits_retention(self) -> bool:
        sizes = [len(batch.data) for batch in self.held.values()]
        excess = sum(sizes) - self.topic.retention_bytes
        return bool(sizes) and (self.topic.is_brief or excess > RETENTION_STEP_BYTES + 2 * max(sizes))

    def awaits_compaction(self) -> bool:
        if not self.topic.is_compacted or not (found := self.by_offset(self.held)):
            return False
        # The last record stays even if it is a tombstone.
        return bool(found.keys() - self.survivors(self.by_offset(self.acknowledged) | found) - {max(found)})

    def needles(self) -> set[bytes]:
        """Those that may be on disk. The deleted part of a batch that straddles the log start may not."""
        records = self.by_offset(self.held).values()
        return {each for record in records for each in (record.key_needle, record.needle) if each}
