"""The reference generator reads each notation, rejects what it cannot read, and reports stale pages."""

import contextlib
import io
import sys
import tempfile
import unittest
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from reference import commands, kafka_configs, metrics, node_settings
from reference.__main__ import check, write
from reference.inputs import MismatchError

HELP = """Run it

Usage: jangbu run [OPTIONS]

Options:
  -a, --at <A|B>  Where, or * [env: AT=] [default: [::1]:1]
      --log <LOG>
          Format

          Possible values:
          - json:  One per line

          [default: json]

Examples:
  jangbu run
"""
STRUCT = """pub struct Config {
    /// Two
    /// lines.
    #[serde(deserialize_with = "units::bytes")]
    pub size: u64,
    #[serde(skip)]
    pub secret: String,
}
"""


class Reference(unittest.TestCase):
    def test_both_layouts_of_help_are_read(self):
        command = commands.parse(HELP)
        short, long = command.flags()
        self.assertEqual(short, commands.Flag("-a, --at <A|B>", "AT", r"\[::1]:1", r"Where, or \*."))
        self.assertEqual(long, commands.Flag("--log <LOG>", "", "json", "Format.<br>`json`: One per line"))
        self.assertEqual(command.notes, "Examples:\n  jangbu run\n")
        self.assertIn(r"<A\|B>", commands.flag_table([short]))

    def test_a_skipped_field_is_not_a_key(self):
        self.assertEqual(list(node_settings.fields(STRUCT, "Config")), [("size", "Two lines.")])

    def test_labels_belong_to_the_family_before_them(self):
        text = 'gauge("a", "A.", f),\ncounter(\n"b", "B.", f)\n.labels(&["x", "y"]),'
        self.assertEqual(metrics.declared_labels(text), {"a": [], "b": ["x", "y"]})

    def test_an_unknown_notation_is_an_error(self):
        with self.assertRaisesRegex(MismatchError, "labels of a"):
            metrics.declared_labels('gauge("a", "A.", f).labels(NAMES)')
        with self.assertRaisesRegex(MismatchError, '"b" Int'):
            kafka_configs.declared('X = rows! {\n"a" Int _ () rw "A.";\n"b" Int\n};')
        with self.assertRaisesRegex(MismatchError, "struct Config"):
            list(node_settings.fields(STRUCT.replace("deserialize_with", "rename"), "Config"))

    def test_a_changed_missing_or_leftover_page_is_stale_until_rewritten(self):
        for pages in ({"a.md": "new"}, {"a.md": "old", "b.md": "new"}, {}):
            with tempfile.TemporaryDirectory() as name, contextlib.redirect_stdout(io.StringIO()) as printed:
                write(Path(name), {"a.md": "old"})
                self.assertFalse(check(Path(name), pages))
                self.assertIn("run `make reference`", printed.getvalue())
                write(Path(name), pages)
                self.assertTrue(check(Path(name), pages))
