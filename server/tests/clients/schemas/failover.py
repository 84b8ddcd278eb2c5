"""The registry's leader is killed and paused during concurrent registrations through all nodes; then all nodes are killed.

Writers race in three ways: each has subjects of its own, all add versions to one subject, and all register the same
schemas. A request that fails for lack of a node or a leader is repeated, so each schema ends up acknowledged.
"""

import itertools
import json
import signal
import threading
from collections.abc import Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import NamedTuple

import httpx2
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, SchemaRegistryError
from harness import wait_until
from suite import equal

from schemas.harness import CHECK_VALUE, NODES, TIMEOUT_S, Cluster, Record, Tests
from schemas.samples import AVRO, avro

TESTS = Tests()
TOPIC = "__jangbu_schemas"
KILLS = 3
PAUSES = 2
WRITERS_PER_NODE = 2
# Registrations through each running node between two steps of the test.
PROGRESS = 12
SHARED_SUBJECT = "failover-shared"


class Acknowledged(NamedTuple):
    node: int
    subject: str
    # The name of the schema's only field, which identifies it.
    field: str
    id: int


def schema_with(field: str) -> Schema:
    return avro("Failover", {"name": field, "type": "int", "default": 0})


def field_of(schema: Schema) -> str:
    return json.loads(schema.schema_str)["fields"][0]["name"]


class Writers:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.acknowledged: list[Acknowledged] = []
        self.stopping, self.abandoned = threading.Event(), threading.Event()
        nodes = NODES * WRITERS_PER_NODE
        self.pool = ThreadPoolExecutor(len(nodes))
        self.futures: list[Future[None]] = [self.pool.submit(self.write, *each) for each in enumerate(nodes)]

    def write(self, writer: int, node: int) -> None:
        client = SchemaRegistryClient({"url": self.cluster.url(node), "max.retries": 0})
        for turn in itertools.count():
            for subject, field in (
                (f"failover-own-{writer}-{turn}", f"own_{writer}_{turn}"),
                (SHARED_SUBJECT, f"shared_{writer}_{turn}"),
                (f"failover-same-{writer % 2}-{turn}", f"same_{turn}"),
            ):
                if self.stopping.is_set():
                    return
                self.register(client, node, subject, field)

    def register(self, client: SchemaRegistryClient, node: int, subject: str, field: str) -> None:
        while not self.abandoned.is_set():
            try:
                schema_id = client.register_schema(subject, schema_with(field))
                self.acknowledged.append(Acknowledged(node, subject, field, schema_id))
                return
            except SchemaRegistryError as error:
                if error.http_status_code < 500:
                    raise
            except httpx2.TransportError:
                pass
            self.abandoned.wait(0.05)

    def wait_for_progress(self, nodes: Iterable[int]) -> None:
        start = len(self.acknowledged)

        def progressed() -> bool:
            for future in self.futures:
                if future.done():
                    future.result()
            recent = [each.node for each in self.acknowledged[start:]]
            return all(recent.count(node) >= PROGRESS for node in nodes)

        wait_until(progressed, f"registrations through nodes {sorted(nodes)}", 60)

    def finish(self) -> None:
        self.stopping.set()
        for future in self.futures:
            future.result(60)

    def close(self) -> None:
        self.stopping.set()
        self.abandoned.set()
        self.pool.shutdown()


def check_ids(acknowledged: list[Acknowledged]) -> None:
    ids, fields = {}, {}
    for each in acknowledged:
        equal(ids.setdefault(each.field, each.id), each.id, f"id of the schema {each.field}")
        equal(fields.setdefault(each.id, each.field), each.field, f"schema of the id {each.id}")


def read_back(client: SchemaRegistryClient, acknowledged: list[Acknowledged]) -> dict[tuple[str, int], int]:
    """Checks one node against the acknowledgements, and returns the id of each subject and version."""
    found = {}
    for subject in client.get_subjects(subject_prefix="failover-"):
        versions = client.get_versions(subject) if subject == SHARED_SUBJECT else ["latest"]
        for registered in (client.get_version(subject, version) for version in versions):
            found[subject, registered.version] = registered.schema_id
    client.clear_caches()
    for schema_id, field in {(each.id, each.field) for each in acknowledged}:
        equal(field_of(client.get_schema(schema_id)), field, f"schema of the id {schema_id}")
    stored, expected = [(subject, id) for (subject, _), id in found.items()], {(a.subject, a.id) for a in acknowledged}
    equal(expected - set(stored), set(), "acknowledged registrations that are missing")
    equal(len(stored), len(expected), "versions, including those of repeated requests")
    shared = sorted(version for subject, version in found if subject == SHARED_SUBJECT)
    equal(shared, list(range(1, len(shared) + 1)), "versions of the shared subject")
    equal({version for subject, version in found if subject != SHARED_SUBJECT}, {1}, "versions of the other subjects")
    return found


def find_leader(cluster: Cluster) -> int:
    while (leader := cluster.leader(TOPIC)) < 0:
        wait_until(lambda: cluster.leader(TOPIC) > 0, "the registry has a leader", TIMEOUT_S)
    return leader


def fail_leaders(cluster: Cluster) -> list[Acknowledged]:
    writers = Writers(cluster)
    try:
        writers.wait_for_progress(NODES)
        for _ in range(KILLS):
            leader = find_leader(cluster)
            cluster.node(leader).kill()
            writers.wait_for_progress(set(NODES) - {leader})
            cluster.node(leader).start()
            writers.wait_for_progress(NODES)
        # A paused leader wakes up with requests in progress, and still believes that it leads.
        for _ in range(PAUSES):
            leader = find_leader(cluster)
            cluster.node(leader).send(signal.SIGSTOP)
            try:
                writers.wait_for_progress(set(NODES) - {leader})
            finally:
                cluster.node(leader).send(signal.SIGCONT)
            writers.wait_for_progress(NODES)
        writers.finish()
    finally:
        writers.close()
    return writers.acknowledged


@TESTS.add()
def ids_survive_leader_kills_and_a_full_restart(cluster: Cluster) -> None:
    topic = cluster.topic(CHECK_VALUE)
    good = AVRO.write(cluster.registry(1), topic)
    acknowledged = fail_leaders(cluster)
    check_ids(acknowledged)
    subjects = cluster.registry(1).get_subjects(deleted=True)
    before = [read_back(cluster.registry(node), acknowledged) for node in NODES]
    assert all(each == before[0] for each in before), "the nodes disagree on versions"

    cluster.kill()
    cluster.start_all()
    cluster.accepts(topic, good)
    cluster.refuses(topic, Record(good.value[:-1]))
    for node in NODES:
        equal(cluster.registry(node).get_subjects(deleted=True), subjects, f"subjects on node {node}")
        assert read_back(cluster.registry(node), acknowledged) == before[0], f"versions changed on node {node}"
    for node in NODES:
        for field in (acknowledged[node].field, f"restarted_{node}"):
            schema_id = cluster.registry(node).register_schema(SHARED_SUBJECT, schema_with(field))
            acknowledged.append(Acknowledged(node, SHARED_SUBJECT, field, schema_id))
    check_ids(acknowledged)
    print(f"# {len(acknowledged)} acknowledged registrations, {KILLS} leader kills, {PAUSES} pauses")
