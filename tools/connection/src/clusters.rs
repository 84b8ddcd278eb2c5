//! Named clusters: the file that lists them, which cluster a command connects to, and with which credentials.
//!
//! A flag wins over its environment variable, that over the file's default, and that over this machine.
//!
//! Invariant: a named cluster's credentials come only with its own addresses. The file is not even read for an address
//! from a flag or a variable.

pub mod import;
mod jaas;
pub mod link;
mod properties;
mod settings;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Once;

use anyhow::{Context, anyhow, bail, ensure};
use jangbu_cli::{Brokers, LoadArgs, SaslMechanism};
use jangbu_client::Security;
use jangbu_terminal::explain::{BadUsage, NotFound};
use jangbu_terminal::secret::variable;
use serde::Deserialize;

use self::properties::Properties;
use self::settings::{Settings, Source};

/// Where a node without arguments listens.
const LOCAL: &str = "127.0.0.1:9092";

/// Where a cluster is, and how to connect to it. `Debug` only in tests, because a registry's URL can hold a password.
#[cfg_attr(test, derive(Debug))]
#[cfg_attr(not(test), expect(missing_debug_implementations, reason = "it can hold a password"))]
pub struct Cluster {
    /// `host:port` of brokers to start from, separated by commas.
    pub brokers: String,
    /// The nodes' HTTP addresses.
    pub http: Vec<String>,
    /// The URLs of its schema registry, separated by commas.
    pub registry: Option<String>,
    settings: Settings,
}

/// An entry of the cluster file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Profile {
    brokers: String,
    http: Option<String>,
    registry: Option<String>,
    tls: Option<bool>,
    tls_ca: Option<PathBuf>,
    tls_ca_password_file: Option<PathBuf>,
    tls_cert: Option<PathBuf>,
    tls_key: Option<PathBuf>,
    tls_key_password_file: Option<PathBuf>,
    user: Option<String>,
    password_file: Option<PathBuf>,
    sasl_mechanism: Option<String>,
    token_file: Option<PathBuf>,
}

/// The cluster file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Clusters {
    /// The one that is meant when none is named.
    default: Option<String>,
    #[serde(default)]
    clusters: BTreeMap<String, Profile>,
}

impl Cluster {
    fn at(brokers: String) -> Self {
        Self { brokers, http: Vec::new(), registry: None, settings: Settings::default() }
    }

    /// The credentials for its brokers, HTTP addresses and registry. It may prompt for a password.
    ///
    /// # Errors
    /// If the settings are incomplete, or a file that they name is invalid.
    pub fn security(&self) -> anyhow::Result<Security> {
        self.settings.security("")
    }
}

impl Profile {
    /// `dir` holds the cluster file.
    fn cluster(self, dir: &Path) -> anyhow::Result<Cluster> {
        let file = |path: Option<PathBuf>| {
            let path = path?;
            Some(Source::File(match (path.strip_prefix("~"), variable("HOME")) {
                (Ok(rest), Some(home)) => Path::new(&home).join(rest),
                _ => dir.join(&path),
            }))
        };
        let settings = Settings {
            tls: self.tls == Some(true),
            tls_ca: file(self.tls_ca),
            tls_ca_password: file(self.tls_ca_password_file),
            tls_cert: file(self.tls_cert),
            tls_key: file(self.tls_key),
            tls_key_password: file(self.tls_key_password_file),
            user: self.user,
            password: file(self.password_file),
            mechanism: self.sasl_mechanism.as_deref().map(SaslMechanism::parse).transpose()?,
            token: file(self.token_file),
        };
        ensure!(
            self.tls != Some(false) || !settings.uses_tls(),
            "tls = false contradicts tls_ca, tls_cert and tls_key"
        );
        ensure!(
            settings.user.is_none() || settings.token.is_none(),
            "user and token_file cannot be used together"
        );
        let http = self.http.iter().flat_map(|list| list.split(',')).map(str::trim);
        let http = http.filter(|address| !address.is_empty()).map(str::to_owned).collect();
        Ok(Cluster { brokers: self.brokers, http, registry: self.registry, settings })
    }
}

/// The cluster that a command's flags, the environment and the file say.
///
/// # Errors
/// When a file cannot be read or understood, or there is no cluster of that name.
pub fn meant(flags: &Brokers) -> anyhow::Result<Cluster> {
    if flags.brokers.is_some() && flags.cluster.is_some() {
        bail!(BadUsage("--brokers and --cluster cannot be used together"));
    }
    let properties = flags.security.command_config.as_deref().map(read_properties).transpose()?;
    let brokers = flags.brokers.clone().or_else(|| match flags.cluster {
        Some(_) => None,
        None => properties
            .as_ref()
            .and_then(|it| it.brokers.clone())
            .or_else(|| variable("JANGBU_BROKERS")),
    });
    let cluster = match brokers {
        Some(brokers) => Cluster::at(brokers),
        None if properties.is_some() && flags.cluster.is_none() => bail!(BadUsage(
            "the file of --command-config has no bootstrap.servers; specify --brokers HOST:PORT"
        )),
        None => stored(flags.cluster.as_deref())?,
    };
    let base = properties.map_or(cluster.settings, |properties| properties.settings);
    Ok(Cluster { settings: overridden(base, flags)?, ..cluster })
}

/// The credentials for a URL or an HTTP address from a flag or a variable: those of the flags and variables, and of
/// `command_config` if it is given.
///
/// # Errors
/// As [`Cluster::security`].
pub fn security_for_given_address(
    flags: &Brokers,
    command_config: Option<&Path>,
) -> anyhow::Result<Security> {
    let base = command_config.map(read_properties).transpose()?.unwrap_or_default().settings;
    let mut settings = overridden(base, flags)?;
    // Without a user, a certificate or a token, the other flags complete a named cluster.
    if settings.user.is_none() && settings.token.is_none() {
        (settings.password, settings.mechanism) = (None, None);
    }
    settings.tls_key = settings.tls_key.filter(|_| settings.tls_cert.is_some());
    settings.security("")
}

/// The brokers and credentials of a benchmark's second cluster, which takes none from the first or from the environment.
///
/// # Errors
/// As [`meant`] and [`Cluster::security`].
pub fn second(args: &LoadArgs) -> anyhow::Result<Option<(String, Security)>> {
    let Cluster { brokers, settings, .. } = match (&args.against_cluster, &args.against_config) {
        (Some(name), _) => stored(Some(name))?,
        (None, Some(path)) => {
            let Properties { brokers, settings, .. } = read_properties(path)?;
            let brokers = args.against.clone().or(brokers).ok_or(BadUsage(
                "the file of --against-config has no bootstrap.servers; specify --against HOST:PORT",
            ))?;
            Cluster { settings, ..Cluster::at(brokers) }
        }
        (None, None) => {
            return Ok(args.against.clone().map(|brokers| (brokers, Security::default())));
        }
    };
    Ok(Some((brokers, settings.security(" on the second cluster")?)))
}

/// The brokers and credentials of one side of a comparison: a named cluster, or addresses. It takes none from the environment.
///
/// # Errors
/// As [`meant`] and [`Cluster::security`].
pub fn compared(name: &str, config: Option<&Path>) -> anyhow::Result<(String, Security)> {
    let cluster =
        if name.contains(':') { Cluster::at(name.to_owned()) } else { stored(Some(name))? };
    let settings =
        config.map(read_properties).transpose()?.map_or(cluster.settings, |it| it.settings);
    Ok((cluster.brokers, settings.security(&format!(" on {name}"))?))
}

/// The registry of one side of a comparison, if its named cluster has one.
///
/// # Errors
/// As [`meant`].
pub fn compared_registry(name: &str) -> anyhow::Result<Option<String>> {
    if name.contains(':') { Ok(None) } else { Ok(stored(Some(name))?.registry) }
}

/// `base` under the flags, and under the variables unless a flag chose it.
fn overridden(mut base: Settings, flags: &Brokers) -> anyhow::Result<Settings> {
    if flags.cluster.is_none() && flags.security.command_config.is_none() {
        base = Settings::from_variables()?.over(base);
    }
    Ok(Settings::from_flags(&flags.security).over(base).with_secret_variables())
}

fn read_properties(path: &Path) -> anyhow::Result<Properties> {
    static WARNED: Once = Once::new();
    let properties = properties::read(path)?;
    if !properties.warnings.is_empty() {
        WARNED
            .call_once(|| tracing::warn!(target: "jangbu::clusters", "{}: {}", path.display(), properties.warnings.join("; ")));
    }
    Ok(properties)
}

fn stored(name: Option<&str>) -> anyhow::Result<Cluster> {
    let file = file()?;
    named(&read_file(&file)?, name, file.parent().unwrap_or(Path::new("")))
        .with_context(|| format!("in cluster file {}", file.display()))
}

fn file() -> anyhow::Result<PathBuf> {
    let file = variable("JANGBU_CLUSTERS").map(PathBuf::from).or_else(|| {
        let home = || variable("HOME").map(|home| Path::new(&home).join(".config"));
        let config = variable("XDG_CONFIG_HOME").map(PathBuf::from).or_else(home)?;
        Some(config.join("jangbu/clusters.toml"))
    });
    file.context("cannot locate clusters.toml: HOME is not set")
}

fn read_file(file: &Path) -> anyhow::Result<String> {
    match std::fs::read_to_string(file) {
        // Without a file no cluster has a name.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(String::new()),
        read => read.with_context(|| format!("cannot read cluster file {}", file.display())),
    }
}

/// An error has the line's number but not its text, which may hold a password.
fn parse(text: &str) -> anyhow::Result<Clusters> {
    toml::from_str(text).map_err(|error| {
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        anyhow!("line {}: {}", 1 + before.filter(|byte| *byte == b'\n').count(), error.message())
    })
}

/// The cluster of this name, the default if there is none, or this machine if there is no default either.
fn named(text: &str, name: Option<&str>, dir: &Path) -> anyhow::Result<Cluster> {
    let mut all = parse(text)?;
    let Some(name) = name.or(all.default.as_deref()) else {
        return Ok(Cluster::at(LOCAL.to_owned()));
    };
    if let Some(profile) = all.clusters.remove(name) {
        return profile.cluster(dir).with_context(|| format!("invalid cluster {name}"));
    }
    let known: Vec<_> = all.clusters.keys().map(String::as_str).collect();
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    bail!(NotFound(format!("unknown cluster {name}; defined clusters: {known}")))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{Cluster, Source};

    fn named(text: &str, name: Option<&str>) -> anyhow::Result<Cluster> {
        super::named(text, name, Path::new("/config"))
    }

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
            (prod.brokers.as_str(), prod.http),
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
        assert!(error.to_string().contains("line 2: unknown field `broker`"), "{error}");
        let error = named("[clusters.a]\npassword = \"hunter2\"", Some("a")).unwrap_err();
        assert!(!format!("{error:#}").contains("hunter2"), "{error}");
    }

    #[test]
    fn paths_are_relative_to_the_cluster_file() {
        let text = format!("{FILE}tls_ca = \"ca.pem\"\nuser = \"a\"\npassword_file = \"/run/a\"");
        let settings = named(&text, Some("prod")).unwrap().settings;
        assert_eq!(settings.tls_ca, Some(Source::File("/config/ca.pem".into())));
        assert_eq!(settings.password, Some(Source::File("/run/a".into())));
        assert!(named(&format!("{text}\ntoken_file = \"t\""), Some("prod")).is_err());
    }
}
