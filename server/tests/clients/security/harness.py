"""The brokers under test, and the settings with which a client logs in."""

import itertools
import os
import shlex
import subprocess
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from cluster.tools import CONFIGS, Tools
from harness import Node, free_address, wait_until

from security.pki import AUDIENCE, ISSUER, Pki

CLIENTS_DIR = Path(os.environ["CLIENTS_DIR"])
ACLS = "org.apache.kafka.tools.AclCommand"
ADMIN_PASSWORD, PASSWORD = "admin-secret", "alice-secret"
TIMEOUT_S = 90
JAAS = "org.apache.kafka.common.security"


@dataclass(frozen=True)
class Login:
    """Without a mechanism, `user` names the client certificate. For OAUTHBEARER, `secret` is the token."""

    bootstrap: str
    protocol: str
    mechanism: str
    user: str
    secret: str
    pki: Pki

    @property
    def is_tls(self) -> bool:
        return self.protocol.endswith("SSL")

    def plain_fields(self) -> dict[str, str]:
        """For the programs in Go and JavaScript."""
        fields = {"bootstrap": self.bootstrap, "mechanism": self.mechanism, "user": self.user, "secret": self.secret}
        if self.is_tls:
            fields["ca"] = self.pki.path("ca.pem")
        if not self.mechanism:
            fields |= {"cert": self.pki.path(f"{self.user}.pem"), "key": self.pki.path(f"{self.user}.key")}
        return fields

    def librdkafka(self) -> dict[str, str]:
        names = {"ca": "ssl.ca.location", "cert": "ssl.certificate.location", "key": "ssl.key.location"}
        names |= {"bootstrap": "bootstrap.servers"} | ({"mechanism": "sasl.mechanism"} if self.mechanism else {})
        if self.mechanism not in ("", "OAUTHBEARER"):
            names |= {"user": "sasl.username", "secret": "sasl.password"}
        settings = {names[key]: value for key, value in self.plain_fields().items() if key in names}
        return {"security.protocol": self.protocol, **settings}

    def java(self, tools: Tools) -> str:
        """The path of a client.properties."""
        lines = [f"security.protocol={self.protocol}"]
        if self.is_tls:
            lines += ["ssl.truststore.type=PEM", f"ssl.truststore.location={self.pki.path('ca.pem')}"]
        if not self.mechanism:
            keystore = self.pki.path(f"{self.user}.keystore")
            return tools.text([*lines, "ssl.keystore.type=PEM", f"ssl.keystore.location={keystore}"])
        lines.append(f"sasl.mechanism={self.mechanism}")
        if self.mechanism == "OAUTHBEARER":
            token = self.pki.home / "token"
            token.write_text(self.secret)
            lines += [
                f"sasl.jaas.config={JAAS}.oauthbearer.OAuthBearerLoginModule required;",
                f"sasl.login.callback.handler.class={JAAS}.oauthbearer.OAuthBearerLoginCallbackHandler",
                f"sasl.oauthbearer.token.endpoint.url=file://{token}",
            ]
        else:
            module = "plain.Plain" if self.mechanism == "PLAIN" else "scram.Scram"
            options = f'username="{self.user}" password="{self.secret}"'
            lines.append(f"sasl.jaas.config={JAAS}.{module}LoginModule required {options};")
        return tools.text(lines)


class Broker(Node):
    """A node with an address for each security protocol. The flags of each start select the listeners."""

    def __init__(self, binary: str, home: Path, number: int) -> None:
        data, log = home / "data", home / "log"
        super().__init__(binary, data, log, number=number, kafka="", http=free_address(), peer=free_address())
        self.addresses = {name: free_address() for name in ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")}
        home.mkdir()

    def listen(self, *protocols: str) -> list[str]:
        return [word for name in protocols for word in ("--listen", f"{name}://{self.addresses[name]}")]

    def start_with(self, flags: Sequence[str]) -> None:
        has_sasl = any(flag.startswith("SASL_") for flag in flags)
        self.flags = flags
        self.env = {**os.environ, "JANGBU_BOOTSTRAP_USER": f"admin:{ADMIN_PASSWORD}"} if has_sasl else None
        self.start()

    def is_ready(self) -> bool:
        self.check_running()
        return self.readiness(TIMEOUT_S)[0]


class World:
    """What the tests share. Brokers start when a test first uses them."""

    def __init__(self, binary: str, home: Path, running: ExitStack) -> None:
        self.binary, self.home, self.running, self.numbers = binary, home, running, itertools.count()
        self.pki = Pki(home / "pki")
        java, *toolbox = shlex.split(os.environ["TOOLBOX"])
        allowed = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file://{self.pki.path('token')}"
        self.tools = Tools("", [java, allowed, *toolbox], home)
        running.callback(self.tools.close)

    def name(self, prefix: str) -> str:
        return f"{prefix}-{next(self.numbers)}"

    def new_node(self, number: int = 1) -> Broker:
        node = Broker(self.binary, self.home / self.name("node"), number)
        self.running.callback(node.stop, TIMEOUT_S)
        return node

    def tool(self, login: Login, tool: str, *arguments: str, given: Sequence[str] | None = None) -> tuple[int, str]:
        self.tools.bootstrap = login.bootstrap
        return self.tools.raw(tool, "--command-config", login.java(self.tools), *arguments, given=given)

    def admin(self, node: Broker) -> Login:
        return Login(node.addresses["SASL_SSL"], "SASL_SSL", "SCRAM-SHA-512", "admin", ADMIN_PASSWORD, self.pki)

    def add_alice(self, node: Broker) -> None:
        """With Kafka's tools. She and carol may use the topics and groups whose names begin with `app-`."""
        changes = [
            (CONFIGS, "--alter", "--user", "alice", "--add-config", f"SCRAM-SHA-{bits}=[password={PASSWORD}]")
            for bits in (256, 512)
        ]
        users = ("--allow-principal", "User:alice", "--allow-principal", "User:carol")
        resources = ("--topic", "app-", "--group", "app-", "--resource-pattern-type", "prefixed")
        for change in [*changes, (ACLS, "--add", *users, "--producer", "--consumer", *resources)]:
            code, output = self.tool(self.admin(node), *change)
            assert code == 0, output

    def secured_node(self, *more: str) -> Broker:
        node, pki = self.new_node(), self.pki
        flags = [*node.listen("SASL_SSL", "SASL_PLAINTEXT", "SSL"), *pki.jangbu_flags(), "--authorize"]
        flags += ["--tls-ca", pki.path("ca.pem"), "--tls-client-auth", "required,SASL_SSL:none"]
        flags += ["--tls-principal-rules", "RULE:^CN=([^,]*),O=Example$/$1/,DEFAULT"]
        flags += ["--oauth-jwks", pki.path("jwks.json"), "--oauth-issuer", ISSUER, "--oauth-audience", AUDIENCE]
        node.start_with([*flags, *more])
        wait_until(node.is_ready, "the node is ready", TIMEOUT_S)
        self.add_alice(node)
        return node

    @cached_property
    def node(self) -> Broker:
        return self.secured_node()

    @cached_property
    def kafka(self) -> str:
        """The SASL_PLAINTEXT address of Kafka 4.4, which has the users admin and alice."""
        script, home = Path(__file__).parents[1] / "reference/kafka.sh", self.home / "kafka"
        address = free_address()
        users = f'user_admin="{ADMIN_PASSWORD}" user_alice="{PASSWORD}"'
        settings = [
            "sasl.enabled.mechanisms=PLAIN",
            f"listener.name.sasl_plaintext.plain.sasl.jaas.config={JAAS}.plain.PlainLoginModule required {users};",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:admin;User:ANONYMOUS",
            "offsets.topic.num.partitions=1",
            "share.coordinator.state.topic.num.partitions=1",
            "transaction.state.log.num.partitions=1",
        ]
        environment = {**os.environ, "KAFKA_LISTENER": f"SASL_PLAINTEXT://{address}", "KAFKA_HEAP": "400m"}
        self.running.callback(subprocess.run, [script, "kill", home])
        subprocess.run([script, "start", home, *settings], env=environment, check=True, stdout=subprocess.PIPE)
        return address

    def alice(self, node: Broker, protocol: str, mechanism: str) -> Login:
        secret = self.pki.token("alice") if mechanism == "OAUTHBEARER" else PASSWORD
        return Login(node.addresses[protocol], protocol, mechanism, "alice" if mechanism else "carol", secret, self.pki)
