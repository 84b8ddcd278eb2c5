"""What the generator of the page makes of raw lines. Nothing is measured: no broker, no clock.

    python3 -m unittest discover -s benches/side-by-side
"""

import json
import shutil
import tempfile
import unittest
import xml.dom.minidom
from pathlib import Path

from host.tools import ROOT
from reports import charts, page, stats, tables


def row(load, side, part="traffic", **figures):
    return {"part": part, "round": 0, "step": load, "load": load, "side": side, **figures}


ROWS = [
    {"header": {"cpus": 2, "model": "M", "kernel": "6", "filesystem": "ext4", "rounds": 3, "seconds": 4, "date": "2020-01-02",
                "versions": {"jangbu": "1"}, "fdatasync_ms": {"64 KiB": [0.2, 0.5]}}},
    *(row("json-1k", "kafka", mb_per_s=v, rss_mb=1000, load_avg=2) for v in (100, 300, 200)),
    *(row("json-1k", "jangbu", mb_per_s=v, rss_mb=250, load_avg=2) for v in (150, 110)),
    {"part": "traffic", "round": 0, "step": "json-1k", "side": "kafka", "took_s": 10.0},
    {"part": "traffic", "round": 0, "step": "json-1k", "side": "jangbu", "took_s": 20.0},
    {"part": "traffic", "round": 0, "step": "tail", "side": "kafka", "error": "it hung"},
]


class Stats(unittest.TestCase):
    def test_a_spread_is_median_least_and_greatest(self):
        self.assertEqual(stats.spread([3, 1, 2]), (2, 1, 3))
        self.assertEqual(stats.spread([1, 2]), (1.5, 1, 2))

    def test_a_ratio_is_that_of_the_medians_and_none_over_nothing(self):
        self.assertEqual(stats.ratio([2, 9, 4], [1, 2, 3]), 2)
        self.assertIsNone(stats.ratio([1], [0]))

    def test_numbers_have_three_digits_and_commas(self):
        told = [stats.digits(v) for v in (1234567, 366.4, 45.21, 0.2345, 0.00012, 0)]
        self.assertEqual(told, ["1,234,567", "366", "45.2", "0.234", "0.0001", "0"])

    def test_paired_ratios_are_taken_round_by_round(self):
        samples = {"a": [{"x": 2}, {"x": 9}, {"x": 4}], "b": [{"x": 2}, {"x": 3}, {"x": 1}]}
        self.assertEqual(stats.compare(samples, "a", "x"), {"a": {"x": 4}, "b": {"x": 2, "ratio": 3, "ratios": [1, 3, 4]}})

    def test_a_single_value_has_no_range(self):
        self.assertEqual([stats.told([5]), stats.told([5, 7, 6])], ["5", "6 (5-7)"])

    def test_a_line_that_was_cut_short_is_passed_over(self):
        text = "\n".join(json.dumps(r) for r in ROWS) + '\n{"part": "ru'
        self.assertEqual(stats.parse(text), ROWS)

    def test_what_is_done_is_known_with_its_time_and_what_failed_with_its_reason(self):
        self.assertEqual(stats.done(ROWS), {("traffic", 0, "json-1k", "kafka"): 10.0, ("traffic", 0, "json-1k", "jangbu"): 20.0})
        self.assertEqual(stats.failures(ROWS), {("traffic", "tail", "kafka"): "it hung"})
        later = [*ROWS, {"part": "traffic", "round": 1, "step": "tail", "side": "kafka", "took_s": 1}]
        self.assertEqual(stats.failures(later), {})

    def test_what_is_left_is_judged_by_the_same_step_then_by_all(self):
        took = stats.done(ROWS)
        same = ("traffic", 1, "json-1k", "kafka")
        other_side, other_step = ("traffic", 0, "json-1k", "kafka-fsync"), ("traffic", 0, "java", "kafka")
        self.assertEqual(stats.seconds_left([same, other_side, other_step], took), 10 + 15 + 15)
        self.assertIsNone(stats.seconds_left([same], {}))
        self.assertEqual([stats.duration(s) for s in (12, 600, 8000)], ["12 s", "10 min", "2 h 13 min"])


class Tables(unittest.TestCase):
    def setUp(self):
        self.texts, self.charts = tables.content(ROWS)

    def test_a_row_has_medians_ranges_and_ratios_and_bold_says_that_jangbu_is_behind(self):
        self.assertIn("| Produce, 1 kB batches | MB/s | 200 (100-300) | 130 (110-150), 2 of 3 rounds | **0.65** |", self.texts["throughput"])

    def test_a_failed_client_is_reported_without_its_command_line(self):
        why = 'produce 127.0.0.1:1 t exited with status 1: {"seconds": 300.011, "records": 6447}'
        self.assertEqual(tables.reason(why), "the client exited with status 1 after 6,447 records in 300 s")
        self.assertEqual(tables.reason("create 127.0.0.1:1 t ended with -9: "), "the client exited with status -9")

    def test_what_was_not_measured_says_so_and_what_failed_is_shown(self):
        self.assertEqual(self.texts["replication"], "Not measured in this run.")
        self.assertIn("`tail` was not measured on kafka: it hung", self.texts["about"])

    def test_the_run_is_described(self):
        self.assertIn("2 CPUs (M)", self.texts["about"])
        self.assertIn("64 KiB: 0.2 / 0.5", self.texts["about"])
        self.assertIn("| 3, with 4 s per workload |", self.texts["about"])


class Charts(unittest.TestCase):
    def test_a_chart_is_xml_with_a_bar_and_a_number_for_each_side(self):
        svg = charts.bars("A <title>", "MB/s", [("1 & 2", {"kafka": [1, 2, 3], "new": [400]})], ["kafka", "new"])
        drawn = xml.dom.minidom.parseString(svg)
        fills = [r.getAttribute("fill") for r in drawn.getElementsByTagName("rect")]
        self.assertEqual(len(fills), 1 + 2 + 2)  # the ground, the names, the bars
        said = [t.firstChild.data for t in drawn.getElementsByTagName("text")]
        self.assertLessEqual({"A <title>", "1 & 2", "kafka", "new", "2", "400"}, set(said))

    def test_without_values_there_is_none(self):
        self.assertIsNone(charts.bars("t", "u", [], ["kafka"]))
        self.assertIsNone(charts.bars("t", "u", [("x", {"other": [1]})], ["kafka"]))

    def test_ticks_reach_the_greatest_value_and_are_few(self):
        for top in (0.003, 0.99, 1, 7.3, 8.9, 10, 366, 1_000_000):
            ticks = charts.nice_ticks(top)
            self.assertGreaterEqual(ticks[-1], top * 0.999, top)
            self.assertTrue(4 <= len(ticks) <= 10, (top, ticks))
        self.assertEqual(charts.log_ticks(0.3, 90), [0.1, 1.0, 10.0, 100.0])
        self.assertEqual(charts.log_ticks(10, 10), [10.0, 100.0])

    def test_a_greater_value_is_a_higher_bar_on_both_axes(self):
        for logarithmic in (False, True):
            up = charts.scale([1, 10, 100], logarithmic)
            self.assertLess(up(10), up(50))
            self.assertEqual(up(100), 1)


class Page(unittest.TestCase):
    PAGE = "by hand\n<!-- bench:a -->\nold\n<!-- end of a -->\nmore\n<!-- bench:b -->\n<!-- end of b -->\n"

    def test_only_what_is_between_markers_changes(self):
        filled = page.fill(self.PAGE, {"a": "new", "b": "x\ny"})
        self.assertEqual(filled, "by hand\n<!-- bench:a -->\nnew\n<!-- end of a -->\nmore\n<!-- bench:b -->\nx\ny\n<!-- end of b -->\n")
        self.assertEqual(page.fill(filled, {"a": "new", "b": "x\ny"}), filled)

    def test_markers_within_a_line_keep_it_whole(self):
        self.assertEqual(page.fill("- x <!-- bench:a -->old<!-- end of a -->\n", {"a": "new"}), "- x <!-- bench:a -->new<!-- end of a -->\n")

    def test_backslashes_are_text(self):
        self.assertIn(r"\1 \g<0>", page.fill(self.PAGE, {"a": r"\1 \g<0>", "b": ""}))

    def test_a_missing_marker_and_a_marker_for_nothing_are_errors(self):
        with self.assertRaisesRegex(ValueError, "c"):
            page.fill(self.PAGE, {"a": "", "b": "", "c": ""})
        with self.assertRaisesRegex(ValueError, "b"):
            page.fill(self.PAGE, {"a": ""})

    def test_a_table_without_results_needs_no_marker(self):
        self.assertNotIn("Not measured", page.fill(self.PAGE, {"a": "", "b": "", "c": tables.NOT_MEASURED}))

    def test_publishing_fills_the_page_and_the_readme_and_can_be_repeated_from_the_kept_results(self):
        rows = [*ROWS, *(row("keyed", side, "capacity", mb_per_s=v) for side in ("baseline", "jangbu") for v in (7, 8, 9))]
        with tempfile.TemporaryDirectory() as folder:
            root, names = Path(folder), (page.README, page.MANUAL, page.RESULTS)
            for name in names:
                (root / name).parent.mkdir(exist_ok=True)
                shutil.copy(ROOT / name, root / name)
            with (root / page.RESULTS).open("a") as results:
                results.write("<!-- bench:throughput -->\n<!-- end of throughput -->\n")
            page.publish(rows, root)
            first = [(root / name).read_text() for name in names]
            for text, figure in zip(first, ("| 8 MB/s |", "| 8 (7-9) |")):
                self.assertIn(figure, text)
                self.assertNotIn("Baseline", text)
            self.assertIn("<!-- bench:replication -->\nNot measured in this run.", first[1])
            self.assertIn("<!-- bench:racks -->\nNot measured in this run.", first[2])
            page.publish(stats.parse((root / "docs/charts/raw.jsonl").read_text()), root)
            self.assertEqual([(root / name).read_text() for name in names], first)

    def test_a_later_run_replaces_only_the_workloads_that_it_measured_and_each_row_names_its_run(self):
        earlier = [*ROWS, row("random", "jangbu", mb_per_s=5), row("java", "jangbu", mb_per_s=6)]
        head = {"header": ROWS[0]["header"] | {"versions": {"jangbu": "2 (abc)"}}}
        later = [head, row("json-1k", "jangbu", mb_per_s=7), {"part": "traffic", "step": "java", "side": "jangbu", "error": "no"}]
        rows = stats.merged(earlier, later)
        texts, _ = tables.content(rows)
        self.assertIn("| Produce, 1 kB batches | MB/s | 7, 1 of 3 rounds | 2 |", texts["throughput"])
        self.assertIn("random bytes | MB/s | 5, 1 of 3 rounds | 1 |", texts["throughput"])
        self.assertIn("Measured in run 1 (jangbu 1) and run 2 (jangbu 2).", texts["throughput"])
        self.assertEqual(texts["other-clients"], tables.content(earlier)[0]["other-clients"])
        self.assertIn("| Run 2 |", texts["about"])
        self.assertEqual([stats.merged(rows, again) for again in (earlier, later, rows)], [rows] * 3)
        self.assertEqual(stats.merged(ROWS, later), later)

    def test_the_published_tables_are_those_of_the_published_results(self):
        texts, _ = tables.content(stats.parse((ROOT / "docs/charts/raw.jsonl").read_text()))
        for name, text in page.filled_pages(ROOT, texts).items():
            self.assertEqual(text, (ROOT / name).read_text(), name)

    def test_a_table_on_both_pages_or_on_neither_is_an_error(self):
        with tempfile.TemporaryDirectory() as folder:
            root = Path(folder)
            for name in (page.MANUAL, page.RESULTS):
                (root / name).parent.mkdir()
                (root / name).write_text(self.PAGE)
            with self.assertRaisesRegex(ValueError, r"missing markers: \['c'\]; unknown markers: \['a', 'b'\]"):
                page.filled_pages(root, {"a": "", "b": "", "c": ""})

    def test_two_rounds_are_not_published(self):
        with tempfile.TemporaryDirectory() as folder, self.assertRaisesRegex(ValueError, "need 3 rounds"):
            page.publish([{"header": {"rounds": 2}}], Path(folder))

    def test_a_report_has_only_the_sections_that_were_measured(self):
        with tempfile.TemporaryDirectory() as folder:
            report = page.write_report([*ROWS, row("plain-json-16k", "jangbu", "pairings", mb_per_s=1)], Path(folder, "report.md"))
            self.assertIn("## Throughput", report)
            self.assertNotIn("## Replication", report)
            self.assertTrue(Path(folder, "charts/throughput.svg").exists())
