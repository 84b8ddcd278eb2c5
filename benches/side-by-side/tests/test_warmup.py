"""Steady-state detection, with scripted rates and a simulated clock."""

import itertools
import unittest

from method import warmup


def run(limit_s, **rates):
    """Warms up workloads that return the given rates in turn. Each pass takes one second."""
    elapsed = []

    def workload(values):
        remaining = iter(values)
        return lambda: elapsed.append(1) or warmup.Pass([next(remaining)])

    return warmup.until_steady({name: workload(v) for name, v in rates.items()}, limit_s, lambda: len(elapsed))


def is_steady(*rates, compiling=0):
    return warmup.is_steady([warmup.Pass(each, compiling) for each in rates])


class SteadyState(unittest.TestCase):
    def test_the_first_pass_is_never_the_only_comparison(self):
        self.assertFalse(is_steady([100], [100]))
        self.assertTrue(is_steady([1], [100], [100]))

    def test_only_a_gain_on_the_best_earlier_pass_is_warm_up(self):
        for rate, steady in ((110, True), (111, False), (70, True)):
            self.assertEqual(is_steady([100], [60], [rate]), steady, rate)

    def test_every_rate_must_be_steady(self):
        self.assertFalse(is_steady([1, 1], [100, 500], [100, 700]))

    def test_a_broker_that_stalls_or_still_compiles_is_not_steady(self):
        self.assertFalse(is_steady([0], [0], [0]))
        self.assertFalse(is_steady([100], [100], [100], compiling=0.2))

    def test_each_workload_runs_until_it_is_steady(self):
        self.assertEqual(run(60, fast=[5, 5, 5], slow=[1, 2, 4, 8, 8]), (8, 8, []))

    def test_the_time_limit_ends_it_and_names_what_is_unsteady(self):
        self.assertEqual(run(10, flat=[5, 5, 5], rising=itertools.count(1)), (10, 10, ["rising"]))

    def test_every_workload_runs_once_even_without_time(self):
        self.assertEqual(run(0, a=[1], b=[1]), (2, 2, ["a", "b"]))
