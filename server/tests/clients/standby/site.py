"""One of the two clusters, as an operator and an application see it. Each request is repeated until it is answered."""

import json
import math
import signal
import tempfile
import time
import urllib.error
import urllib.request
from dataclasses import dataclass

from confluent_kafka import Consumer, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from harness import PATIENCE_SECONDS, attempts
from harness.node import WITHOUT_PROXY
from links.oracle import committed
from links.site import Jangbu

from .records import GROUP, ORDERS, PARTITIONS, decode, revision_of

LINK = "main"
GRANT = f"--operation read --topic {ORDERS} --allow-principal"
REQUEST_SECONDS = 5
COPIED_PARTS = ("acls", "schemas", "groups")
# The lag in seconds is measured on the standby, so it lacks the time that the source's response took.
RESPONSE_SECONDS = 1
# A partition that had everything at its last fetch has no lag until the next one is this late.
SILENCE_SECONDS = 1.5


def answer(request, what):
    failure = None

    def describe():
        return f"{what} ({failure})"

    for _ in attempts(describe, PATIENCE_SECONDS, 0.2):
        try:
            return request()
        except (OSError, KafkaException) as error:
            failure = error


@dataclass
class Status:
    """What `link status` claims."""

    # Each has a cause, a name and a detail. Release 0.5.0 gives no cause.
    not_protected: list[dict]
    # By part, the time before which every change on the source has reached the standby. Empty without such a claim.
    covered: dict[str, float]
    states: dict[str, str]

    def find(self, cause, name):
        """Only its text tells what a finding of release 0.5.0 is about."""

        def is_it(it):
            return (it["cause"], it["name"]) == (cause, name) if "cause" in it else name in it["detail"]

        return [it for it in self.not_protected if is_it(it)]


class Site(Jangbu):
    def __init__(self, stack, home, program, count, name, restore_from=None):
        self.name, self.store = name, f"file://{tempfile.mkdtemp(prefix='store-', dir=home)}"
        flags = ["--authorize", "--super-users", "User:ANONYMOUS", "--object-store", self.store]
        super().__init__(stack, home, program, count, flags, restore_from)
        self.config |= {"log_level": 0, "reconnect.backoff.max.ms": 500, "fetch.wait.max.ms": 50}
        self.down = []
        self.cluster.wait_ready()
        # When this site got its link: by `link create`, a reversal or a restore.
        self.linked_at = time.monotonic()

    def __str__(self):
        return self.name

    @property
    def is_up(self):
        return 2 * len(self.down) < len(self.cluster.nodes)

    def interrupt(self, how, nodes=None):
        """Kills, freezes or stops the nodes, by default all."""
        self.down = nodes or self.cluster.nodes
        for node in self.down:
            node.send({"kill": signal.SIGKILL, "freeze": signal.SIGSTOP, "stop": signal.SIGTERM}[how])
        for node in self.down:
            if how == "stop":
                node.expect_clean_exit()
            elif how == "kill":
                node.process.wait()

    def recover(self):
        for node in self.down:
            node.send(signal.SIGCONT)
        self.cluster.start(self.down)
        self.cluster.wait_ready()
        self.down = []

    def must(self, line):
        """Runs a command that can be repeated."""

        def request():
            done = self.attempt(line)
            if done.returncode:
                raise OSError(done.stderr.strip())
            return done.stdout

        return answer(request, f"`{line}` succeeds on {self}")

    def ask(self, request, what):
        """Uses a new client each time, because an old one can keep waiting for a coordinator that has restarted."""
        return answer(lambda: request(AdminClient(self.config)), f"{self} returns {what}")

    def registry(self, method, path, body=None):
        """The response, or None for 404."""

        def request():
            node = next(node for node in self.cluster.nodes if node not in self.down)
            data, headers = body and json.dumps(body).encode(), {"Content-Type": "application/json"}
            asked = urllib.request.Request(f"http://{node.http}/registry{path}", data, headers, method=method)
            try:
                with WITHOUT_PROXY.open(asked, timeout=REQUEST_SECONDS) as response:
                    return json.load(response)
            except urllib.error.HTTPError as error:
                if error.code != 404:
                    raise OSError(f"{error.code} {error.read().decode()}") from None

        return answer(request, f"{method} {path} succeeds on {self}")

    def has_schema(self, schema):
        found = self.registry("GET", f"/schemas/ids/{schema.id}")
        return found is not None and revision_of(found["schema"]) == schema.revision

    def allowed(self):
        """The users that have a grant."""
        acls = map(json.loads, self.must("acl list --json").splitlines())
        return {acl["principal"].removeprefix("User:") for acl in acls if acl["permission"] == "ALLOW"}

    def positions(self, group=GROUP):
        """The committed offset in each partition of the orders; negative if there is none."""
        # librdkafka's admin client crashes if this request gets NOT_COORDINATOR.
        with Consumer(self.config | {"group.id": group}) as consumer:
            asked = [TopicPartition(ORDERS, index) for index in PARTITIONS]
            found = answer(lambda: consumer.committed(asked, REQUEST_SECONDS), f"{self} returns the positions")
        return [it.offset for it in sorted(found, key=lambda it: it.partition)]

    def commit(self, group, topic, offset):
        """In every partition."""
        with Consumer(self.config | {"group.id": group}) as consumer:
            offsets = [TopicPartition(topic, index, offset) for index in PARTITIONS]
            answer(lambda: consumer.commit(offsets=offsets, asynchronous=False), f"{group} commits on {self}")

    def mirrors(self, group):
        described = self.attempt(f"group describe {group} --json").stdout
        return bool(described) and json.loads(described).get("link") == LINK

    def ends(self, topic):
        def request(admin):
            asked = {TopicPartition(topic, index): OffsetSpec.latest() for index in PARTITIONS}
            admin.list_topics(timeout=REQUEST_SECONDS)
            found = admin.list_offsets(asked, request_timeout=REQUEST_SECONDS)
            return [found[partition].result().offset for partition in asked]

        return self.ask(request, f"the end offsets of {topic}")

    def topics(self):
        return set(self.ask(lambda admin: admin.list_topics(timeout=REQUEST_SECONDS), "its topics").topics)

    def read(self, topic):
        """The order and the schema of each committed record."""
        return [decode(value) for index in PARTITIONS for _, _, value in committed(self, topic, index)]

    def status(self, command="status"):
        asked, done = time.monotonic(), self.attempt(f"link {command} {LINK} --json")
        if not done.stdout:
            return Status([{"cause": "error", "name": command, "detail": done.stderr.strip()}], {}, {})
        link = json.loads(done.stdout)
        ages = {part: link["checked"].get(part) for part in COPIED_PARTS}
        lag = max(link["lag_seconds"], SILENCE_SECONDS)
        ages["records"] = None if link["lag_records"] is None else lag + RESPONSE_SECONDS
        covered = {part: asked - age for part, age in ages.items() if age is not None and not link["not_protected"]}
        if link["lag_records"] and covered.get("records", math.inf) < self.linked_at:
            # A mirror that has never caught up counts its lag from the link's start, and may lack older records.
            del covered["records"]
        return Status(link["not_protected"], covered, {it["topic"]: it["state"] for it in link["topics"]})
