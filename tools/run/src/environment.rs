//! The variables of a command: those of its caller, with the throwaway cluster in place of every other one.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::path::Path;
use std::process::Command;

use anyhow::Context;
use jangbu_client::BrokerId;
use jangbu_client::testing::TestCluster;

use crate::control;

/// The one variable of the caller's that the command keeps, for tests that start further brokers.
const BINARY: &str = "JANGBU_BINARY";

/// The variables that describe a run's cluster. A list has one address for each broker, in the order of their ids.
pub(crate) struct Environment(Vec<(String, OsString)>);

impl Environment {
    pub(crate) fn of(cluster: &TestCluster, binary: &Path, socket: &Path) -> anyhow::Result<Self> {
        // Takes the place of the caller's named clusters.
        let (direct, file) = (cluster.direct_servers(), cluster.dir().join("clusters.toml"));
        let text = format!("default = \"run\"\n[clusters.run]\nbrokers = \"{direct}\"\n");
        std::fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))?;
        // One URL, because scripts append paths to it.
        let registry = format!("http://{}/registry", cluster.http_address(BrokerId(1)));
        let binary = env::var_os(BINARY).filter(|it| !it.is_empty()).unwrap_or(binary.into());
        let fixed = [
            ("KAFKA_BOOTSTRAP_SERVERS", cluster.bootstrap_servers().into()),
            ("SCHEMA_REGISTRY_URL", registry.into()),
            ("JANGBU_BROKERS", direct.into()),
            ("JANGBU_CLUSTERS", file.into()),
            (BINARY, binary),
            (control::SOCKET, socket.into()),
        ];
        let fixed = fixed.into_iter().map(|(name, value)| (name.to_owned(), value));
        let lists = lists(cluster).into_iter().map(|(name, list)| (name, list.join(",").into()));
        Ok(Self(fixed.chain(lists).collect()))
    }

    /// Replaces the caller's `JANGBU_` variables, except those that start with one of `kept`.
    pub(crate) fn set(&self, command: &mut Command, kept: &[&str]) {
        for (name, _) in env::vars_os() {
            let starts_with = |it: &&str| name.as_encoded_bytes().starts_with(it.as_bytes());
            if starts_with(&"JANGBU_") && !kept.iter().any(starts_with) {
                command.env_remove(name);
            }
        }
        command.envs(self.0.iter().cloned());
    }
}

/// The addresses of every port, by variable.
fn lists(cluster: &TestCluster) -> BTreeMap<String, Vec<&str>> {
    let mut lists = BTreeMap::<_, Vec<_>>::new();
    let mut add = |name: &str, address| {
        let variable = format!("JANGBU_RUN_{}", name.replace('-', "_"));
        lists.entry(variable).or_default().push(address);
    };
    for broker in cluster.brokers() {
        for listener in cluster.listeners(broker) {
            add(&format!("LISTENER_{}", listener.name), listener.address.as_str());
            add(&format!("ADVERTISED_{}", listener.name), listener.advertised.as_str());
        }
        add("HTTP", cluster.http_address(broker));
        if let Some(address) = cluster.registry_address(broker) {
            add("REGISTRY", address);
        }
    }
    lists
}
