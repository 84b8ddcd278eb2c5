"""The headline tables, from made-up results."""

import unittest

from reports import headline


def result(load, metric, suite, **by_side):
    return {(suite, load): {metric: {side.replace("_", "-"): [value] for side, value in by_side.items()}}}


def row(table, title):
    line = next(line for line in table.splitlines() if line.startswith(f"| {title}"))
    return [cell.strip() for cell in line.split("|")[2:-1]]


class Headline(unittest.TestCase):
    def test_a_lower_rate_and_a_higher_cost_are_losses(self):
        for ours, rate, cpu in (([1, 2, 9], "**0.50**", "0.50"), ([7, 8, 9], "2.00", "**2.00**")):
            by_side = {"kafka": [3, 4, 5], "jangbu": ours}
            found = {("traffic", "json-1k"): {"mb_per_s": by_side, "total_cpu_us": by_side}}
            cells = row(headline.readme(found, 3), "Produce, 1 kB")
            self.assertEqual((cells[0], cells[2], cells[5]), ("4 (3-5)", rate, cpu))

    def test_missing_rounds_and_workloads_stay_visible(self):
        table = headline.table(headline.PRODUCE, result("json-1k", "mb_per_s", "traffic", jangbu=5), 3)
        self.assertEqual(row(table, "Produce, 1 kB"), ["MB/s", "5, 1 of 3 rounds"])
        self.assertEqual(row(table, "Produce, 16 kB"), ["MB/s", "-"])

    def test_three_nodes_are_compared_with_one_node_of_the_same_broker(self):
        found = result("tail", "broker_cpu_us", "traffic", jangbu=10)
        found |= result("tail", "broker_cpu_us", "replicated", jangbu=25, kafka=90)
        line = headline.Line("", "tail", (), "replicated")
        self.assertEqual(headline.values(found, line, headline.CPU_FACTOR), {"jangbu": [2.5]})
