"""Three brokers that start, end and are measured as one."""

import re
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from brokers.jangbu import Jangbu
from brokers.kafka import Kafka
from brokers.sides import Side
from host.tools import free_address

NUMBERS = (1, 2, 3)


class ClusterSide[Node: Jangbu | Kafka](Side):
    def __init__(self, kind: Callable[..., Node], name: str, directory: str, *arguments: str) -> None:
        """Each node is `kind(its name, its directory, *arguments)`."""
        super().__init__(name, directory)
        self.nodes = [kind(f"{name}-{number}", f"{directory}/{number}", *arguments) for number in NUMBERS]
        self.peers = [free_address() for _ in NUMBERS]
        members = ",".join(f"{number}@{peer}" for number, peer in zip(NUMBERS, self.peers, strict=True))
        for number in NUMBERS:
            self.node(number).join(number, members)

    def node(self, number: int) -> Node:
        return self.nodes[NUMBERS.index(number)]

    def start(self) -> None:
        with ThreadPoolExecutor() as pool:  # none is ready before a majority runs
            list(pool.map(lambda node: node.start(), self.nodes))
        self.address = ",".join(node.address for node in self.nodes)

    def is_ready(self) -> bool:
        return all(node.is_ready() for node in self.nodes)

    def pids(self) -> str:
        return ",".join(node.pids() for node in self.nodes)

    def cpu(self) -> float:
        return sum(node.cpu() for node in self.nodes)

    def compiler_cpu(self) -> float:
        return sum(node.compiler_cpu() for node in self.nodes)

    def peer_traffic(self) -> dict[str, int]:
        """The bytes received at each end of each peer connection, as the kernel counts them."""
        ends = " or ".join(f"src {peer} or dst {peer}" for peer in self.peers)
        listing = subprocess.check_output(["ss", "-tinHO", "state", "established", ends], text=True)
        return {
            pair: int(size)
            for pair, size in re.findall(
                r"^\d+ +\d+ +(\S+ +\S+).*bytes_received:(\d+)", re.sub(" +", " ", listing), re.M
            )
        }

    def rss_mb(self, field: str = "VmRSS") -> float:
        return max(node.rss_mb(field) for node in self.nodes)

    def is_deleting(self) -> bool:
        return any(node.is_deleting() for node in self.nodes)

    def ended(self) -> bool:
        return any(node.ended() for node in self.nodes)

    def end(self) -> None:
        for node in self.nodes:
            node.end()

    def revive(self) -> None:
        for node in self.nodes:
            node.revive()
