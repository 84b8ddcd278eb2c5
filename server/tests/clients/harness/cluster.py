"""Nodes that are started with the same `--cluster` list."""

import signal
from collections.abc import Sequence
from pathlib import Path

from harness.node import Node, free_address
from harness.wait import PATIENCE_SECONDS, wait_while


def loopback_nodes(binary: str, home: Path, count: int = 3, flags: Sequence[str] = ()) -> list[Node]:
    """Nodes with ids from 1 on free ports. Their data and logs are in `home`."""
    nodes = []
    for number in range(1, count + 1):
        addresses = {name: free_address() for name in ("kafka", "http", "peer")}
        data, log = home / f"node{number}", home / f"node{number}.log"
        nodes.append(Node(binary, data, log, number=number, flags=flags, **addresses))
    return nodes


class Cluster[N: Node]:
    """A method with an optional list of nodes applies to all nodes without it."""

    def __init__(self, nodes: Sequence[N]) -> None:
        self.set_members(nodes)

    def set_members(self, nodes: Sequence[N]) -> None:
        self.nodes = list(nodes)
        self.bootstrap = ",".join(node.kafka for node in nodes)
        for node in nodes:
            node.members = ",".join(f"{member.number}@{member.peer}" for member in nodes)

    def node(self, number: int) -> N:
        return {node.number: node for node in self.nodes}[number]

    def others(self, node: N) -> list[N]:
        return [other for other in self.nodes if other is not node]

    def running(self) -> list[N]:
        return [node for node in self.nodes if node.runs()]

    def start(self, nodes: Sequence[N] | None = None) -> None:
        """Starts those that do not run."""
        for node in self.nodes if nodes is None else nodes:
            if not node.runs():
                node.start()

    def kill(self, nodes: Sequence[N] | None = None) -> None:
        """Signals all before it waits for any, so that they fail together."""
        started = [node for node in (self.nodes if nodes is None else nodes) if node.process]
        for node in started:
            node.send(signal.SIGKILL)
        for node in started:
            node.process.wait()

    def not_ready(self, nodes: Sequence[N]) -> str | None:
        """Why a node is not ready. Raises `Failed` if it has exited."""
        for node in nodes:
            node.check_running()
            ready, reason = node.readiness()
            if not ready:
                return f"{node} is not ready: {reason.strip()}"
        return None

    def wait_ready(self, nodes: Sequence[N] | None = None, seconds: float = PATIENCE_SECONDS) -> None:
        wait_while(lambda: self.not_ready(self.nodes if nodes is None else nodes), "the nodes become ready", seconds)
