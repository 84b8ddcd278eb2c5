//! Translates Kafka's authorizer, SASL and TLS configs, including those of single listeners.
//!
//! Invariant: what cannot be translated keeps clients out or stops the start. A listener keeps its protocol, so one whose
//! users or certificate are missing accepts nobody.

use anyhow::ensure;
use jangbu_server::config::kafka::fate;
use jangbu_server::config::security::{MECHANISMS, Protocol, split_list};

use super::listeners::Listeners;
use super::{Given, SAME_VALUE, Translator};
use crate::serve::variables::{Variables, boolean};

/// The authorizers whose rules jangbu follows.
const AUTHORIZERS: [&str; 3] = [
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
];
/// Where the Apache and Confluent images look for the files of [`SECRET_FILES`].
const SECRETS: &str = "/etc/kafka/secrets";
const SECRET_FILES: [(&[&str], &str); 4] = [
    (&["ssl.keystore.filename"], "tls_cert"),
    (&["ssl.keystore.credentials", "ssl.key.credentials"], "tls_key_password_file"),
    (&["ssl.truststore.filename"], "tls_ca"),
    (&["ssl.truststore.credentials"], "tls_ca_password_file"),
];
const CLIENT_AUTH: &str = "ssl.client.auth";

impl Translator<'_> {
    pub(super) fn security(
        &mut self,
        listeners: &Listeners,
        variables: &Variables,
    ) -> anyhow::Result<()> {
        let protocols: Vec<_> =
            listeners.clients.iter().map(|listener| listeners.protocol(&listener.name)).collect();
        let allows_plaintext = variables.get("ALLOW_PLAINTEXT_LISTENER").and_then(|it| boolean(it));
        ensure!(
            allows_plaintext != Some(false)
                || protocols.iter().any(|it| *it != Protocol::Plaintext),
            "ALLOW_PLAINTEXT_LISTENER forbids a node without TLS or SASL; add such a listener"
        );
        if let Some(given) = self.take("authorizer.class.name") {
            ensure!(
                AUTHORIZERS.contains(&given.value.as_str()),
                "{} names a Java plugin, whose rules jangbu cannot enforce; remove it, and set \
                 JANGBU_AUTHORIZE=true to enforce Kafka's ACLs",
                given.variable
            );
            self.set("authorize", &given, "true")?;
        }
        let has_tls = protocols.iter().any(|protocol| protocol.is_tls());
        let mut modes = Vec::new();
        for (name, given) in std::mem::take(&mut self.configs) {
            let (listener, config) = split_listener(&name, listeners).unzip();
            let config = config.unwrap_or(&name);
            let uses_tls = listener.map_or(has_tls, |it| listeners.protocol(it).is_tls());
            if config.starts_with("ssl.") && !uses_tls {
                self.note(&given, "is not needed: it applies to no listener with TLS");
            } else if config == CLIENT_AUTH {
                let prefix = listener.map(|name| format!("{name}:")).unwrap_or_default();
                modes.push((format!("{prefix}{}", given.value), given));
            } else if config == "sasl.enabled.mechanisms" {
                self.mechanisms(&given)?;
            } else if listener.is_some() && SAME_VALUE.split(' ').any(|it| it == config) {
                self.by_fate(config, &given)?;
            } else {
                self.configs.insert(name, given);
            }
        }
        // Bitnami's image requires client certificates by default.
        let is_default = listeners.are_bitnamis
            && protocols.contains(&Protocol::Ssl)
            && self.own.settings.tls_client_auth.is_empty()
            && modes.iter().all(|(mode, _)| mode.contains(':'));
        self.client_auth(&modes, is_default)?;
        // Kafka's default, which the start check wants stated.
        let is_unset = modes.is_empty() && self.own.settings.tls_client_auth.is_empty();
        if is_unset && !is_default && protocols.contains(&Protocol::Ssl) {
            self.set_default("tls_client_auth", "none".to_owned());
        }
        self.secret_files()
    }

    fn client_auth(&mut self, modes: &[(String, Given)], is_required: bool) -> anyhow::Result<()> {
        let all = modes.iter().map(|(mode, _)| mode.as_str());
        let all = all.chain(is_required.then_some("required")).collect::<Vec<_>>().join(",");
        if is_required {
            self.set_default("tls_client_auth", all.clone());
        }
        modes.iter().try_for_each(|(_, given)| self.set("tls_client_auth", given, &all))
    }

    fn mechanisms(&mut self, given: &Given) -> anyhow::Result<()> {
        let listed = split_list(&given.value.to_uppercase(), ',');
        let known = MECHANISMS.into_iter().filter(|name| listed.iter().any(|it| it == name));
        let known: Vec<_> = known.collect();
        let supported = format!("jangbu supports {}", MECHANISMS.join(", "));
        ensure!(
            !known.is_empty() || self.own.fixed.contains_key("sasl_mechanisms"),
            "{} has no usable mechanism; {supported}",
            given.variable
        );
        if known.len() < listed.len() {
            self.note(given, format!("has a mechanism that stays disabled; {supported}"));
        }
        self.set("sasl_mechanisms", given, &known.join(","))
    }

    fn secret_files(&mut self) -> anyhow::Result<()> {
        for (names, key) in SECRET_FILES {
            if let Some((_, given)) = self.take_first(names) {
                self.set(key, &given, &format!("{SECRETS}/{}", given.value))?;
            }
        }
        Ok(())
    }
}

/// Splits `listener.name.NAME.[MECHANISM.]CONFIG` into a client listener and the config. The images disagree on how `_` and `-`
/// in NAME are written, so `.` matches them too.
fn split_listener<'a>(name: &'a str, listeners: &'a Listeners) -> Option<(&'a str, &'a str)> {
    let dotted = |text: &str| text.to_ascii_lowercase().replace(['_', '-'], ".") + ".";
    let rest = name.strip_prefix("listener.name.")?;
    let splits = listeners.clients.iter().filter_map(|listener| {
        let prefix = dotted(&listener.name);
        let config = rest.get(prefix.len()..).filter(|_| dotted(rest).starts_with(&prefix))?;
        let configs = [Some(config), config.strip_prefix("oauthbearer.")];
        let config = configs.into_iter().flatten().find(|config| fate::of(config).is_some())?;
        Some((listener.name.as_str(), config))
    });
    splits.max_by_key(|(listener, _)| listener.len())
}
