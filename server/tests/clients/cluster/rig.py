"""Three nodes, each with its own network namespace and disk, and the operator's procedures of docs/guides."""

import contextlib
import json
import shutil
import signal
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

from cluster import direct
from cluster.device import Device, build_library
from cluster.failed import Failed
from cluster.network import Network, Place, enter_own_namespaces
from cluster.nodes import Node

# The bound on anything that must happen eventually. It is generous because tests share the machine.
PATIENCE_SECONDS = 120
WEEK_MS = 7 * 24 * 3600 * 1000


def until(problem: Callable[[], str | None], what: str, seconds: float = PATIENCE_SECONDS) -> None:
    """Polls until `problem` returns nothing. A node that does not respond counts as a problem."""
    end, pause = time.monotonic() + seconds, 0.05
    while True:
        try:
            found = problem()
        except OSError as error:
            found = f"{type(error).__name__}: {error}"
        if not found:
            return
        if time.monotonic() > end:
            raise Failed(f"{what}: not within {seconds} s: {found}")
        time.sleep(pause)
        pause = min(0.5, pause * 1.5)


class Server(Node):
    """A node with a disk that can fail."""

    def __init__(self, binary: str, home: Path, place: Place, device: Device) -> None:
        super().__init__(binary, place.number, home, place, f"{device.root}/data")
        self.device = device

    def __str__(self) -> str:
        return f"node {self.number} ({self.log.name})"

    def launcher(self) -> list[str]:
        return [*self.place.enter, *self.device.wrapper]

    def options(self) -> list[str]:
        # Small memtables and caches, so that a light load reaches SST files.
        return ["--memory", "64MiB"]

    def start(self, cluster: str) -> None:
        self.device.forget_process()
        super().start(cluster)

    def last_words(self) -> str:
        return " ".join(self.logged(max(0, self.log_end() - 600)).split())

    def get(self, path: str) -> str:
        with urllib.request.urlopen(f"http://{self.http}{path}", timeout=10) as response:
            return str(response.read().decode())

    def metric(self, name: str) -> float | None:
        """The sum of the metric's series, if it has any."""
        lines = self.get("/metrics").splitlines()
        values = [float(line.split()[-1]) for line in lines if line.startswith((f"{name} ", f"{name}{{"))]
        return sum(values) if values else None


class Rig:
    """The cluster. `binary` runs the operator's commands, and the nodes unless their own `binary` is changed."""

    def __init__(self, binary: str, home: Path, cleanup: contextlib.ExitStack) -> None:
        self.binary, self.home, self.network = binary, home, Network()
        cleanup.callback(self.network.remove)
        library = build_library(home)
        self.nodes: list[Server] = []
        for number in (1, 2, 3):
            device = Device(library)
            cleanup.callback(device.remove)
            self.nodes.append(Server(binary, home, self.network.place(number), device))
        cleanup.callback(self.kill, self.nodes)
        self.list = ",".join(f"{node.number}@{node.peer}" for node in self.nodes)
        self.bootstrap = ",".join(node.kafka for node in self.nodes)

    def others(self, node: Server) -> list[Server]:
        return [other for other in self.nodes if other is not node]

    def running(self) -> list[Server]:
        return [node for node in self.nodes if node.runs()]

    def start(self, nodes: Sequence[Server]) -> None:
        for node in nodes:
            if not node.runs():
                node.start(self.list)

    def kill(self, nodes: Sequence[Server]) -> None:
        started = [node for node in nodes if node.process]
        for node in started:
            node.send(signal.SIGKILL)
        for node in started:
            node.process.wait()

    def cut_power(self, nodes: Sequence[Server]) -> None:
        """The nodes lose what they have not synced. They die first, because a sync during a cut may lie (disk.py)."""
        self.kill(nodes)
        for node in nodes:
            node.device.cut()
        for node in nodes:
            node.device.remount()
            node.device.delay_syncs(0)

    def command(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [self.binary, *arguments, "--brokers", ",".join(node.kafka for node in self.running())]
        try:
            return subprocess.run(command, capture_output=True, text=True, timeout=3 * PATIENCE_SECONDS)
        except subprocess.TimeoutExpired as error:
            raise Failed(str(error)) from None

    def run(self, *arguments: str) -> str:
        """Runs a `jangbu` command that must succeed, and returns its output."""
        done = self.command(*arguments)
        if done.returncode:
            raise Failed(f"`jangbu {' '.join(arguments)}` exited with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    def controller(self) -> Server:
        controller = json.loads(self.run("cluster", "status", "--json"))["controller"]
        return next(node for node in self.nodes if node.number == controller)

    def create_topic(self, topic: str, leaders: Sequence[Server], configs: Mapping[str, str] | None = None) -> None:
        """Creates a topic on all nodes, with one partition for each preferred leader."""
        replicas = [[node.number for node in (leader, *self.others(leader))] for leader in leaders]
        address = self.running()[0].kafka
        until(lambda: None if direct.create_topic(address, topic, replicas, configs or {}) else "an error", topic)

    def not_ready(self, nodes: Sequence[Server]) -> str | None:
        for node in nodes:
            if not node.runs():
                raise Failed(f"{node} exited with {node.process.returncode}: {node.last_words()}")
            ready, reason = node.readiness()
            if not ready:
                return f"{node} is not ready: {reason.strip()}"
        return None

    def not_settled(self) -> str | None:
        if problem := self.not_ready(self.nodes):
            return problem
        ids = sorted(node.number for node in self.nodes)
        for node in self.nodes:
            for partition, placed in direct.metadata(node.kafka).partitions.items():
                if placed.leader not in ids or not sorted(placed.replicas) == sorted(placed.in_sync) == ids:
                    return f"{node} reports {partition} as {placed}"
        status = self.command("cluster", "status", "--json")
        return status.stderr if status.returncode else json.loads(status.stdout)["moving"] and "replicas are moving"

    def wait_ready(self, nodes: Sequence[Server]) -> None:
        until(lambda: self.not_ready(nodes), "the nodes become ready")

    def settle(self) -> None:
        until(self.not_settled, "every partition has a leader and three replicas in sync")

    def until(self, problem: Callable[[], str | None], what: str) -> None:
        until(problem, what)

    def wait_healthy(self, may_have_failing_disk: bool = False) -> None:
        def not_healthy() -> str | None:
            if problem := self.not_settled():
                return problem
            health = self.command("cluster", "health", "--json")
            if not health.returncode:
                return None
            if not health.stdout:
                return health.stderr
            findings = [each for check in json.loads(health.stdout)["checks"] for each in check["findings"]]
            reasons = [each["reason"] for each in findings if each["status"] != "notice"]
            is_expected = may_have_failing_disk and reasons and all(each.startswith("failing disk") for each in reasons)
            return None if is_expected else str(findings)

        self.until(not_healthy, "the cluster is healthy")

    def configure(self, configs: Mapping[str, str]) -> None:
        self.until(lambda: direct.set_configs(self.running()[0].kafka, direct.BROKER, "", configs), f"{configs} is set")

    def scrub(self, node: Server) -> None:
        """Waits for one whole pass on the node, which a running node's counter shows by rising twice."""
        counts: list[float] = []

        def unfinished() -> str | None:
            if problem := self.not_ready([node]):
                return problem
            counts.append(node.metric("jangbu_scrub_passes_total") or 0)
            return None if counts[-1] >= min(counts) + 2 else f"{counts[-1]} passes"

        self.configure({"jangbu.scrub.interval.ms": "200", "jangbu.scrub.rate.bytes.per.second": str(1 << 30)})
        self.until(unfinished, f"{node} completes a scrub")
        self.configure({"jangbu.scrub.interval.ms": str(WEEK_MS)})

    def replace_disk(self, node: Server) -> None:
        self.kill([node])
        shutil.rmtree(node.data)
        self.start([node])

    def stop_and_verify(self) -> None:
        for node in self.nodes:
            node.terminate()
            if problem := node.verify():
                raise Failed(f"{node}: {problem}")

    def panics(self) -> list[str]:
        logs = [(node, node.logged().splitlines()) for node in self.nodes if node.log.exists()]
        return [f"{node}: {line}" for node, lines in logs for line in lines if "panicked at" in line]


@contextlib.contextmanager
def open_rig(binary: str, name: str) -> Iterator[Rig]:
    """Moves this process into its own namespaces and builds a rig. After a failure, the logs and data are kept."""
    enter_own_namespaces()
    home = Path(tempfile.mkdtemp(prefix=f"jangbu-{name}-"))
    with contextlib.ExitStack() as cleanup:
        rig = Rig(binary, home, cleanup)
        try:
            yield rig
            if panics := rig.panics():
                raise Failed(panics[0])
        except BaseException:
            rig.kill(rig.nodes)
            for node in rig.nodes:
                with contextlib.suppress(OSError):
                    shutil.copytree(node.data, node.log.with_suffix(".data"))
            print(f"# the logs and data of {name} are in {home}", flush=True)
            raise
    shutil.rmtree(home)
