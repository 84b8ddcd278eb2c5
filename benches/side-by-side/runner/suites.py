#!/usr/bin/env python3
"""Run the side-by-side benchmark suites and write a report (`make bench`, `make bench-short`).

Usage: bench.py --jangbu BINARY [--short] [--rounds 5] [--scale 0.2] [--seconds 12] [--parts run,cluster,...]
                [--loads PATTERN] [--sides ...] [--baseline BINARY] [--raw FILE] [--page FILE] [--data DIR]

Every result is a line of JSON in --raw (default: a file in target/bench, named after the binary's hash and the settings).
Rerunning the same command resumes an interrupted run. page.py publishes its results. See README.md.
"""

import argparse
import datetime
import hashlib
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import page
from harness import DEFAULT_SECONDS, machine
from sides import HERE, NATS_VERSION, shell
from stats import duration, parse

# In this order; those with sides of their own are given none.
PARTS = {"traffic": True, "replicated": True, "run": True, "compaction": True, "groups": True, "cluster": True, "stored": True, "clients": False}
DEFAULT_SCALE = 0.2
# The defaults of the short form, which measures what docs/benchmarks.md shows.
SHORT = {"rounds": 3, "seconds": 4, "parts": "traffic,replicated", "sides": "kafka,jangbu", "minutes": 22}


def options_of():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--jangbu", required=True, help="path to the jangbu binary")
    parser.add_argument("--rounds", type=int, default=5, help="number of rounds (default: %(default)s)")
    parser.add_argument("--scale", type=float, default=DEFAULT_SCALE,
                        help="record count multiplier; values below 0.4 also shorten fixed-rate and idle workloads")
    parser.add_argument("--seconds", type=float, default=DEFAULT_SECONDS, help="duration of a throughput workload (default: %(default)s)")
    parser.add_argument("--short", action="store_true", help="change the defaults to: " + " ".join(f"--{k} {v}" for k, v in SHORT.items()))
    parser.add_argument("--minutes", type=float, help="start no step after this time; a rerun measures the rest")
    parser.add_argument("--baseline", help="a second jangbu binary to compare with, in the `random` workload")
    parser.add_argument("--parts", default=",".join(PARTS), help="comma-separated suites to run (default: %(default)s)")
    parser.add_argument("--loads", default=".", help="regular expression that selects workloads by name")
    parser.add_argument("--sides", help="comma-separated broker configurations to measure (default: all)")
    parser.add_argument("--raw", help="JSON Lines file for raw results (default: in target/bench)")
    parser.add_argument("--page", help="Markdown report to write (default: in target/bench); charts are written to charts/ next to it")
    parser.add_argument("--data", help="parent directory for broker data (default: a temporary directory)")
    if parser.parse_args().short:
        parser.set_defaults(**SHORT)
    options = parser.parse_args()
    options.deadline = options.minutes and time.time() + 60 * options.minutes
    return options


def sha(path):
    with open(path, "rb") as f:
        return hashlib.file_digest(f, "sha256").hexdigest()[:12]


def filesystem(directory):
    out = subprocess.run(["df", "--output=fstype", directory], check=True, stdout=subprocess.PIPE, text=True)
    return out.stdout.split()[-1]


def head(options):
    """What is said once of a run."""
    version = subprocess.run([options.jangbu, "--version"], check=True, stdout=subprocess.PIPE, text=True).stdout.split()[-1]
    java = shell("need_java >&2; java -version 2>&1 | head -1").split('"')[1]
    with tempfile.TemporaryDirectory(dir=options.data) as work:
        about = {**machine(work, options.seconds), "filesystem": filesystem(work)}
    versions = {"jangbu": f"{version} ({sha(options.jangbu)})", "Apache Kafka": f"4.3.0 on Java {java}"}
    if "nats" in (options.sides or "nats"):
        versions["NATS"] = NATS_VERSION
    return {"header": {
        **about, "date": datetime.date.today().isoformat(), "rounds": options.rounds, "scale": options.scale,
        "seconds": options.seconds, "versions": versions}}


def run_part(name, takes_sides, options):
    """Whether it went well. A part that is not there, or fails, does not stop the others."""
    script = os.path.join(HERE, f"{name}.py")
    if not os.path.exists(script):
        print(f"{name}: {os.path.basename(script)} not found")
        return False
    command = [sys.executable, script, "--jangbu", options.jangbu, "--rounds", str(options.rounds), "--scale", str(options.scale),
               "--loads", options.loads, "--out", options.raw]
    command += ["--seconds", str(options.seconds)] if takes_sides else []
    command += ["--deadline", str(options.deadline)] if takes_sides and options.deadline else []
    command += ["--baseline", options.baseline] if takes_sides and options.baseline else []
    command += ["--sides", options.sides] if takes_sides and options.sides else []
    command += ["--data", options.data] if options.data else []
    return subprocess.run(command, check=False).returncode == 0


def is_finished(name, raw):
    with open(raw) as f:
        return any(row.get("finished") == name for row in parse(f.read()))


def append(raw, row):
    with open(raw, "a") as f:
        f.write(json.dumps(row) + "\n")


def measure(options):
    """Runs the parts; returns those that failed."""
    wrong, parts = [], options.parts.split(",")
    for at, name in enumerate(parts):
        print(f"=== suite {at + 1} of {len(parts)}: {name}", flush=True)
        if is_finished(name, options.raw):
            print(f"{name}: already complete; see {options.raw}")
            continue
        since = time.monotonic()
        if run_part(name, PARTS[name], options):
            # Parts with steps of their own know what is left; after other loads there may be more to do.
            if not PARTS[name]:
                append(options.raw, {"finished": name})
            print(f"{name}: finished in {duration(time.monotonic() - since)}", flush=True)
        else:
            wrong.append(name)
    return wrong


def main():
    options = options_of()
    unknown = [name for name in options.parts.split(",") if name not in PARTS]
    if unknown:
        sys.exit(f"unknown suite {unknown[0]}; valid values for --parts: {', '.join(PARTS)}")
    options.jangbu = os.path.abspath(options.jangbu)
    folder = os.path.join(page.ROOT, "target/bench")
    form = f"{options.rounds}x{options.scale:g}" + (f"-{sha(options.baseline)}" if options.baseline else "")
    options.raw = os.path.abspath(options.raw or os.path.join(folder, f"{sha(options.jangbu)}-{form}-{options.seconds:g}s.jsonl"))
    os.makedirs(os.path.dirname(options.raw), exist_ok=True)
    if not os.path.exists(options.raw):
        append(options.raw, head(options))
    print(f"raw results: {options.raw} (if interrupted, rerun the same command to resume)", flush=True)
    wrong = measure(options)
    out = Path(options.page or os.path.join(folder, "short" if options.short else "full", "report.md"))
    print(f"\n{page.write_report(parse(Path(options.raw).read_text()), out)}")
    print(f"wrote {out}; to publish it: make bench-page RAW={options.raw}")
    if wrong:
        sys.exit(f"failed suites: {', '.join(wrong)}; see above")


if __name__ == "__main__":
    main()
