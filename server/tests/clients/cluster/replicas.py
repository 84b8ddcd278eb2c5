"""Reads every replica of a partition through the Kafka protocol, by making each node its leader in turn."""

import random
from collections.abc import Mapping, Sequence

from harness import Failed, wait_while
from kafka.record import MemoryRecords

from cluster import direct
from cluster.direct import Partition
from cluster.ledger import Ledger, Record, check_replicas, key_of
from cluster.rig import Rig, Server


def value_of(number: int) -> bytes:
    """Mostly small and compressible. A few values are large enough for a payload file, and incompressible."""
    value = b"%012d" % number * 8
    return value + random.Random(number).randbytes(70_000) if number % 499 == 498 else value


def number_of(key: bytes | None, value: bytes | None) -> int:
    """The number of a record, or -1 if no producer can have sent these bytes."""
    number = int(value[:12]) if value and value[:12].isdigit() else -1
    return number if value == value_of(number) and key in (None, b"%d" % key_of(number)) else -1


def decode(batches: Sequence[bytes]) -> list[Record]:
    records, log = MemoryRecords(b"".join(batches)), []
    while batch := records.next_batch():
        if not batch.validate_crc():
            raise Failed(f"a node served a batch with a wrong CRC at offset {batch.base_offset}")
        log += [Record(record.offset, number_of(record.key, record.value)) for record in batch]
    return log


def not_led(rig: Rig, leaders: Mapping[Partition, Server]) -> str | None:
    """Takes one step towards these leaders, and returns what is still missing."""
    # A reassignment would replace that of a replica which is being rebuilt.
    if problem := rig.not_settled():
        return problem
    views = {node: direct.metadata(node.kafka).partitions for node in set(leaders.values())}
    for partition, node in leaders.items():
        placed = views[node].get(partition)
        if placed is None:
            return f"{node} does not know {partition}"
        if placed.replicas[0] != node.number:
            direct.reassign(node.kafka, partition, [each.number for each in (node, *rig.others(node))])
        elif placed.leader != node.number:
            direct.elect_preferred(node.kafka, partition)
        else:
            continue
        problem = f"{partition} is {placed}, but {node} should lead"
    return problem


def move_leaders(rig: Rig, leaders: Mapping[Partition, Server]) -> None:
    wait_while(lambda: not_led(rig, leaders), "leadership moves")


def read_node(rig: Rig, node: Server, partitions: Sequence[Partition]) -> dict[Partition, list[bytes]]:
    """A replica that turns out to be damaged is read again once the cluster has rebuilt it."""
    found: dict[Partition, list[bytes]] = {}

    def unread() -> str | None:
        left = [partition for partition in partitions if partition not in found]
        if problem := not_led(rig, dict.fromkeys(left, node)):
            return problem
        for partition in left:
            found[partition] = list(direct.batches(node.kafka, partition))
        return None

    wait_while(unread, f"{node} leads and serves all records")
    return found


def audit(rig: Rig, ledgers: Mapping[Partition, Ledger]) -> dict[Partition, list[Record]]:
    """Checks all replicas against the ledgers and each other, and returns the logs. No client may be writing."""
    stored = {str(node): read_node(rig, node, list(ledgers)) for node in rig.nodes}
    logs, problems = {}, []
    for partition, ledger in ledgers.items():
        # Equal replicas are decoded and checked once.
        distinct = {tuple(batches[partition]): name for name, batches in stored.items()}
        replicas = {name: decode(batches) for batches, name in distinct.items()}
        found = list(check_replicas(ledger, replicas))
        if found:
            problems.append(f"{partition}: {len(found)} violations: {'; '.join(dict.fromkeys(found[:3] + found[-1:]))}")
        logs[partition] = next(iter(replicas.values()))
    if problems:
        raise Failed(" | ".join(problems))
    return logs
