"""Tests of the step runner, with quick fake steps, and of the selection of Rust tests and of the linters' files."""

import contextlib
import io
import os
import pathlib
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent))
from checks import linters, plan, runner, rust  # noqa: E402
from checks.__main__ import select  # noqa: E402


def step(name, script, **options):
    return runner.Step(name, ["bash", "-c", script], **{"timeout_seconds": 60, **options})


class InTemporaryDirectory(unittest.TestCase):
    def setUp(self):
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory())))


class RunnerTest(InTemporaryDirectory):
    def run_steps(self, *steps, capacity=2, budget=None):
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            code = runner.Runner(steps, capacity, pathlib.Path.cwd(), budget=budget).run()
        self.printed = printed.getvalue()
        return code, self.printed.splitlines()[-1]

    def test_counts_each_reported_test_and_each_other_step_as_one(self):
        outcome = self.run_steps(
            step("libtest", "echo 'test result: ok. 12 passed; 0 failed; 0 ignored'", has_tests=True),
            step("unittest", r"printf 'Ran 3 tests in 0.1s\n\nOK\n'", has_tests=True),
            step("suite", "echo ok a; echo ok b; echo 2 passed, 0 failed", has_tests=True),
            step("nextest", "echo '  Summary [ 1.0s] 5 tests run: 5 passed (1 slow), 2 skipped'", has_tests=True),
            step("plain", "true"),
        )
        self.assertEqual(outcome, (0, "23 passed, 0 failed"))

    def test_every_kind_of_failure_fails_the_run(self):
        for failing in [
            step("exit code", "echo ok a; exit 3"),
            step("signal", "kill -9 $$"),
            step("failed test with exit code 0", "echo FAIL a"),
            step("libtest", "echo 'test result: FAILED. 2 passed; 1 failed; 0 ignored'"),
            step("nextest", "echo '  Summary [ 1.0s] 3 tests run: 2 passed, 1 failed, 0 skipped'"),
            step("no test", "echo 'test result: ok. 0 passed; 0 failed; 9 filtered out'", has_tests=True),
            runner.Step("missing program", ["./missing"]),
        ]:
            with self.subTest(failing.name):
                code, last = self.run_steps(failing)
                self.assertEqual(code, 1)
                self.assertRegex(last, r"^\d+ passed, 1 failed$")

    def test_a_failure_stops_only_the_steps_that_need_it(self):
        outcome = self.run_steps(step("a", "false"), step("b", "touch ran", needs=["a"]), step("c", "true"))
        self.assertEqual(outcome, (1, "1 passed, 2 failed"))
        self.assertFalse(os.path.exists("ran"))

    def test_a_step_waits_for_the_steps_that_it_needs(self):
        outcome = self.run_steps(step("a", "sleep 0.3; touch built"), step("b", "test -e built", needs=["a"]))
        self.assertEqual(outcome[0], 0)

    def test_steps_run_side_by_side_and_their_output_is_not_mixed(self):
        meet = "echo {0}1; touch {0}; until [ -e {1} ]; do sleep 0.01; done; echo {0}2"
        self.assertEqual(self.run_steps(step("a", meet.format("a", "b")), step("b", meet.format("b", "a")))[0], 0)
        self.assertIn("=== a\na1\na2\n", self.printed)

    def test_load_and_resources_keep_steps_apart(self):
        alone = "mkdir busy && sleep 0.2 && rmdir busy"
        for options in [{"load": 2}, {"resource": "port"}]:
            self.assertEqual(self.run_steps(step("a", alone, **options), step("b", alone, **options))[0], 0)

    def test_a_step_that_ignores_its_timeout_is_killed_with_its_children(self):
        hangs = step("hangs", "trap '' INT; flock held sleep 60", timeout_seconds=0.5)
        with mock.patch.object(runner, "CLEANUP_SECONDS", 0.2):
            outcome = self.run_steps(hangs, step("released", "flock -w 30 held true"), capacity=1)
        self.assertEqual(outcome, (1, "1 passed, 1 failed"))
        self.assertIn("hangs: timed out", self.printed)

    def test_each_step_is_shown_against_the_budget_and_an_overrun_is_no_failure(self):
        self.assertEqual(self.run_steps(step("a", "true"), budget=runner.Budget(1000, spent_seconds=120_000))[0], 0)
        self.assertRegex(self.printed, r"ok +\d+s +0%  a\n")
        self.assertIn("used 200% of its budget of 1000 minutes", self.printed)

    def test_an_interrupt_lets_steps_clean_up_and_starts_no_more(self):
        running = step("a", "trap 'touch cleaned; exit' INT; kill -INT $PPID; while :; do sleep 0.05; done")
        self.assertEqual(self.run_steps(running, step("b", "true"), capacity=1), (130, "0 passed, 2 failed"))
        self.assertTrue(os.path.exists("cleaned"))

    def test_a_plan_that_could_never_finish_is_rejected(self):
        for impossible in [step("a", "true", needs=["missing"]), step("a", "true", load=3)]:
            self.assertRaises(ValueError, self.run_steps, impossible)

    def test_selecting_a_step_selects_what_it_needs(self):
        steps = [step("a", ""), step("b", "", needs=["a"]), step("c", ""), step("d", "", needs=["b"])]
        self.assertEqual([each.name for each in select(steps, "d")], ["a", "b", "d"])


class SharedBuildTest(unittest.TestCase):
    def features(self, *selection):
        command = ["cargo", "tree", "--locked", "--prefix=none", "--format={p} {f}", *selection]
        output = subprocess.check_output(command, cwd=rust.ROOT, text=True)
        return {line.removesuffix(" (*)") for line in output.splitlines()}

    def test_selecting_tests_changes_the_features_of_no_crate(self):
        workspace = self.features("--workspace")
        for selection in [[rust.ALL_FEATURES], plan.folders(is_core=True), plan.folders(is_core=False)]:
            packages = [option for option in selection if option.startswith("--package=")]
            hint = "these compile twice; turn their other features on in the dev-dependencies of tools/Cargo.toml"
            self.assertEqual(self.features(*packages) - workspace, set(), hint)


class LintersTest(InTemporaryDirectory):
    def test_the_language_comes_from_the_extension_or_the_shebang(self):
        for name, text, expected in [
            ("a.go", "", "go"),
            ("a.sh", "", "shell"),
            ("a", "#!/usr/bin/env python3\n", "python"),
            ("b", "#!/usr/bin/env bash\n", "shell"),
            ("c", "#!/bin/sh -e\n", "shell"),
            ("a.rs", "#![allow(unused)]\n", None),
        ]:
            pathlib.Path(name).write_text(text)
            self.assertEqual(linters.language(pathlib.Path(name)), expected, name)

    def test_mypy_skips_tests_and_ruff_does_not(self):
        files = {pathlib.Path(name): "python" for name in ["a/tool", "a/test_tool.py", "a/tests/helper.py"]}
        commands = dict(linters.commands(files))
        self.assertEqual([word for word in commands["mypy a"] if word.startswith("a/")], ["a/tool"])
        self.assertNotIn("mypy a/tests", commands)
        self.assertEqual(commands["ruff check"][-3:], [str(path) for path in files])
