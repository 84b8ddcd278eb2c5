"""The checker accepts correct histories and names each anomaly in made-up ones."""

import unittest

from bank import checker
from bank.checker import BALANCES, LEDGER, Attempt, Outcome, Seen, View, Write

DEBITS, CREDITS, TABLE = (LEDGER, 0), (LEDGER, 1), (BALANCES, 0)
COMMIT_TIME, READ_TIME = 1.0, 2.0


def transfer(id: int, number: int | None, outcome: Outcome = Outcome.COMMITTED, **more) -> Attempt:
    """Moves 5 from account a to b. Attempt N has offset N in the ledger."""
    total = 5 * ((number or 0) + 1)
    writes = [Write(DEBITS, "a", -5), Write(CREDITS, "b", 5), Write(TABLE, "a", -total), Write(TABLE, "b", total)]
    offsets = dict(zip(writes, [id, id, 2 * id, 2 * id + 1], strict=True))
    requested = None if outcome is Outcome.ABORTED else COMMIT_TIME
    return Attempt(id, "java", number, writes, offsets, outcome, requested, **more)


def records(*attempts: Attempt, at: float = READ_TIME) -> list[Seen]:
    return [Seen(write, each.offsets[write], each.id, at) for each in attempts for write in each.writes]


def anomalies(attempts: list[Attempt], *logs: list[Seen], starts: dict | None = None) -> set[str]:
    views = [View(f"reader {index}", log, starts or {}) for index, log in enumerate(logs)]
    return {text.split(":")[0] for text in checker.check({each.id: each for each in attempts}, views)}


class CorrectHistories(unittest.TestCase):
    def test_committed_records_are_read_and_aborted_ones_are_not(self):
        first, aborted, retried = transfer(0, 0), transfer(1, 1, Outcome.ABORTED, next_number=1), transfer(2, 1)
        self.assertEqual(anomalies([first, aborted, retried], records(first, retried)), set())

    def test_the_offset_decides_an_unknown_outcome(self):
        lost, kept = transfer(0, 0, Outcome.UNKNOWN, next_number=0), transfer(1, 0, Outcome.UNKNOWN, next_number=1)
        self.assertEqual(anomalies([lost, kept], records(kept)), set())

    def test_an_undecided_attempt_may_be_wholly_present_or_absent(self):
        attempt = transfer(0, None, Outcome.UNKNOWN)
        self.assertEqual(anomalies([attempt], records(attempt)), set())
        self.assertEqual(anomalies([attempt], []), set())

    def test_superseded_balances_and_deleted_records_may_be_missing(self):
        first, second = transfer(0, 0), transfer(1, 1)
        self.assertEqual(anomalies([first, second], records(second), starts={DEBITS: 1, CREDITS: 1}), set())


class Anomalies(unittest.TestCase):
    def test_a_record_of_an_aborted_transaction(self):
        attempt = transfer(0, 0, Outcome.ABORTED)
        self.assertEqual(anomalies([attempt], records(attempt)), {checker.ABORTED_READ})

    def test_a_record_read_before_its_commit(self):
        attempt = transfer(0, 0)
        self.assertEqual(anomalies([attempt], records(attempt, at=0.5)), {checker.ABORTED_READ})

    def test_an_offset_of_an_aborted_transaction(self):
        self.assertEqual(anomalies([transfer(0, 0, Outcome.ABORTED, next_number=1)], []), {checker.ABORTED_READ})

    def test_a_commit_without_its_records(self):
        self.assertEqual(anomalies([transfer(0, 0)], []), {checker.LOST_COMMIT})

    def test_a_commit_without_its_offset(self):
        attempt = transfer(0, 0, next_number=0)
        self.assertEqual(anomalies([attempt], records(attempt)), {checker.LOST_COMMIT})

    def test_an_offset_that_falls_behind_an_earlier_commit(self):
        self.assertEqual(anomalies([transfer(0, 7, Outcome.UNKNOWN, next_number=6)], []), {checker.LOST_COMMIT})

    def test_a_record_at_the_log_start_is_due(self):
        attempt = transfer(3, 0)
        self.assertEqual(anomalies([attempt], records(attempt)[1:], starts={DEBITS: 3}), {checker.TORN})

    def test_a_balance_displaced_by_an_aborted_write(self):
        first, aborted = transfer(0, 0), transfer(1, 1, Outcome.ABORTED)
        self.assertEqual(anomalies([first, aborted], records(first)[:2]), {checker.TORN})

    def test_records_that_committed_without_their_offset(self):
        attempt = transfer(0, 0, Outcome.UNKNOWN, next_number=0)
        self.assertEqual(anomalies([attempt], records(attempt)), {checker.TORN})

    def test_an_offset_that_committed_without_its_records(self):
        self.assertEqual(anomalies([transfer(0, 0, Outcome.UNKNOWN, next_number=1)], []), {checker.LOST_COMMIT})

    def test_readers_that_disagree_on_an_undecided_attempt(self):
        attempt = transfer(0, None, Outcome.UNKNOWN)
        self.assertEqual(anomalies([attempt], records(attempt), []), {checker.LOST_COMMIT})

    def test_balances_that_do_not_sum_to_zero(self):
        view = View("reader", records(transfer(0, 0))[:3], {})
        self.assertEqual(list(checker.check_total(view)), [f"{checker.TORN}: the balances that reader read sum to -5"])

    def test_a_record_stored_twice(self):
        attempt = transfer(0, 0)
        log = records(attempt)
        attempt.offsets.clear()
        self.assertEqual(anomalies([attempt], [*log, log[0]._replace(offset=9)]), {checker.DUPLICATE})

    def test_a_record_at_another_offset_than_acknowledged(self):
        attempt = transfer(0, 0)
        first, *rest = records(attempt)
        self.assertEqual(anomalies([attempt], [first._replace(offset=9), *rest]), {checker.DUPLICATE})

    def test_offsets_that_go_back(self):
        first, second = transfer(0, 0), transfer(1, 1)
        self.assertEqual(anomalies([first, second], records(second, first)), {checker.DUPLICATE})

    def test_a_transfer_committed_twice(self):
        first, second = transfer(0, 0), transfer(1, 0)
        self.assertEqual(anomalies([first, second], records(first, second)), {checker.DUPLICATE})

    def test_a_fenced_producer_that_commits(self):
        self.assertEqual(anomalies([transfer(0, None, is_fenced=True)], []), {checker.UNFENCED})

    def test_a_record_of_a_fenced_producer(self):
        attempt = transfer(0, None, Outcome.UNKNOWN, is_fenced=True)
        self.assertEqual(anomalies([attempt], records(attempt)), {checker.ABORTED_READ})

    def test_a_record_that_nobody_wrote(self):
        self.assertEqual(anomalies([], records(transfer(0, 0))), {checker.WRONG_RECORD})

    def test_a_last_stable_offset_behind_the_high_watermark(self):
        (found,) = checker.check_stable("node 1", {DEBITS: (4, 4), CREDITS: (2, 9)})
        self.assertTrue(found.startswith(f"{checker.STUCK}: node 1 has {CREDITS}"))
