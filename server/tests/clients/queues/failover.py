"""On three nodes, the leader of a queue, its coordinator and then all nodes are killed under workers of each library.

Every produced record must be delivered, and none after its acceptance was confirmed. The pauses are only reported.
"""

import itertools
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, suppress

from cluster import direct
from harness import Cluster, attempts
from suite import equal

from queues.harness import GROUP_RESOURCE
from queues.workers import TIMEOUT_S, Client, ClientError

NODES = (1, 2, 3)
LEADER, COORDINATOR = 1, 2
WORKERS = 2
# Confirmed records of each library between two steps.
PROGRESS = 30


class Load:
    """A producer and the workers of one library, on a topic and a group with the same name."""

    def __init__(self, bootstrap: str, port: int, name: str) -> None:
        self.bootstrap, self.port, self.name = bootstrap, port, name
        self.stop_producing, self.stop_working = threading.Event(), threading.Event()
        # The time of each event, by value.
        self.produced: dict[str, float] = {}
        self.confirmed: dict[str, float] = {}
        self.delivered: list[tuple[str, float]] = []
        self.errors: set[str] = set()
        pool = ThreadPoolExecutor(1 + WORKERS)
        self.tasks: list[Future[None]] = [pool.submit(task) for task in (self.produce, *[self.work] * WORKERS)]

    def produce(self) -> None:
        with closing(Client(self.port, "producer", self.bootstrap)) as producer:
            while not self.stop_producing.wait(0.02):
                producer.call("produce", self.name, value := str(len(self.produced)))
                self.produced[value] = time.monotonic()

    def work(self) -> None:
        with closing(Client(self.port, "open", self.bootstrap, self.name, self.name, "explicit", 0)) as worker:
            while not self.stop_working.is_set():
                try:
                    values = [record.value for record in worker.poll()]
                except ClientError as error:
                    self.errors.add(str(error))
                    continue
                self.delivered += [(value, time.monotonic()) for value in values]
                if values and worker.acknowledge(["accept"] * len(values)) == 0:
                    for value in values:
                        self.confirmed.setdefault(value, time.monotonic())

    def await_progress(self, since: float) -> None:
        """Waits for the confirmation of records that were produced after that time."""
        for _ in attempts(f"progress of {self.name}", TIMEOUT_S, 0.1):
            for task in filter(Future.done, self.tasks):
                task.result()
            if sum(self.produced.get(value, 0) > since for value in list(self.confirmed)) >= PROGRESS:
                return

    def pauses(self, since: float) -> str:
        events = {"produce": self.produced, "delivery": dict(self.delivered), "confirmation": self.confirmed}
        return ", ".join(f"{name} {longest_gap(list(times.values()), since):.2f} s" for name, times in events.items())

    def check(self) -> None:
        self.stop_producing.set()
        self.tasks[0].result()
        for _ in attempts(f"delivery of every record of {self.name}", TIMEOUT_S, 0.1):
            if self.produced.keys() <= dict(self.delivered).keys():
                break
        returned = [value for value, at in self.delivered if at > self.confirmed.get(value, at)]
        equal(returned, [], f"records of {self.name} that were delivered after their confirmation")


def longest_gap(times: Sequence[float], since: float) -> float:
    return max(after - before for before, after in itertools.pairwise(sorted(times)) if after > since)


def await_preferred_leaders(address: str) -> None:
    for _ in attempts("preferred leaders on three nodes", TIMEOUT_S, 0.3):
        with suppress(OSError):
            metadata = direct.metadata(address)
            moved = [name for name, each in metadata.partitions.items() if each.leader != each.replicas[0]]
            for partition in moved:
                direct.elect_preferred(address, partition)
            if len(metadata.brokers) == len(NODES) and not moved:
                return


def create_queue(address: str, library: str) -> str:
    names = (f"{library}-{number}" for number, _ in enumerate(attempts("a coordinator", TIMEOUT_S, 0.02)))
    name = next(name for name in names if direct.coordinator(address, name, False) == COORDINATOR)
    assert direct.create_topic(address, name, [[LEADER, 3, COORDINATOR]], {}), f"cannot create {name}"
    equal(direct.set_configs(address, GROUP_RESOURCE, name, {"share.auto.offset.reset": "earliest"}), None, "error")
    return name


def run(cluster: Cluster, ports: Mapping[str, int]) -> Iterator[str]:
    """Yields the lines of its report."""
    address = cluster.node(3).kafka
    cluster.start()
    await_preferred_leaders(address)
    next(_ for _ in attempts("the offsets topic", TIMEOUT_S, 0.1) if direct.coordinator(address, "any", False) > 0)
    await_preferred_leaders(address)
    names = {library: create_queue(address, library) for library in ports}
    loads = {library: Load(cluster.bootstrap, port, names[library]) for library, port in ports.items()}

    def await_progress() -> None:
        since = time.monotonic()
        for load in loads.values():
            load.await_progress(since)

    try:
        for role, node in (("leader", LEADER), ("coordinator", COORDINATOR)):
            await_preferred_leaders(address)
            await_progress()
            since = time.monotonic()
            cluster.node(node).kill()
            await_progress()
            for library, load in loads.items():
                yield f"# pauses of {library} after kill -9 of the {role}: {load.pauses(since)}"
            cluster.node(node).start()
        # Only the stored state remains, including what the second coordinator wrote.
        cluster.kill()
        cluster.start()
        await_progress()
        for library, load in loads.items():
            load.check()
            yield f"# {len(load.produced)} records, {len(load.delivered)} deliveries, errors: {sorted(load.errors)}"
            yield f"ok failover-{library}"
    finally:
        for load in loads.values():
            load.stop_producing.set()
            load.stop_working.set()
