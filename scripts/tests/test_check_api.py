"""scripts/check-api refuses to break a released item, in a small workspace with the client's crates and an engine."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

CHECK = Path(__file__).resolve().parent.parent / "check-api"
CORE = "client/core/src/lib.rs"


def manifest(name, rest=""):
    return f'[package]\nname = "{name}"\nversion.workspace = true\nedition = "2024"\n{rest}'


FILES = {
    "Cargo.toml": '[workspace]\nresolver = "3"\nmembers = ["client", "engine"]\npackage.version = "0.3.0"\n',
    "engine/Cargo.toml": manifest("jangbu-engine"),
    "engine/api.txt": "",
    "engine/examples/follow.rs": "fn main() {}",
    "engine/src/lib.rs": "pub struct Options { pub bytes: u64 }",
    "client/Cargo.toml": manifest(
        "jangbu-client", '[features]\nschema = []\n[dependencies]\njangbu-client-core.path = "core"'
    ),
    "client/api.txt": "",
    "client/examples/produce.rs": "fn main() {}",
    "client/src/lib.rs": "pub use jangbu_client_core::*;",
    "client/core/Cargo.toml": manifest("jangbu-client-core", '[dependencies]\njangbu-wire.path = "../wire"'),
    CORE: """
        pub use jangbu_wire::murmur2;
        pub use client::Client;
        mod client {
            pub struct Client;
            impl Client {
                pub fn close(self) {}
                pub fn poll(&self, _limit: std::time::Duration) {}
            }
        }""",
    "client/wire/Cargo.toml": manifest("jangbu-wire"),
    "client/wire/src/lib.rs": "pub fn murmur2(_key: &[u8]) {}",
}


class CheckApi(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.root = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.write(FILES)
        (cls.root / "scripts").mkdir()
        shutil.copy(CHECK, cls.root / "scripts")
        cls.check("--write").check_returncode()
        cls.released = {**FILES, **{name: (cls.root / name).read_text() for name in FILES if name.endswith("api.txt")}}

    @classmethod
    def write(cls, files):
        for name, text in files.items():
            (cls.root / name).parent.mkdir(parents=True, exist_ok=True)
            (cls.root / name).write_text(text)

    @classmethod
    def check(cls, *arguments):
        env = {name: value for name, value in os.environ.items() if not name.startswith(("CARGO_BUILD", "RUSTC_"))}
        env["CARGO_TARGET_DIR"] = str(cls.root / "target")
        subprocess.run(["cargo", "generate-lockfile", "--quiet", "--offline"], cwd=cls.root, env=env, check=True)
        command = [cls.root / "scripts/check-api", *arguments]
        return subprocess.run(command, env=env, capture_output=True, text=True, check=False)

    def setUp(self):
        self.write(self.released)
        self.edit("Cargo.toml", "0.3.0", "2.0.0")

    def edit(self, name, old, new):
        text = (self.root / name).read_text()
        self.assertIn(old, text)
        self.write({name: text.replace(old, new)})

    def assert_refused(self, line, *arguments):
        done = self.check(*arguments)
        self.assertEqual(done.returncode, 1)
        self.assertIn(f"restore them:\n  {line}\n", done.stderr)
        self.assertEqual((self.root / "client/api.txt").read_text(), self.released["client/api.txt"])

    def test_a_removed_item_is_refused_even_with_write(self):
        self.edit(CORE, "pub fn close(self) {}", "")
        self.assert_refused("fn jangbu_client::Client::close(self)", "--write")

    def test_the_engine_is_checked_too(self):
        self.edit("engine/src/lib.rs", "u64", "u32")
        self.assert_refused("jangbu_engine::Options.bytes: u64")

    def test_a_removed_reexport_is_refused(self):
        self.edit(CORE, "pub use jangbu_wire::murmur2;", "")
        self.assert_refused("fn jangbu_client::murmur2(&[u8])")

    def test_a_changed_parameter_type_is_refused(self):
        self.edit(CORE, "std::time::Duration", "u64")
        self.edit("client/wire/src/lib.rs", "&[u8]", "&str")
        self.assert_refused("fn jangbu_client::Client::poll(&self, Duration)\n  fn jangbu_client::murmur2(&[u8])")

    def test_another_parameter_name_or_import_is_no_change(self):
        self.edit(CORE, "_limit: std::time::Duration", "_timeout: Span")
        self.edit(CORE, "mod client {", "mod client { use core::time::Duration as Span;")
        self.assertEqual(self.check().returncode, 0)

    def test_an_unreleased_item_is_recorded_and_may_be_removed(self):
        self.edit(CORE, "mod client", "pub fn added() {} mod client")
        self.assertIn("run scripts/check-api --write", self.check().stderr)
        self.assertEqual(self.check("--write").returncode, 0)
        self.assertIn("# New in 2.0.0\nfn jangbu_client::added()\n", (self.root / "client/api.txt").read_text())
        self.edit(CORE, "pub fn added() {}", "")
        self.assertEqual(self.check("--write").returncode, 0)


if __name__ == "__main__":
    unittest.main()
