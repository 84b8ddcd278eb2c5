#!/usr/bin/env python3
"""Run the side-by-side benchmark suites and update the tables and charts of the results page (`make bench`).

Usage: bench.py --jangbu BINARY [--short] [--rounds 5] [--scale 0.2] [--seconds 12] [--parts run,cluster,...]
                [--loads PATTERN] [--sides ...] [--raw FILE] [--page FILE] [--data DIR]

Every result is a line of JSON in --raw (default: a file in target/bench, named after the binary's hash and the settings).
Rerunning the same command resumes an interrupted run. A complete run writes docs/benchmarks.md; a partial or shortened one
writes its page to target/bench. See README.md.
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

import page
from harness import DEFAULT_SECONDS, machine
from sides import HERE, NATS_VERSION, shell
from stats import duration, failures, parse
from tables import KAFKAS, content, reason, warm_ups

ROOT = os.path.normpath(os.path.join(HERE, "../.."))
PAGE = os.path.join(ROOT, "docs/benchmarks.md")
# In this order; those with sides of their own are given none.
PARTS = {"run": True, "compaction": True, "groups": True, "cluster": True, "stored": True, "clients": False}
DEFAULT_SCALE = 0.2
# The short form: the workloads of the headline table.
SHORT = {"rounds": 1, "parts": "run,cluster"}
SHORT_LOADS = {"run": "^produce-(1k-(1|100|1000|1-idempotent)|100b-1|json)$", "cluster": "^produce-1k-(1|100)$"}
SHORT_LIMIT_S = 15 * 60


def options_of():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--jangbu", required=True, help="path to the jangbu binary")
    parser.add_argument("--rounds", type=int, default=5, help="number of rounds (default: %(default)s)")
    parser.add_argument("--scale", type=float, default=DEFAULT_SCALE,
                        help="record count multiplier; values below 0.4 also shorten fixed-rate and idle workloads")
    parser.add_argument("--seconds", type=float, default=DEFAULT_SECONDS, help="duration of a throughput workload (default: %(default)s)")
    parser.add_argument("--short", action="store_true", help="measure only the headline table, once, within 15 minutes")
    parser.add_argument("--parts", default=",".join(PARTS), help="comma-separated suites to run (default: %(default)s)")
    parser.add_argument("--loads", default=".", help="regular expression that selects workloads by name")
    parser.add_argument("--sides", help="comma-separated broker configurations to measure (default: all)")
    parser.add_argument("--raw", help="JSON Lines file for raw results (default: in target/bench)")
    parser.add_argument("--page", help="Markdown page to update; charts are written to charts/ next to it")
    parser.add_argument("--data", help="parent directory for broker data (default: a temporary directory)")
    options = parser.parse_args()
    options.deadline = None
    if options.short:
        vars(options).update(SHORT, sides=options.sides or ",".join(KAFKAS), deadline=time.time() + SHORT_LIMIT_S)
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
    return {"header": {
        **about, "date": datetime.date.today().isoformat(), "rounds": options.rounds, "scale": options.scale,
        "seconds": options.seconds,
        "versions": {"jangbu": f"{version} ({sha(options.jangbu)})", "Apache Kafka": f"4.3.0 on Java {java}", "NATS": NATS_VERSION}}}


def run_part(name, takes_sides, options):
    """Whether it went well. A part that is not there, or fails, does not stop the others."""
    script = os.path.join(HERE, f"{name}.py")
    if not os.path.exists(script):
        print(f"{name}: {os.path.basename(script)} not found")
        return False
    command = [sys.executable, script, "--jangbu", options.jangbu, "--rounds", str(options.rounds), "--scale", str(options.scale),
               "--loads", SHORT_LOADS[name] if options.short else options.loads, "--out", options.raw]
    command += ["--seconds", str(options.seconds)] if takes_sides else []
    command += ["--deadline", str(options.deadline)] if options.deadline else []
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


def is_complete(options):
    """Whether the run covers every target at full length, and so may replace the published page."""
    return (not options.short and options.loads == "." and options.scale >= DEFAULT_SCALE and options.seconds >= DEFAULT_SECONDS
            and set(options.parts.split(",")) >= set(PARTS) - {"clients"}
            and (not options.sides or set(options.sides.split(",")) >= set(KAFKAS)))


def summary(raw, short):
    """The tables of targets, the warm-ups, and the steps that were not measured."""
    with open(raw) as f:
        rows = parse(f.read())
    texts, _ = content(rows)
    missing = [f"- {part}: `{step}` was not measured on {side}: {reason(why)}" for (part, step, side), why in failures(rows).items()]
    return "\n\n".join(filter(None, [texts["headline"], "" if short else texts["targets"], warm_ups(rows), "\n".join(missing)]))


def write_report(options, folder):
    """Prints the summary. Writes it to a file in the short form, and writes the results page otherwise."""
    text = summary(options.raw, options.short)
    print(f"\n{text}\n")
    if options.short:
        out = os.path.abspath(options.page or os.path.join(folder, "short.md"))
        os.makedirs(os.path.dirname(out), exist_ok=True)
        with open(out, "w") as f:
            f.write(text + "\n")
        print(f"wrote {out}")
        return
    out = options.page or (PAGE if is_complete(options) else os.path.join(folder, "benchmarks.md"))
    print(f"wrote {out} and {len(page.write(options.raw, PAGE, out))} charts")


def main():
    options = options_of()
    unknown = [name for name in options.parts.split(",") if name not in PARTS]
    if unknown:
        sys.exit(f"unknown suite {unknown[0]}; valid values for --parts: {', '.join(PARTS)}")
    options.jangbu = os.path.abspath(options.jangbu)
    folder = os.path.join(ROOT, "target/bench")
    form = "short" if options.short else f"{options.rounds}x{options.scale:g}"
    options.raw = os.path.abspath(options.raw or os.path.join(folder, f"{sha(options.jangbu)}-{form}-{options.seconds:g}s.jsonl"))
    os.makedirs(os.path.dirname(options.raw), exist_ok=True)
    if not os.path.exists(options.raw):
        append(options.raw, head(options))
    print(f"raw results: {options.raw} (if interrupted, rerun the same command to resume)", flush=True)
    wrong = measure(options)
    write_report(options, folder)
    if wrong:
        sys.exit(f"failed suites: {', '.join(wrong)}; see above")


if __name__ == "__main__":
    main()
