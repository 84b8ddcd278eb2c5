"""The brokers that are measured: how each starts, stops, and what it has used.

Every side is a process group of its own on loopback with a directory of its own. What each acknowledges, and after which sync,
is said in README.md; a side changes nothing else of its broker's defaults.

Not here: the loads (run.py and the other parts), three nodes of one side (cluster.py).
"""

import glob
import os
import re
import signal
import socket
import subprocess
import sys
import time

HERE = os.path.dirname(os.path.abspath(__file__))
CLIENTS = os.path.join(HERE, "../../server/tests/clients")
sys.path.insert(0, CLIENTS)
from ports import free_port  # noqa: E402
TICKS = os.sysconf("SC_CLK_TCK")
NATS_VERSION = "v2.15.2"


def shell(script: str) -> str:
    """Output of a bash script that has the client suites' env.sh."""
    source = f'source "{CLIENTS}/env.sh"; {script}'
    return subprocess.run(["bash", "-c", source], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


class Side:
    """A broker: how it starts, stops, and what it has used."""

    client = None  # the program that loads it, if not load.c

    def __init__(self, name, directory):
        self.name, self.directory, self.pid, self.address = name, directory, None, None
        self.environment: dict[str, str] = dict(os.environ)

    def pids(self) -> str:
        """Comma-separated, for the pids= option of traffic.c."""
        return str(self.pid)

    def cpu(self) -> float:
        with open(f"/proc/{self.pid}/stat") as f:
            fields = f.read().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / TICKS

    def written_bytes(self) -> int:
        """Bytes that the process has written to storage, directly or by dirtying pages."""
        with open(f"/proc/{self.pid}/io") as f:
            return next(int(line.split()[1]) for line in f if line.startswith("write_bytes"))

    def read_bytes(self) -> int:
        """Bytes that the process has read from storage, not counting the page cache."""
        with open(f"/proc/{self.pid}/io") as f:
            return next(int(line.split()[1]) for line in f if line.startswith("read_bytes"))

    def file_sizes(self) -> dict[str, int]:
        """Allocated bytes of each file in the data directory, except the ballast."""
        sizes = {}
        for folder, _, names in os.walk(os.path.join(self.directory, "data")):
            for path in (os.path.join(folder, name) for name in names if name != "ballast"):
                try:
                    sizes[path] = os.stat(path).st_blocks * 512
                except FileNotFoundError:
                    pass
        return sizes

    def is_deleting(self) -> bool:
        """Whether files of deleted topics are about to be removed."""
        return False

    def end(self) -> None:
        """Kills it if it runs."""
        if self.pid and os.path.exists(f"/proc/{self.pid}"):
            self.kill()

    def revive(self):
        """Starts it again if it has ended by itself."""
        if self.ended():
            self.start()

    def rss_mb(self) -> float:
        with open(f"/proc/{self.pid}/status") as f:
            return next(int(line.split()[1]) for line in f if line.startswith("VmRSS")) / 1000

    def cool(self) -> None:
        """Takes what it stored out of the page cache. What is mapped into its memory stays."""
        os.sync()
        self.evict()

    def evict(self) -> None:
        """Drops the clean pages of its files from the page cache."""
        for folder, _, names in os.walk(self.directory):
            for name in names:
                try:
                    with open(os.path.join(folder, name), "rb") as f:
                        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                except OSError:
                    pass  # deleted since


class Kafka(Side):
    # By default, a deleted topic's files are removed a minute later, during another broker's measurement.
    PROMPT_DELETION = ("log.segment.delete.delay.ms=250", "log.initial.task.delay.ms=1000")

    def __init__(self, name: str, directory: str, *settings: str, tls_address: str = "") -> None:
        super().__init__(name, directory)
        self.settings, self.started = (*self.PROMPT_DELETION, *settings), False
        self.environment["KAFKA_LISTENER"] = tls_address and f"SSL://{tls_address}"

    def control(self, verb, *more):
        script = os.path.join(CLIENTS, "reference/kafka.sh")
        command = [script, verb, self.directory, *more]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, env=self.environment).stdout.strip()

    def start(self) -> None:
        self.address = self.control("restart") if self.started else self.control("start", *self.settings)
        self.started = True
        with open(os.path.join(self.directory, "pid")) as f:
            self.pid = int(f.read())

    def ended(self) -> bool:
        return not os.path.exists(f"/proc/{self.pid}")

    def is_deleting(self) -> bool:
        return bool(glob.glob("*-delete", root_dir=os.path.join(self.directory, "data")))

    def kill(self):
        self.control("kill")


class Server(Side):
    """One that is a child of this process, and listens at `port`."""

    def __init__(self, name, directory):
        super().__init__(name, directory)
        self.port, self.process = free_port(), None
        self.address = f"127.0.0.1:{self.port}"

    def start(self) -> None:
        os.makedirs(self.directory, exist_ok=True)
        command = self.command()
        with open(os.path.join(self.directory, "server.log"), "ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=self.environment)
        self.pid = self.process.pid
        while True:
            try:
                return socket.create_connection(("127.0.0.1", self.port), 1).close()
            except OSError:
                if self.process.poll() is not None:
                    raise RuntimeError(f"{self.name} did not start: exit status {self.process.returncode}") from None
                time.sleep(0.01)

    def ended(self) -> bool:
        return self.process.poll() is not None

    def kill(self):
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

    def stop(self) -> None:
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(timeout=120)


class Jangbu(Server):
    extra = []  # more options of `jangbu serve`

    def __init__(self, name: str, directory: str, binary: str) -> None:
        super().__init__(name, directory)
        self.binary = binary

    def file_sizes(self):
        """WAL files count as one, because a recycled file gets a new name but takes no more space."""
        sizes = super().file_sizes()
        wal = sum(sizes.pop(path) for path in list(sizes) if re.search(r"/\d+\.log$", path))
        return {**sizes, "WAL": wal}

    def command(self):
        command = [self.binary, "serve", "--data", os.path.join(self.directory, "data"), "--listen", self.address]
        return command + (self.extra if "--http" in self.extra else [*self.extra, "--http", "127.0.0.1:0"])


class JangbuWithHttp(Jangbu):
    """A node whose HTTP port is known before it starts."""

    def __init__(self, name: str, directory: str, binary: str) -> None:
        super().__init__(name, directory, binary)
        self.http_port: int = free_port()
        self.extra = ["--http", f"127.0.0.1:{self.http_port}"]


class Nats(Server):
    """JetStream. `sync`: its sync_interval; the default of two minutes if not given."""

    def __init__(self, name, directory, sync=None):
        super().__init__(name, directory)
        self.sync = sync

    def command(self):
        server, Nats.client = nats_programs()
        config = os.path.join(self.directory, "nats.conf")
        sync = f"sync_interval: {self.sync}" if self.sync else ""
        with open(config, "w") as f:
            f.write(f'listen: "{self.address}"\njetstream {{ store_dir: "{self.directory}/data"\n{sync} }}\n')
        return [server, "--config", config]


def nats_programs():
    """nats-server from the Go module proxy, and the client in nats/."""
    home = f'"$CLIENTS_DIR/nats-{NATS_VERSION}"'
    out = shell(
        f'need_go && if [ ! -x {home}/nats-server ]; then GOBIN={home} "$GO" install '
        f'github.com/nats-io/nats-server/v2@{NATS_VERSION} >&2; fi && '
        f'cd "{HERE}/nats" && "$GO" build -o {home}/load . >&2 && echo {home}')
    return os.path.join(out, "nats-server"), os.path.join(out, "load")


def speaks_kafka(side):
    return not isinstance(side, Nats)
