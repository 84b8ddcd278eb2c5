"""A SeaweedFS S3 server on loopback, behind a proxy that adds latency or causes an outage."""

import hashlib
import hmac
import importlib
import json
import os
import re
import socket
import socketserver
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path

HOST, BUCKET, KEY_ID, SECRET = "127.0.0.1", "backups", "jangbu-test", "test/Secret+7Hq2Zr"
INSTALL = Path(__file__).resolve().parents[3] / "scripts/install-deps"
TIMEOUT_S = 180


class Proxy(socketserver.ThreadingTCPServer):
    daemon_threads, request_queue_size = True, 256

    def __init__(self, upstream: int) -> None:
        super().__init__((HOST, 0), Relay)
        self.upstream, self.port = upstream, self.server_address[1]
        self.delay_s, self.is_down = 0.0, False

    def environment(self) -> dict[str, str]:
        """This process's variables, with no AWS setting but the test's keys and endpoint."""
        kept = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "JANGBU_OBJECT"))}
        keys = {"AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET}
        return kept | keys | {"AWS_ENDPOINT_URL": f"http://{HOST}:{self.port}", "NO_PROXY": HOST}

    def url(self, prefix: str) -> str:
        return f"s3://{BUCKET}/{prefix}"

    def keys(self, directory: str) -> list[str]:
        """The first 1,000 objects under a top-level directory."""
        return re.findall(r"<Key>([^<]*[^/])</Key>", self.request("GET", query=f"prefix={directory}%2F").decode())

    def request(self, method: str, path: str = "", query: str = "", body: bytes = b"") -> bytes:
        with self.response(method, path, query, body) as response:
            return response.read()

    @contextmanager
    def response(self, method: str, path: str = "", query: str = "", body: bytes = b"") -> Iterator[HTTPResponse]:
        """A request within the bucket. `query` must be sorted and escaped."""
        path = f"/{BUCKET}/{path}".rstrip("/")
        with closing(HTTPConnection(HOST, self.port, timeout=TIMEOUT_S)) as connection:
            connection.request(method, f"{path}?{query}", body, sign(method, f"{HOST}:{self.port}", path, query))
            response = connection.getresponse()
            if response.status >= 300:
                raise OSError(f"{method} {path}: status {response.status}")
            yield response


class Relay(socketserver.BaseRequestHandler):
    server: Proxy

    def handle(self) -> None:
        with suppress(OSError), socket.create_connection((HOST, self.server.upstream)) as upstream:
            responses = threading.Thread(target=self.pump, args=(upstream, self.request), daemon=True)
            responses.start()
            self.pump(self.request, upstream)
            responses.join()

    def pump(self, source: socket.socket, sink: socket.socket) -> None:
        buffer = bytearray(1 << 20)
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while (count := source.recv_into(buffer)) and not self.server.is_down:
                # Clients do not pipeline, so a request begins a read.
                if buffer.startswith((b"GET /", b"PUT /", b"HEAD /", b"POST /", b"DELETE /")):
                    time.sleep(self.server.delay_s)
                sink.sendall(memoryview(buffer)[:count])
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


def sign(method: str, host: str, path: str, query: str) -> dict[str, str]:
    """The headers of AWS Signature Version 4."""
    now, payload = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), "UNSIGNED-PAYLOAD"
    headers = {"host": host, "x-amz-content-sha256": payload, "x-amz-date": now}
    names, scope = ";".join(headers), f"{now[:8]}/us-east-1/s3/aws4_request"
    lines = [method, path, query, *(f"{name}:{value}" for name, value in headers.items()), "", names, payload]
    digest = hashlib.sha256("\n".join(lines).encode()).hexdigest()
    key = f"AWS4{SECRET}".encode()
    for part in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{digest}"]:
        key = hmac.digest(key, part.encode(), "sha256")
    fields = f"Credential={KEY_ID}/{scope}, SignedHeaders={names}, Signature={key.hex()}"
    return headers | {"authorization": f"AWS4-HMAC-SHA256 {fields}"}


@contextmanager
def running(home: Path) -> Iterator[Proxy]:
    """Yields the proxy once the bucket accepts writes."""
    home.mkdir()
    user = {"name": "test", "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}], "actions": ["Admin"]}
    (home / "keys.json").write_text(json.dumps({"identities": [user]}))
    names = [f"{part}.{port}" for part in ("s3", "master", "volume", "filer") for port in ("port", "port.grpc")]
    ports = importlib.import_module("ports").free_ports(len(names))
    command = [subprocess.check_output([INSTALL, "weed"], text=True).strip(), f"-logdir={home}", "server", "-s3"]
    command += [f"-ip={HOST}", "-master.telemetry=false", "-s3.port.iceberg=0", f"-dir={home}", "-s3.config=keys.json"]
    command += ["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock", "-master.peers=none"]
    command += ["-master.volumeSizeLimitMB=4096", "-volume.max=50", "-volume.minFreeSpace=100MiB"]
    command += [f"-{name}={port}" for name, port in zip(names, ports, strict=True)]
    with (
        open(home / "log", "wb") as log,
        Proxy(ports[0]) as proxy,
        subprocess.Popen(command, cwd=home, stdout=log, stderr=log, env={"HOME": str(home)}) as server,
    ):
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            deadline = time.monotonic() + TIMEOUT_S
            while not accepts_writes(proxy):
                if server.poll() is not None or time.monotonic() > deadline:
                    raise RuntimeError(f"SeaweedFS did not start: {(home / 'log').read_text()[-2000:]}")
                time.sleep(0.2)
            yield proxy
        finally:
            server.kill()
            proxy.shutdown()


def accepts_writes(proxy: Proxy) -> bool:
    with suppress(OSError):
        proxy.request("PUT")
    with suppress(OSError):
        proxy.request("PUT", "ready", body=bytes(1 << 20))
        return True
    return False
