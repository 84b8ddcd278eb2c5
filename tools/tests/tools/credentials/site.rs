//! A secured node, and the commands that run in its directory. `tests/system` uses it too.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use crate::harness::{Node, Serve, free_addresses, jangbu, program, until};

/// The directory of `jangbu init --secure` for one node, which is killed when this is dropped.
pub(super) struct Site {
    node: Option<Node>,
    pub(super) dir: TempDir,
    pub(super) kafka: u16,
    http: u16,
}

impl Site {
    pub(super) fn new(flags: &str) -> Self {
        let [kafka, http] = free_addresses().map(|address| address.port());
        let site = Self { node: None, dir: TempDir::new().unwrap(), kafka, http };
        site.ok(&format!(
            "jangbu init --secure . --nodes 127.0.0.1 --port {kafka} --http-port {http} {flags}"
        ));
        site.write("password", "changeit\n");
        site
    }

    fn command(&self, line: &str) -> Command {
        let mut words = line.split_whitespace();
        let name = words.next().unwrap();
        let mut command = if name == "jangbu" { jangbu() } else { program(name) };
        command.args(words).current_dir(&self.dir).env("JANGBU_CLUSTERS", "clusters.toml");
        command
    }

    /// What the command printed.
    fn run(&self, line: &str) -> Result<String, String> {
        let output = self.command(line).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    #[track_caller]
    pub(super) fn ok(&self, line: &str) -> String {
        self.run(line).unwrap()
    }

    #[track_caller]
    pub(super) fn fails(&self, line: &str, cause: &str) {
        let text = self.run(line).unwrap_err();
        assert!(text.contains(cause), "{line}: {text}");
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dir.path().join(name)).unwrap()
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join(name), text).unwrap();
    }

    pub(super) fn restart(&mut self, flags: &str) {
        self.node = None;
        let serve = Serve::through(self.command("jangbu")).bare().small();
        self.node = Some(serve.line("--json --config node-1/jangbu.toml").line(flags).start());
    }

    pub(super) fn http(&self, method: &str, path: &str) -> String {
        let (password, port) = (self.read("admin.password"), self.http);
        self.ok(&format!(
            "curl -sS --noproxy * --cacert ca.pem -u admin:{password} -X {method} \
             https://127.0.0.1:{port}/api/v1/{path}"
        ))
    }

    /// Waits until the check `certificates` contains `expected`.
    pub(super) fn wait_for_health(&self, expected: &str) {
        until(expected, || {
            let output = self.command("jangbu cluster health --json").output().unwrap();
            let health: serde_json::Value = serde_json::from_slice(&output.stdout).ok()?;
            let check = health["checks"].as_array()?.iter().find(|it| it["name"] == "certificates");
            check?.to_string().contains(expected).then_some(())
        });
    }
}
