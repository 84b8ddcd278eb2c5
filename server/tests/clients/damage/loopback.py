"""Three nodes with default settings on loopback addresses. The caller provides a network namespace of its own."""

import contextlib
import datetime
from collections.abc import Callable, Sequence
from pathlib import Path
from types import SimpleNamespace

from cluster import direct, replicas
from cluster.device import Injector
from cluster.network import WITH_ME
from cluster.rig import Rig, Server
from harness import wait_while


class Loopback(Rig):
    """A rig without network faults or power cuts. Node ids start at 0, as in a StatefulSet."""

    def __init__(self, binary: str, home: Path, library: Path, patience: float, cleanup: contextlib.ExitStack) -> None:
        self.binary, self.home, self.patience = binary, home, patience
        nodes = []
        for number in range(3):
            place = SimpleNamespace(number=number, address=f"127.0.0.{number + 1}", enter=WITH_ME)
            injector = Injector(library, str(home / f"disk{number}"), home / f"control{number}")
            nodes.append(Server(binary, home, place, injector, flags=()))
        self.set_members(nodes)
        cleanup.callback(self.kill)
        # A supervisor restarts each of these once, with its usual arguments.
        self.may_exit: set[Server] = set()

    def note(self, text: str) -> None:
        with open(self.home / "history.log", "a") as history:
            print(f"{datetime.datetime.now(datetime.UTC):%H:%M:%S.%f}"[:-3], text, file=history)

    def not_ready(self, nodes: Sequence[Server]) -> str | None:
        for node in [node for node in self.may_exit if not node.runs()]:
            self.note(f"{node} exited and is restarted: {node.log_tail()[-200:]}")
            self.may_exit.remove(node)
            self.start([node])
        return super().not_ready(nodes)

    def wait_while(self, problem: Callable[[], str | None], what: str) -> None:
        self.note(f"wait until {what}")
        wait_while(problem, what, self.patience)

    def not_leading(self, node: Server) -> str | None:
        """Takes one step towards making the node the leader of every partition."""
        partitions = direct.metadata(self.others(node)[0].kafka).partitions
        return replicas.not_led(self, dict.fromkeys(partitions, node))
