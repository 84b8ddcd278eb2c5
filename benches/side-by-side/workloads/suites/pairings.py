"""Benchmark one node of each broker on equal work: without compression, with LZ4 in the producer, and with zstd in the broker.

reports/summary.py pairs the results. Kafka's default is `plain`, and jangbu's is `zstd`.
"""

from collections.abc import Iterator
from functools import partial

from brokers.jangbu import UNCOMPRESSED, Jangbu
from brokers.sides import Side
from method.harness import Bench, Load
from workloads.suites.traffic import LARGE, MEDIUM, Traffic, Workload

EIGHT = Workload("eight-16k", 12, "producers=8 batch=16384")
KAFKA_ZSTD = {"compression.type": "zstd", "compression.zstd.level": "1"}


def with_compression(workload: Workload, compression: str) -> Workload:
    client = " client=compression.type=lz4" if compression == "lz4" else ""
    return workload._replace(
        name=f"{compression}-{workload.name}",
        options=workload.options + client,
        is_replayed=workload == MEDIUM,
        compression=compression,
    )


def is_paired(compression: str, side: Side) -> bool:
    return side.name != "kafka-fsync" or compression == "plain"


class Pairings(Traffic):
    part = "pairings"
    brokers = Bench.brokers

    def topic_configs(self, side: Side, workload: Workload) -> list[str]:
        by_compression = {"plain": UNCOMPRESSED} if isinstance(side, Jangbu) else {"zstd": KAFKA_ZSTD}
        return [f"config={name}={value}" for name, value in by_compression.get(workload.compression, {}).items()]

    def measure(self, workload: Workload, side: Side) -> None:
        """The replay follows any deferred compression, so that both brokers read what they keep."""
        topic, result = self.produce(side, workload, 1)
        self.report_with_deferred(workload.name, side, result, side.cpu())
        if workload.is_replayed:
            self.settle()
            self.report(f"replay-{workload.name}", side, self.replay(side, topic, workload))

    def loads(self) -> Iterator[Load]:
        for compression in ("plain", "lz4", "zstd"):
            for workload in (with_compression(each, compression) for each in (MEDIUM, EIGHT, LARGE)):
                action = partial(self.measure, workload)
                yield Load(workload.name, action, fits=partial(is_paired, compression), shapes=(workload,))
