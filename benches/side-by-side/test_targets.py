"""The tables of targets and the line charts, from made-up results."""

import unittest
import xml.dom.minidom

import curves
import disk
import flights
import targets


def result(load, metric, suite="run", **by_side):
    return {(suite, load): {metric: {side.replace("_", "-"): [value] for side, value in by_side.items()}}}


def row(table, title):
    line = next(line for line in table.splitlines() if line.startswith(f"| {title}"))
    return [cell.strip() for cell in line.split("|")[2:-1]]


def produce_row(disk_rate, **by_side):
    found = result("produce 1 KiB, 1 part.", "mb_per_s", **by_side)
    return row(targets.headline(found, {"seconds": 12, "disk_mb_per_s": disk_rate}), "Produce, 1 partition")


class Targets(unittest.TestCase):
    def test_a_row_has_values_ratios_disk_share_target_and_result(self):
        goal = "≥ 1x kafka or ≥ 70% of disk; ≥ 1.5x kafka-fsync"
        self.assertEqual(
            produce_row(600, kafka=250, kafka_fsync=150, jangbu=300),
            ["250", "150", "300", "1.2", "2", "50%", goal, "met"],
        )

    def test_the_disk_share_can_replace_the_ratio_to_kafka(self):
        self.assertEqual(produce_row(400, kafka=900, kafka_fsync=150, jangbu=300)[-1], "met")
        self.assertEqual(produce_row(500, kafka=900, kafka_fsync=150, jangbu=300)[-1], "**missed**")

    def test_the_ratio_to_kafka_with_fsync_is_always_required(self):
        self.assertEqual(produce_row(400, kafka=250, kafka_fsync=250, jangbu=300)[-1], "**missed**")

    def test_a_missing_value_never_counts_as_met(self):
        self.assertEqual(produce_row(400, kafka=250, jangbu=300)[-1], "not measured")
        self.assertEqual(produce_row(None, kafka=900, kafka_fsync=150, jangbu=300)[-1], "not measured")
        self.assertNotIn("| met |", targets.table([*targets.HEADLINE, *targets.FURTHER], {}, 400))

    def test_a_cost_must_stay_below_its_limit(self):
        for value, verdict in ((1.15, "met"), (1.16, "**missed**")):
            found = result("produce 1 KiB, 1 part.", "written_per_byte", jangbu=value)
            self.assertEqual(row(targets.table(targets.HEADLINE, found), "Bytes written")[-2:], ["≤ 1.15", verdict])

    def test_growth_compares_two_workloads(self):
        found = result("4 GB stored", "rss_mb", "stored", jangbu=200)
        found |= result("40 GB stored", "rss_mb", "stored", jangbu=300)
        cells = row(targets.table(targets.FURTHER, found), "RSS, 40 GB")
        self.assertEqual((cells[2], cells[-1]), ("1.5", "**missed**"))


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
