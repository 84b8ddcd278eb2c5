"""Steady-state detection, with scripted rates and a simulated clock."""

import itertools
import unittest

from method import warmup


def run(limit_s, **rates):
    """Warms up workloads that return the given rates in turn. Each pass takes one second."""
    elapsed = []

    def workload(values):
        remaining = iter(values)
        return lambda: elapsed.append(1) or (next(remaining),)

    return warmup.until_steady({name: workload(v) for name, v in rates.items()}, limit_s, lambda: len(elapsed))


class SteadyState(unittest.TestCase):
    def test_the_first_pass_is_never_compared(self):
        self.assertFalse(warmup.is_steady([(100,), (100,)]))
        self.assertTrue(warmup.is_steady([(1,), (100,), (100,)]))

    def test_the_tolerance_applies_in_both_directions(self):
        for rate, steady in ((110, True), (111, False), (90, True), (89, False)):
            self.assertEqual(warmup.is_steady([(1,), (100,), (rate,)]), steady, rate)

    def test_produce_and_consume_must_both_be_steady(self):
        self.assertFalse(warmup.is_steady([(1, 1), (100, 500), (100, 700)]))

    def test_a_stalled_broker_is_not_steady(self):
        self.assertFalse(warmup.is_steady([(0,)] * 3))

    def test_each_workload_runs_until_it_is_steady(self):
        self.assertEqual(run(60, fast=[5, 5, 5], slow=[1, 2, 4, 8, 8]), (8, 8, []))

    def test_the_time_limit_ends_it_and_names_what_is_unsteady(self):
        self.assertEqual(run(10, flat=[5, 5, 5], noisy=itertools.cycle([1, 2])), (10, 10, ["noisy"]))

    def test_every_workload_runs_once_even_without_time(self):
        self.assertEqual(run(0, a=[1], b=[1]), (2, 2, ["a", "b"]))
