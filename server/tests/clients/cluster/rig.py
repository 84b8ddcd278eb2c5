"""Three nodes, each with its own network namespace and disk, and the operator's procedures of docs/guides."""

import contextlib
import json
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

from harness import PATIENCE_SECONDS, Cluster, Failed, Node, wait_while

from cluster import direct
from cluster.device import Device, build_library
from cluster.network import Network, Place, enter_own_namespaces
from cluster.nodes import addresses

WEEK_MS = 7 * 24 * 3600 * 1000
# Small memtables and caches, so that a light load reaches SST files.
SMALL_MEMORY = ("--memory", "64MiB")


class Server(Node):
    """A node with a disk that can fail."""

    def __init__(self, binary: str, home: Path, place: Place, device: Device, flags: Sequence[str]) -> None:
        data, log = Path(device.root, "data"), home / f"node{place.number}.log"
        launcher = [*place.enter, *device.wrapper]
        super().__init__(binary, data, log, number=place.number, flags=flags, launcher=launcher, **addresses(place))
        self.place, self.device = place, device

    def start(self) -> None:
        self.device.forget_process()
        super().start()


class Rig(Cluster[Server]):
    """The cluster. `binary` runs the operator's commands, and the nodes unless their own `binary` is changed."""

    def __init__(self, binary: str, home: Path, cleanup: contextlib.ExitStack) -> None:
        self.binary, self.home, self.network = binary, home, Network()
        cleanup.callback(self.network.remove)
        library = build_library(home)
        nodes = []
        for number in (1, 2, 3):
            device = Device(library)
            cleanup.callback(device.remove)
            nodes.append(Server(binary, home, self.network.place(number), device, SMALL_MEMORY))
        super().__init__(nodes)
        cleanup.callback(self.kill)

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
        return self.node(json.loads(self.run("cluster", "status", "--json"))["controller"])

    def create_topic(self, topic: str, leaders: Sequence[Server], configs: Mapping[str, str] | None = None) -> None:
        """Creates a topic on all nodes, with one partition for each preferred leader."""
        replicas = [[node.number for node in (leader, *self.others(leader))] for leader in leaders]
        address = self.running()[0].kafka
        wait_while(lambda: None if direct.create_topic(address, topic, replicas, configs or {}) else "an error", topic)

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

    def settle(self) -> None:
        wait_while(self.not_settled, "every partition has a leader and three replicas in sync")

    def wait_while(self, problem: Callable[[], str | None], what: str) -> None:
        wait_while(problem, what)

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

        self.wait_while(not_healthy, "the cluster is healthy")

    def configure(self, configs: Mapping[str, str]) -> None:
        self.wait_while(
            lambda: direct.set_configs(self.running()[0].kafka, direct.BROKER, "", configs), f"{configs} is set"
        )

    def scrub(self, node: Server) -> None:
        """Waits for one whole pass on the node, which a running node's counter shows by rising twice."""
        counts: list[float] = []

        def unfinished() -> str | None:
            if problem := self.not_ready([node]):
                return problem
            counts.append(node.metric("jangbu_scrub_passes_total") or 0)
            return None if counts[-1] >= min(counts) + 2 else f"{counts[-1]} passes"

        self.configure({"jangbu.scrub.interval.ms": "200", "jangbu.scrub.rate.bytes.per.second": str(1 << 30)})
        self.wait_while(unfinished, f"{node} completes a scrub")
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
            rig.kill()
            for node in rig.nodes:
                with contextlib.suppress(OSError):
                    shutil.copytree(node.data, node.log.with_suffix(".data"))
            print(f"# the logs and data of {name} are in {home}", flush=True)
            raise
    shutil.rmtree(home)
