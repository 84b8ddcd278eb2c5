"""A jangbu node, and what its HTTP port and data directory report."""

import os
import re
from contextlib import closing
from http.client import HTTPConnection

from brokers.sides import TIMEOUT_S, Server
from host.tools import free_port

# Topic configs for comparing two loads. Compression at rest follows the CPU load, so it would differ between them.
UNCOMPRESSED = {"jangbu.storage.compression": "none"}


class Jangbu(Server):
    def __init__(self, name: str, directory: str, binary: str, *flags: str) -> None:
        super().__init__(name, directory)
        self.binary, self.flags, self.http_port = binary, list(flags), free_port()
        self.http_address = f"127.0.0.1:{self.http_port}"

    def join(self, number: int, members: str) -> None:
        self.flags += ["--node", str(number), "--cluster", members]

    def command(self) -> list[str]:
        listeners = ["--listen", self.address, "--http", self.http_address]
        return [self.binary, "serve", "--data", os.path.join(self.directory, "data"), *listeners, *self.flags]

    def connect(self) -> closing[HTTPConnection]:
        return closing(HTTPConnection("127.0.0.1", self.http_port, timeout=TIMEOUT_S))

    def request(self, path: str) -> tuple[int, bytes]:
        with self.connect() as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read()

    def status(self, path: str) -> int:
        """The HTTP status of a GET request, or 0 without a response."""
        try:
            return self.request(path)[0]
        except OSError:
            return 0

    def get(self, path: str) -> bytes:
        status, content = self.request(path)
        if status != 200:
            raise RuntimeError(f"GET {path}: status {status}, {content[:300]!r}")
        return content

    def is_ready(self) -> bool:
        return self.status("/readyz") == 200

    def metric(self, name: str, default: float | None = None) -> float:
        if found := re.search(rf"^{name} (\S+)$", self.get("/metrics").decode(), re.M):
            return float(found[1])
        if default is None:
            raise RuntimeError(f"{self.name} has no metric {name}")
        return default

    def restart(self) -> float:
        """Returns the seconds from the end of a clean shutdown until the node is ready."""
        self.stop()
        return self.start_until_ready()

    def used_bytes(self) -> int:
        return sum(size for path, size in self.file_sizes().items() if "/store/" in path or "/payloads/" in path)
