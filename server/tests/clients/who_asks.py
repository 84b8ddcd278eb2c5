#!/usr/bin/env python3
"""Finds out which client asks for which API in which versions, and writes the table in api-usage.md.

Usage: who_asks.py JANGBU [--write] [SUITE...]

Each suite of run.sh runs against a node of its own, through a relay that reads the first four bytes behind each request's length: its
API and version. The client crate's suite is `tools/tests/tools/client.rs`. Without --write the column is only printed. Suites that fail are
told; what they asked for before counts all the same. About 10 minutes; when only some suites run, what the page has of the others stays.
"""

import asyncio
import collections
import json
import os
import pathlib
import re
import struct
import subprocess
import sys
import tempfile

from harness import PATIENCE_SECONDS, Node
from ports import free_port

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]
PAGE = HERE / "api-usage.md"
SUPPORTED = ROOT / "docs/reference/generated/api-versions.md"
TABLE = re.compile(r"(?<=<!-- apis:start -->\n).*?(?=<!-- apis:end -->)", re.S)
SUITES = ["kcat", "librdkafka", "kafka-python", "kafka-python-old", "java", "tools", "franz-go", "sarama", "kafka-go", "kafkajs", "aiokafka",
          "streams", "connect", "jangbu-client"]
# What the page calls them.
NAMES = {"java": "Java", "tools": "Kafka's tools", "kafkajs": "KafkaJS", "streams": "Streams", "connect": "Connect", "kafka-python-old": "kafka-python",
         "kcat": "librdkafka", "jangbu-client": "jangbu-client"}
# What no suite behind the relay asks for: the first three are cluster-tools.sh's, the last is tools/tests/tools/node.rs's.
ELSEWHERE = {
    **dict.fromkeys((43, 45, 50), "Kafka's tools (three-node suite)"),
    10000: "`jangbu get`",
    10001: "`jangbu cluster health`",
    10002: "`jangbu cluster discard-lost`",
    10003: "`jangbu backup`",
    10004: "`jangbu cluster conflicts`",
    10005: "`jangbu link`",
    10006: "`jangbu group redrive`",
    10007: "`jangbu group describe`, `cluster connections`, `topic hot`",
    88: "Streams (three-node suite)",
    89: "`kafka-streams-groups`",
}
CRATE = ["cargo", "test", "--release", "--locked", "-q", "-p", "jangbu-tools", "--test=tools", "--test=system", "--", "client::"]


class Relay:
    """Hands bytes on between clients and the node, and notes what is asked."""

    def __init__(self, node):
        self.node = node
        self.asked = collections.defaultdict(set)

    async def serve(self, client, answer):
        try:
            from_node, to_node = await asyncio.open_connection(*self.node)
        except OSError:
            answer.close()
            return
        # Whichever side ends first, ends both.
        done = [asyncio.create_task(self.requests(client, to_node)), asyncio.create_task(self.bytes(from_node, answer))]
        await asyncio.wait(done, return_when=asyncio.FIRST_COMPLETED)
        for task in done:
            task.cancel()
        for writer in (to_node, answer):
            writer.close()

    async def requests(self, client, to_node):
        try:
            while True:
                head = await client.readexactly(8)
                length, api, version = struct.unpack(">ihh", head)
                self.asked[api].add(version)
                to_node.write(head + await client.readexactly(max(length - 4, 0)))
                await to_node.drain()
        except (asyncio.IncompleteReadError, ConnectionError, OSError):
            pass

    async def bytes(self, reader, writer):
        try:
            while some := await reader.read(1 << 16):
                writer.write(some)
                await writer.drain()
        except (ConnectionError, OSError):
            pass


async def watch(jangbu, suite):
    """Runs a suite; returns the versions that it asked for, by API, and whether it went well."""
    port, relayed = free_port(), free_port()
    relay = Relay(("127.0.0.1", port))
    server = await asyncio.start_server(relay.serve, "127.0.0.1", relayed, limit=1 << 26)
    address = f"127.0.0.1:{relayed}"
    with tempfile.TemporaryDirectory() as data:
        node = Node(jangbu, pathlib.Path(data), kafka=f"127.0.0.1:{port}", flags=["--json", "--advertise", address, "--log-filter", "error"])
        node.start()
        try:
            await asyncio.to_thread(node.wait_started)
            command = CRATE if suite == "jangbu-client" else [HERE / "run.sh", address, suite]
            environment = {**os.environ, "TARGET": "jangbu", "BOOTSTRAP": address}
            done = await asyncio.create_subprocess_exec(
                *command, cwd=ROOT, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            code = await done.wait()
        finally:
            await asyncio.to_thread(node.stop, PATIENCE_SECONDS)
            server.close()
    return relay.asked, code == 0


def spans(versions):
    """0, 1, 2, 5 as `0-2, 5`."""
    parts, run = [], []
    for version in [*sorted(versions), None]:
        if run and version != run[-1] + 1 if version is not None else run:
            parts.append(str(run[0]) if len(run) == 1 else f"{run[0]}-{run[-1]}")
            run = []
        if version is not None:
            run.append(version)
    return ", ".join(parts)


def rows(table, asked):
    """The table's rows with who asked, as `kcat 3-7; Java 9`, in their last column. Whoever is not in `asked` keeps what is there."""
    lines, order = [], list(dict.fromkeys(NAMES.get(suite, suite) for suite in SUITES))
    recorded = {line.split("|")[1]: line.split("|")[-2] for line in table.splitlines()}
    for line in re.findall(r"^[|].*", SUPPORTED.read_text(), re.M):
        cells = line.strip("|").split("|")
        told = recorded.get(cells[0], "")
        if cells[0].strip() == "Key":
            last = " Test clients and the versions they use "
        elif cells[0].strip().startswith("--"):
            last = "---"
        else:
            api, least, most = int(cells[0]), *map(int, cells[2].split("-"))
            known = {name: {version for version in by_api[api] if least <= version <= most} for name, by_api in asked.items() if api in by_api}
            told = {name: each for each in told.strip().split("; ") for name in order if each.startswith(f"{name} ") and name not in asked}
            told |= {name: f"{name} {spans(versions)}" for name, versions in known.items() if versions}
            who = [told[name] for name in order if name in told]
            last = " " + ("; ".join(who) or ELSEWHERE.get(api, "")) + " "
        lines.append("|" + "|".join([*cells, last]) + "|\n")
    return "".join(lines)


def main():
    arguments = [argument for argument in sys.argv[1:] if argument != "--write"]
    if not arguments:
        sys.exit(__doc__)
    jangbu, suites = os.path.abspath(arguments[0]), arguments[1:] or SUITES
    asked, wrong = {}, []
    for suite in suites:
        found, is_well = asyncio.run(watch(jangbu, suite))
        print(json.dumps({suite: {api: sorted(versions) for api, versions in sorted(found.items())}, "ok": is_well}), flush=True)
        name = asked.setdefault(NAMES.get(suite, suite), collections.defaultdict(set))
        for api, versions in found.items():
            name[api] |= versions
        wrong += [] if is_well else [suite]
    page = PAGE.read_text()
    new = rows(TABLE.search(page).group(), asked)
    print(new)
    if "--write" in sys.argv:
        PAGE.write_text(TABLE.sub(lambda _: new, page))
    if wrong:
        sys.exit(f"failed: {', '.join(wrong)}")


if __name__ == "__main__":
    main()
