//! The variables of a command: those of its caller, with the throwaway cluster in place of every other one.

use std::env;
use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;
use jangbu_client::BrokerId;
use jangbu_client::testing::TestCluster;

/// The one variable of the caller's that the command keeps, for tests that start further brokers.
const BINARY: &str = "JANGBU_BINARY";

/// The addresses of a run's cluster.
pub(crate) struct Environment {
    brokers: String,
    registry: String,
    /// Takes the place of the caller's named clusters.
    clusters_file: PathBuf,
}

impl Environment {
    pub(crate) fn of(cluster: &TestCluster) -> anyhow::Result<Self> {
        let (brokers, clusters_file) =
            (cluster.bootstrap_servers(), cluster.dir().join("clusters.toml"));
        let text = format!("default = \"run\"\n[clusters.run]\nbrokers = \"{brokers}\"\n");
        std::fs::write(&clusters_file, text)
            .with_context(|| format!("cannot write {}", clusters_file.display()))?;
        // One URL, because scripts append paths to it.
        let registry = format!("http://{}/registry", cluster.http_address(BrokerId(1)));
        Ok(Self { brokers, registry, clusters_file })
    }

    pub(crate) fn set(&self, command: &mut Command) {
        self.set_except(command, |name| name == BINARY);
    }

    /// Keeps the passwords of the users to create, under the names that `jangbu cluster export` gives them.
    pub(crate) fn set_for_apply(&self, command: &mut Command) {
        self.set_except(command, |name| name.as_encoded_bytes().starts_with(b"JANGBU_USER_"));
    }

    fn set_except(&self, command: &mut Command, is_kept: fn(&OsStr) -> bool) {
        for (name, _) in env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"JANGBU_") && !is_kept(&name) {
                command.env_remove(name);
            }
        }
        command
            .env("KAFKA_BOOTSTRAP_SERVERS", &self.brokers)
            .env("SCHEMA_REGISTRY_URL", &self.registry);
        command.env("JANGBU_BROKERS", &self.brokers).env("JANGBU_CLUSTERS", &self.clusters_file);
    }
}
