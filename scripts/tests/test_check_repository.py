"""Tests of scripts/check-repository, on a small repository with one fault at a time."""

import pathlib
import subprocess
import tempfile
import unittest

SCRIPT = pathlib.Path(__file__).resolve().parent.parent / "check-repository"
PACKAGE = '[package]\nname = "{}"\nversion = "0.1.0"\nedition = "2024"\n'


class CheckRepositoryTest(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        subprocess.run(["git", "init", "--quiet"], cwd=self.root, check=True)
        self.track("Cargo.toml", '[workspace]\nresolver = "3"\nmembers = ["tools"]\n')
        self.track("tools/Cargo.toml", PACKAGE.format("tools"))
        self.track("tools/src/main.rs")
        self.track("tools/examples/other.rs")
        self.track(".gitignore", "/local.toml\n")

    def track(self, name, text=""):
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)
        subprocess.run(["git", "add", "--force", name], cwd=self.root, check=True)

    def check(self, *arguments):
        return subprocess.run([SCRIPT, *arguments], cwd=self.root, capture_output=True, text=True)

    def assert_fails(self, text, *arguments):
        done = self.check(*arguments)
        self.assertEqual(done.returncode, 1, done)
        self.assertIn(text, done.stderr)

    def test_one_binary_with_examples_and_similar_paths_passes(self):
        self.track("notes", "https://example.com/home/page $dir/root/etc /proc/{pid}/root /rootfs /home")
        self.assertEqual(self.check().returncode, 0)

    def test_a_second_binary_in_the_same_package_fails(self):
        self.track("tools/src/bin/second.rs")
        self.assert_fails("second in tools")

    def test_a_binary_outside_the_workspace_fails(self):
        self.track("benches/rival/Cargo.toml", PACKAGE.format("rival") + "[workspace]\n")
        self.track("benches/rival/src/main.rs")
        self.assert_fails("rival in rival")

    def test_a_package_that_cargo_cannot_read_and_a_missing_command_are_named(self):
        self.track("stray/Cargo.toml", PACKAGE.format("stray"))
        self.track("stray/src/main.rs")
        self.assert_fails("cannot count the binaries")
        self.assertEqual(
            self.check("--unchanged-by", "./missing").stderr,
            "error: cannot run './missing': No such file or directory\n",
        )

    def test_an_ignored_file_fails(self):
        self.track("local.toml")
        self.assert_fails("local.toml is tracked and ignored")

    def test_a_home_directory_fails(self):
        for home in ("root", "home/ada", "Users/ada"):
            for form in ('"/{}/.cache"', "-Wl,-rpath,/{}/lib", "file:///{}/a", "-L/{}/lib", "HOME=/{}", "A:-/{}"):
                with self.subTest(form.format(home)):
                    self.track("settings", "\n" + form.format(home))
                    self.assert_fails(f"settings:2 has the path of a home directory, /{home}")

    def test_a_command_may_not_change_a_tracked_file(self):
        for change in ("echo >>tools/src/main.rs", "chmod +x tools/src/main.rs", "rm tools/src/main.rs"):
            with self.subTest(change):
                self.assert_fails("changed the tracked file tools/src/main.rs", "--unchanged-by", "sh", "-c", change)

    def test_earlier_edits_and_untracked_files_do_not_count_and_the_exit_code_is_kept(self):
        (self.root / "tools/src/main.rs").write_text("edited")
        self.assertEqual(self.check("--unchanged-by", "touch", "local.toml").returncode, 0)
        self.assertEqual(self.check("--unchanged-by", "sh", "-c", "exit 7").returncode, 7)
