"""A teller moves money between its accounts through one client, and reads what all tellers commit.

A transfer writes a debit and a credit to the ledger, both new balances to the compacted topic, and its number as a
group offset. After any error the teller takes its transactional id again and resumes from the stable offset.
"""

import contextlib
import itertools
import random
import threading
import time
import traceback
import urllib.request
from collections import Counter
from collections.abc import Mapping, Sequence

from cluster.rig import Rig, Server

from bank.checker import BALANCES, LEDGER, Attempt, Outcome, Partition, Seen, Write
from bank.client import Client, ClientError

LEDGERS = [(LEDGER, index) for index in range(3)]
TABLES = [(BALANCES, index) for index in range(3)]
PARTITIONS = [*LEDGERS, *TABLES]
ACCOUNTS = 6
TIMEOUT_MS = 10_000
# The key of plain records, which the checker does not see. Their value is a number.
MARK = "mark"
# Large enough for a payload file.
PADDING_BYTES = 20_000
PAUSE_SECONDS = 0.03

attempt_ids = itertools.count()


def look_up(node: Server, partition: Partition, account: str) -> Seen:
    """A balance by the HTTP key lookup. Raises `OSError` if there is none."""
    url = f"http://{node.http}/topics/{BALANCES}/keys/{account}?partition={partition[1]}"
    with urllib.request.urlopen(url, timeout=1) as response:
        attempt, amount = map(int, response.read().split(b"/")[0].split(b","))
        offset = int(response.headers["X-Jangbu-Offset"])
    return Seen(Write(partition, account, amount), offset, attempt, time.monotonic())


class Reader:
    """What a client's `read_committed` consumer has returned. It continues where it was if the client restarts."""

    def __init__(self, client: Client, starts: Mapping[Partition, int]) -> None:
        self.client, self.positions, self.is_assigned = client, dict(starts), False
        self.records: list[Seen] = []
        self.marks = dict.fromkeys(starts, -1)

    def poll(self) -> None:
        was_assigned, self.is_assigned = self.is_assigned, False
        if not was_assigned:
            self.client.ask("assign", *(f"{topic}:{index}:{at}" for (topic, index), at in self.positions.items()))
        for word in self.client.ask("poll"):
            topic, index, offset, key, value = word.split(":")
            partition = (topic, int(index))
            self.positions[partition] = int(offset) + 1
            if key == MARK:
                self.marks[partition] = int(value)
            else:
                attempt, amount = map(int, value.split(","))
                self.records.append(Seen(Write(partition, key, amount), int(offset), attempt, time.monotonic()))
        self.is_assigned = True


class Teller(threading.Thread):
    """Works while `working` is set. It sets `resting` once it has stopped, with every outcome decided."""

    def __init__(self, name: str, program: Sequence[str], rig: Rig, attempts: dict[int, Attempt], seed: float) -> None:
        super().__init__(name=name, daemon=True)
        self.rig, self.attempts, self.rng = rig, attempts, random.Random(seed)
        self.group, self.transactional_id = f"group-{name}", f"{name}-0"
        self.client = Client([*program, rig.bootstrap, self.group], rig.home / f"{name}.log")
        self.reader = Reader(self.client, dict.fromkeys(PARTITIONS, 0))
        self.lookups: list[Seen] = []
        self.balances: Counter[str] = Counter()
        self.slot, self.number, self.commits = 0, 0, 0
        self.last: Attempt | None = None
        self.errors: Counter[str] = Counter()
        self.last_error = self.crash = ""
        self.working, self.resting, self.abandoning, self.stopping = (threading.Event() for _ in range(4))
        self.working.set()

    def run(self) -> None:
        is_ready = False
        while not self.stopping.wait(PAUSE_SECONDS):
            try:
                if not is_ready:
                    self.recover()
                    is_ready = True
                elif self.working.is_set():
                    self.step()
                else:
                    self.resting.set()
                    self.working.wait()
            except ClientError as error:
                is_ready, self.last_error = False, str(error)
                self.errors[self.last_error[:90]] += 1
                with self.client.log.open("a") as log:
                    print(
                        f"{time.strftime('%T', time.gmtime())} attempt {self.last and self.last.id}: {error}", file=log
                    )
            except Exception:
                self.crash = traceback.format_exc()
                return

    def recover(self) -> None:
        if not self.client.runs():
            self.client.start()
            self.reader.is_assigned = False
        self.client.ask("init", self.slot, self.transactional_id, TIMEOUT_MS)
        self.fetch_number()

    def fetch_number(self) -> None:
        (number,) = map(int, self.client.ask("committed"))
        if self.last:
            self.last.next_number = number
            if self.last.outcome is Outcome.UNKNOWN and self.last.is_committed():
                self.book(self.last)
        self.number, self.last = number, None

    def book(self, attempt: Attempt) -> None:
        self.balances.update({write.account: write.amount for write in attempt.writes if write.partition in LEDGERS})
        self.number += 1
        self.commits += 1

    def plan(self) -> list[Write]:
        amount, changes, balances = self.rng.randint(1, 100), [], []
        for index, change in zip(self.rng.sample(range(ACCOUNTS), 2), (-amount, amount), strict=True):
            account = f"{self.name}-{index}"
            changes.append(Write(LEDGERS[index % len(LEDGERS)], account, change))
            balances.append(Write(TABLES[index % len(TABLES)], account, self.balances[account] + change))
        return [*changes, *balances]

    def begin(self, slot: int, number: int | None) -> Attempt:
        attempt = Attempt(next(attempt_ids), self.name, number)
        self.attempts[attempt.id] = attempt
        if number is not None:
            self.last = attempt
        self.client.ask("begin", slot)
        return attempt

    def write(self, slot: int, attempt: Attempt, writes: Sequence[Write], wait: bool = True) -> None:
        padding = self.rng.randbytes(PADDING_BYTES // 2).hex() if self.rng.random() < 0.03 else ""
        attempt.writes += writes
        words = (f"{w.partition[0]}:{w.partition[1]}:{w.account}:{attempt.id},{w.amount}/{padding}" for w in writes)
        self.client.ask("send", slot, *words)
        if wait:
            offsets = zip(writes, map(int, self.client.ask("flush", slot)), strict=True)
            attempt.offsets.update((write, offset) for write, offset in offsets if offset >= 0)

    def commit(self, slot: int, attempt: Attempt) -> None:
        attempt.commit_requested_at, attempt.outcome = time.monotonic(), Outcome.UNKNOWN
        self.client.ask("commit", slot)
        attempt.outcome = Outcome.COMMITTED
        if attempt.number is not None:
            self.book(attempt)

    def step(self) -> None:
        (action,) = self.rng.choices([self.transfer, self.abort_in_flight, self.fence], [88, 9, 3])
        (self.abandon if self.abandoning.is_set() else action)()
        if self.rng.random() < 0.2:
            self.fetch_number()
        self.reader.poll()

    def prepare(self, writes: Sequence[Write]) -> Attempt:
        attempt = self.begin(self.slot, self.number)
        split = self.rng.choice([1, len(writes)])
        for part in filter(None, (writes[:split], writes[split:])):
            self.write(self.slot, attempt, part)
        self.client.ask("offset", self.slot, self.number + 1)
        return attempt

    def transfer(self) -> None:
        attempt = self.prepare(self.plan())
        if self.rng.random() < 0.3:
            self.reader.poll()
            with contextlib.suppress(OSError):
                self.lookups.append(look_up(self.rng.choice(self.rig.nodes), *attempt.writes[-1][:2]))
        if self.rng.random() < 0.75:
            self.commit(self.slot, attempt)
        else:
            self.client.ask("abort", self.slot)

    def abort_in_flight(self) -> None:
        """The abort races with the records."""
        self.write(self.slot, self.begin(self.slot, self.number), self.plan(), wait=False)
        time.sleep(self.rng.uniform(0, 0.005))
        self.client.ask("abort", self.slot)

    def fence(self) -> None:
        """A second producer takes the id. The first writes into the second's open transaction and tries to commit."""
        writes, old = self.plan(), self.slot
        zombie = self.begin(old, None)
        self.write(old, zombie, writes[::2])
        self.slot = 1 - old
        self.client.ask("init", self.slot, self.transactional_id, TIMEOUT_MS)
        zombie.is_fenced = True
        successor = self.prepare(writes)
        with contextlib.suppress(ClientError):
            if self.rng.random() < 0.7:
                # To partitions that it has already added, so that only their epoch check can refuse the records.
                self.write(old, zombie, [write._replace(account="zombie") for write in writes[::2]])
            self.commit(old, zombie)
        self.commit(self.slot, successor)

    def abandon(self) -> None:
        """The client dies and its id is never used again, so only the timeout ends the transaction and frees the offset."""
        attempt = self.prepare(self.plan())
        self.client.kill()
        self.transactional_id = f"{self.name}-{attempt.id}"
        self.abandoning.clear()
        raise ClientError("abandoned a transaction")
