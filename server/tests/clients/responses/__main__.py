"""Runs the scenarios against fresh single-node brokers and reports one test per API. Start it with responses.sh."""

import argparse
import importlib
import os
import sys
import tomllib
from pathlib import Path

from . import recording
from .codec import definition
from .compare import compare
from .session import BROKER, METRICS, SCENARIOS, Session, StalledError, repeat_until

# Kafka has nothing to compare jangbu's extensions with.
FIRST_EXTENSION_KEY = 10_000
SETTINGS = {
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
}


def prepare(address):
    """Configures jangbu like Kafka, and returns the advertised versions by API key."""
    session = Session(address, is_kafka=False)

    def is_finalized(response):
        supported = {(it["Name"], it["MaxVersion"]) for it in response["SupportedFeatures"]}
        return supported == {(it["Name"], it["MaxVersionLevel"]) for it in response["FinalizedFeatures"]}

    repeat_until(
        lambda: session.must("ApiVersions", 4, ClientSoftwareName="a", ClientSoftwareVersion="1"), is_finalized
    )
    session.configure(BROKER, "", SETTINGS)
    # The telemetry APIs are advertised only while a subscription exists.
    session.configure(METRICS, "any", {"metrics": "*"})
    apis = session.must("ApiVersions", 0)["ApiKeys"]
    session.configure(METRICS, "any", {"metrics": None})
    return {it["ApiKey"]: range(it["MinVersion"], it["MaxVersion"] + 1) for it in apis}


def key_of(api):
    return definition(f"{api}Request")["apiKey"]


def run(address, is_kafka, api, version, retries=3):
    session = Session(address, is_kafka, api, version)
    try:
        SCENARIOS[api](session)
    except StalledError:
        if not retries:
            raise
        return run(address, is_kafka, api, version, retries - 1)
    return {(api, case, version): response for case, response in session.responses.items()}


def collect(address, is_kafka, apis, served):
    for kind in range(2):
        Session(address, is_kafka).must("FindCoordinator", 3, Key="any", KeyType=kind)
    responses = {}
    for api in apis:
        for version in served[key_of(api)]:
            responses |= run(address, is_kafka, api, version)
    return responses


def uncovered(served, responses):
    covered = {(key_of(api), version) for api, _, version in responses}
    wanted = {(key, version) for key in served if key < FIRST_EXTENSION_KEY for version in served[key]}
    return [f"no case for version {version} of API key {key}" for key, version in sorted(wanted - covered)]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--live", action="store_true", help="ask the Kafka at $KAFKA instead of the recording")
    parser.add_argument("--record", action="store_true", help="the same, and update the recording")
    parser.add_argument("pattern", nargs="?", default="", help="only the APIs whose name contains this")
    args = parser.parse_args()
    if args.record and args.pattern:
        parser.error("--record takes no pattern")
    for module in sorted(Path(__file__).with_name("cases").glob("[a-z]*.py")):
        importlib.import_module(f".cases.{module.stem}", __package__)
    apis = [api for api in sorted(SCENARIOS) if args.pattern in api]
    if not apis:
        parser.error(f"no API name contains {args.pattern}")
    served = prepare(os.environ["BOOTSTRAP"])
    if args.live or args.record:
        kafka = collect(os.environ["KAFKA"], True, apis, served)
    else:
        kafka = {key: response for key, response in recording.read().items() if args.pattern in key[0]}
    if args.record:
        recording.write(kafka)
    jangbu = collect(os.environ["BOOTSTRAP"], False, apis, served)
    intended = tomllib.loads(Path(__file__).with_name("differences.toml").read_text())["difference"]
    problems, unused = compare(kafka, jangbu, intended)
    results = {api: [] for api in apis} | problems
    if not args.pattern:
        results["every-version-is-covered"] = uncovered(served, jangbu)
        results["every-intended-difference-exists"] = [entry["reason"] for entry in unused]
    for name, lines in results.items():
        print("\n  ".join([f"FAIL {name}:", *lines]) if lines else f"ok {name}")
    failed = sum(map(bool, results.values()))
    print(f"compared {len(jangbu)} responses\n{len(results) - failed} passed, {failed} failed")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
