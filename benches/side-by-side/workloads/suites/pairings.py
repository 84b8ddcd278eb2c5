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


def configured(workload: Workload, compression: str, side: Side) -> Workload:
    """The workload with the options and topic configs that select this compression on this broker."""
    if compression == "lz4":
        return workload._replace(options=f"{workload.options} client=compression.type=lz4")
    plain, zstd = (UNCOMPRESSED, {}) if isinstance(side, Jangbu) else ({}, KAFKA_ZSTD)
    configs = plain if compression == "plain" else zstd
    return workload._replace(configs=tuple(f"config={name}={value}" for name, value in configs.items()))


def is_paired(compression: str, side: Side) -> bool:
    return side.name != "kafka-fsync" or compression == "plain"


class Pairings(Traffic):
    part = "pairings"
    brokers = Bench.brokers

    def measure(self, name: str, workload: Workload, compression: str, side: Side) -> None:
        """The replay follows any deferred compression, so that both brokers read what they keep."""
        topic, result = self.produce(side, configured(workload, compression, side), 1)
        self.report_with_deferred(name, side, result, side.cpu())
        if workload == MEDIUM:
            self.settle()
            self.report(f"replay-{name}", side, self.replay(side, topic, workload))

    def shapes(self, load: Load, side: Side) -> list[object]:
        compression, name = load.name.split("-", 1)
        workload = next(each for each in (MEDIUM, EIGHT, LARGE) if each.name == name)
        return [configured(workload, compression, side)._replace(name=load.name, is_replayed=workload == MEDIUM)]

    def loads(self) -> Iterator[Load]:
        for compression in ("plain", "lz4", "zstd"):
            for workload in (MEDIUM, EIGHT, LARGE):
                name = f"{compression}-{workload.name}"
                action = partial(self.measure, name, workload, compression)
                yield Load(name, action, fits=partial(is_paired, compression))
