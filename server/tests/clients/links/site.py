"""One Kafka broker and a jangbu cluster on loopback."""

import json
import os
import re
import subprocess
import sys
import tempfile
from contextlib import ExitStack, contextmanager
from pathlib import Path

from harness import Cluster, loopback_nodes

KAFKA = Path(__file__).resolve().parents[1] / "reference/kafka.sh"
SECONDS = 60
SETTINGS = [
    "log.cleaner.backoff.ms=200",
    "log.initial.task.delay.ms=0",
    # Otherwise a crash moves Kafka's log start back.
    "log.flush.start.offset.checkpoint.interval.ms=200",
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=2",
    "share.coordinator.state.topic.num.partitions=2",
]


def cpu_seconds(*pids):
    fields = [Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split() for pid in pids]
    return sum(int(it[11]) + int(it[12]) for it in fields) / os.sysconf("SC_CLK_TCK")


class Side:
    def __init__(self, program, address):
        self.program, self.address = program, address
        self.config = {"bootstrap.servers": address, "log_level": 2}

    def attempt(self, line, text=""):
        """Runs a `jangbu` command that may fail."""
        command = [self.program, *line.split(), "--brokers", self.address]
        env = {name: value for name, value in os.environ.items() if not name.startswith("JANGBU_")}
        return subprocess.run(command, input=text, env=env, capture_output=True, text=True, timeout=3 * SECONDS)

    def run(self, line, code=0, text=""):
        """Runs a `jangbu` command, and returns its output, or its error."""
        done = self.attempt(line, text)
        assert done.returncode == code, done
        return done.stderr if code else done.stdout


class Kafka(Side):
    def __init__(self, stack, home, program):
        self.home = home / "kafka"
        stack.callback(self.control, "kill", check=False)
        super().__init__(program, self.control("start", *SETTINGS))

    def control(self, action, *settings, check=True):
        done = subprocess.run([KAFKA, action, self.home, *settings], check=check, capture_output=True, text=True)
        return done.stdout.strip()

    @property
    def pid(self):
        return int((self.home / "pid").read_text())


class Jangbu(Side):
    def __init__(self, stack, home, program, count, flags=(), restore_from=None):
        self.stack, self.home, self.program, self.flags = stack, Path(tempfile.mkdtemp(dir=home)), program, flags
        self.cluster = Cluster(loopback_nodes(program, self.home, count, ["--json", "--memory", "256MiB", *flags]))
        stack.callback(self.cluster.kill)
        super().__init__(program, self.cluster.bootstrap)
        plan = []
        for node in self.cluster.nodes if restore_from else []:
            command = f"restore --from {restore_from} --node {node.number} --cluster {node.members} --data".split()
            done = subprocess.run([program, *command, node.data, *plan], capture_output=True, text=True)
            assert done.returncode == 0, done
            if printed := re.search(r"--plan (\S+)", done.stdout + done.stderr):
                plan = ["--plan", printed[1]]
        self.cluster.start()
        for node in self.cluster.nodes:
            node.wait_started(3 * SECONDS)

    @property
    def pid(self):
        return self.cluster.nodes[0].process.pid

    def crash(self, at):
        node = self.cluster.nodes[at]
        node.kill()
        assert not (problem := node.verify()), problem
        node.start()
        node.wait_started(3 * SECONDS)

    def link(self, line="status old"):
        status = json.loads(self.run(f"link {line} --json"))
        return status | {"topics": {topic["topic"]: topic for topic in status["topics"]}}


@contextmanager
def directory():
    """Yields a stack for processes, and their directory. A failure prints their logs."""
    with tempfile.TemporaryDirectory(prefix="links-") as name, ExitStack() as stack:
        try:
            yield stack, Path(name)
        except BaseException:
            for log in sorted(Path(name).glob("*/*.log")):
                print(f"--- {log.name}\n{log.read_text(errors='replace')[-3000:]}", file=sys.stderr)
            raise
