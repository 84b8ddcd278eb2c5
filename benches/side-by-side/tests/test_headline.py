"""The headline tables, from made-up results."""

import unittest

from reports import headline, summary


def result(load, metric, suite, **by_side):
    return {(suite, load): {metric: {side.replace("_", "-"): [value] for side, value in by_side.items()}}}


def row(table, title):
    line = next(line for line in table.splitlines() if line.startswith(f"| {title}"))
    return [cell.strip() for cell in line.split("|")[2:-1]]


class Headline(unittest.TestCase):
    def test_a_lower_rate_and_a_higher_cost_are_losses(self):
        for ours, rate, cpu in (([1, 2, 9], "**0.50**", "0.50"), ([7, 8, 9], "2.00", "**2.00**")):
            by_side = {"kafka": [3, 4, 5], "jangbu": ours}
            found = {("capacity-replicated", "keyed"): {"mb_per_s": by_side, "broker_cpu_us": by_side}}
            table = summary.readme(found)
            self.assertEqual(row(table, "Three replicas, keyed"), ["4 MB/s", "-", f"{ours[1]} MB/s", rate, ""])
            self.assertEqual(row(table, "Three replicas, keyed, no compression: CPU")[3], cpu)

    def test_the_readme_compares_what_was_measured_with_both_kafkas(self):
        table = summary.readme(result("keyed", "mb_per_s", "capacity", jangbu=8, kafka=4, kafka_fsync=1))
        self.assertEqual(
            table.splitlines()[2:], ["| Produce, keyed, no compression | 4 MB/s | 1 MB/s | 8 MB/s | 2.00 | 8.00 |"]
        )

    def test_the_worst_loss_is_chosen_among_rates_and_costs_of_default_clients(self):
        found = result("java", "mb_per_s", "traffic", jangbu=1, kafka=3)
        found |= result("eight-1k", "mb_per_s", "common", jangbu=1, kafka=100)
        for p99, load in ((2, "java"), (4, "tail-4")):
            found |= result("tail-4", "p99_ms", "common", jangbu=p99, kafka=1)
            self.assertEqual([each.line.load for each in summary.worst_loss(found)], [load])
        self.assertEqual(summary.worst_loss(result("java", "mb_per_s", "traffic", jangbu=3, kafka=1)), [])

    def test_the_chart_shows_capacity_as_a_multiple_of_kafkas(self):
        found = result("keyed", "mb_per_s", "capacity", jangbu=170, kafka=80, kafka_fsync=4)
        found |= result("plain-json-16k", "mb_per_s", "pairings", jangbu=9, kafka=4)
        for text in (">2.12<", ">0.05<", ">kafka-fsync<"):
            self.assertIn(text, summary.chart(found))

    def test_missing_rounds_stay_visible_and_other_workloads_are_left_out(self):
        table = headline.table(
            [headline.PRODUCE, headline.REPLAY], result("json-1k", "mb_per_s", "traffic", jangbu=5), 3
        )
        self.assertEqual(row(table, "Produce, 1 kB"), ["MB/s", "5, 1 of 3 rounds"])
        self.assertNotIn("Three consumers", table)

    def test_a_pairing_takes_each_broker_with_its_own_compression(self):
        found = result("plain-json-16k", "mb_per_s", "pairings", jangbu=9, kafka=4, kafka_fsync=1)
        found |= result("zstd-json-16k", "mb_per_s", "pairings", jangbu=8, kafka=2)
        table = summary.pairings(found, 1)
        rates = [row(table, title)[1:3] for title in ("Neither", "Both", "Defaults", "The same")]
        self.assertEqual(rates, [["4", "9"], ["2", "8"], ["4", "8"], ["1", "8"]])

    def test_a_pairing_of_two_runs_has_no_ratio(self):
        found = result("plain-json-16k", "mb_per_s", "pairings", kafka=4)
        found |= result("zstd-json-16k", "mb_per_s", "pairings", jangbu=8)
        found["pairings", "plain-json-16k"]["run"] = {"kafka": [(2, "0.6.0")]}
        found["pairings", "zstd-json-16k"]["run"] = {"jangbu": [(1, "0.5.0")]}
        self.assertEqual(row(summary.pairings(found, 1), "Defaults")[1:], ["4", "8", "", "-", "-", "", "1, 2"])

    def test_latency_is_not_compared_with_an_overloaded_side(self):
        line = headline.Line("", "tail", ())
        found = result("tail", "p99_ms", "traffic", jangbu=10, kafka=20, kafka_fsync=4000)
        found["traffic", "tail"]["p50_ms"] = {"jangbu": [1], "kafka": [4], "kafka-fsync": [100]}
        ratios = [headline.compared(found, line, headline.P50, other) for other in ("kafka", "kafka-fsync")]
        self.assertEqual(ratios, ["0.25", "Kafka overloaded"])
