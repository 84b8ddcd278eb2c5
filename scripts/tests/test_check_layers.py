"""scripts/check-layers finds an upward reference however it is written, and nothing else."""

import runpy
import subprocess
import tempfile
import unittest
from pathlib import Path

CHECK = Path(__file__).resolve().parent.parent / "check-layers"


def check(text, name="broker/topics.rs", crate="server"):
    with tempfile.TemporaryDirectory() as source:
        file = Path(source, name)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        done = subprocess.run([CHECK, source, "--crate", crate], capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


class CheckLayers(unittest.TestCase):
    def test_upward_references_fail(self):
        for text in [
            "use crate::api::kafka::call::Call;",
            "use crate::{config, api};",
            "use crate::{\n    config::{self, Config},\n    api::status::Status,\n};",
            "use {crate::api, std::fmt};",
            "use super::super::api;",
            "use self::super::super::api;",
            "use super::{super::api, Broker};",
            "fn f() { crate :: api::run(); }",
            "macro_rules! m { () => { $crate::api::run() } }",
            "#[cfg(test)] mod tests { use super::super::super::api; }",
            "mod inner {} use super::super::api;",
            "fn f<'a>(_: &'a u8) -> char { crate::api::run(); '\"' }",
            'const URL: &str = "http://host"; use crate::api;',
        ]:
            with self.subTest(text):
                code, output = check(text)
                self.assertEqual(code, 1)
                self.assertIn("topics.rs:1: `broker` must not use the higher layer `api`", output)

    def test_only_the_platform_and_tests_may_go_around_the_simulation(self):
        for text in [
            "use tokio::net::TcpStream;",
            "use tokio::{sync::watch, task::{JoinSet, spawn_blocking}};",
            "use std::net::{SocketAddr, TcpListener};",
            "fn f() { std::thread::spawn(work); }",
            "fn f() { tasks.spawn_blocking(work); }",
            "fn f() { thread::available_parallelism(); }",
            "use aws_lc_rs::{hmac, rand};",
        ]:
            with self.subTest(text):
                self.assertIn("topics.rs:1: the simulation cannot replace", check(text)[1])
                self.assertEqual(check(text, "platform/net.rs")[0], 0)
                self.assertEqual(check(f"#[cfg(test)]\nmod tests {{\n{text}\n}}")[0], 0)

    def test_paths_that_hide_their_layer_fail(self):
        for text in [
            "use crate::Node;",
            "use crate::*;",
            "use super::super::*;",
            "use crate as root;",
            "use crate::{self as root};",
            "extern crate self as root;",
            '#[path = "../api/status.rs"] mod status;',
        ]:
            with self.subTest(text):
                code, output = check(text)
                self.assertEqual(code, 1)
                self.assertIn("hides", output)

    def test_the_folders_of_consensus_import_one_way(self):
        for text, problem in [
            ("use crate::consensus::group::Group;", "`stable` must not use the higher layer `group`"),
            ("use crate::{consensus::{shared::log, group}, peer};", "the higher layer `group`"),
            ("use super::super::recovery::faults;", "the higher layer `recovery`"),
            ("use super::super::super::consensus::group;", "the higher layer `group`"),
            ("#[cfg(test)] use crate::consensus::simulation::Link;", "the higher layer `simulation`"),
            ("use crate::consensus::Group;", "`crate::consensus::Group` hides its layer"),
            ("use crate::consensus;", "hides its layer"),
            ("use crate::consensus::adapters::instance; use super::outbox;", " 0 problems"),
            ("use crate::{peer::Peers, repair}; pub(in crate::consensus) fn f() {}", " 0 problems"),
        ]:
            with self.subTest(text):
                self.assertIn(problem, check(text, "stable/steady.rs", "consensus")[1])

    def test_a_crate_depends_only_on_those_below_it(self):
        problems = runpy.run_path(str(CHECK))["dependency_problems"]
        self.assertEqual(list(problems("http", ["jangbu-produce", "jangbu-engine", "axum"])), [])
        for name in ["jangbu-kafka", "jangbu-client", "openraft", "rocksdb", "tracing"]:
            self.assertEqual(list(problems("http", [name])), [f"`http` must not depend on {name}"])

    def test_a_module_outside_the_layers_fails(self):
        code, output = check("", name="utils.rs")
        self.assertEqual(code, 1)
        self.assertIn("`utils` is not a layer", output)

    def test_downward_references_comments_and_strings_pass(self):
        for text in [
            "use crate::{broker::Broker, config::{self, api}, protocol};",
            "use super::api;",
            "mod tests { use super::super::api; use super::*; }",
            "pub(crate) fn f() {} pub(super) fn g() {} pub(in crate::broker) fn h(&self) {}",
            "/// See [`crate::api`].\nfn f() {}",
            "/* /* nested */ crate::api */",
            'const A: &str = "\\" crate::api"; const B: &str = r#"" crate::api"#;',
        ]:
            with self.subTest(text):
                self.assertEqual(check(text), (0, "check-layers: 1 files, 0 problems\n"))
