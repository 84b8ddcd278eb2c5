"""The three tellers on a cluster, and the audit of what they did."""

import contextlib
import itertools
import os
import random
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from cluster import direct, replicas
from cluster.rig import Rig, Server
from confluent_kafka import Producer
from harness import PATIENCE_SECONDS, Failed, wait_while

from bank import checker
from bank.checker import BALANCES, LEDGER, Attempt, Partition, View
from bank.client import ClientError, programs
from bank.teller import MARK, PARTITIONS, Reader, Teller, look_up

INTERNAL_TOPICS = ["__consumer_offsets", "__transaction_state"]
CLEAN_SOON = {"segment.ms": "2000", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "2000"}
# Several times the transaction timeout plus the interval at which the coordinator checks it.
STABLE_SECONDS = 60


def require_none(violations: Iterable[str]) -> None:
    """Fails with the number of violations of each kind, and the first of each."""
    kinds: dict[str, list[str]] = {}
    for text in violations:
        kinds.setdefault(text.split(":")[0], []).append(text)
    if kinds:
        raise Failed(" | ".join(f"{found[0]} (1 of {len(found)})" for found in kinds.values()))


class Bank:
    """Has the methods that `mixed_faults.Round` calls on its load."""

    def __init__(self, rig: Rig, rng: random.Random) -> None:
        self.rig, self.marks = rig, itertools.count()
        self.attempts: dict[int, Attempt] = {}
        self.starts = dict.fromkeys(PARTITIONS, 0)
        rig.create_topic(LEDGER, rig.nodes)
        rig.create_topic(BALANCES, rig.nodes[::-1], {"cleanup.policy": "compact", **CLEAN_SOON})
        rig.create_topic("transfers", rig.nodes[:1], {"retention.ms": "-1"})
        self.tellers = [Teller(name, each, rig, self.attempts, rng.random()) for name, each in programs().items()]
        for teller in self.tellers:
            teller.start()
        self.progress()
        self.configure(direct.BROKER, "", {"log.cleaner.backoff.ms": "500"})
        for topic in INTERNAL_TOPICS:
            self.configure(direct.TOPIC, topic, CLEAN_SOON)

    def configure(self, kind: int, name: str, configs: dict[str, str]) -> None:
        wait_while(
            lambda: direct.set_configs(self.rig.nodes[0].kafka, kind, name, configs), f"{name!r} takes {configs}"
        )

    def rush(self, seconds: float) -> None:
        """The tellers always work at the same rate."""

    def risk(self, since: float) -> None:
        """No transaction may be lost, whatever loses power."""

    def waiting(self, tellers: Iterable[Teller]) -> str | None:
        if crashed := [teller for teller in self.tellers if teller.crash]:
            raise Failed(f"the teller of {crashed[0].name} crashed: {crashed[0].crash}")
        return "; ".join(f"{teller.name} (last error: {teller.last_error})" for teller in tellers) or None

    def progress(self, consumers: bool = False, commits: int = 2) -> None:
        """Waits until every teller has committed again. Readers are checked by the audit."""
        wanted = {teller: teller.commits + commits for teller in self.tellers}
        try:
            wait_while(lambda: self.waiting(t for t in wanted if t.commits < wanted[t]), "every teller commits")
        except Failed:
            # An anomaly may be the reason, and says more.
            require_none([*self.check_so_far(), *self.check_hanging()])
            raise

    def check_hanging(self) -> Iterator[str]:
        """A transaction without its marker in the offsets topic keeps its teller from starting."""
        listed = self.rig.command("txn", "list", "--hanging", "--topic", "__consumer_offsets", "--json")
        if listed.returncode == 0:
            yield from (f"{checker.STUCK}: {line}" for line in listed.stdout.splitlines())

    def check_so_far(self) -> Iterator[str]:
        """The checks that need no complete view."""
        reads = {f"{teller.name}, live": list(teller.reader.records) for teller in self.tellers}
        reads["a key lookup"] = [seen for teller in self.tellers for seen in list(teller.lookups)]
        attempts = dict(self.attempts)
        yield from checker.check_attempts(attempts.values())
        for reader, records in reads.items():
            yield from checker.check_records(attempts, reader, records)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """No teller has a transaction open, and their clients are free for the caller."""
        for teller in self.tellers:
            teller.resting.clear()
            teller.working.clear()
        wait_while(lambda: self.waiting(t for t in self.tellers if not t.resting.is_set()), "the tellers pause")
        yield
        for teller in self.tellers:
            teller.reader.is_assigned = False
            teller.working.set()

    def write_plain(self, partitions: Sequence[Partition], values: Sequence[bytes]) -> None:
        config = {"bootstrap.servers": self.rig.bootstrap, "enable.idempotence": True, "log_level": 0}
        producer, results = Producer(config), []
        for (topic, index), value in itertools.product(partitions, values):
            producer.produce(topic, value, MARK, index, on_delivery=lambda error, _: results.append(error))
        if producer.flush(PATIENCE_SECONDS) or any(results):
            raise Failed(f"plain records were not acknowledged: {[str(error) for error in results if error]}")

    def write_ballast(self, partitions: Sequence[Partition], megabytes: int) -> None:
        self.write_plain(partitions, [b"-1/" + os.urandom(500_000) for _ in range(2 * megabytes)] + [b"-1"])

    def require_stable(self, node: Server) -> None:
        """`node` leads all partitions."""
        end = time.monotonic() + STABLE_SECONDS

        def unstable() -> str | None:
            ends = {partition: direct.ends(node.kafka, partition) for partition in PARTITIONS}
            stuck = list(checker.check_stable(str(node), ends))
            if stuck and time.monotonic() > end:
                require_none([*stuck, *self.check_so_far()])
            return stuck[0] if stuck else None

        wait_while(unstable, f"{node} reports its offsets")

    def read_to(self, mark: int, reader: Reader, name: str) -> View:
        reader.is_assigned, errors, end = False, [], time.monotonic() + PATIENCE_SECONDS
        while min(reader.marks.values()) < mark:
            if time.monotonic() > end:
                raise Failed(f"{name} does not reach the end of the log from {reader.positions}: {errors[-1:]}")
            try:
                reader.poll()
            except ClientError as error:
                errors.append(str(error))
                time.sleep(0.2)
        return View(name, reader.records, dict(self.starts))

    def check_lookups(self, node: Server) -> Iterator[str]:
        committed = [attempt for attempt in self.attempts.values() if attempt.is_committed()]
        for account, (attempt, write) in checker.last_balances(committed).items():
            found: list[checker.Seen] = []
            wait_while(
                lambda f=found, w=write: f.append(look_up(node, *w[:2])), f"{node} finds {account}", STABLE_SECONDS
            )
            yield from checker.check_records(self.attempts, f"a key lookup on {node}", found)
            if found[0].attempt < attempt:
                yield f"{checker.LOST_COMMIT}: a key lookup on {node} returned {found[0]}, not attempt {attempt}"

    def audit(self) -> str:
        """Makes each node the leader in turn and reads everything with each client. The tellers must be paused."""
        self.rig.settle()
        mark, views, violations = next(self.marks), [], []
        self.write_plain(PARTITIONS, [b"%d" % mark])
        for node in self.rig.nodes:
            replicas.move_leaders(self.rig, dict.fromkeys(PARTITIONS, node))
            self.require_stable(node)
            violations += self.check_lookups(node)
            for teller in self.tellers:
                views.append(self.read_to(mark, Reader(teller.client, self.starts), f"{teller.name} from {node}"))
        views += [self.read_to(mark, teller.reader, f"{teller.name}, live") for teller in self.tellers]
        for teller in self.tellers:
            violations += checker.check_records(self.attempts, "a key lookup", teller.lookups)
        require_none([*checker.check(self.attempts, views), *violations])
        replicas.move_leaders(self.rig, dict(zip(PARTITIONS, itertools.cycle(self.rig.nodes))))
        return self.summary()

    def summary(self) -> str:
        attempts = self.attempts.values()
        outcomes = Counter("fenced" if each.is_fenced else each.outcome.name.lower() for each in attempts)
        commits = {teller.name: teller.commits for teller in self.tellers}
        return f"{dict(outcomes)}, transfers {commits}, {sum(len(t.lookups) for t in self.tellers)} key lookups"

    def stop(self) -> None:
        for teller in self.tellers:
            teller.stopping.set()
            teller.working.set()
            teller.client.kill()
