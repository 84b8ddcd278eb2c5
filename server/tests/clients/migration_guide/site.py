"""What the guide's reader has: Kafka, a registry, an empty jangbu cluster, two client files and a shell."""

import os
import re
import select
import shutil
import signal
import subprocess
import tomllib
from contextlib import ExitStack, suppress
from pathlib import Path

from harness import Node
from ports import free_port, free_ports
from security.pki import Pki

CLIENTS = Path(__file__).resolve().parents[1]
GUIDE = CLIENTS.parents[2] / "docs/guides/migration.md"
SECONDS = 600
PASSWORD = "migration-secret"
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"


def login(address: str, ca: object, user: str, password: str) -> dict[str, str]:
    return {
        "bootstrap.servers": address,
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": str(ca),
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": user,
        "sasl.password": password,
    }


def end(process: subprocess.Popen) -> None:
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


class Site:
    def __init__(self, stack: ExitStack, home: Path, jangbu: str) -> None:
        self.stack, self.home = stack, home
        (home / "jangbu").symlink_to(jangbu)
        self.env = {name: value for name, value in os.environ.items() if not name.startswith("JANGBU_")}
        self.env |= {"PATH": f"{home}:{os.environ['PATH']}", "JANGBU_CLUSTERS": str(home / "clusters.toml")}
        self.env |= {f"JANGBU_{name}_PASSWORD": PASSWORD for name in ("NEW", "USER_BILLING", "USER_READER")}
        self.start_kafka()
        self.start_jangbu()
        self.shell = self.start_shell()
        text = GUIDE.read_text().replace("https://registry.example:8081", self.registry)
        text = text.replace("jangbu.example:9600", self.http).replace("kafka.example:9093", self.secured)
        self.sections = [section.split("\n", 1) for section in text.split("\n## ")[1:]]

    def start_shell(self) -> subprocess.Popen:
        with (self.home / "shell.log").open("w") as log:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log}
            process = subprocess.Popen(["bash", "-eu"], cwd=self.home, env=self.env, start_new_session=True, **pipes)
        self.stack.callback(end, process)
        return process

    def start_node(self, name: str, data: Path | None, *flags: str, **addresses: str) -> Node:
        binary, log = str(self.home / "jangbu"), self.home / f"{name}.log"
        flags = ("--json", "--memory", "256MiB", *flags)
        node = Node(binary, data, log, flags=flags, env=self.env, cwd=self.home, **addresses)
        self.stack.callback(node.kill)
        node.start()
        return node

    def jangbu(self, line: str, code: int = 0) -> str:
        command = ["jangbu", *line.split()]
        done = subprocess.run(
            command, cwd=self.home, env=self.env, capture_output=True, text=True, errors="replace", timeout=SECONDS
        )
        assert done.returncode == code, done
        return done.stdout + done.stderr

    def follow(self, heading: str) -> None:
        """Runs every command of the guide's next section."""
        found, text = self.sections.pop(0)
        blocks = re.findall(r"```sh\n(.*?)```", text, re.DOTALL)
        assert found == heading and blocks, f"the next section is {found}"
        self.shell.stdin.write(f"{{\n{''.join(blocks)}}} >&2 </dev/null\necho\n".encode())
        self.shell.stdin.flush()
        assert select.select([self.shell.stdout], [], [], SECONDS)[0], f"the commands of {heading} timed out"
        assert self.shell.stdout.readline(), f"the commands of {heading} failed"
        print(f"ok {heading}", flush=True)

    def start_kafka(self) -> None:
        """Only the test's own setup uses the plaintext listener. The guide's principal can only read."""
        pki, address = Pki(self.home / "pki"), f"127.0.0.1:{free_port()}"
        settings = [
            *pki.kafka_settings(),
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL",
            "sasl.enabled.mechanisms=SCRAM-SHA-512",
            f"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config={SCRAM};",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS",
            "log.retention.hours=2160",
            "message.max.bytes=4000000",
            "log.cleaner.backoff.ms=500",
            "log.initial.task.delay.ms=0",
        ]
        script, directory = CLIENTS / "reference/kafka.sh", self.home / "kafka"
        env = {**os.environ, "KAFKA_LISTENER": f"SASL_SSL://{address}"}
        self.stack.callback(subprocess.run, [script, "kill", directory])
        self.kafka = subprocess.check_output([script, "start", directory, *settings], env=env, text=True).strip()
        self.secured = address
        self.old = {"bootstrap.servers": self.kafka}
        store = "-keystore kafka.truststore.jks -storetype JKS -storepass changeit"
        keytool = ["keytool", "-importcert", "-noprompt", "-file", pki.path("ca.pem"), *store.split()]
        subprocess.run(keytool, cwd=self.home, check=True, capture_output=True)
        (self.home / "kafka.properties").write_text(
            f"bootstrap.servers={address}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n"
            f'sasl.jaas.config={SCRAM} username="reader" password="{PASSWORD}";\n'
            "ssl.truststore.location=kafka.truststore.jks\nssl.truststore.password=changeit\n"
        )

    def start_jangbu(self) -> None:
        """A fourth node stands in for Confluent's registry."""
        ports = {flag: free_ports(3) for flag in ("port", "http-port", "peer-port")}
        flags = " ".join(f"--{flag} {','.join(map(str, each))}" for flag, each in ports.items())
        self.jangbu(f"init --secure secure --nodes 127.0.0.1,127.0.0.1,127.0.0.1 {flags}")
        secure = self.home / "secure"
        configs = {f"node-{number}": f"secure/node-{number}/jangbu.toml" for number in (1, 2, 3)}
        nodes = [self.start_node(name, None, "--config", path, kafka="", http="") for name, path in configs.items()]
        registry = self.start_node("registry", self.home / "registry")
        for node in [*nodes, registry]:
            node.wait_started(SECONDS)
        for path in configs.values():
            credentials = self.home / tomllib.loads((self.home / path).read_text())["data"] / "link-credentials"
            credentials.mkdir()
            for name in ("kafka.properties", "kafka.truststore.jks"):
                shutil.copy(self.home / name, credentials)
        self.registry = f"http://{registry.http}/registry"
        self.http, address = f"127.0.0.1:{ports['http-port'][0]}", f"127.0.0.1:{ports['port'][0]}"
        self.new = login(address, secure / "ca.pem", "admin", (secure / "admin.password").read_text().strip())
        self.billing = login(address, secure / "ca.pem", "billing", PASSWORD)
        (self.home / "jangbu.properties").symlink_to(secure / "client.properties")
