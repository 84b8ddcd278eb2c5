"""The command line: presets, selection, and errors for bad input."""

import io
import json
import shutil
import signal
import tempfile
import unittest
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path

from reports import headline, page, summary
from runner.main import main
from runner.options import COMMANDS, parse

# Stands for a broker that exits at once.
BINARY = ["--jangbu", shutil.which("false")]


def bench(*arguments):
    handler = signal.getsignal(signal.SIGTERM)
    with redirect_stdout(io.StringIO()) as out, redirect_stderr(io.StringIO()) as errors:
        try:
            code = main(arguments)
        except SystemExit as ended:
            code = ended.code
    signal.signal(signal.SIGTERM, handler)
    return code, out.getvalue(), errors.getvalue()


class Runner(unittest.TestCase):
    def test_every_command_has_help_with_an_example(self):
        for name in COMMANDS:
            self.assertIn(f"examples:\n  bench {name}", bench(name, "--help")[1])

    def test_the_headline_run_measures_the_capacity_table_and_the_readme(self):
        listed = json.loads(bench("suites", "--headline", "--list", "--json", *BINARY)[1])["workloads"]
        for line in (*headline.TABLES["capacity"], *headline.SLOW, *(row.line for row in summary.README)):
            self.assertIn("gap-kill" if line == headline.FAILOVER else line.load, listed[line.suite])

    def test_the_default_run_measures_every_row_of_the_readme_beside_both_kafkas(self):
        options = parse(["suites", *BINARY])
        self.assertLessEqual({row.line.suite for row in summary.README}, set(options.parts))
        self.assertEqual((options.sides, options.rounds), (list(summary.SIDES), page.ROUNDS_MIN))

    def test_explicit_options_win_over_presets(self):
        smoke = parse(["space", "--mib", "128", "--smoke", *BINARY])
        self.assertEqual((smoke.mib, smoke.rounds), (128, 1))

    def test_bad_input_is_a_usage_error_that_names_the_problem(self):
        for line, message in {
            "suites --rounds 0": "at least 1",
            "suites --seconds nan": "above 0",
            "suites --parts traffic,nope": "unknown name 'nope'",
            "suites --sides kafak": "choose from kafka",
            "suites --loads (": "invalid regular expression",
            "suites --loads nope": "no workload matches",
            "suites --parts pairings --loads lz4 --sides kafka-fsync": "no workload matches",
            "suites --page .": "is a directory",
            "suites --baseline .": "not an executable",
            "repair --data no/such/folder": "not a writable directory",
        }.items():
            code, out, errors = bench(*line.split(), *BINARY)
            self.assertEqual((code, out), (2, ""), line)
            self.assertIn(message, errors)

    def test_a_list_has_the_workloads_that_fit_the_brokers(self):
        _, out, _ = bench("suites", "--list", "--json", "--loads", "memory|gap", "--sides", "kafka", *BINARY)
        self.assertEqual(json.loads(out), {"workloads": {"replicated": ["gap-kill"]}})

    def test_a_broker_that_does_not_start_fails_the_run_and_leaves_no_data(self):
        with tempfile.TemporaryDirectory() as folder:
            code, out, errors = bench("schemas", "--smoke", "--data", folder, *BINARY)
            self.assertEqual((code, out, list(Path(folder).iterdir())), (1, "", []))
        self.assertIn("jangbu exited before it listened", errors)

    def test_a_file_without_results_is_not_published(self):
        code, _, errors = bench("page", __file__)
        self.assertEqual(code, 1)
        self.assertIn("not a result file", errors)
