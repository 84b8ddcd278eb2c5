"""The named broker configurations, and the lifetime of every broker and cluster."""

import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from brokers.cluster import ClusterSide
from brokers.jangbu import Jangbu
from brokers.kafka import FSYNC, Kafka
from brokers.sides import Side
from host.tools import progress

CONFIGURATIONS: dict[str, tuple[Callable[..., Any], list[str]]] = {
    "kafka": (Kafka, []),
    "kafka-fsync": (Kafka, [FSYNC]),
    # By default Kafka waits 20 ms before it retries a write that arrives while the previous transaction completes.
    "kafka-fsync-1ms": (Kafka, [FSYNC, "add.partitions.to.txn.retry.backoff.ms=1"]),
    "baseline": (Jangbu, []),
    "jangbu": (Jangbu, []),
}


def named(name: str, work: str, binary: str, clustered: bool = False) -> Side:
    """A broker or cluster with that configuration, not yet started."""
    kind, settings = CONFIGURATIONS[name]
    arguments = [name, os.path.join(work, name), *([binary] if kind is Jangbu else []), *settings]
    return ClusterSide(kind, *arguments) if clustered else kind(*arguments)


@contextmanager
def running[S: Side](side: S) -> Iterator[S]:
    """Yields the side once it is ready, then kills it and deletes its directory. Shows its log after a failure."""
    try:
        side.start_until_ready()
        yield side
    except Exception:
        progress(side.log_tail())
        raise
    finally:
        side.end()
        shutil.rmtree(side.directory, ignore_errors=True)
