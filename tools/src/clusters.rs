//! Clusters with names: the file that lists them, and which one a command talks to.
//!
//! A flag wins over its environment variable, that over the file's default, and that over this machine.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use serde::Deserialize;

use crate::cli::Brokers;
use crate::explain::{BadUsage, NotFound};

/// Where a node without arguments listens.
const LOCAL: &str = "127.0.0.1:9092";
const LOCAL_HTTP: &str = "127.0.0.1:9600";

/// Where a cluster is.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Cluster {
    /// `host:port` of brokers to start from, separated by commas.
    pub brokers: String,
    /// `host:port` of the nodes' HTTP ports, separated by commas.
    pub http: Option<String>,
    /// The URLs of its schema registry, separated by commas.
    pub registry: Option<String>,
}

/// The file with the clusters.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Clusters {
    /// The one that is meant when none is named.
    default: Option<String>,
    #[serde(default)]
    clusters: BTreeMap<String, Cluster>,
}

impl Cluster {
    fn at(brokers: String) -> Self {
        Self { brokers, http: None, registry: None }
    }

    /// Where its nodes answer HTTP.
    pub(crate) fn http(&self) -> Vec<String> {
        let addresses = self.http.as_deref().unwrap_or(LOCAL_HTTP);
        addresses.split(',').map(str::to_owned).collect()
    }
}

/// The cluster that a command's flags, the environment and the file say.
///
/// # Errors
/// When the file cannot be read or understood, or has no cluster of that name.
pub(crate) fn meant(flags: &Brokers) -> anyhow::Result<Cluster> {
    if flags.brokers.is_some() && flags.cluster.is_some() {
        bail!(BadUsage("--brokers and --cluster cannot be used together"));
    }
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let brokers = flags.brokers.clone().or_else(|| match flags.cluster {
        Some(_) => None,
        None => variable("JANGBU_BROKERS"),
    });
    if let Some(brokers) = brokers {
        return Ok(Cluster::at(brokers));
    }
    let file = variable("JANGBU_CLUSTERS").map(PathBuf::from).or_else(|| {
        let home = || variable("HOME").map(|home| Path::new(&home).join(".config"));
        let config = variable("XDG_CONFIG_HOME").map(PathBuf::from).or_else(home)?;
        Some(config.join("jangbu/clusters.toml"))
    });
    let Some(file) = file else { bail!("cannot locate clusters.toml: HOME is not set") };
    let text = match std::fs::read_to_string(&file) {
        Ok(text) => text,
        // Without a file no cluster has a name.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
        Err(error) => {
            return Err(error)
                .with_context(|| format!("cannot read cluster file {}", file.display()));
        }
    };
    named(&text, flags.cluster.as_deref())
        .with_context(|| format!("in cluster file {}", file.display()))
}

/// The cluster of this name, the default if there is none, or this machine if there is no default either.
fn named(text: &str, name: Option<&str>) -> anyhow::Result<Cluster> {
    let all: Clusters = toml::from_str(text)?;
    let Some(name) = name.or(all.default.as_deref()) else {
        return Ok(Cluster::at(LOCAL.to_owned()));
    };
    if let Some(cluster) = all.clusters.get(name) {
        return Ok(cluster.clone());
    }
    let known: Vec<_> = all.clusters.keys().map(String::as_str).collect();
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    bail!(NotFound(format!("unknown cluster {name}; defined clusters: {known}")))
}

#[cfg(test)]
mod tests {
    use super::named;

    const FILE: &str = "\
default = \"local\"
[clusters.local]
brokers = \"127.0.0.1:9092\"
[clusters.prod]
brokers = \"a:1,b:1\"
http = \"a:2,b:2\"
";

    #[test]
    fn a_name_wins_over_the_default() {
        let prod = named(FILE, Some("prod")).unwrap();
        assert_eq!(
            (prod.brokers.as_str(), prod.http()),
            ("a:1,b:1", vec!["a:2".into(), "b:2".into()])
        );
        assert_eq!(named(FILE, None).unwrap().brokers, "127.0.0.1:9092");
        assert_eq!(named("", None).unwrap().brokers, "127.0.0.1:9092");
    }

    #[test]
    fn a_name_that_is_not_there_tells_those_that_are() {
        let error = named(FILE, Some("test")).unwrap_err().to_string();
        assert_eq!(error, "unknown cluster test; defined clusters: local, prod");
        let error = named("default = \"x\"", None).unwrap_err().to_string();
        assert_eq!(error, "unknown cluster x; defined clusters: none");
    }

    #[test]
    fn a_key_that_is_not_known_is_refused() {
        let error = named("[clusters.a]\nbroker = \"a:1\"", Some("a")).unwrap_err();
        assert!(error.to_string().contains("unknown field `broker`"), "{error}");
    }
}
