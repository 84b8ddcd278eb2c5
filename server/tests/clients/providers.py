"""Backups on Azurite and on mocks of Google Cloud Storage and S3, with the faults that the providers document.

Usage: providers.py JANGBU AZURITE_BLOB
"""

import base64
import hmac
import json
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from email.utils import formatdate
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import bucket
import ports
from bucket import HOST, NAME, Bucket, Request, Response, error
from harness import Node, wait_until

TIMEOUT_S = 180
TIERED = ["remote.storage.enable=true", "local.retention.ms=1", "segment.ms=500"]
RECORDS = "".join(f"record {number}\n" for number in range(100))
ENV = {
    name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "AZURE_", "GOOGLE_", "JANGBU_"))
}
ENV["NO_PROXY"] = HOST


class Site:
    """A node and its store."""

    def __init__(self, home: Path, scheme: str, endpoint: str, key: str, *flags: str) -> None:
        self.home, self.url, self.brokers = home, f"{scheme}://{NAME}/site", ""
        self.access = ["--object-store-endpoint", endpoint, "--object-store-secret-key-file", "key", *flags]
        (home / "key").write_text(key)
        (home / "node.toml").write_text("retention_check_ms = 200\nbackup_interval_ms = 500")

    def run(self, *arguments: str, text: str = "", may_fail: bool = False) -> str:
        command = [sys.argv[1], *arguments]
        done = subprocess.run(
            command, cwd=self.home, env=ENV, input=text, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
        )
        assert may_fail or not done.returncode, f"{arguments}: {done.stdout}{done.stderr}"
        return done.stdout

    def ask(self, *arguments: str, text: str = "") -> str:
        return self.run(*arguments, "--brokers", self.brokers, text=text)

    def offline(self, *arguments: str) -> str:
        return self.run(*arguments, "--from", self.url, *self.access)

    def status(self) -> Any:
        return json.loads(self.run("backup", "status", "--json", "--brokers", self.brokers, may_fail=True))

    def points(self) -> list[str]:
        return self.ask("backup", "list").split()

    @contextmanager
    def node(self, data: str, *flags: str) -> Iterator[None]:
        flags = ("--json", "--config", "node.toml", "--object-store", self.url, *self.access, *flags)
        node = Node(sys.argv[1], self.home / data, self.home / "log", flags=flags, env=ENV, cwd=self.home)
        node.start()
        try:
            node.wait_started(TIMEOUT_S)
            self.brokers = node.kafka
            yield
        finally:
            node.stop(TIMEOUT_S)

    def fill(self) -> None:
        self.ask("topic", "create", "tiered", *(f"--config={config}" for config in TIERED))
        self.ask("produce", "tiered", text=RECORDS)
        describe = ["topic", "describe", "tiered", "--json"]
        wait_until(lambda: json.loads(self.ask(*describe))["partitions"][0]["local_start"] == 100, "tiering", TIMEOUT_S)

    def round_trip(self) -> None:
        with self.node("original", "--backup-retention", "2s"):
            self.fill()
            first = self.points()[0]
            wait_until(lambda: first not in self.points(), "the collector", TIMEOUT_S)
            self.ask("topic", "restore", "tiered", "--as", "copy")
            self.ask("backup", "now")
            assert self.status()["healthy"]
        self.offline("backup", "verify")
        self.offline("restore", "--data", "restored", "--object-store", self.url)
        with self.node("restored"):
            for topic in ("tiered", "copy"):
                assert self.ask("consume", topic, "--from-beginning") == RECORDS
            self.ask("backup", "now")


def azure_round_trip(home: Path, _: Bucket) -> None:
    account, key, (port,) = "jangbu", base64.b64encode(b"a key for this test").decode(), ports.free_ports(1)
    command = [sys.argv[2], "--blobHost", HOST, "--blobPort", str(port), "--inMemoryPersistence", "--silent"]
    command += ["--disableTelemetry", "--skipApiVersionCheck"]
    env = ENV | {"AZURITE_ACCOUNTS": f"{account}:{key}"}
    with subprocess.Popen(command, cwd=home, env=env, stdout=subprocess.DEVNULL) as server:
        try:
            wait_until(lambda: creates_container(port, account, key), "Azurite", TIMEOUT_S)
            Site(
                home, "az", f"http://{HOST}:{port}/{account}", key, "--object-store-access-key-id", account
            ).round_trip()
        finally:
            server.kill()


def creates_container(port: int, account: str, key: str) -> bool:
    path, headers = f"/{account}/{NAME}", {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2021-08-06"}
    lines = [
        "PUT",
        *[""] * 11,
        *(f"{name}:{value}" for name, value in headers.items()),
        f"/{account}{path}",
        "restype:container",
    ]
    signature = base64.b64encode(hmac.digest(base64.b64decode(key), "\n".join(lines).encode(), "sha256")).decode()
    with closing(HTTPConnection(HOST, port, timeout=TIMEOUT_S)) as connection:
        try:
            connection.request(
                "PUT",
                f"{path}?restype=container",
                headers=headers | {"Authorization": f"SharedKey {account}:{signature}"},
            )
        except ConnectionRefusedError:
            return False
        assert connection.getresponse().status == 201
    return True


def google(home: Path, store: Bucket) -> Site:
    """The client signs its own token with the account's key, so it contacts no other server."""
    key = subprocess.check_output(["openssl", "genpkey", "-quiet", "-algorithm", "RSA"], text=True)
    account = {"private_key": key, "private_key_id": "1", "client_email": "test@example.invalid"}
    return Site(home, "gs", store.endpoint, json.dumps(account))


def google_round_trip(home: Path, store: Bucket) -> None:
    store.fault = lambda request: (
        None if request.headers["Authorization"].startswith("Bearer ey") else error(401, "AuthenticationRequired")
    )
    google(home, store).round_trip()


def a_retention_policy_postpones_erasure_and_stops_no_backup(home: Path, store: Bucket) -> None:
    store.fault = lambda request: error(403, "RetentionPolicyNotMet") if request.command == "DELETE" else None
    site = google(home, store)
    with site.node("data", "--backup-retention", "2s"):
        wait_until(lambda: "retention policy" in (site.status()["erasure_delay"] or ""), "the report", TIMEOUT_S)
        first = site.points()[0]
        assert site.status()["healthy"]
        site.offline("backup", "verify")
        store.fault = lambda _: None
        wait_until(lambda: first not in site.points(), "the deletion", TIMEOUT_S)
        wait_until(lambda: site.status()["erasure_delay"].startswith("not checked"), "the report's end", TIMEOUT_S)


def credentials(name: str) -> str:
    return f"[default]\naws_access_key_id = {name}\naws_secret_access_key = secret\n"


def object_lock_works_and_is_reported(home: Path, store: Bucket) -> None:
    def needs_checksum(request: Request) -> Response | None:
        is_bare = request.command == "PUT" and "x-amz-checksum-sha256" not in request.headers
        return error(400, "InvalidRequest") if is_bare else None

    store.fault, store.extra_headers = needs_checksum, {"x-amz-object-lock-retain-until-date": "2099-01-01T00:00:00Z"}
    site = Site(home, "s3", store.endpoint, credentials("id"))
    with site.node("data"):
        site.ask("backup", "now")
        assert "until 2099" in site.status()["erasure_delay"]


def keys_change_without_a_restart(home: Path, store: Bucket) -> None:
    site = Site(home, "s3", store.endpoint, credentials("old"))
    with site.node("data"):
        store.fault = lambda request: (
            None if "Credential=new/" in request.headers["Authorization"] else error(403, "InvalidAccessKeyId")
        )
        wait_until(lambda: "is unknown" in (site.status()["last_error"] or ""), "the refusal", TIMEOUT_S)
        (home / "key").write_text(credentials("new"))
        site.ask("backup", "now")


def a_gateways_404_is_no_lost_object(home: Path, store: Bucket) -> None:
    site = Site(home, "s3", store.endpoint, credentials("id"))
    with site.node("data", "--backup-retention", "4s"):
        site.fill()
        store.fault = lambda request: (404, b"404 page not found") if request.command == "GET" and request.key else None
        wait_until(lambda: "without an error code" in (site.status()["last_error"] or ""), "the outage", TIMEOUT_S)
        assert site.status()["damaged_objects"] == 0
        store.fault = lambda _: None
        site.ask("backup", "now")
        assert site.status()["healthy"]


def commands_wait_for_throttling_stalls_and_empty_pages(home: Path, store: Bucket) -> None:
    site, seen = Site(home, "s3", store.endpoint, credentials("id")), []

    def misbehaves(request: Request) -> Response | None:
        page = request.query.get("continuation-token", "0")
        if request.query.get("prefix", "").endswith("/points/") and page.isdigit() and int(page) < 50:
            return (
                200,
                f"<ListBucketResult><NextContinuationToken>{int(page) + 1}</NextContinuationToken></ListBucketResult>".encode(),
            )
        if "/data/" not in request.key:
            return None
        seen.append(request.key)
        if len(seen) == 1 and request.command == "GET":
            # Until the client gives up.
            request.rfile.read(1)
        return error(503, "SlowDown") if len(seen) < 15 else None

    with site.node("data"):
        site.fill()
        store.fault = misbehaves
        site.ask("produce", "tiered", text="last\n")
        site.ask("backup", "now")
    seen.clear()
    site.offline("restore", "--data", "restored", "--object-store", site.url)
    assert len(seen) > 15
    with site.node("restored"):
        assert site.ask("consume", "tiered", "--from-beginning") == f"{RECORDS}last\n"


def downloads_resume_where_they_were_cut_off(home: Path, store: Bucket) -> None:
    site = Site(home, "s3", store.endpoint, credentials("id"))
    records = "".join(f"{base64.b64encode(os.urandom(30_000)).decode()}\n" for _ in range(100))
    with site.node("data", "--backup-interval", "1h"):
        site.ask("topic", "create", "large")
        site.ask("produce", "large", text=records)
        site.ask("backup", "now")
    store.body_bytes_max, store.sent_bytes = 100_000, 0
    site.offline("restore", "--data", "restored", "--object-store", site.url)
    assert store.sent_bytes < 1.1 * sum(map(len, store.objects.values()))
    with site.node("restored"):
        assert site.ask("consume", "large", "--from-beginning") == records


def an_archived_object_is_damage_but_a_refusal_is_not(home: Path, store: Bucket) -> None:
    site = Site(home, "s3", store.endpoint, credentials("id"))
    with site.node("data"):
        site.fill()
        site.ask("topic", "create", "plain")
        segment = next(key for key in list(store.objects) if key.endswith(".segment"))

        def verify(code: str, keys: str) -> str:
            site.ask("produce", "plain", text="record\n")
            site.ask("backup", "now")
            store.fault = lambda it: error(403, code) if it.command == "GET" and keys in it.key else None
            found = site.run("backup", "verify", "--brokers", site.brokers, may_fail=True)
            store.fault = lambda _: None
            wait_until(lambda: "no damage" in site.ask("backup", "verify") and site.status()["healthy"], "health", 90)
            return found

        assert "archive storage class" in verify("InvalidObjectState", segment)
        assert not verify("AccessDenied", "/data/")
    refusals = [error(403, "AccessDenied")] * 3
    store.fault = lambda it: refusals.pop() if refusals and it.command == "GET" and it.key == segment else None
    site.offline("restore", "--data", "restored", "--object-store", site.url, "--allow-gaps")
    assert not refusals
    with site.node("restored"):
        assert site.ask("consume", "tiered", "--from-beginning") == RECORDS


def a_directory_bucket_works_without_start_after(home: Path, store: Bucket) -> None:
    store.fault = lambda request: error(501, "NotImplemented") if "start-after" in request.query else None
    Site(home, "s3", store.endpoint, credentials("id")).round_trip()


def a_server_whose_listings_omit_objects_is_refused(home: Path, store: Bucket) -> None:
    site = Site(home, "s3", store.endpoint, credentials("id"))
    with site.node("data"):
        site.ask("backup", "now")
    empty = (200, b"<ListBucketResult></ListBucketResult>")
    store.fault = lambda it: empty if "start-after" in it.query and "probe" in it.query["prefix"] else None
    restore = ["restore", "--from", site.url, *site.access, "--data", "restored", "--object-store", site.url]
    done = subprocess.run(
        [sys.argv[1], *restore], cwd=home, env=ENV, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )
    assert done.returncode and "consistent listings" in done.stderr, done.stderr


def main() -> None:
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    for test in (
        azure_round_trip,
        google_round_trip,
        a_retention_policy_postpones_erasure_and_stops_no_backup,
        object_lock_works_and_is_reported,
        keys_change_without_a_restart,
        a_gateways_404_is_no_lost_object,
        commands_wait_for_throttling_stalls_and_empty_pages,
        downloads_resume_where_they_were_cut_off,
        an_archived_object_is_damage_but_a_refusal_is_not,
        a_directory_bucket_works_without_start_after,
        a_server_whose_listings_omit_objects_is_refused,
    ):
        with tempfile.TemporaryDirectory(prefix="jangbu-providers-") as home, bucket.running() as store:
            log = Path(home, "log")
            log.touch()
            try:
                test(Path(home), store)
            except Exception as failure:
                print(*log.read_text().splitlines()[-20:], f"FAIL {test.__name__}: {failure!r}", sep="\n")
                raise
        print(f"ok {test.__name__}", flush=True)


if __name__ == "__main__":
    main()
