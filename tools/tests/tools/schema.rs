//! `jangbu schema` and the client's `schema` feature, against the registry of real nodes.

mod commands;
mod copy;
mod library;

use serde_json::{Value, json};

use crate::harness::{Cli, Cluster, feed};

/// `jangbu schema` against a cluster, whose registry it finds through `--brokers`.
struct SchemaCli(Cluster);

/// What a command did.
#[derive(Debug)]
struct Outcome {
    code: i32,
    out: String,
    error: String,
}

impl SchemaCli {
    fn start() -> Self {
        Self(Cluster::start(1, &[]))
    }

    fn url(&self) -> String {
        let configs = self.0.ok(&["config", "describe", "broker", "1", "--all", "--json"]);
        let url = lines(&configs).into_iter().find(|it| it["name"] == "jangbu.schema.registry.url");
        url.unwrap()["value"].as_str().unwrap().to_owned()
    }

    /// Runs `jangbu schema` with the words of `line`.
    fn run(&self, line: &str, input: impl AsRef<[u8]>) -> Outcome {
        let args: Vec<_> = ["schema"].into_iter().chain(line.split(' ')).collect();
        let output = feed(&mut self.0.command(&args), input.as_ref());
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Outcome {
            code: output.status.code().unwrap(),
            out: text(output.stdout),
            error: text(output.stderr),
        }
    }

    #[track_caller]
    fn ok(&self, line: &str, input: impl AsRef<[u8]>) -> String {
        let outcome = self.run(line, input);
        assert_eq!(outcome.code, 0, "{line}: {outcome:?}");
        outcome.out
    }

    /// The lines that a successful command prints with `--json`.
    #[track_caller]
    fn json(&self, line: &str, input: impl AsRef<[u8]>) -> Vec<Value> {
        lines(&self.ok(&format!("{line} --json"), input))
    }

    /// Asserts the exit code, and a part of standard error.
    #[track_caller]
    fn fails(&self, line: &str, input: impl AsRef<[u8]>, code: i32, message: &str) -> Outcome {
        let outcome = self.run(line, input);
        assert!(outcome.code == code && outcome.error.contains(message), "{line}: {outcome:?}");
        outcome
    }

    /// A setting that is in effect, as `VALUE SOURCE`. `line` is a `config` command.
    #[track_caller]
    fn setting(&self, line: &str, name: &str) -> String {
        let entry = self.json(line, "").into_iter().find(|entry| entry["name"] == name).unwrap();
        format!("{} {}", entry["value"].as_str().unwrap(), entry["source"].as_str().unwrap())
    }
}

fn lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// An Avro record whose fields have these names and types, and no defaults.
fn record(name: &str, fields: &[(&str, &str)]) -> String {
    let fields: Value =
        fields.iter().map(|(name, kind)| json!({ "name": name, "type": kind })).collect();
    format!("{:#}", json!({ "type": "record", "name": name, "fields": fields }))
}

const PROTO: &str = "syntax = \"proto3\";\npackage air;\nmessage Gate { string name = 1; }\n";
const XSD: &str = "<?xml version=\"1.0\" encoding=\"UTF-16\"?>
<xs:schema xmlns:xs=\"http://www.w3.org/2001/XMLSchema\"><xs:element name=\"gate\" type=\"xs:string\"/></xs:schema>";
const JSON_SCHEMA: &str =
    "{\"type\": \"object\",\n\"properties\": {\"name\": {\"type\": \"string\"}}}";
