"""Usage: python -m links.bench JANGBU MIRROR_MAKER_JARS [--json]. One Kafka broker is copied into one jangbu node."""

import json
import multiprocessing
import random
import statistics
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from confluent_kafka import Producer
from harness import wait_until
from responses.session import Session

from .site import SECONDS, Jangbu, Kafka, cpu_seconds, directory

PROGRAM, JARS = sys.argv[1:3]
PARTITIONS, RECORDS, RECORD_BYTES, ROUNDS, IDLE_PARTITIONS = 8, 2_000_000, 1000, 3, 2000
# The share of the records that each side copies before it is measured.
WARM_UP = 0.25
MIRROR_MAKER = """clusters=a,b
a.bootstrap.servers={source}
b.bootstrap.servers={target}
a->b.enabled=true
a->b.topics=backlog
replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
tasks.max=2
b.producer.batch.size=1000000
b.producer.linger.ms=5
emit.heartbeats.enabled=false
emit.checkpoints.enabled=false
emit.offset-syncs.enabled=false
sync.topic.acls.enabled=false
sync.topic.configs.enabled=false
replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
config.storage.replication.factor=1
"""


def note(text):
    print(text, file=sys.stderr, flush=True)


def peak_mib(pid):
    return int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024


def ends(side, topic):
    """A function that returns the end of each partition, or -1."""
    session = Session(side.address, False)
    asked = [dict(Name=topic, Partitions=[dict(PartitionIndex=index, Timestamp=-1) for index in range(PARTITIONS)])]

    def read():
        found = session.send("ListOffsets", 7, ReplicaId=-1, Topics=asked)["Topics"][0]["Partitions"]
        return [it["Offset"] for it in sorted(found, key=lambda it: it["PartitionIndex"])]

    return read


def payloads():
    draw = random.Random(1)
    return [draw.randbytes(RECORD_BYTES) for _ in range(20_000)]


def fill(kafka):
    kafka.run(f"topic create backlog --partitions {PARTITIONS}")
    producer, values = Producer(kafka.config | {"linger.ms": 20}), payloads()
    for number in range(RECORDS):
        producer.produce("backlog", values[number % len(values)], partition=number % PARTITIONS)
        assert number % 50_000 or producer.flush(SECONDS) == 0
    assert producer.flush(SECONDS) == 0


def catch_up(kafka, home, with_link):
    with ExitStack() as stack:
        jangbu = Jangbu(stack, home, PROGRAM, 1)
        pids, read = [jangbu.pid], ends(jangbu, "backlog")
        if with_link:
            jangbu.run(f"link create old --source {kafka.address} --topic backlog")
        else:
            (home / "mm2.properties").write_text(MIRROR_MAKER.format(source=kafka.address, target=jangbu.address))
            java = ["java", "-Xmx1g", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", f"{JARS}/*"]
            main = ["org.apache.kafka.connect.mirror.MirrorMaker", home / "mm2.properties", "--clusters", "b"]
            process = subprocess.Popen([*java, *main], stderr=subprocess.DEVNULL)
            stack.callback(lambda: (process.kill(), process.wait()))
            pids.append(process.pid)
        marks = []
        for share in (WARM_UP, 1):
            wait_until(lambda share=share: sum(read()) >= share * RECORDS, "the copy has advanced", SECONDS, pause=0.1)
            marks.append((sum(read()), time.monotonic(), cpu_seconds(*pids), cpu_seconds(kafka.pid)))
        records, seconds, cpu, source_cpu = (last - first for first, last in zip(*marks, strict=True))
        gigabytes = records * RECORD_BYTES / 1e9
        result = {
            "MB/s": 1000 * gigabytes / seconds,
            "CPU s/GB": cpu / gigabytes,
            "source CPU s/GB": source_cpu / gigabytes,
            "peak MiB": sum(map(peak_mib, pids)),
        }
    subprocess.run(["rm", "-r", jangbu.home], check=True)
    return result


def load(kafka, rate, stop):
    """Writes `rate` records a second to the topic `live`, or as many as it can, until `stop` is set."""
    producer, values = Producer(kafka.config | {"linger.ms": 5, "queue.buffering.max.kbytes": 32 << 10}), payloads()
    began, sent = time.monotonic(), 0
    while not stop.is_set():
        try:
            for _ in range(100):
                producer.produce("live", values[sent % len(values)], partition=sent % PARTITIONS)
                sent += 1
        except BufferError:
            producer.poll(0.005)
        producer.poll(0)
        time.sleep(max(0, began + sent / rate - time.monotonic()) if rate else 0)
    assert producer.flush(SECONDS) == 0


def lag(kafka, jangbu, rate, seconds):
    """Loads the source, and times how long the mirror takes to reach its ends. Returns those times, and the MB/s copied."""
    # The other start methods pickle `kafka` and import this module, which would run the benchmark again.
    context = multiprocessing.get_context("fork")
    source, mirror, times, stop = ends(kafka, "live"), ends(jangbu, "live"), [], context.Event()
    writer = context.Process(target=load, args=(kafka, rate, stop), daemon=True)
    writer.start()
    time.sleep(3)
    first, began = sum(mirror()), time.monotonic()
    while (asked := time.monotonic()) < began + seconds:
        wanted = source()
        while any(has < end for has, end in zip(mirror(), wanted, strict=True)):
            time.sleep(0.005)
        times.append(time.monotonic() - asked)
        time.sleep(0.02)
    copied = (sum(mirror()) - first) * RECORD_BYTES / 1e6 / (time.monotonic() - began)
    stop.set()
    writer.join()
    assert writer.exitcode == 0
    wait_until(lambda: mirror() == source(), "the mirror has caught up", SECONDS, pause=0.1)
    return times, copied


def steady(kafka, home):
    kafka.run(f"topic create live --partitions {PARTITIONS}")
    with ExitStack() as stack:
        jangbu = Jangbu(stack, home, PROGRAM, 1)
        jangbu.run(f"link create old --source {kafka.address} --topic live")
        _, peak = lag(kafka, jangbu, 0, 8)
        times, rate = lag(kafka, jangbu, round(peak * 1e6 / RECORD_BYTES / 2), 25)
    cuts = statistics.quantiles(times, n=100)
    return {"peak MB/s": peak, "MB/s": rate, "lag p50 ms": 1000 * cuts[49], "lag p99 ms": 1000 * cuts[98]}


def idle(kafka, home):
    with ExitStack() as stack:
        linked, plain = (Jangbu(stack, home, PROGRAM, 1) for _ in range(2))
        for side in (kafka, plain):
            side.run(f"topic create idle --partitions {IDLE_PARTITIONS}")
        linked.run(f"link create old --source {kafka.address} --topic idle")
        wait_until(lambda: linked.link()["lag_records"] == 0, "every partition is fetched", SECONDS, pause=0.1)
        # Partitions quiesce after a minute.
        time.sleep(70)
        pids = [side.pid for side in (linked, plain)]
        before = [cpu_seconds(pid) for pid in pids]
        time.sleep(30)
        mirrored, ordinary = ((cpu_seconds(pid) - used) / 30 for pid, used in zip(pids, before, strict=True))
        sockets = subprocess.check_output(["ss", "-Htnp", "dst", kafka.address], text=True)
        return {
            "mirrored % of a core": 100 * mirrored,
            "ordinary": 100 * ordinary,
            "connections": sockets.count(f"pid={pids[0]},"),
        }


with directory() as (stack, home):
    kafka, rounds = Kafka(stack, home, PROGRAM), {"link": [], "MirrorMaker": []}
    note("filling the source")
    fill(kafka)
    for number in range(ROUNDS):
        for name, results in rounds.items():
            results.append(catch_up(kafka, home, name == "link"))
            note(f"round {number + 1} of {ROUNDS}, {name}: {results[-1]}")
    report = {name: {key: statistics.median(it[key] for it in all) for key in all[0]} for name, all in rounds.items()}
    kafka.run("topic delete backlog")
    for name, measure in (("steady", steady), ("idle", idle)):
        note(f"measuring the {name} link")
        report[name] = measure(kafka, home)
lines = [f"{name}: " + ", ".join(f"{key} {value:.1f}" for key, value in it.items()) for name, it in report.items()]
print(json.dumps(report) if "--json" in sys.argv else "\n".join(lines))
