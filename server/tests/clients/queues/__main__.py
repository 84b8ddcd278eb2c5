"""Runs the scenarios at once against $BOOTSTRAP, and then the failover test. queues.sh has the usage."""

import os
import sys
import tempfile
import tomllib
import traceback
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import direct
from harness import Cluster, loopback_nodes
from suite import equal

from queues import failover
from queues.harness import Queue
from queues.scenarios import NEED_VERSION_2, SCENARIOS
from queues.workers import libraries

RECORDING = Path(__file__).with_name("kafka-4.4.0.tsv")
DIFFERENCES = tomllib.loads(Path(__file__).with_name("differences.toml").read_text())
ADDRESS = os.environ["BOOTSTRAP"]
CONCURRENT = 24
FAILED = "failed: "
Case = tuple[str, str]  # scenario and library


def outcomes(ports: Mapping[str, int], pattern: str) -> dict[Case, str]:
    def run(case: Case) -> str:
        try:
            with Queue(ADDRESS, ports[case[1]], "-".join(case)) as queue:
                SCENARIOS[case[0]](queue)
                return queue.outcome()
        except Exception as error:  # The other scenarios continue.
            traceback.print_exc()
            return f"{FAILED}{error!r}"

    cases = [
        (name, library)
        for name in SCENARIOS
        for library in ports
        if pattern in f"{name}-{library}" and not (library == "librdkafka" and name in NEED_VERSION_2)
    ]
    with ThreadPoolExecutor(CONCURRENT) as pool:
        return dict(zip(cases, pool.map(run, cases), strict=True))


def record(ports: Mapping[str, int]) -> Iterator[str]:
    found = outcomes(ports, "")
    RECORDING.write_text("".join(f"{name}\t{library}\t{outcome}\n" for (name, library), outcome in found.items()))
    for case, outcome in found.items():
        yield f"FAIL {'-'.join(case)}: {outcome}" if outcome.startswith(FAILED) else f"ok {'-'.join(case)}"


def compare(ports: Mapping[str, int], pattern: str) -> Iterator[str]:
    limits = dict(each.split("=") for each in os.environ["LIMITS"].split())
    equal(direct.set_configs(ADDRESS, direct.BROKER, "", limits), None, "error for the broker configs")
    rows = (line.split("\t") for line in RECORDING.read_text().splitlines())
    kafka = {(name, library): outcome for name, library, outcome in rows}
    for case, got in outcomes(ports, pattern).items():
        name, want = "-".join(case), kafka[case]
        for difference in DIFFERENCES["difference"]:
            if case[0] in difference["scenarios"]:
                assert difference["kafka"] in want, f"{name} no longer has this difference: {difference['reason']}"
                want = want.replace(difference["kafka"], difference["jangbu"])
        yield f"ok {name}" if got == want and not got.startswith(FAILED) else f"FAIL {name}: got {got!r}, want {want!r}"


def test(ports: Mapping[str, int], binary: str, pattern: str = "") -> Iterator[str]:
    yield from compare(ports, pattern)
    if pattern not in "failover":
        return
    with tempfile.TemporaryDirectory() as home:
        cluster = Cluster(loopback_nodes(binary, Path(home)))
        try:
            yield from failover.run(cluster, ports)
        except Exception as error:  # Reported with the nodes' logs.
            traceback.print_exc()
            for log in sorted(Path(home).glob("*.log")):
                print(log.name, *log.read_text().splitlines()[-15:], sep="\n", file=sys.stderr)
            yield f"FAIL failover: {error!r}"
        finally:
            cluster.kill()


def main() -> bool:
    passed = failed = 0
    with libraries() as ports:
        for line in record(ports) if sys.argv[1] == "--record" else test(ports, *sys.argv[1:]):
            print(line, flush=True)
            passed += line.startswith("ok ")
            failed += line.startswith("FAIL ")
    print(f"{passed} passed, {failed} failed")
    return passed > 0 and failed == 0


sys.exit(0 if main() else 1)
