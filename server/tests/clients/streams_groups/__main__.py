"""Usage: python -m streams_groups JANGBU. Runs one application through the same faults on three nodes of each broker."""

import difflib
import os
import random
import re
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack

from cluster.reference import Reference
from confluent_kafka import Producer
from exactly_once import VOCABULARY, Output
from harness import wait_until
from links.site import Jangbu, Side, directory
from responses.session import BROKER, GROUP, Session

from .instance import JAVA, SECONDS, Instance, until_shared, wait_on

PROGRAM = sys.argv[1]
LIMITS = {"group.streams.min.session.timeout.ms": "6000", "group.streams.min.heartbeat.interval.ms": "500"}
CONFIGS = {"session.timeout.ms": "15000", "heartbeat.interval.ms": "500", "num.standby.replicas": "1"}
WHILE_RUNNING = [
    "--list",
    "--list --state",
    "--describe --group count --state",
    "--describe --group count --members --verbose",
    "--describe --group count --offsets",
    "--describe --group missing",
    "--reset-offsets --group count --all-input-topics --to-earliest --execute",
    "--delete-offsets --group count --input-topic words",
    "--delete --group count",
]
AFTERWARDS = [
    "--describe --all-groups --state --verbose",
    "--reset-offsets --group count --input-topic words --shift-by -5 --execute",
    "--delete-offsets --group count --input-topic words:0",
    "--describe --group count --offsets --verbose",
    "--delete --group count --delete-all-internal-topics",
    "--list",
]
# What depends on timing or on ids: stack frames, addresses, members, epochs, and offsets that count transaction markers.
MASKS = {
    r"(?m)^\s+(at |\.\.\. ).*\n": "",
    r"127\.0\.0\.1:\d+ +\(\d\)": "COORDINATOR",
    r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}": "UUID",
    r" +": " ",
    r"(?m)^(count .*repartition \d) .*": r"\1",
    r"(?m)^count \d+ 0 \S{22} (\S+) \d+ ": r"count EPOCH 0 MEMBER \1 EPOCH ",
    r"Empty \d+ \d+": "Empty EPOCH EPOCH",
    r"(?m)^(count words \d \S+) \S+": r"\1 LEADER-EPOCH",
}


class JangbuNodes(Jangbu):
    def __init__(self, stack, home):
        super().__init__(stack, home, PROGRAM, 3)
        Session(self.address.split(",")[0], False).configure(BROKER, "", LIMITS)


class KafkaNodes(Side):
    def __init__(self, stack, home):
        self.cluster = Reference(home)
        stack.callback(self.cluster.remove)
        super().__init__(PROGRAM, self.cluster.bootstrap)
        settings = LIMITS | {"offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}
        for node in self.cluster.nodes:
            node.start("default.replication.factor=3", *(f"{k}={v}" for k, v in settings.items()))
        wait_until(lambda: all(node.readiness()[0] for node in self.cluster.nodes), "Kafka listens", SECONDS)


class Run:
    def __init__(self, stack, home, side):
        self.stack, self.home, self.side, self.instances = stack, home, side, []
        self.session = Session(side.address.split(",")[0], False)
        wait_until(
            lambda: len(self.session.must("Metadata", 12)["Brokers"]) == 3, "three brokers are registered", SECONDS
        )
        for topic in ("words", "counts"):
            side.run(f"topic create {topic} --partitions 3")
        self.session.configure(GROUP, "count", {f"streams.{name}": value for name, value in CONFIGS.items()})
        self.random, self.sent, self.output, self.partitions = random.Random(1), Counter(), Output(side.address), 3

    def start(self, port, *configs):
        self.instances.append(Instance(self.stack, self.home, self.side.address, port, *configs))
        until_shared(self.instances, self.partitions + 3)

    def write(self):
        producer, errors = Producer(self.side.config | {"enable.idempotence": True}), []
        for word in self.random.choices(VOCABULARY, k=3000):
            partition = self.random.randrange(self.partitions)
            producer.produce("words", word, partition=partition, on_delivery=lambda error, _: errors.append(error))
            self.sent[word] += 1
        assert producer.flush(SECONDS) == 0 and not any(errors)

    def count(self, what):
        self.write()
        wait_on(self.instances, lambda: self.output.poll() == self.sent, f"every word is counted once {what}")
        until_shared(self.instances, self.partitions + 3)
        print(f"ok {self.home.name} counts exactly once {what}", flush=True)

    def agree_on_owners(self):
        first, second = ([it.owner(word) for word in VOCABULARY] for it in self.instances)
        return first == second and set(first) <= {it.port for it in self.instances}

    def faults(self):
        self.start(1)
        self.start(2, "group.instance.id=static")
        self.count("in two instances")
        wait_on(self.instances, lambda: sum(it.standby for it in self.instances) == 3, "each store has a standby")
        wait_on(self.instances, self.agree_on_owners, "both instances know which one has each count")
        self.instances[0].tell("add-thread")
        wait_on(
            self.instances, lambda: (self.instances[0].threads, self.instances[0].active) == (2, 4), "a thread joins"
        )
        self.count("with another thread")
        self.instances[1].close()
        self.instances.pop().kill()
        self.start(2, "group.instance.id=static")
        self.count("after a static member restarts")
        self.write()
        self.instances.pop(0).kill()
        self.count("after an instance is killed")
        self.start(1)
        coordinator = self.session.must("FindCoordinator", 3, Key="count")["NodeId"]
        self.write()
        self.side.cluster.node(coordinator).kill()
        self.count("after the coordinator is killed")
        self.side.cluster.node(coordinator).start()
        self.side.run("topic grow words --partitions 5")
        self.partitions = 5
        until_shared(self.instances, 8)
        self.count("after the source topic grows")
        self.instances.pop(0).kill()
        self.count("in the remaining instance")

    def tool(self, line):
        tool = [*JAVA, "-cp", f"{os.environ['KAFKA_JARS']}/*", "org.apache.kafka.tools.streams.StreamsGroupCommand"]
        command = [*tool, "--bootstrap-server", self.side.address, *line.split()]
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=SECONDS)
        text = done.stdout
        for pattern, replacement in MASKS.items():
            text = re.sub(pattern, replacement, text)
        return [f"$ {line}: exit {done.returncode}", *sorted(filter(None, map(str.strip, text.splitlines())))]

    def transcript(self):
        lines = [it for line in WHILE_RUNNING for it in self.tool(line)]
        self.instances.pop().close()
        lines += [it for line in AFTERWARDS for it in self.tool(line)]
        wait_until(lambda: "count-" not in self.side.run("topic list"), "the internal topics are deleted", SECONDS)
        return [*lines, str(sorted(self.output.counts.items()))]


with directory() as (_, home):
    transcripts = []
    for name, nodes in {"jangbu": JangbuNodes, "Kafka": KafkaNodes}.items():
        with ExitStack() as stack:
            run = Run(stack, home / name, nodes(stack, home))
            run.faults()
            transcripts.append(run.transcript())
print(*transcripts[0], sep="\n", file=sys.stderr)
differences = list(difflib.unified_diff(*transcripts, "jangbu", "Kafka", lineterm=""))
assert not differences, "\n".join(differences)
print("ok the counts and the output of kafka-streams-groups are Kafka's")
