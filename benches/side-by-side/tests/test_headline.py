"""The headline tables and the line charts, from made-up results."""

import unittest
import xml.dom.minidom

from generators.payloads import flights
from host import disk
from reports import curves, headline


def result(load, metric, suite="run", **by_side):
    return {(suite, load): {metric: {side.replace("_", "-"): [value] for side, value in by_side.items()}}}


def row(table, title):
    line = next(line for line in table.splitlines() if line.startswith(f"| {title}"))
    return [cell.strip() for cell in line.split("|")[2:-1]]


class Headline(unittest.TestCase):
    def test_a_lower_rate_and_a_higher_cost_are_losses(self):
        for ours, rate, cpu in (([1, 2, 9], "**0.50**", "0.50"), ([7, 8, 9], "2.00", "**2.00**")):
            by_side = {"kafka": [3, 4, 5], "jangbu": ours}
            found = {("traffic", "json-1k"): {"mb_per_s": by_side, "broker_cpu_us": by_side}}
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


class Curves(unittest.TestCase):
    def test_a_curve_needs_two_points_and_takes_only_comparable_workloads(self):
        found = result("produce 1 KiB, 1 part.", "mb_per_s", kafka=5, jangbu=3)
        found |= result("produce 1 KiB, 1 part., idempotent", "mb_per_s", jangbu=1)
        found |= result("produce 100 B, 1 part.", "mb_per_s", jangbu=2)
        sides = ["kafka", "jangbu"]
        self.assertEqual(curves.series(found, curves.DIMENSIONS[1], "mb_per_s", sides), {"jangbu": {1024: 3, 100: 2}})
        charts = curves.draw_all(found, sides)
        self.assertEqual(list(charts), ["throughput-by-record-size.svg"])
        drawn = xml.dom.minidom.parseString(charts["throughput-by-record-size.svg"])
        self.assertEqual(len(drawn.getElementsByTagName("circle")), 2)


class StoredSize(unittest.TestCase):
    def test_deleted_files_do_not_offset_growth(self):
        self.assertEqual(disk.growth({"old": 900, "open": 10}, {"open": 30, "new": 5}), 25)

    def test_flights_have_numbers_strings_and_nulls(self):
        self.assertEqual(flights.to_json({"a": "-3", "b": "N14228", "c": "NA"}), '{"a":-3,"b":"N14228","c":null}')
