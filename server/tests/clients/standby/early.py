"""Clients that use the standby too early. What the link has copied must refuse them, and a trial must work.

A failure's message begins with `ownership`.
"""

import contextlib
import re
import subprocess
import sys

from cluster.wire import Connection, text
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient
from harness import PATIENCE_SECONDS, Failed, attempts, wait_until

from .oracle import require_none
from .records import GROUP, ORDERS, PARTITIONS
from .site import GRANT, REQUEST_SECONDS, answer

DELETE_GROUPS = 42
PROTOCOLS = ("classic", "consumer")
# With the consumer protocol, the log shows a refusal only as another heartbeat with epoch 0.
REFUSAL = re.compile(rb"JoinGroup response: .*load in progress|ConsumerGroupHeartbeat of .*generation id 0,")


class WarmConsumer:
    """The process of warm.py. It must be killed before its site becomes writable, or it would take the job's input."""

    def __init__(self, stack, home):
        self.output, self.log = home / "warm.out", home / "warm.log"
        self.process = self.protocol = None
        stack.callback(self.kill)

    def start(self, site, protocol):
        """Returns once it has been refused, and has tried again."""
        self.stop()
        self.protocol, command = protocol, [sys.executable, "-m", "standby.warm", site.address, protocol]
        with self.output.open("wb") as output, self.log.open("wb") as log:
            self.process = subprocess.Popen(command, stdout=output, stderr=log)
        for _ in attempts("ownership: a join is refused, and repeated", PATIENCE_SECONDS, 0.1):
            self.check()
            if len(REFUSAL.findall(self.log.read_bytes())) >= 3:
                return

    def follow(self, site):
        """Moves to a standby that has replaced its own."""
        if self.process:
            self.start(site, self.protocol)

    def check(self):
        if self.process:
            orders = [int(line) for line in self.output.read_text().split()]
            require_none(orders, "ownership", f"orders that a {self.protocol} member has received on the standby")
            if self.process.poll() is not None:
                raise Failed(f"ownership: the {self.protocol} member has given up instead of retrying; see {self.log}")

    def stop(self):
        self.check()
        self.kill()

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None


def require_refusal(request, what):
    """Repeats a request while it fails for another reason, such as a coordinator that has moved."""
    failure = None

    def describe():
        return f"ownership: {what} gets a retriable refusal ({failure})"

    for _ in attempts(describe, PATIENCE_SECONDS, 0.2):
        try:
            errors = [it.error for it in request() if it.error]
        except KafkaException as error:
            errors = [error.args[0]]
        if not errors:
            raise Failed(f"ownership: the standby accepts {what}")
        if (failure := errors[0]).code() == KafkaError.COORDINATOR_LOAD_IN_PROGRESS:
            return


def delete_group(address):
    """Returns one node's error code. librdkafka 2.16 can abort the process when this request fails."""
    with contextlib.closing(Connection(address, PATIENCE_SECONDS)) as connection:
        return int.from_bytes(connection.ask(DELETE_GROUPS, 0, (1).to_bytes(4) + text(GROUP))[-2:], signed=True)


def change_group(site):
    """Tries to make the job skip everything, and to take its position away."""
    ends = [TopicPartition(ORDERS, index, end) for index, end in zip(PARTITIONS, site.ends(ORDERS), strict=True)]

    def commit():
        with Consumer(site.config | {"group.id": GROUP, "session.timeout.ms": 6000}) as consumer:
            return consumer.commit(offsets=ends, asynchronous=False)

    def reset():
        admin, asked = AdminClient(site.config), [ConsumerGroupTopicPartitions(GROUP, ends)]
        return (
            admin.alter_consumer_group_offsets(asked, request_timeout=REQUEST_SECONDS)[GROUP].result().topic_partitions
        )

    for request in (commit, reset):
        require_refusal(request, f"a {request.__name__} of group {GROUP}")

    def is_deletion_refused():
        codes = {delete_group(node.kafka) for node in site.cluster.nodes}
        if KafkaError.NO_ERROR in codes:
            raise Failed(f"ownership: the standby accepts a deletion of group {GROUP}")
        return KafkaError.COORDINATOR_LOAD_IN_PROGRESS in codes

    wait_until(is_deletion_refused, f"ownership: a deletion of group {GROUP} gets a retriable refusal")


def change_rights_and_schemas(site, granted):
    """`granted` has the users that the source allows, so that the link removes none of them meanwhile."""
    copied = sorted(site.allowed() & set(granted))[:1]
    lines = [
        *(f"acl remove {GRANT} {user}" for user in copied),
        f"acl add {GRANT} eve",
        f"schema delete {ORDERS}-value",
    ]
    require_none([it for it in lines if not site.attempt(it).returncode], "ownership", f"changes that {site} accepts")


def run_trial(site, group, count):
    """Reads `count` orders under a new name, and returns the positions that it has committed."""
    settings = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    with Consumer(site.config | settings) as consumer:
        consumer.subscribe([ORDERS])
        for _ in attempts("ownership: a trial receives orders", PATIENCE_SECONDS):
            if (message := consumer.poll(0.5)) and not message.error():
                count -= 1
            if not count:
                break
        answer(lambda: consumer.commit(asynchronous=False), "ownership: a trial commits")
    return site.positions(group)
