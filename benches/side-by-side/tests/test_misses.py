"""The counts of `bench misses`, from a made-up profile."""

import unittest

from reports import profile
from workloads.features import misses

PROFILE = """events: Ir Dr Dw I1mr D1mr D1mw ILmr DLmr DLmw
fn=jangbu_engine::append<jangbu_replication::Done>
0 100 0 0 9 9 9 1 2 3
cfn=__memcpy_avx_unaligned_erms
calls=1 0
0 50 0 0 9 9 9 0 20
0 7
fn=__memcpy_avx_unaligned_erms
12 50 0 0 9 9 9 0 20
fn=alloc::raw_vec::finish_grow
cfn=realloc'alloc::raw_vec::finish_grow'bytes::BytesMut::reserve'jangbu_produce::append'jangbu_kafka::produce
calls=5 0
0 10
fn=realloc'alloc::raw_vec::finish_grow
0 10 0 0 0 0 0 0 0 4
cfn=malloc'realloc
calls=5 0
0 10
"""


class Misses(unittest.TestCase):
    def test_a_miss_counts_once_for_the_function_that_incurs_it(self):
        found = {part: counts["misses"] for part, counts in profile.by_part(PROFILE).items() if counts["misses"]}
        self.assertEqual(found, {"All": 30, "Engine": 6, "Copies": 20, "Allocator": 4})

    def test_an_allocation_counts_once_for_the_part_that_asked_for_it(self):
        found = profile.by_part(PROFILE)
        self.assertEqual((found["All"]["allocations"], found["Produce"]["allocations"]), (5, 5))

    def test_a_profile_without_a_simulated_cache_is_an_error(self):
        with self.assertRaisesRegex(ValueError, "no simulated cache"):
            profile.by_part("events: Ir\n")

    def test_a_total_may_grow_by_a_tenth_beyond_its_report(self):
        (page,) = misses.report({"roles": {"leader": profile.by_part(PROFILE)}})
        grown = {"leader": {"All": {"misses": 32, "allocations": 6}}}
        self.assertEqual(list(misses.regressions(grown, page)), ["Leader, allocations: 6.0, up from 5.0"])

    def test_every_total_is_published_where_the_check_reads_it(self):
        grown = {role: {"All": dict.fromkeys(profile.COUNTS, 1e9)} for role in misses.ROLES}
        found = list(misses.regressions(grown, misses.PUBLISHED.read_text()))
        self.assertEqual(len(found), len(misses.ROLES) * len(profile.COUNTS))
