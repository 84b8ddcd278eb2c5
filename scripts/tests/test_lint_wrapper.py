"""scripts/wrappers/rustc-lint-only finds what `cargo clippy --all-targets` and `cargo doc` find, in a small package."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

WRAPPER = Path(__file__).resolve().parents[1] / "wrappers/rustc-lint-only"
MAIN = "fn main() { toy::run(); }\n"
FILES = {
    "Cargo.toml": '[package]\nname = "toy"\nedition = "2024"\n[lints.clippy]\ntodo = "warn"\n',
    "build.rs": 'fn main() { println!("cargo::rerun-if-changed=build.rs"); }\n',
    "src/lib.rs": "pub fn run() {}\n",
    "src/main.rs": MAIN,
    "examples/example.rs": MAIN,
    "benches/bench.rs": "",
    "tests/suite.rs": "",
}
CLIPPY_FAULT = "fn _fault() { todo!() }\n"
RUSTDOC_FAULT = "/// [`missing`]\nfn _fault() {}\n"


class LintWrapperTest(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in FILES.items():
            (self.root / name).parent.mkdir(exist_ok=True)
            (self.root / name).write_text(text)

    def lint(self):
        command = ["cargo", "build", "--offline", "--all-targets", "--target-dir", "target"]
        env = {**os.environ, "RUSTC_WORKSPACE_WRAPPER": str(WRAPPER)}
        return subprocess.run(command, cwd=self.root, env=env, capture_output=True, text=True)

    def test_clean_code_passes_and_is_not_linted_again(self):
        first = self.lint()
        self.assertEqual(first.returncode, 0, first.stderr)
        self.assertNotIn("Compiling", self.lint().stderr)

    def test_a_warning_in_any_target_fails_every_run(self):
        cases = [(name, CLIPPY_FAULT, "clippy::todo") for name in FILES if name.endswith(".rs")]
        cases.append(("src/lib.rs", f"#[cfg(test)]\n{CLIPPY_FAULT}", "clippy::todo"))
        cases += [(name, RUSTDOC_FAULT, "unresolved link") for name in ("src/lib.rs", "src/main.rs")]
        for name, fault, message in cases:
            (self.root / name).write_text(FILES[name] + fault)
            for done in (self.lint(), self.lint()):
                self.assertNotEqual(done.returncode, 0, name)
                self.assertIn(message, done.stderr)
            (self.root / name).write_text(FILES[name])
