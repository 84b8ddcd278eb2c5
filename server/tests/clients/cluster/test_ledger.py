"""The checks of ledger.py accept correct logs and detect each kind of violation."""

import unittest

from cluster.ledger import KEYS, NO_OFFSET, Ledger, Observed, Record, check_consumer, check_log, check_replicas, latest


def log_of(*numbers: int) -> list[Record]:
    return [Record(offset, number) for offset, number in enumerate(numbers)]


def ledger_of(log: list[Record], compacted: bool = False) -> Ledger:
    """Each record was acknowledged and consumed at the time of its number."""
    observed = [Observed(record, record.number) for record in log]
    return Ledger(compacted, sent=1000, acknowledged=observed, consumed=list(observed))


def kinds(ledger: Ledger, log: list[Record]) -> set[str]:
    return {problem.split(":")[0] for problem in check_log(ledger, log)}


class StrictTopic(unittest.TestCase):
    def test_a_correct_log_passes_with_or_without_unacknowledged_records(self) -> None:
        self.assertEqual(kinds(ledger_of(log_of(0, 1, 2)), log_of(0, 1, 2)), set())
        self.assertEqual(kinds(ledger_of(log_of(0, 1, 2)), log_of(0, 1, 2, 3)), set())

    def test_a_loss_is_detected(self) -> None:
        for log in (log_of(), log_of(0, 1), log_of(0, 2), log_of(0, 1, 3)):
            self.assertEqual(kinds(ledger_of(log_of(0, 1, 2)), log), {"lost"})

    def test_a_record_acknowledged_without_an_offset_must_be_somewhere(self) -> None:
        ledger = ledger_of([Record(NO_OFFSET, 1)])
        self.assertEqual(kinds(ledger, log_of(0, 1)), set())
        self.assertEqual(kinds(ledger, log_of(0)), {"lost"})

    def test_a_duplicate_is_detected(self) -> None:
        self.assertEqual(kinds(ledger_of(log_of(0, 1, 2)), log_of(0, 1, 2, 2)), {"duplicated"})

    def test_a_reordering_is_detected_although_the_offsets_are_as_acknowledged(self) -> None:
        self.assertEqual(kinds(ledger_of(log_of(0, 2, 1)), log_of(0, 2, 1)), {"reordered"})

    def test_an_invented_record_and_a_gap_are_detected(self) -> None:
        self.assertEqual(kinds(ledger_of(log_of(0)), log_of(0, 1000)), {"invented"})
        self.assertEqual(kinds(ledger_of(log_of(0)), [Record(0, 0), Record(2, 1)]), {"offsets are not consecutive"})

    def test_replicas_must_agree_on_unacknowledged_records_too(self) -> None:
        ledger = ledger_of(log_of(0))
        self.assertEqual(list(check_replicas(ledger, {"a": log_of(0, 1), "b": log_of(0, 1)})), [])
        for other in (log_of(0), log_of(0, 2)):
            (problem,) = check_replicas(ledger, {"a": log_of(0, 1), "b": other})
            self.assertIn("diverged", problem)

    def test_a_consumer_must_see_exactly_the_log(self) -> None:
        ledger = ledger_of(log_of(0, 1))
        self.assertEqual(list(check_consumer(ledger, log_of(0, 1))), [])
        self.assertIn("skipped", next(check_consumer(ledger, log_of(0, 1, 2))))
        self.assertIn("lost", next(check_consumer(ledger, log_of(0))))


class RelaxedTopic(unittest.TestCase):
    def setUp(self) -> None:
        # Records 1 and 2 are at risk. Record 3 was acknowledged after the power cut, at the offset of record 2.
        self.ledger = ledger_of([*log_of(0, 1, 2), Record(2, 3)])
        self.ledger.at_risk.append((0.5, 2.5))

    def test_the_last_records_before_a_power_cut_may_be_lost(self) -> None:
        self.assertEqual(kinds(self.ledger, log_of(0, 1, 3)), set())

    def test_records_after_the_power_cut_must_stay(self) -> None:
        self.assertEqual(kinds(self.ledger, log_of(0, 1, 2)), {"lost"})

    def test_older_records_must_stay(self) -> None:
        self.assertEqual(kinds(self.ledger, log_of(9, 1, 3)), {"lost"})

    def test_only_a_suffix_may_be_lost(self) -> None:
        self.ledger.acknowledged.pop()
        self.assertEqual(kinds(self.ledger, log_of(0, 9, 2)), {"lost"})


class CompactedTopic(unittest.TestCase):
    def setUp(self) -> None:
        self.log = log_of(*range(3 * KEYS))
        self.ledger = ledger_of(self.log, compacted=True)

    def test_replicas_may_differ_in_how_far_they_are_compacted(self) -> None:
        self.assertLess(len(latest(self.log)), len(self.log))
        self.assertEqual(list(check_replicas(self.ledger, {"a": self.log, "b": latest(self.log)})), [])

    def test_the_latest_record_of_each_key_must_stay(self) -> None:
        for record in latest(self.log):
            self.assertEqual(kinds(self.ledger, [each for each in self.log if each != record]), {"lost"})
