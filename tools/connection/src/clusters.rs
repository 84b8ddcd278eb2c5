//! Named clusters: the file that lists them, which cluster a command connects to, and with which credentials.
//!
//! A flag wins over its environment variable, that over the file's default, and that over this machine.
//!
//! Invariant: a named cluster's credentials come only with its own addresses. The file is not even read for an address
//! from a flag or a variable.

pub mod import;
pub(crate) mod named;
mod overrides;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, anyhow, bail, ensure};
use jangbu_cli::{Brokers, LoadArgs};
use jangbu_client::Security;
use jangbu_external::properties::{self, Properties};
use jangbu_external::separate;
use jangbu_external::settings::{Provider, SaslMechanism, Settings, Source};
use jangbu_terminal::explain::{BadUsage, NotFound};
use jangbu_terminal::secret::variable;
use serde::Deserialize;

use self::named::Named;
use self::overrides::{from_flags, from_variables, security, with_secret_variables};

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
    /// For `registry`. Without them, it gets `settings`.
    registry_settings: Option<Settings>,
}

/// An entry of the cluster file, or without its addresses, the settings for another server within one.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Profile {
    brokers: Option<String>,
    http: Option<String>,
    registry: Option<String>,
    registry_security: Option<Box<Profile>>,
    tls: Option<bool>,
    tls_ca: Option<PathBuf>,
    tls_ca_password_file: Option<PathBuf>,
    tls_cert: Option<PathBuf>,
    tls_key: Option<PathBuf>,
    tls_key_password_file: Option<PathBuf>,
    tls_key_entry_password_file: Option<PathBuf>,
    tls_verify_host_name: Option<bool>,
    user: Option<String>,
    password_file: Option<PathBuf>,
    sasl_mechanism: Option<String>,
    token_file: Option<PathBuf>,
    oauth: Option<OAuth>,
    #[serde(default)]
    sasl_extensions: BTreeMap<String, String>,
}

/// The client credentials of an entry.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OAuth {
    token_url: String,
    client_id: String,
    client_secret_file: PathBuf,
    scope: Option<String>,
    #[serde(default)]
    url_encode: bool,
    security: Option<Box<Profile>>,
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
        let settings = Settings::default();
        Self { brokers, http: Vec::new(), registry: None, settings, registry_settings: None }
    }

    /// The same with the settings of a file, and with its registry if there is none yet.
    fn with_file(self, file: Option<Properties>) -> Self {
        let Some(file) = file else { return self };
        let registry = self.registry.or_else(|| file.registry_of(&self.brokers));
        let own = registry.as_ref().map(|urls| file.registry.settings_for(urls));
        let registry_settings = match self.registry_settings {
            Some(stored) if own.as_ref().is_none_or(|it| *it == Settings::default()) => {
                Some(stored)
            }
            _ => own,
        };
        Self { registry, registry_settings, settings: file.settings, ..self }
    }

    /// The registry that it names. `place` ends a password prompt.
    pub(crate) fn named_registry(&self, place: &str) -> anyhow::Result<Option<Named>> {
        let named = self.registry.as_ref().map(|urls| match &self.registry_settings {
            Some(own) => Named::beside(urls, own, &self.settings, place),
            None => Ok(Named::with(urls, security(&self.settings, place)?)),
        });
        named.transpose()
    }

    /// The credentials for its brokers, and the HTTP ports of its nodes. It may prompt for a password.
    ///
    /// # Errors
    /// If the settings are incomplete, or a file that they name is invalid.
    pub fn security(&self) -> anyhow::Result<Security> {
        security(&self.settings, "")
    }
}

impl Profile {
    /// `dir` holds the cluster file.
    fn cluster(mut self, dir: &Path) -> anyhow::Result<Cluster> {
        let (brokers, registry) =
            (self.brokers.take().context("brokers is missing")?, self.registry.take());
        let http = self.http.take().unwrap_or_default();
        let http =
            http.split(',').map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned).collect();
        let registry_settings = self.registry_security.take().map(|it| it.settings(dir));
        let registry_settings = registry_settings.transpose().context("in registry_security")?;
        Ok(Cluster { brokers, http, registry, settings: self.settings(dir)?, registry_settings })
    }

    fn settings(self, dir: &Path) -> anyhow::Result<Settings> {
        ensure!(
            self.brokers.or(self.http).or(self.registry).is_none()
                && self.registry_security.is_none(),
            "only TLS and login keys are allowed here"
        );
        let located = |path: PathBuf| {
            Source::File(match (path.strip_prefix("~"), variable("HOME")) {
                (Ok(rest), Some(home)) => Path::new(&home).join(rest),
                _ => dir.join(&path),
            })
        };
        let file = |path: Option<PathBuf>| path.map(located);
        let provider = self.oauth.map(|oauth| {
            anyhow::Ok(Box::new(Provider {
                url: oauth.token_url,
                client_id: oauth.client_id,
                client_secret: located(oauth.client_secret_file),
                scope: oauth.scope,
                is_encoded: oauth.url_encode,
                tls: oauth.security.map(|it| it.settings(dir)).transpose()?.unwrap_or_default(),
            }))
        });
        let settings = Settings {
            tls: self.tls == Some(true),
            tls_ca: file(self.tls_ca),
            tls_ca_password: file(self.tls_ca_password_file),
            tls_cert: file(self.tls_cert),
            tls_key: file(self.tls_key),
            tls_key_password: file(self.tls_key_password_file),
            tls_key_entry_password: file(self.tls_key_entry_password_file),
            skips_host_name: self.tls_verify_host_name == Some(false),
            user: self.user,
            password: file(self.password_file),
            mechanism: self.sasl_mechanism.as_deref().map(SaslMechanism::parse).transpose()?,
            token: file(self.token_file),
            provider: provider.transpose()?,
            extensions: self.sasl_extensions,
            ..Settings::default()
        };
        ensure!(
            self.tls != Some(false) || !settings.uses_tls(),
            "tls = false contradicts tls_ca, tls_cert and tls_key"
        );
        ensure!(
            settings.user.is_none() || settings.token.is_none(),
            "user and token_file cannot be used together"
        );
        ensure!(
            settings.provider.is_none() || (settings.user.is_none() && settings.token.is_none()),
            "oauth cannot be used together with user or token_file"
        );
        Ok(settings)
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
    let cluster = cluster.with_file(properties);
    Ok(Cluster { settings: overridden(cluster.settings, flags)?, ..cluster })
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
    security(&for_given_address(base, flags)?, "")
}

fn for_given_address(base: Settings, flags: &Brokers) -> anyhow::Result<Settings> {
    let mut settings = overridden(base, flags)?;
    // Without a user, a certificate or a token, the other flags complete a named cluster.
    if !settings.has_login() {
        (settings.password, settings.mechanism) = (None, None);
    }
    settings.tls_key = settings.tls_key.filter(|_| settings.tls_cert.is_some());
    Ok(settings)
}

/// The registry at a URL from a flag or a variable. A login from a flag is meant for it, but that of the brokers in
/// `command_config` is not.
pub(crate) fn given_registry(
    urls: &str,
    flags: &Brokers,
    command_config: Option<&Path>,
) -> anyhow::Result<Named> {
    let has_login = flags.security.user.is_some() || flags.security.token_file.is_some();
    let Some(file) = command_config.filter(|_| !has_login).map(read_properties).transpose()? else {
        return Ok(Named::with(urls, security_for_given_address(flags, command_config)?));
    };
    let own = file.registry.settings_for(urls);
    Named::beside(urls, &own, &for_given_address(file.settings, flags)?, "")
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
    Ok(Some((brokers, security(&settings, " on the second cluster")?)))
}

/// The brokers and credentials of one side of a comparison: a named cluster, or addresses. It takes none from the environment.
///
/// # Errors
/// As [`meant`] and [`Cluster::security`].
pub fn compared(name: &str, config: Option<&Path>) -> anyhow::Result<(String, Security)> {
    let cluster = side(name, config)?;
    Ok((cluster.brokers, security(&cluster.settings, &format!(" on {name}"))?))
}

/// The registry of one side of a comparison, if `given`, its named cluster or its file names one. `given` gets only what
/// the file has for it.
pub(crate) fn compared_registry(
    name: &str,
    config: Option<&Path>,
    given: Option<&str>,
) -> anyhow::Result<Option<Named>> {
    let Some(urls) = given else {
        return side(name, config)?.named_registry(&format!(" on {name}"));
    };
    let file = config.map(read_properties).transpose()?.unwrap_or_default();
    let settings = separate::completed(urls, &file.registry.settings_for(urls), &file.settings);
    Ok(Some(Named::with(urls, security(&settings, "")?)))
}

fn side(name: &str, config: Option<&Path>) -> anyhow::Result<Cluster> {
    let cluster =
        if name.contains(':') { Cluster::at(name.to_owned()) } else { stored(Some(name))? };
    Ok(cluster.with_file(config.map(read_properties).transpose()?))
}

/// `base` under the flags, and under the variables unless a flag chose it.
fn overridden(mut base: Settings, flags: &Brokers) -> anyhow::Result<Settings> {
    if flags.cluster.is_none() && flags.security.command_config.is_none() {
        base = from_variables()?.over(base);
    }
    Ok(with_secret_variables(from_flags(&flags.security).over(base)))
}

fn read_properties(path: &Path) -> anyhow::Result<Properties> {
    static WARNED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
    let properties = properties::read(path)?;
    let is_new = WARNED.lock().unwrap_or_else(PoisonError::into_inner).insert(path.to_owned());
    if is_new && !properties.warnings.is_empty() {
        tracing::warn!(target: "jangbu::clusters", "{}: {}", path.display(), properties.warnings.join("; "));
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
    const BYTES_MAX: u64 = 16 << 20;
    match std::fs::File::open(file).and_then(|file| jangbu_wire::text::read(file, BYTES_MAX)) {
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
