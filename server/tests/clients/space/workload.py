"""Draws topics, writes and deletions. Shared by the property test and the power cuts during reclamation."""

import itertools
import random
from collections.abc import Callable, Mapping

from space.batches import Shape
from space.client import Client
from space.model import BRIEF_MS, COMPACTED, Topic

# Three retention classes. Most topics are in the first, and so share buckets.
RETENTIONS_MS = ["604800000"] * 3 + ["-1", "3600000"]
TOPICS_MIN, TOPICS_MAX = 4, 7
# Ends a write of tiny batches, which would take minutes to reach its size.
REQUESTS_MAX = 200


class Workload:
    """Keeps the stored size of the retained records within `capacity`."""

    def __init__(self, client: Client, draw: random.Random, capacity: float, note: Callable[[str], None]) -> None:
        self.client, self.draw, self.capacity, self.note = client, draw, capacity, note
        self.numbers = itertools.count()

    def create(self, role: str, shape: Shape, configs: Mapping[str, str], partitions: int = 1, **load: float) -> Topic:
        topic = Topic(f"{role}{next(self.numbers)}", shape, dict(configs), partitions, **load)
        self.note(f"create {topic}")
        return self.client.create(topic)

    def create_drawn(self) -> Topic:
        choice = self.draw.choice
        capped = {"retention.bytes": str(int(self.capacity / 64))}
        policy = choice([{}, {}, COMPACTED, COMPACTED, capped, {"retention.ms": str(BRIEF_MS)}])
        configs = {"retention.ms": choice(RETENTIONS_MS)} | policy
        load = {"rate": choice([0.03, 0.3, 1, 1]), "skew": choice([0, 1, 3]), "updates": choice([0, 0.5, 0.95])}
        return self.create("drawn", Shape.drawn(self.draw), configs, choice([1, 2, 6]), **load)

    def create_pair(self) -> tuple[Topic, Topic]:
        """A busy and a quieter topic of random values that share their buckets, in payload files or in SST files."""
        size, configs = self.draw.choice([7900, 40_000, 300_000]), {"retention.ms": self.draw.choice(RETENTIONS_MS)}
        busy = self.create("busy", Shape(size), configs, 4)
        return busy, self.create("quiet", Shape(size), configs, 2, rate=self.draw.uniform(0.7, 1))

    def configure(self, topic: Topic, configs: Mapping[str, str]) -> None:
        self.note(f"set {configs} on {topic.name}")
        self.client.configure(topic, configs)

    def delete(self, topic: Topic) -> None:
        self.note(f"delete {topic.name}")
        self.client.delete(topic)

    def delete_records(self, topic: Topic) -> None:
        self.note(f"delete records of {topic.name}")
        for log in topic.logs:
            share = self.draw.choice([1, self.draw.uniform(0.7, 1)])
            self.client.delete_records(log, log.start + int(share * max(0, log.end - log.start)))

    def expire(self, topic: Topic) -> None:
        self.configure(topic, {"retention.ms": str(BRIEF_MS)})

    def cap(self, topic: Topic) -> None:
        limit = min(topic.retention_bytes, topic.stored_bytes() / topic.partitions / 10)
        self.configure(topic, {"retention.bytes": str(int(limit))})

    def shrink(self, topic: Topic) -> None:
        """Removes most or all of a topic. The model cannot predict retention.bytes together with compaction."""
        by_size = self.delete_records if topic.is_compacted else self.cap
        self.draw.choice([self.delete, self.delete_records, self.expire, by_size])(topic)

    def largest(self) -> Topic:
        return max(self.client.topics, key=Topic.stored_bytes)

    def make_room(self, size: float) -> None:
        while self.client.stored_bytes() + size > self.capacity:
            self.draw.choice([self.delete, self.delete_records])(self.largest())

    def write(self) -> None:
        """Replaces some topics, and writes to all."""
        size, topics = self.capacity * self.draw.uniform(0.2, 0.6), self.client.topics
        self.make_room(size)
        while len(topics) > TOPICS_MAX - 2:
            self.delete(self.draw.choice(topics))
        for _ in range(max(2, TOPICS_MIN - len(topics))):
            self.create_drawn()
        self.client.write(self.draw, topics, size, REQUESTS_MAX)

    def reconfigure(self) -> None:
        """Moves one topic to another retention class, and enables compaction on another."""
        topics = self.client.topics
        self.configure(self.draw.choice(topics), {"retention.ms": self.draw.choice(RETENTIONS_MS)})
        if plain := [topic for topic in topics if not topic.is_compacted and "retention.bytes" not in topic.configs]:
            self.configure(self.draw.choice(plain), COMPACTED)
