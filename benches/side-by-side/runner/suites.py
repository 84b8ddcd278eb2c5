"""Run the side-by-side benchmark suites and write a report (`make bench-headline`, `make bench-short`).

Every result is a line of JSON in --raw (default: a file in target/bench, named after the binary's hash and the settings).
Rerunning the same command resumes an interrupted run. `bench page` publishes its results.
"""

import datetime
import hashlib
import math
import subprocess
import time
import traceback
from contextlib import nullcontext
from itertools import groupby
from pathlib import Path

from brokers import kafka
from generators import programs
from host.machine import machine
from host.memory import resident
from host.tools import ROOT, progress, shell
from method.harness import FAILURES, Journal, Jvms
from reports import page
from reports.stats import duration, failures
from runner.values import UsageError
from workloads.suites import capacity, common, pairings, replicated, traffic

KINDS = (capacity.ReplicatedCapacity, replicated.Replicated, capacity.Capacity, pairings.Pairings, traffic.Traffic, common.Common, common.Retention)
PARTS = {kind.part: kind for kind in KINDS}
SIDES = traffic.Traffic.brokers


def sha(path):
    with open(path, "rb") as f:
        return hashlib.file_digest(f, "sha256").hexdigest()[:12]


def head(options, work):
    """What is said once of a run."""
    version = subprocess.run([options.jangbu, "--version"], check=True, stdout=subprocess.PIPE, text=True).stdout.strip().rpartition(" ")[2]
    java = shell("need_java >&2; java -version 2>&1 | head -1").split('"')[1]
    about = machine(work, options.seconds)
    versions = {"jangbu": f"{version} ({sha(options.jangbu)})", "Apache Kafka": f"{kafka.VERSION} on Java {java}"}
    versions["librdkafka"] = programs.librdkafka_version(work)
    return {"header": {
        **about, "date": datetime.date.today().isoformat(), "rounds": options.rounds,
        "seconds": options.seconds, "versions": versions}}


def run_part(bench, sides, jvms):
    """Whether it went well. A part that fails does not stop the others."""
    if not bench.plan(sides):
        progress(f"{bench.part}: all requested workloads are already measured; delete the raw results to start over")
        return True
    if bench.until_deadline() <= 0:
        progress(f"{bench.part}: the time limit was reached; rerun the command to resume")
        return True
    since = time.monotonic()
    try:
        bench.run(sides, jvms)
    except Exception as error:
        progress(f"{bench.part}: {error}" if isinstance(error, FAILURES) else traceback.format_exc())
        return False
    progress(f"{bench.part}: finished in {duration(time.monotonic() - since)}")
    return True


def outputs(options, work):
    """The paths of the raw results and the report. By default, a smoke run keeps neither."""
    folder = Path(work) if options.smoke else ROOT / "target/bench"
    binaries = sha(options.jangbu) + (f"-{sha(options.baseline)}" if options.baseline else "")
    return (Path(options.raw or folder / f"{binaries}-{options.rounds}x{options.seconds:g}s.jsonl"),
            Path(options.page or folder / "report.md"))


def select(options, work, journal):
    """{suite: its sides} of those with a selected workload."""
    benches = [PARTS[name](options, work, journal) for name in options.parts]
    chosen = {bench: sides for bench in benches if bench.chosen_loads(sides := bench.chosen_sides())}
    if not chosen:
        raise UsageError(f"no workload matches --parts {','.join(options.parts)} --loads '{options.loads}' "
                         f"--sides {','.join(options.sides)}; `bench suites --list` shows all workloads")
    return chosen


def measure(options, work):
    options.deadline = time.time() + 60 * (options.minutes or math.inf)
    raw, out = outputs(options, work)
    journal = Journal(raw)
    chosen = select(options, work, journal)
    if options.list:
        return {"workloads": {bench.part: [load.name for load in bench.chosen_loads(sides)] for bench, sides in chosen.items()}}
    for path in (raw, out):
        path.parent.mkdir(parents=True, exist_ok=True)
    if not journal.has_header:
        journal.add([head(options, work)])
    progress(f"raw results: {raw} (if interrupted, rerun the same command to resume)")
    problems = []
    with nullcontext() if options.smoke else resident():
        for _, alike in groupby(enumerate(chosen, 1), key=lambda each: each[1].replicas):
            with Jvms() as jvms:
                for at, bench in alike:
                    progress(f"=== suite {at} of {len(chosen)}: {bench.part}")
                    if not run_part(bench, chosen[bench], jvms):
                        problems.append(f"the {bench.part} suite failed")
    text = page.write_report(journal.rows, out)
    if options.smoke:
        problems += [f"{step} was not measured on {side}" for _, step, side in failures(journal.rows)]
    else:
        progress(f"wrote {out}; to publish it: make bench-page RAW={raw}")
    return {"raw": str(raw), "page": str(out), "rows": journal.rows, "report": text, "problems": "; ".join(problems)}


def report(results):
    if "workloads" in results:
        return [f"{part}: {' '.join(names)}" for part, names in results["workloads"].items()]
    return [results["report"]]
