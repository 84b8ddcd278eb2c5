"""Runs the three nodes of a Compose file or a StatefulSet with its arguments, variables, host names and probes.

Usage: deploy_cluster.py JANGBU, with the file's YAML documents as a JSON array on standard input.

scripts/test-deploy starts this as the first process of new network, mount and process namespaces, so nothing outlives it.
Each node has a network namespace on one bridge, and its own /var/lib/jangbu.
"""

import contextlib
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

CONTAINERFILE = Path(__file__).resolve().parent.parent / "packaging/Containerfile"
# A private file system, mounted by `set_up`.
WORK = Path("/run")
NAMESPACE = "streams"
READY_SECONDS = 90
SECRETS = WORK / "secure"


@dataclass
class Node:
    host: str
    arguments: list[str]
    variables: dict[str, str]
    # Commands that succeed inside the node once it is ready.
    probes: list[list[str]]
    # Ports of the host, and the node's ports behind them.
    published: dict[int, int] = field(default_factory=dict)
    # The names of secrets, by mount path.
    secrets: dict[str, str] = field(default_factory=dict)

    def inside(self, *command: str) -> list[str]:
        return ["ip", "netns", "exec", self.host, *command]


def compose_nodes(services: dict[str, Any]) -> list[Node]:
    def node(name: str, service: dict[str, Any]) -> Node:
        ports = {int(outer): int(inner) for _, outer, inner in (each.split(":") for each in service["ports"])}
        probe = service["healthcheck"]["test"][1:]
        return Node(name, service.get("command", ["serve"]), service["environment"], [probe], ports)

    return [node(name, service) for name, service in services.items()]


def pod(stateful_set: dict[str, Any], index: int) -> Node:
    spec = stateful_set["spec"]["template"]["spec"]
    (container,) = spec["containers"]
    fields = {"metadata.namespace": NAMESPACE, "metadata.labels['apps.kubernetes.io/pod-index']": str(index)}
    fields["metadata.labels['topology.kubernetes.io/zone']"] = f"zone-{index}"
    variables: dict[str, str] = {}

    def expand(text: str) -> str:
        return re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], text)

    for each in container["env"]:
        value = expand(each["value"]) if "value" in each else fields[each["valueFrom"]["fieldRef"]["fieldPath"]]
        variables[each["name"]] = value
    host = f"{stateful_set['metadata']['name']}-{index}.{stateful_set['spec']['serviceName']}.{NAMESPACE}.svc"
    ports = {each["name"]: each["containerPort"] for each in container["ports"]}
    requests = [container[f"{kind}Probe"]["httpGet"] for kind in ("startup", "liveness", "readiness")]
    # Like the kubelet, it does not verify certificates.
    curl = ["curl", "--silent", "--fail", "--insecure", "--max-time", "5"]
    urls = [f"{each.get('scheme', 'HTTP')}://{host}:{ports[each['port']]}{each['path']}" for each in requests]
    names = {each["name"]: each["secret"]["secretName"] for each in spec["volumes"] if "secret" in each}
    secrets = {each["mountPath"]: names[each["name"]] for each in container["volumeMounts"] if each["name"] in names}
    arguments = [expand(each) for each in container["args"]]
    return Node(host, arguments, variables, [[*curl, url] for url in urls], secrets=secrets)


def create_secrets(jangbu: str, nodes: list[Node]) -> None:
    """Follows docs/guides/deploy.md, and selects the administrator's profile."""
    hosts = ",".join(node.host for node in nodes)
    subprocess.run([jangbu, "init", "--secure", SECRETS, "--nodes", hosts], check=True, stdout=subprocess.DEVNULL)
    for path, name in nodes[0].secrets.items():
        if not Path(path).is_relative_to(WORK):
            sys.exit(f"error: the secret {name} is mounted outside {WORK}")
        shutil.copytree(SECRETS / name.removeprefix("jangbu-"), path)
    os.environ["JANGBU_CLUSTERS"] = str(SECRETS / "clusters.toml")


def forward(listener: socket.socket, target: tuple[str, int]) -> None:
    """Publishes a port, as a container engine does."""

    def copy(source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    while True:
        client, _ = listener.accept()
        try:
            server = socket.create_connection(target)
        except OSError:
            client.close()
            continue
        for ends in ((client, server), (server, client)):
            threading.Thread(target=copy, args=ends, daemon=True).start()


def set_up(nodes: list[Node]) -> None:
    def shell(script: str) -> None:
        subprocess.run(["sh", "-ec", script], check=True)

    shell(f"""mount -t tmpfs tmpfs {WORK}; mount -t tmpfs tmpfs /var/lib; mkdir /var/lib/jangbu
        ip link set lo up; ip link add nodes up type bridge; ip address add 10.0.0.254/24 dev nodes""")
    hosts = ["127.0.0.1 localhost"]
    for number, node in enumerate(nodes, 1):
        shell(f"""mkdir -p {WORK}/{node.host}/lost+found; ip netns add {node.host}
            ip link add node{number} up master nodes type veth peer name eth0 netns {node.host}
            ip -n {node.host} address add 10.0.0.{number}/24 dev eth0
            ip -n {node.host} link set eth0 up; ip -n {node.host} link set lo up""")
        hosts.append(f"10.0.0.{number} {node.host}")
        for outer, inner in node.published.items():
            listener = socket.create_server(("127.0.0.1", outer))
            threading.Thread(target=forward, args=(listener, (node.host, inner)), daemon=True).start()
    (WORK / "hosts").write_text("\n".join(hosts) + "\n")
    shell(f"mount --bind {WORK}/hosts /etc/hosts")


def start(jangbu: str, node: Node) -> subprocess.Popen[bytes]:
    image = dict(re.findall(r"\b(JANGBU_\w+)=(\S+)", CONTAINERFILE.read_text()))
    # `ip netns exec` gives the command a mount namespace of its own.
    script = f'mount --bind {WORK}/{node.host} {image["JANGBU_DATA"]} && exec "$@"'
    with (WORK / f"{node.host}.log").open("ab") as log:
        command = node.inside("sh", "-c", script, "sh", jangbu, *node.arguments)
        return subprocess.Popen(command, env={**os.environ, **image, **node.variables}, stdout=log, stderr=log)


def is_ready(node: Node) -> bool:
    return all(subprocess.run(node.inside(*probe), capture_output=True).returncode == 0 for probe in node.probes)


def become_ready(nodes: list[Node]) -> bool:
    deadline = time.monotonic() + READY_SECONDS
    while not all(map(is_ready, nodes)):
        if time.monotonic() > deadline:
            return False
        time.sleep(0.2)
    return True


def exercise(jangbu: str, kind: str, nodes: list[Node]) -> None:
    def check(what: str, passed: bool) -> None:
        print("ok" if passed else "FAIL", f"{kind}: {what}", flush=True)
        if not passed:
            sys.exit("\n".join(f"{log.name}:\n{log.read_text()[-3000:]}" for log in sorted(WORK.glob("*.log"))))

    def cli(line: str, records: str = "", node: Node | None = None) -> str:
        command = [jangbu, *line.split()]
        if node:
            command = node.inside("env", *map("=".join, node.variables.items()), *command)
        elif not nodes[0].published and not nodes[0].secrets:
            command += ["--brokers", f"{nodes[0].host}:9092"]
        done = subprocess.run(command, input=records, text=True, capture_output=True)
        if done.returncode:
            check(f"jangbu {line}: {done.stdout}{done.stderr}", False)
        return done.stdout

    processes = [start(jangbu, node) for node in nodes]
    check("every node passes its probes", become_ready(nodes))
    cli("topic create orders --partitions 6 --replication-factor 3")
    written: list[str] = []
    for number, node in enumerate(nodes):
        cli("cluster health --wait 90s")
        processes[number].terminate()
        check(f"{node.host} stops cleanly and fails its probes", processes[number].wait() == 0 and not is_ready(node))
        records = [f"{number}-{each}" for each in range(30)]
        cli("produce orders --key-separator :", "".join(f"{each}:{each}\n" for each in records), nodes[number - 1])
        written += records
        processes[number] = start(jangbu, node)
        check(f"{node.host} is ready again", become_ready([node]))
    cli("cluster health --wait 90s")
    read = cli("consume orders --from-beginning").split()
    check("an outside client reads what was written during the restarts", sorted(read) == sorted(written))
    if nodes[0].secrets:
        racks = sorted(broker["rack"] for broker in json.loads(cli("cluster status --json"))["brokers"])
        check("each broker has its zone as its rack", racks == ["zone-1", "zone-2", "zone-3"])
        curl = ["curl", "--silent", "--output", os.devnull, "--write-out", "%{http_code}"]
        url = f"https://{nodes[0].host}:9600/api/v1/topics"
        status = subprocess.check_output([*curl, "--cacert", str(SECRETS / "ca.pem"), url])
        check("a request without credentials is refused", status == b"401")


def main() -> None:
    if os.getpid() != 1:
        sys.exit("error: this mounts over system directories; run scripts/test-deploy instead")
    documents = json.load(sys.stdin)
    if "services" in documents[0]:
        kind, nodes = "Compose", compose_nodes(documents[0]["services"])
    else:
        (found,) = (each for each in documents if each["kind"] == "StatefulSet")
        first = found["spec"].get("ordinals", {}).get("start", 0)
        kind, nodes = "StatefulSet", [pod(found, first + index) for index in range(found["spec"]["replicas"])]
    set_up(nodes)
    if nodes[0].secrets:
        kind = f"secured {kind}"
        create_secrets(sys.argv[1], nodes)
    exercise(sys.argv[1], kind, nodes)


if __name__ == "__main__":
    main()
