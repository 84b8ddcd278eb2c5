"""Usage: python -m streams_groups.bench JANGBU [--json]. One node of each broker, with default group settings."""

import json
import socket
import statistics
import struct
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from links.site import Jangbu, Kafka, cpu_seconds, directory
from responses.codec import Codec
from responses.session import Session

from .instance import Instance, until_shared, wait_on

PROGRAM = sys.argv[1]
HANDOVERS, HEARTBEAT_SECONDS = 5, 5
MEMBERS, SUBTOPOLOGIES, PARTITIONS = 200, 20, 100
WARM_UP_SECONDS, SECONDS = 20, 10
TASK_LISTS = ("ActiveTasks", "StandbyTasks", "WarmupTasks")


def handover(side, home):
    """Seconds from the call that closes one of two instances until the other runs all tasks."""
    for topic in ("words", "counts"):
        side.run(f"topic create {topic} --partitions 3")
    side.run("produce words", text="word\n" * 1000)
    with ExitStack() as stack:
        stays, leaves = instances = [Instance(stack, home, side.address, port) for port in (1, 2)]
        times = []
        for number in range(1 + HANDOVERS):
            until_shared(instances, 6)
            # The group comes to rest, and the stops are spread over the heartbeat interval.
            time.sleep(HEARTBEAT_SECONDS * (3 + number / HANDOVERS))
            began = time.monotonic()
            leaves.tell("close")
            until_shared([stays], 6)
            times.append(time.monotonic() - began)
            wait_on(instances, lambda: leaves.state == "NOT_RUNNING", "the instance has closed")
            leaves.tell("start")
    return {"handover p50 s": statistics.median(times[1:]), "handover max s": max(times[1:])}


class Member:
    """Reports the tasks that it is given, and otherwise sends the empty heartbeat of a member at rest."""

    codec = Codec("StreamsGroupHeartbeat", 1)

    def __init__(self, address, group, number, topology):
        host, port = address.split(":")
        with socket.create_connection((host, int(port))) as peer:
            self.stream = peer.makefile("rwb")
        self.ids, self.tasks, self.last = dict(GroupId=group, MemberId=f"member-{number}"), 0, None
        first = dict(ProcessId=f"process-{number // 4}", RebalanceTimeoutMs=300_000, Topology=topology)
        self.prepare(first | dict.fromkeys(TASK_LISTS, []))

    def prepare(self, fields):
        frame = self.codec.encode(self.ids | fields)
        self.frame = struct.pack(">i", len(frame)) + frame

    def send(self):
        self.stream.write(self.frame)
        self.stream.flush()

    def receive(self):
        frame = self.stream.read(int.from_bytes(self.stream.read(4)))
        if frame != self.last:
            self.last, response = frame, self.codec.decode(frame)
            assert response["ErrorCode"] == 0, response
            if response["ActiveTasks"] is not None:
                self.tasks = sum(len(it["Partitions"]) for it in response["ActiveTasks"])
            self.prepare({name: response[name] for name in ("MemberEpoch", "EndpointInformationEpoch", *TASK_LISTS)})


def heartbeat_until(side, members, is_done, pause=0.0):
    """Returns the broker's CPU seconds, and the number of heartbeats."""
    used, count = cpu_seconds(side.pid), 0
    while not is_done():
        for step in (Member.send, Member.receive):
            for member in members:
                step(member)
        count += len(members)
        time.sleep(pause)
    return cpu_seconds(side.pid) - used, count


def heartbeats(side):
    subtopologies = [dict(SubtopologyId=str(it), SourceTopics=[f"input-{it}"]) for it in range(SUBTOPOLOGIES)]
    for it in subtopologies:
        side.run(f"topic create {it['SourceTopics'][0]} --partitions {PARTITIONS}")
    Session(side.address, False).must("FindCoordinator", 3, Key="large")

    def form(group):
        """Members join in ten waves, so that tasks are revoked and assigned again."""
        members, used = [], 0

        def is_balanced():
            counts = [member.tasks for member in members]
            return sum(counts) == SUBTOPOLOGIES * PARTITIONS and min(counts) > 0

        while len(members) < MEMBERS:
            numbers = range(len(members), len(members) + MEMBERS // 10)
            members += [Member(side.address, group, it, dict(Subtopologies=subtopologies)) for it in numbers]
            used += heartbeat_until(side, members, is_balanced, 0.3)[0]
        return members, used

    def steady(members, seconds):
        end = time.monotonic() + seconds
        used, count = heartbeat_until(side, members, lambda: time.monotonic() > end)
        return 1e6 * used / count

    steady(form("warm-up")[0], WARM_UP_SECONDS)
    members, forming = form("large")
    return {"CPU s to form the group": forming, "CPU µs per heartbeat": steady(members, SECONDS)}


with directory() as (stack, home):
    sides = {"jangbu": Jangbu(stack, home, PROGRAM, 1), "Kafka": Kafka(stack, home, PROGRAM)}
    print("measuring handovers, in about three minutes", file=sys.stderr)
    # Both wait for timers nearly all the time.
    with ThreadPoolExecutor() as pool:
        report = dict(zip(sides, pool.map(handover, sides.values(), (home / f"on-{it}" for it in sides)), strict=True))
    for name, side in sides.items():
        print(f"measuring heartbeats to {name}, in about a minute", file=sys.stderr)
        report[name] |= heartbeats(side)
lines = [f"{name}: " + ", ".join(f"{key} {value:.2f}" for key, value in it.items()) for name, it in report.items()]
print(json.dumps(report) if "--json" in sys.argv else "\n".join(lines))
