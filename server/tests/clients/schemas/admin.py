"""The administrative calls of Python's SchemaRegistryClient. Each call goes to the next node, with empty caches."""

import itertools
import json
from collections.abc import Callable

from confluent_kafka.schema_registry import (
    ConfigCompatibilityLevel,
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    ServerConfig,
)
from suite import equal

from schemas.harness import NODES, Cluster, Tests, registry_error
from schemas.samples import avro, json_object

TESTS = Tests()
ID = {"name": "id", "type": "long"}
OPTIONAL = {"name": "note", "type": "string", "default": ""}
REQUIRED = {"name": "amount", "type": "double"}


def in_turn(cluster: Cluster) -> Callable[[], SchemaRegistryClient]:
    nodes = itertools.cycle(NODES)
    return lambda: cluster.registry(next(nodes))


@TESTS.add()
def subjects_versions_and_ids_are_listed(cluster: Cluster) -> None:
    client, prefix = in_turn(cluster), cluster.name("listed")
    first, second = f"{prefix}/a b+ü", f"{prefix}/other"
    old, new = avro("Listed", ID), avro("Listed", ID, OPTIONAL)
    old_id, new_id = client().register_schema(first, old), client().register_schema(first, new)
    assert old_id != new_id, "two schemas share an id"
    equal(client().register_schema(second, new), new_id, "id in another subject")
    equal(client().register_schema(first, old), old_id, "id when registered again")
    equal(client().get_versions(first), [1, 2], "versions")
    equal(client().get_subjects(subject_prefix=prefix), [first, second], "subjects")
    equal(client().get_subjects(subject_prefix=prefix, offset=1, limit=1), [second], "a page of subjects")
    equal(sorted(client().get_subjects_by_schema_id(new_id)), [first, second], "subjects of an id")
    uses = sorted((each.subject, each.version) for each in client().get_schema_versions(new_id))
    equal(uses, [(first, 2), (second, 1)], "versions of an id")
    latest = client().get_latest_version(first)
    equal((latest.subject, latest.version, latest.schema_id), (first, 2, new_id), "latest version")
    equal(client().get_version(first, 1).schema_id, old_id, "id of version 1")
    equal(client().lookup_schema(first, old).version, 1, "version found")
    for found in (latest.schema, client().get_schema(new_id), client().get_schema_by_guid(latest.guid)):
        equal((found.schema_type, json.loads(found.schema_str)), ("AVRO", json.loads(new.schema_str)), "schema")
    equal(sorted(client().get_schema_types()), ["AVRO", "JSON", "PROTOBUF", "XML"], "types")
    equal(client().get_contexts(), ["."], "contexts")


@TESTS.add()
def errors_have_confluents_codes(cluster: Cluster) -> None:
    client, subject = in_turn(cluster), cluster.name("errors")
    client().register_schema(subject, avro("Known", ID))
    dangling = Schema('"shop.Missing"', "AVRO", [SchemaReference("shop.Missing", "missing", 1)])
    for code, call in (
        (40401, lambda: client().get_latest_version("missing")),
        (40401, lambda: client().get_versions("missing")),
        (40401, lambda: client().delete_subject("missing")),
        (40402, lambda: client().get_version(subject, 2)),
        (40403, lambda: client().get_schema(2_000_000_000)),
        (40403, lambda: client().lookup_schema(subject, avro("Unknown", ID))),
        (40408, lambda: client().get_compatibility(subject)),
        (42201, lambda: client().register_schema(subject, Schema('{"type": "nothing"}', "AVRO"))),
        (42201, lambda: client().register_schema("invalid", Schema('{"type": 5}', "JSON"))),
        (42201, lambda: client().register_schema("invalid", Schema("message {", "PROTOBUF"))),
        (42201, lambda: client().register_schema("invalid", Schema("<schema", "XML"))),
        (42201, lambda: client().register_schema("invalid", dangling)),
        (42202, lambda: client().get_version(subject, 0)),
        (42203, lambda: client().set_compatibility(subject, "SIDEWAYS")),
        (42204, lambda: client().update_mode(subject, "SIDEWAYS")),
    ):
        with registry_error(code):
            call()


def closed_json(**properties: str) -> Schema:
    return Schema(json.dumps(json_object([], **{name: {"type": kind} for name, kind in properties.items()})), "JSON")


def proto(fields: str) -> Schema:
    return Schema(f'syntax = "proto3"; message Evolving {{ {fields} }}', "PROTOBUF")


# A first version, a backward compatible one, and one that is incompatible because of the field `amount`.
EVOLUTIONS = {
    "avro": (avro("Evolving", ID), avro("Evolving", ID, OPTIONAL), avro("Evolving", ID, REQUIRED)),
    "json": (closed_json(amount="number"), closed_json(amount="number", note="string"), closed_json(amount="string")),
    "protobuf": (proto("int32 amount = 1;"), proto("int64 amount = 1; bool paid = 2;"), proto("string amount = 1;")),
}


@TESTS.add(*EVOLUTIONS)
def compatibility_is_tested_and_enforced(format: str, cluster: Cluster) -> None:
    client, subject = in_turn(cluster), cluster.name("evolving")
    first, compatible, incompatible = EVOLUTIONS[format]
    client().register_schema(subject, first)
    for schema, verdict in ((compatible, True), (incompatible, False)):
        equal(client().test_compatibility(subject, schema), verdict, "against the latest version")
        equal(client().test_compatibility(subject, schema, 1, verbose=True), verdict, "against version 1")
        equal(client().test_compatibility_all_versions(subject, schema), verdict, "against all versions")
    with registry_error(40901, "amount"):
        client().register_schema(subject, incompatible)
    client().register_schema(subject, compatible)
    equal(client().set_compatibility(subject, "none"), {"compatibility": "NONE"}, "response")
    client().register_schema(subject, incompatible)
    equal(client().get_versions(subject), [1, 2, 3], "versions")


@TESTS.add()
def configs_are_set_and_deleted(cluster: Cluster) -> None:
    client, subject = in_turn(cluster), cluster.name("configured")
    equal(client().get_compatibility(), "BACKWARD", "default level")
    for level in ConfigCompatibilityLevel:
        client().set_config(subject, ServerConfig(compatibility=level))
        equal(client().get_config(subject).compatibility_level, level, "level of the subject")
    client().delete_config(subject)
    with registry_error(40408):
        client().get_config(subject)
    client().register_schema(subject, avro("Configured", ID))
    client().set_compatibility(level="FORWARD")
    try:
        equal(client().get_compatibility(), "FORWARD", "global level")
        client().register_schema(subject, avro("Configured", ID, REQUIRED))
    finally:
        client().delete_config()
    equal(client().get_compatibility(), "BACKWARD", "global level after its deletion")


@TESTS.add()
def read_only_mode_refuses_registrations(cluster: Cluster) -> None:
    client, subject = in_turn(cluster), cluster.name("frozen")
    registered = client().register_schema(subject, avro("Frozen", ID))
    equal(client().update_mode(subject, "READONLY"), "READONLY", "response")
    equal((client().get_mode(subject), client().get_global_mode()), ("READONLY", "READWRITE"), "modes")
    with registry_error(42205):
        client().register_schema(subject, avro("Frozen", ID, OPTIONAL))
    equal(client().lookup_schema(subject, avro("Frozen", ID)).schema_id, registered, "id")
    client().delete_mode(subject)
    client().update_global_mode("READONLY")
    try:
        with registry_error(42205):
            client().register_schema(subject, avro("Frozen", ID, OPTIONAL))
    finally:
        client().update_global_mode("READWRITE")
    client().register_schema(subject, avro("Frozen", ID, OPTIONAL))
    equal(client().get_versions(subject), [1, 2], "versions")


@TESTS.add()
def deletion_is_soft_and_then_permanent(cluster: Cluster) -> None:
    client, subject = in_turn(cluster), cluster.name("deleted")
    ids = [client().register_schema(subject, avro("Deleted", *fields)) for fields in ([ID], [ID, OPTIONAL])]
    with registry_error(40407):
        client().delete_version(subject, 2, permanent=True)
    equal(client().delete_version(subject, 2), 2, "deleted version")
    equal((client().get_versions(subject), client().get_versions(subject, deleted=True)), ([1], [1, 2]), "versions")
    equal(client().get_version(subject, 2, deleted=True).schema_id, ids[1], "id of a soft-deleted version")
    equal(client().delete_version(subject, 2, permanent=True), 2, "permanently deleted version")
    with registry_error(40405):
        client().delete_subject(subject, permanent=True)
    equal(client().delete_subject(subject), [1], "deleted versions")
    with registry_error(40404):
        client().delete_subject(subject)
    assert subject not in client().get_subjects(), "a deleted subject is listed"
    assert subject in client().get_subjects(deleted=True), "a soft-deleted subject is not listed on request"
    assert "Deleted" in client().get_schema(ids[0]).schema_str, "the id of a soft-deleted version does not resolve"
    equal(client().delete_subject(subject, permanent=True), [1], "permanently deleted versions")
    for each in ids:
        with registry_error(40403):
            client().get_schema(each)
    assert client().register_schema(subject, avro("Successor", ID)) not in ids, "an id was reused"


@TESTS.add()
def a_referenced_version_cannot_be_deleted(cluster: Cluster) -> None:
    client, inner, outer = in_turn(cluster), cluster.name("inner"), cluster.name("outer")
    client().register_schema(inner, avro("Inner", ID))
    text = avro("Outer", {"name": "inner", "type": "shop.Inner"}).schema_str
    outer_id = client().register_schema(outer, Schema(text, "AVRO", [SchemaReference("shop.Inner", inner, 1)]))
    equal(client().get_referenced_by(inner, 1), [outer_id], "referring ids")
    with registry_error(42206):
        client().delete_version(inner, 1)
    with registry_error(42206):
        client().delete_subject(inner)
    client().delete_subject(outer)
    client().delete_subject(outer, permanent=True)
    equal(client().delete_subject(inner), [1], "deleted versions")
