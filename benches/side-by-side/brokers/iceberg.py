"""Iceberg's own REST catalog, and a Kafka Connect worker with Iceberg's sink."""

import json
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from brokers.jangbu import Jangbu
from brokers.sides import TIMEOUT_S, Server
from host.tools import shell

NAMESPACE = "jangbu"


def java(project: str, source: str) -> list[str]:
    """Installs a project of the client suites' tables/, and returns the start of a command that runs it."""
    home = shell('java_class "tables/$1" "$2" >&2 && echo "$CLIENTS_DIR/tables/$1"', project, source)
    return [
        "java",
        "--enable-native-access=ALL-UNNAMED",
        "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
        "-cp",
        f"{home}/classes:{home}/jars/*",
    ]


def request(method: str, url: str, body: object = None) -> Any:
    """The JSON response, or None if there is none or the status is 404."""
    parts = urlsplit(url)
    with closing(HTTPConnection(parts.netloc, timeout=TIMEOUT_S)) as connection:
        text = None if body is None else json.dumps(body)
        connection.request(method, parts.path, text, {"Content-Type": "application/json"})
        response = connection.getresponse()
        content = response.read()
    if response.status >= 400 and response.status != 404:
        raise RuntimeError(f"{method} {url}: status {response.status}, {content[:300]!r}")
    return json.loads(content) if content and response.status != 404 else None


def totals(catalog: str, table: str) -> tuple[int, int]:
    """The rows and bytes of a table's current snapshot, or zeros without one."""
    loaded = request("GET", f"{catalog}/v1/namespaces/{NAMESPACE}/tables/{table}")
    for snapshot in loaded["metadata"].get("snapshots", []) if loaded else []:
        if snapshot["snapshot-id"] == loaded["metadata"]["current-snapshot-id"]:
            return int(snapshot["summary"]["total-records"]), int(snapshot["summary"]["total-files-size"])
    return 0, 0


@contextmanager
def rest_catalog(warehouse: str) -> Iterator[str]:
    """Yields the URL. The catalog exits when its input is closed."""
    # The servlet logs a stack trace for every 404.
    quiet = "-Dorg.slf4j.simpleLogger.log.org.apache.iceberg.rest.RESTCatalogServlet=off"
    command = [*java("rest-catalog", "RestCatalog"), quiet, "RestCatalog", warehouse]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        if not process.stdout or not (url := process.stdout.readline().strip()):
            raise RuntimeError("the REST catalog did not start")
        yield url


class Connect(Server):
    """A standalone worker. It outlives its connectors, so its compiled code stays warm."""

    def __init__(self, directory: str, node: Jangbu) -> None:
        super().__init__("Connect", directory)
        self.connectors = f"http://{self.address}/connectors"
        self.settings = {
            "bootstrap.servers": node.address,
            "listeners": f"http://{self.address}",
            "key.converter": "org.apache.kafka.connect.storage.StringConverter",
            "value.converter": "AvroValues",
            "value.converter.registry": f"http://{node.http_address}/registry",
            "consumer.isolation.level": "read_committed",
            "offset.storage.file.filename": f"{directory}/offsets",
            # An idle task polls the sink's control topic only this often, and the default of a minute stalls its commits.
            "offset.flush.interval.ms": "500",
            "plugin.discovery": "only_scan",
        }

    def command(self) -> list[str]:
        file = Path(self.directory, "worker.properties")
        file.write_text("".join(f"{key}={value}\n" for key, value in self.settings.items()))
        # Of the collectors, the serial one takes the least CPU time.
        flags = ["-Xms2g", "-Xmx2g", "-XX:+UseSerialGC"]
        return [
            *java("connect-sink", "AvroValues"),
            *flags,
            "org.apache.kafka.connect.cli.ConnectStandalone",
            str(file),
        ]

    def is_ready(self) -> bool:
        return request("GET", self.connectors) is not None

    @contextmanager
    def connector(self, name: str, settings: Mapping[str, str]) -> Iterator[None]:
        request("PUT", f"{self.connectors}/{name}/config", settings)
        yield
        request("DELETE", f"{self.connectors}/{name}")

    def check_tasks(self, name: str) -> None:
        status = request("GET", f"{self.connectors}/{name}/status")
        for task in [status["connector"], *status["tasks"]] if status else []:
            if task["state"] == "FAILED":
                raise RuntimeError(f"the connector failed: {task['trace'][:2000]}")
