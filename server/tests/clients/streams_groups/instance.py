"""A process of streams/src/Instance.java."""

import os
import queue
import subprocess
import threading

from harness import wait_until

JAVA = ["java", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
JAVA += ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
SECONDS = 120


class Instance:
    def __init__(self, stack, home, address, port, *configs):
        self.port, self.responses = port, queue.Queue()
        self.state, self.threads, self.active, self.standby = "CREATED", 0, 0, 0
        home.mkdir(exist_ok=True)
        installed = os.environ["STREAMS"]
        command = [*JAVA, f"-Djava.io.tmpdir={home}", "-cp", f"{installed}/classes:{installed}/jars/*", "Instance"]
        command += [address, home / f"state-{port}", str(port), *configs]
        with (home / f"instance-{port}.log").open("a") as log:
            self.process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True
            )
        stack.callback(self.kill)
        threading.Thread(target=self.read, daemon=True).start()
        self.tell("start")

    def read(self):
        for kind, *words in map(str.split, self.process.stdout):
            if kind == "status":
                self.state, (self.threads, self.active, self.standby) = words[0], map(int, words[1:])
            else:
                self.responses.put(int(words[0]))

    def tell(self, line):
        print(line, file=self.process.stdin, flush=True)

    def owner(self, word):
        """The port of the instance that, by this one's metadata, has the count of `word`."""
        self.tell(f"owner {word}")
        return self.responses.get(timeout=SECONDS)

    def close(self):
        self.tell("close")
        wait_on([self], lambda: self.state == "NOT_RUNNING", "the instance has closed")

    def kill(self):
        self.process.kill()
        self.process.wait()


def wait_on(instances, condition, what):
    """Like `wait_until`, but fails when an instance exits, and reports the instances' states."""

    def holds():
        if condition():
            return True
        assert all(it.process.poll() is None for it in instances), f"an instance exited before {what}"
        return False

    def describe():
        return f"{what} ({[(it.state, it.threads, it.active, it.standby) for it in instances]})"

    wait_until(holds, describe, SECONDS, pause=0.01)


def until_shared(instances, tasks):
    """Waits until the instances run all tasks, and each of them some."""

    def is_shared():
        return sum(it.active for it in instances) == tasks and all(
            it.state == "RUNNING" and it.active for it in instances
        )

    wait_on(instances, is_shared, f"{len(instances)} instances run {tasks} tasks")
