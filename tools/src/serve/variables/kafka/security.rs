//! Translates Kafka's authorizer, SASL and TLS configs, including those of single listeners.
//!
//! Invariant: what cannot be translated keeps clients out or stops the start. A listener keeps its protocol, so one whose
//! users or certificate are missing accepts nobody.

use anyhow::ensure;
use jangbu_server::config::kafka::fate;
use jangbu_server::config::security::{HttpAuth, MECHANISMS, Protocol, split_list};

use super::listeners::Listeners;
use super::{Given, SAME_VALUE, Translator, guards, names};
use crate::serve::variables::boolean;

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
        forbids_plaintext: bool,
    ) -> anyhow::Result<()> {
        let protocols: Vec<_> =
            listeners.clients.iter().map(|listener| listeners.protocol(&listener.name)).collect();
        if forbids_plaintext && protocols.iter().all(|it| *it == Protocol::Plaintext) {
            self.refuse(
                names::PLAINTEXT,
                "forbids a node without TLS or SASL; add such a listener",
            );
        }
        self.authorizer()?;
        let has_tls = protocols.iter().any(|protocol| protocol.is_tls());
        let mut modes: Vec<(String, Given)> = Vec::new();
        for (name, given) in std::mem::take(&mut self.configs) {
            let (listener, config) = split_listener(&name, listeners).unzip();
            let config = config.unwrap_or(&name);
            let uses_tls = listener.map_or(has_tls, |it| listeners.protocol(it).is_tls());
            // As in Kafka, the config without a listener does not apply to SASL_SSL.
            let verifies = uses_tls && (listener.is_some() || protocols.contains(&Protocol::Ssl));
            if config == CLIENT_AUTH && verifies {
                let prefix = listener.map(|name| format!("{name}:")).unwrap_or_default();
                modes.push((format!("{prefix}{}", given.value), given));
            } else if config == CLIENT_AUTH {
                // The configs of single listeners sort before it.
                let is_met = listener.is_none()
                    && (modes.iter().any(|(_, given)| is_required(given))
                        || listeners
                            .controller_names
                            .iter()
                            .any(|it| listeners.protocol(it).is_tls()));
                self.unused_client_auth(&given, is_met);
            } else if config.starts_with("ssl.") && !uses_tls {
                self.note(&given, "is not needed: it applies to no listener with TLS");
            } else if config == "sasl.enabled.mechanisms" {
                self.mechanisms(&given)?;
            } else if listener.is_some() && SAME_VALUE.split(' ').any(|it| it == config) {
                self.by_fate(config, &given)?;
            } else if listener.is_none() && is_for_no_listener(&name, listeners) {
                self.refuse(&given.variable, "names no listener; correct the name, or remove it");
            } else {
                self.configs.insert(name, given);
            }
        }
        self.client_auth(listeners, &modes)?;
        // Kafka has no HTTP port. It takes the same passwords, which must not cross the network in the clear.
        let own = &self.own.settings;
        if protocols.contains(&Protocol::SaslSsl)
            && self.translated.sources.contains_key("listen")
            && own.http_auth != HttpAuth::Optional
            && !own.http.ip().is_loopback()
        {
            self.set_default("http_tls", true);
        }
        self.secret_files()
    }

    fn authorizer(&mut self) -> anyhow::Result<()> {
        let Some(given) = self.take("authorizer.class.name") else {
            self.without_authorizer();
            return Ok(());
        };
        if !AUTHORIZERS.contains(&given.value.as_str()) {
            let reason = "names a Java plugin, whose rules jangbu cannot enforce; remove it, and set \
                          JANGBU_AUTHORIZE=true to enforce Kafka's ACLs";
            self.refuse(&given.variable, reason);
        }
        self.set("authorize", &given, "true")
    }

    fn without_authorizer(&mut self) {
        if self.own.settings.authorize {
            return;
        }
        let Some(given) = self.take("allow.everyone.if.no.acl.found") else { return };
        if boolean(&given.value) != Some(true) {
            let reason = format!(
                "has no effect, so everyone has full access; set KAFKA_AUTHORIZER_CLASS_NAME={}, or remove it",
                AUTHORIZERS[0]
            );
            self.refuse(&given.variable, reason);
        }
        self.note(&given, "is not needed: there is no authorizer");
    }

    /// `is_met` if some other listener or the peer port checks certificates.
    fn unused_client_auth(&mut self, given: &Given, is_met: bool) {
        if is_required(given) && !is_met {
            let reason = "applies to no listener, so no certificate is required; use an SSL listener, \
                          set KAFKA_LISTENER_NAME_<NAME>_SSL_CLIENT_AUTH for a SASL_SSL one, or remove it";
            self.refuse(&given.variable, reason);
        }
        self.note(given, "is not needed: it applies to no listener");
    }

    /// `modes` are `[LISTENER:]MODE`.
    fn client_auth(
        &mut self,
        listeners: &Listeners,
        modes: &[(String, Given)],
    ) -> anyhow::Result<()> {
        let (mut all, general): (Vec<_>, Vec<_>) =
            modes.iter().map(|(mode, _)| mode.clone()).partition(|mode| mode.contains(':'));
        let without_mode = |protocol: Protocol| -> Vec<String> {
            let names = listeners.clients.iter().map(|listener| &listener.name);
            let names = names.filter(|name| listeners.protocol(name) == protocol);
            names
                .filter(|name| !all.iter().any(|it| it.starts_with(&format!("{name}:"))))
                .cloned()
                .collect()
        };
        let (ssl, sasl_ssl) = (without_mode(Protocol::Ssl), without_mode(Protocol::SaslSsl));
        // Bitnami's image requires client certificates by default. The start check wants either default stated.
        let default = if listeners.are_bitnamis { "required" } else { "none" };
        let is_default = (listeners.are_bitnamis || self.translated.sources.contains_key("listen"))
            && general.is_empty()
            && !ssl.is_empty()
            && self.own.settings.tls_client_auth.is_empty();
        match general.into_iter().next().or_else(|| is_default.then(|| default.to_owned())) {
            Some(mode) if sasl_ssl.is_empty() => all.push(mode),
            Some(mode) => all.extend(ssl.iter().map(|name| format!("{name}:{mode}"))),
            None => {}
        }
        let all = all.join(",");
        if is_default {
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

fn is_required(given: &Given) -> bool {
    given.value.eq_ignore_ascii_case("required")
}

/// A listener's name as the start of a config's name. The images disagree on how `_` and `-` are written, so `.` stands for both.
fn dotted(text: &str) -> String {
    text.to_ascii_lowercase().replace(['_', '-'], ".") + "."
}

/// Whether a protective config is for a listener that neither clients nor the controller have.
fn is_for_no_listener(name: &str, listeners: &Listeners) -> bool {
    let Some(rest) = name.strip_prefix("listener.name.") else { return false };
    let mut all = listeners.clients.iter().map(|it| &it.name).chain(&listeners.controller_names);
    guards::protects(name) && !all.any(|it| dotted(rest).starts_with(&dotted(it)))
}

/// Splits `listener.name.NAME.[MECHANISM.]CONFIG` into a client listener and the config.
fn split_listener<'a>(name: &'a str, listeners: &'a Listeners) -> Option<(&'a str, &'a str)> {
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
