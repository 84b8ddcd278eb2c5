"""One Kafka broker and a jangbu cluster on loopback."""

import json
import os
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

from ports import free_ports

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


def until(attempt, what):
    deadline = time.monotonic() + SECONDS
    while not (result := attempt()):
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.1)
    return result


def cpu_seconds(*pids):
    fields = [Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split() for pid in pids]
    return sum(int(it[11]) + int(it[12]) for it in fields) / os.sysconf("SC_CLK_TCK")


class Side:
    def __init__(self, program, address):
        self.program, self.address = program, address
        self.config = {"bootstrap.servers": address, "log_level": 2}

    def run(self, line, code=0, text=""):
        """Runs a `jangbu` command, and returns its output, or its error."""
        command = [self.program, *line.split(), "--brokers", self.address]
        env = {name: value for name, value in os.environ.items() if not name.startswith("JANGBU_")}
        done = subprocess.run(command, input=text, env=env, capture_output=True, text=True, timeout=3 * SECONDS)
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
        self.ports = free_ports(count)
        self.peers = ",".join(f"{at + 1}@127.0.0.1:{port}" for at, port in enumerate(free_ports(count)))
        super().__init__(program, ",".join(f"127.0.0.1:{port}" for port in self.ports))
        for at in range(count if restore_from else 0):
            self.offline(f"restore --from {restore_from} --node {at + 1} --cluster {self.peers} --data", at)
        self.nodes = [self.spawn(at) for at in range(count)]
        for node in self.nodes:
            assert node.stdout.readline(), "a node did not start"

    @property
    def pid(self):
        return self.nodes[0].pid

    def offline(self, line, at):
        """Runs a command on the directory of a stopped node."""
        done = subprocess.run([self.program, *line.split(), self.home / str(at)], capture_output=True, text=True)
        assert done.returncode == 0, done

    def spawn(self, at):
        flags = f"--node {at + 1} --cluster {self.peers} --listen 127.0.0.1:{self.ports[at]} --http 127.0.0.1:0"
        command = [self.program, "serve", "--json", "--memory", "256MiB", "--data", self.home / str(at), *flags.split()]
        with (self.home / f"node-{at + 1}.log").open("a") as log:
            node = subprocess.Popen([*command, *self.flags], stdout=subprocess.PIPE, stderr=log)
        self.stack.callback(lambda: (node.kill(), node.wait()))
        return node

    def crash(self, at):
        self.nodes[at].kill()
        self.nodes[at].wait()
        self.offline("inspect verify", at)
        self.nodes[at] = self.spawn(at)
        assert self.nodes[at].stdout.readline(), "a node did not restart"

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
