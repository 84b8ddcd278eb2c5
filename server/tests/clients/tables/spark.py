"""Spark as a third reader, and as a second program that changes the tables of Iceberg's own REST catalog."""

import itertools
import subprocess
from pathlib import Path

import pyarrow.parquet
from harness import Failed

from tables.lifecycle import FILTERED, in_both_modes, write
from tables.readers import Address, Filter, select
from tables.site import Site, Topic

SPARK_MODULES = (
    "java.lang",
    "java.lang.invoke",
    "java.net",
    "java.nio",
    "java.util",
    "sun.nio.ch",
    "sun.util.calendar",
)


def java(site: Site, installed: Path, *arguments: str) -> subprocess.Popen[str]:
    command = ["java", "-Xmx2g", "-Dstdin.encoding=UTF-8", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp"]
    command += [f"{installed}/classes:{installed}/jars/*", *arguments]
    command = ["env", "SPARK_LOCAL_IP=127.0.0.1", *command]
    with (site.home / f"{installed.name}.log").open("w") as log:
        return site.start(*command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, cwd=site.home)


def start_catalog(site: Site, installed: Path) -> str:
    url = java(site, installed / "rest-catalog", "RestCatalog", str(site.home / "lake")).stdout.readline().strip()
    assert url, f"the catalog did not start: see {site.home}/rest-catalog.log"
    return url


class Spark:
    def __init__(self, site: Site, installed: Path) -> None:
        self.results = (site.home / f"results/{number}" for number in itertools.count())
        self.catalogs = {site.catalog: "external", f"http://{site.node.http}/iceberg": "served"}
        opens = [f"--add-opens=java.base/{module}=ALL-UNNAMED" for module in SPARK_MODULES]
        # Arrow's allocator, in Iceberg's vectorised reader, needs Unsafe.
        opens += ["--sun-misc-unsafe-memory-access=allow"]
        catalogs = [f"{name}={url}" for url, name in self.catalogs.items()]
        self.process = java(site, installed / "spark-sql", *opens, "SparkSql", *catalogs)

    def sql(self, statement: str) -> pyarrow.Table:
        result = next(self.results)
        print(result, statement, sep="\t", file=self.process.stdin, flush=True)
        if (reply := self.process.stdout.readline().strip()) != "ok":
            raise Failed(f"Spark: {statement}: {reply or 'it exited'}")
        return pyarrow.parquet.read_table(result)

    def scan(self, table: Address, where: Filter | None) -> pyarrow.Table:
        return self.sql(select(f"{self.catalogs[table.catalog]}.jangbu.{table.name}", where))


def attach(site: Site, installed: Path) -> None:
    site.catalog = start_catalog(site, installed)
    site.readers.append(Spark(site, installed))


def call(topic: Topic, procedure: str, arguments: str = "") -> int:
    """Returns the first value of the result, which for maintenance counts the replaced or deleted files."""
    statement = f"CALL external.system.{procedure}(table => 'jangbu.{topic.name}'{arguments and ', '}{arguments})"
    return topic.site.readers[-1].sql(statement)[0][0].as_py()


@in_both_modes
def syncs_continue_after_sparks_maintenance(topic: Topic) -> None:
    everything = "options => map('rewrite-all', 'true')"
    expire = ("expire_snapshots", "older_than => TIMESTAMP '2999-01-01 00:00:00', retain_last => 1")
    rounds = [[("rewrite_manifests", "")], [("rewrite_data_files", everything)]]
    rounds += [[("rewrite_position_delete_files", everything)]] * (topic.mode == "latest")
    # This leaves no snapshot of jangbu's, so the position must come from the table's properties.
    rounds += [[("rewrite_data_files", everything), expire]]
    for procedures in rounds:
        for count in (200, 10, 10):
            write(topic, count)
            topic.sync("--no-maintenance")
        for procedure in procedures:
            assert call(topic, *procedure) > 0, f"{procedure} changed nothing"
        topic.check()
        write(topic)
        topic.sync()
        topic.check()
    topic.check(FILTERED)


@in_both_modes
def a_rollback_stops_the_table_until_it_is_resumed(topic: Topic) -> None:
    write(topic)
    topic.sync()
    snapshot, kept = topic.table.load().current_snapshot().snapshot_id, len(topic.batches)
    write(topic)
    topic.sync()
    call(topic, "rollback_to_snapshot", f"snapshot_id => {snapshot}")
    write(topic)
    reason = topic.sync(succeeds=False)
    assert "table resume" in reason, reason
    everything, topic.batches = topic.batches, topic.batches[:kept]
    topic.check()
    topic.resume()
    topic.batches = everything
    topic.sync()
    topic.check(FILTERED)


TESTS = [syncs_continue_after_sparks_maintenance, a_rollback_stops_the_table_until_it_is_resumed]
