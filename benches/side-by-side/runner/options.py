"""Every command and option of the runner. A command's description is the docstring of its module."""

import os
from argparse import ArgumentParser, Namespace, RawDescriptionHelpFormatter
from collections.abc import Callable, Sequence
from pathlib import Path
from types import ModuleType
from typing import NamedTuple

from host.tools import ROOT
from runner import publish, suites
from runner.values import count, directory, executable, limit, output_file, pattern, positive, some_of
from workloads.features import (
    aborts,
    backup,
    formats,
    http_api,
    misses,
    queues,
    repair,
    schemas,
    security,
    space,
    tables,
    transactions,
)

ABOUT = """Benchmark jangbu on this machine, alone and against Apache Kafka.

Results go to stdout and progress to stderr. Exit codes: 0 success, 1 failure, 2 invalid options, 130 interrupted."""


class Option(NamedTuple):
    flag: str
    type: Callable[[str], object] | None  # None for a switch
    default: object
    help: str
    smoke: object = None  # the default with --smoke
    choices: Sequence[str] | None = None


class Command(NamedTuple):
    module: ModuleType
    options: Sequence[Option]
    examples: Sequence[str] = ("", "--smoke --json --jangbu /usr/bin/jangbu")


BUILT = os.path.relpath(Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target", "release/jangbu"))
JSON = Option("--json", None, False, "print the results as one JSON object")
COMMON = [
    Option("--jangbu", executable, BUILT, "the binary to measure"),
    Option("--data", directory, None, "parent directory for broker data (default: the temporary directory)"),
    Option("--smoke", None, False, "use minimal sizes, only to check that the benchmark works"),
    JSON,
]
SHORT_PARTS = "capacity-replicated,replicated,capacity,pairings,traffic"
# The defaults with --headline. Of the default clients, it has those that jangbu is furthest behind with.
HEADLINE_LOADS = [
    "(replay-|cold-)?(keyed|16k)|1k|500k",
    "eight-16k|sustained|gap-kill",
    "(plain|zstd|stored)-json-16k|slow-json-(1k|16k)",
    "java|eight-default|slow-tail-4",
]
HEADLINE = {"parts": f"{SHORT_PARTS},common", "loads": f"^({'|'.join(HEADLINE_LOADS)})$", "seconds": 3, "minutes": 50}
SMOKE_LOADS = "^((slow|plain)-json-16k|(replay-|cold-)?keyed)$"
SUITES = [
    Option("--headline", None, False, "measure only the capacity suites and the README's figures, in about 40 minutes"),
    Option("--list", None, False, "list the selected workloads without running them"),
    Option("--parts", some_of(suites.PARTS), SHORT_PARTS, ", ".join(suites.PARTS), "capacity,pairings,traffic"),
    Option("--loads", pattern, ".", "regular expression that selects workloads by name", SMOKE_LOADS),
    Option("--sides", some_of(suites.SIDES), "kafka,kafka-fsync,jangbu", ", ".join(suites.SIDES), "jangbu"),
    Option("--rounds", count, 3, "repetitions of each workload", 1),
    Option("--seconds", positive, 4, "duration of a throughput workload", 0.5),
    Option("--minutes", limit, 180, "start no step after this time, unless it is 0; a rerun measures the rest"),
    Option("--retention-minutes", positive, 20, "duration of the `retention` suite on each broker", 0.05),
    Option("--baseline", executable, None, "a second jangbu binary to compare with, in the `random` workload"),
    Option("--raw", output_file, None, "JSON Lines file for raw results (default: in target/bench)"),
    Option("--page", output_file, None, "Markdown report to write, with charts/ beside it (default: in target/bench)"),
]
SPACE = [
    Option("--parts", some_of(space.PARTS), ",".join(space.PARTS), "comma-separated parts"),
    Option("--mib", count, 1024, "the data of a case, which is half of the node's volume", 64),
    Option("--seconds", positive, 2, "rate: the duration of a produce run", 0.2),
    Option("--rounds", count, 2, "rate: runs of which the median is reported", 1),
]
REPAIR = [
    Option("--megabytes", count, 5000, "the partition's size", 20),
    Option("--catch-up-mib", count, 64, "the catch-up rate in MiB per second"),
]
BACKUP = [
    Option("--parts", some_of(backup.PARTS), ",".join(backup.PARTS), "comma-separated parts"),
    Option("--store-data", directory, None, "parent directory for the stores, such as /dev/shm (default: as --data)"),
    Option("--megabytes", count, 1000, "the size of a topic", 10),
    Option("--rounds", count, 2, "runs of which the median is reported", 1),
    Option("--seconds", positive, 12, "load: the duration of a run", 1),
    Option("--partitions", count, 10_000, "trickle: the number of partitions", 20),
    Option("--points", count, 17, "trickle: the number of restore points; sections merge after 16", 2),
]
QUEUES = [
    Option("--parts", some_of(queues.PARTS), ",".join(queues.PARTS), "comma-separated parts"),
    Option("--sides", some_of(queues.SIDES), "jangbu,kafka", f"comma-separated: {', '.join(queues.SIDES)}", "jangbu"),
    Option("--records", count, 10_000_000, "the size of the backlog", 500_000),
    Option("--rounds", count, 3, "runs of which the median is reported", 1),
    Option("--seconds", positive, 2, "rate, latency: the duration of a run", 0.5),
    Option("--wait-ms", count, 10, "the longest wait of a fetch; Kafka is much slower with Java's default of 500"),
]
MISSES = [
    Option("--parts", some_of(misses.ROLES), ",".join(misses.ROLES), "comma-separated parts"),
    Option("--megabytes", count, 100, "the values to produce for each part", 2),
    Option("--check", None, False, "fail if a total is over a tenth above that in benches/RESULTS.md"),
    Option("--profiles", directory, None, "a directory that keeps the profiles, for callgrind_annotate"),
]
FORMATS = [
    Option("--records", count, 100_000, "the records of the large input", 100),
    Option("--rounds", count, 2, "runs of which the median is reported", 1),
]
TABLES = [
    Option("--parts", some_of(tables.PARTS), ",".join(tables.PARTS), "comma-separated parts"),
    Option("--records", count, 2_000_000, "sync: the records of the topic", 2000),
    Option("--rate", count, 20_000, "load: records per second", 200),
    Option("--seconds", positive, 20, "load: the duration of a run", 1),
    Option("--rounds", count, 3, "runs of which the median is reported", 1),
]
SUITES_EXAMPLES = [
    "",
    "--headline --list",
    "--parts capacity --loads keyed",
    "--parts replicated --loads racks --rounds 1 --json",
    "--loads random --sides jangbu --baseline old/jangbu",
]
COMMANDS = {
    "suites": Command(suites, COMMON + SUITES, SUITES_EXAMPLES),
    "schemas": Command(schemas, COMMON),
    "transactions": Command(transactions, COMMON),
    "aborts": Command(aborts, COMMON),
    "queues": Command(queues, COMMON + QUEUES, ["", "--parts rate --wait-ms 500"]),
    "security": Command(security, COMMON),
    "http": Command(http_api, COMMON),
    "formats": Command(formats, COMMON + FORMATS, ["", "--records 1000000 --rounds 1 --json"]),
    "tables": Command(tables, COMMON + TABLES, ["", "--parts load --rate 50000 --json"]),
    "space": Command(space, COMMON + SPACE, ["", "--parts written"]),
    "repair": Command(repair, COMMON + REPAIR, ["", "--megabytes 500 --catch-up-mib 32 --json"]),
    "backup": Command(backup, COMMON + BACKUP, ["", "--parts read --megabytes 2000 --json"]),
    "misses": Command(misses, COMMON + MISSES, ["--check", "--parts leader --profiles /tmp --json"]),
    "page": Command(publish, [Option("raw", Path, None, "the run's JSON Lines file"), JSON], ["docs/charts/raw.jsonl"]),
}


def examples(lines: Sequence[str]) -> str:
    return "\n".join(["examples:", *(f"  bench {line}".rstrip() for line in lines)])


def add_option(parser: ArgumentParser, option: Option, smoke: bool) -> None:
    if option.type is None:
        parser.add_argument(option.flag, action="store_true", help=option.help)
        return
    default = option.smoke if smoke and option.smoke else option.default
    about = option.help + (" (default: %(default)s)" if default else "")
    parser.add_argument(option.flag, type=option.type, default=default, choices=option.choices, help=about)


def new_parser(smoke: bool, headline: bool) -> ArgumentParser:
    epilog = examples(["suites", "schemas --json", "repair --smoke", "space --help"])
    parser = ArgumentParser("bench", description=ABOUT, epilog=epilog, formatter_class=RawDescriptionHelpFormatter)
    parser.set_defaults(smoke=False, headline=False, data=None)
    commands = parser.add_subparsers(dest="command", required=True, title="commands")
    for name, command in COMMANDS.items():
        about = command.module.__doc__ or name
        own = commands.add_parser(name, help=about.splitlines()[0], formatter_class=RawDescriptionHelpFormatter)
        own.description, own.epilog = about, examples([f"{name} {each}" for each in command.examples])
        for option in command.options:
            add_option(own, option, smoke)
        if headline:
            own.set_defaults(**HEADLINE)
    return parser


def parse(arguments: Sequence[str]) -> Namespace:
    """--smoke and --headline only change defaults, so explicit options win wherever they stand."""
    presets = new_parser(False, False).parse_args(arguments)
    return new_parser(presets.smoke, presets.headline and not presets.smoke).parse_args(arguments)
