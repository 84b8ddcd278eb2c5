#!/usr/bin/env python3
"""Real processes with silent connections, slow links, a broken link and a lost rack.

Each test has its own cluster on the loopback interface of its own network namespace. Needs root.

Examples:
  cluster.sh target/release/jangbu link_faults
  cluster.sh target/release/jangbu link_faults --only slow
"""

import argparse
import json
import multiprocessing
import shutil
import signal
import sys
import tempfile
import urllib.request
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from cluster import direct, network
from cluster.history import conclude
from cluster.proxy import Proxies
from harness import Cluster, Node, wait_while

KAFKA, PROXY, PEER, HTTP = 9092, 9093, 9094, 9600
APPEND_LANE = 0


def host(node: int) -> str:
    return f"127.0.0.{node}"


def kafka(node: int) -> str:
    return f"{host(node)}:{KAFKA}"


def http(node: int, path: str, expected: str = "", body: object = None) -> None:
    """Repeats a request until it succeeds with `expected` in its response."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"http://{host(node)}:{HTTP}{path}", data, {"Content-Type": "application/json"})

    def problem() -> str | None:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as response:
            text = response.read().decode()
        return None if expected in text else f"no {expected!r} in {text[:2000]!r}"

    wait_while(problem, f"{path} on node {node}")


def create(node: int, topic: str, replicas: Sequence[int]) -> None:
    configs = {"jangbu.key.index": "true"}
    wait_while(lambda: None if direct.create_topic(kafka(node), topic, [replicas], configs) else "an error", topic)


def write(node: int, topic: str) -> None:
    """Writes to the leader that `node` names."""

    def problem() -> str | None:
        placed = direct.metadata(kafka(node)).partitions.get((topic, 0))
        if placed is None or placed.leader < 0:
            return "no leader"
        return "an error" if direct.produce(kafka(placed.leader), (topic, 0), b"v", 3) is None else None

    wait_while(problem, f"a write to {topic}")


def wait_healthy(node: int) -> None:
    http(node, "/api/v1/cluster/health", '"healthy":true')


class ProxiedCluster(Cluster[Node]):
    """Every connection between two nodes passes through a proxy."""

    def __init__(self, binary: str, home: Path) -> None:
        super().__init__([])
        self.binary, self.home, self.proxies = binary, home, Proxies()

    def new_node(self, number: int, rack: str) -> Node:
        self.proxies.add(number, host(number), PROXY, PEER)
        data, log = self.home / f"node{number}", self.home / f"node{number}.log"
        addresses = {"kafka": kafka(number), "http": f"{host(number)}:{HTTP}", "peer": f"{host(number)}:{PROXY}"}
        flags = ["--rack", rack, "--peer-listen", f"{host(number)}:{PEER}"]
        return Node(self.binary, data, log, number=number, flags=flags, launcher=network.WITH_ME, **addresses)

    def form(self, racks: str = "abc") -> None:
        self.set_members([self.new_node(number, rack) for number, rack in enumerate(racks, 1)])
        self.start()
        for node in self.nodes:
            http(node.number, "/readyz")


def silent_connections(cluster: ProxiedCluster) -> None:
    cluster.form()
    create(1, "events", [2, 3, 1])
    write(1, "events")
    for link in cluster.proxies.links:
        link.is_silent = link.lane == APPEND_LANE
    write(1, "events")
    wait_healthy(1)


def slow_links(cluster: ProxiedCluster) -> None:
    cluster.proxies.delay = lambda _: 0.15
    cluster.form()
    create(3, "events", [2, 3, 1])
    write(1, "events")
    wait_healthy(3)


def broken_link(cluster: ProxiedCluster) -> None:
    cluster.form()
    schema = {"schema": '"string"'}
    http(1, "/registry/subjects/before/versions", '"id"', schema)
    wait_healthy(1)
    metadata = direct.metadata(kafka(1))
    far = metadata.partitions["__jangbu_schemas", 0].leader
    near = far % 3 + 1 if far == metadata.controller else metadata.controller
    # With one replica, the partition cannot move to a node that `near` reaches.
    create(near, "events", [far])
    cluster.proxies.is_cut = lambda link: {link.source, link.target} == {near, far}
    http(near, "/api/v1/cluster/health", "peer connections are down")
    record = {"key": {"format": "text", "data": "k"}, "value": {"format": "text", "data": "detoured"}}
    http(near, "/api/v1/topics/events/records", body={"records": [record]})
    http(near, "/topics/events/keys/k", "detoured")
    http(near, "/registry/subjects/after/versions", '"id"', schema)
    for node in (near, far):
        create(node, f"through-{node}", [node])
        write(node, f"through-{node}")


def lost_rack(cluster: ProxiedCluster) -> None:
    cluster.form("aaabc")
    for node in (4, 5):
        http(node, "/metrics", "\njangbu_metadata_voters 3\n")
    wait_healthy(4)
    cluster.kill(cluster.nodes[:3])
    create(4, "events", [4, 5])
    write(5, "events")


TESTS: dict[str, Callable[[ProxiedCluster], None]] = {
    "slow-links-of-300-ms-leave-a-cluster-healthy": slow_links,
    "silent-connections-are-replaced": silent_connections,
    "forwarded-requests-avoid-a-broken-link": broken_link,
    "metadata-quorum-survives-the-largest-rack": lost_rack,
}


def run(binary: str, name: str) -> bool:
    network.enter_own_namespaces()
    network.run("ip", "link", "set", "lo", "up")
    cluster = ProxiedCluster(binary, Path(tempfile.mkdtemp(prefix="jangbu-links-")))
    try:
        passed = conclude(name, partial(TESTS[name], cluster))
    finally:
        cluster.kill()
    if passed:
        shutil.rmtree(cluster.home)
    else:
        print(f"# the logs and data of {name} are in {cluster.home}", flush=True)
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("jangbu")
    parser.add_argument("--only", default="", metavar="TEXT", help="run the tests whose name contains TEXT")
    options = parser.parse_args()
    names = [name for name in TESTS if options.only in name]
    if not names:
        parser.error(f"no test matches; the tests are {', '.join(TESTS)}")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with multiprocessing.get_context("spawn").Pool(len(names), maxtasksperchild=1) as pool:
        return int(not all(pool.map(partial(run, options.jangbu), names, chunksize=1)))


if __name__ == "__main__":
    sys.exit(main())
