//! The properties of `OAUTHBEARER`: where tokens come from, and SASL extensions.

#![cfg_attr(
    not(feature = "oauth"),
    allow(
        dead_code,
        reason = "properties are checked in every build, but only `oauth` uses all values"
    )
)]

use std::time::Duration;

use super::jaas::{self, Module};
use super::problem::Fault;
use super::reader::{Found, Reader, name};
use super::sasl::or_option;
use super::tls::{self, Source};
use super::value::{Parsed, boolean, choice, timeout};
#[cfg(feature = "sasl")]
use crate::Sasl;

const URL: &str = "sasl.oauthbearer.token.endpoint.url";
const ID: [&str; 2] =
    ["sasl.oauthbearer.client.id", "sasl.oauthbearer.client.credentials.client.id"];
const SECRET: [&str; 2] =
    ["sasl.oauthbearer.client.secret", "sasl.oauthbearer.client.credentials.client.secret"];
const EXTENSIONS: &str = "sasl.oauthbearer.extensions";

pub(super) struct OAuth<'a> {
    url: Option<Found<&'a str>>,
    id: Option<Found<&'a str>>,
    secret: Option<Found<&'a str>>,
    scope: Option<Found<&'a str>>,
    ca: Option<Found<Source<'a>>>,
    ca_password: Option<Found<&'a str>>,
    is_encoded: bool,
    /// For connecting and for reading.
    timeouts: Vec<Found<Duration>>,
    extensions: Vec<Found<(&'a str, &'a str)>>,
}

impl<'a> OAuth<'a> {
    /// The options of `OAuthBearerLoginModule`. The content of a trust store decides its type.
    pub(super) const OPTIONS: [&'static str; 7] = [
        "clientId",
        "clientSecret",
        "scope",
        "ssl.truststore.location",
        "ssl.truststore.certificates",
        "ssl.truststore.password",
        "ssl.truststore.type",
    ];

    pub(super) fn read<'r: 'a>(reader: &mut Reader<'r>, module: Option<&'a Module>) -> Self {
        let (url, id, secret) = (reader.text(&[URL]), reader.text(&ID), reader.secret(&SECRET));
        let scope = reader.text(&["sasl.oauthbearer.scope"]);
        let is_oidc = reader.find(&["sasl.oauthbearer.method"], |text| {
            choice(text, &[("default", false), ("oidc", true)])
        });
        if let Some(method) = is_oidc.filter(|it| it.value != url.is_some()) {
            reader.report(
                method.name,
                Fault::conflict(format!("must be oidc if and only if {URL} is set")),
            );
        }
        let timeouts = ["sasl.login.connect.timeout.ms", "sasl.login.read.timeout.ms"];
        Self {
            url,
            id: or_option(reader, id, module, "clientId"),
            secret: or_option(reader, secret, module, "clientSecret"),
            scope: or_option(reader, scope, module, "scope"),
            ca: provider_ca(reader, module),
            ca_password: or_option(reader, None, module, "ssl.truststore.password"),
            is_encoded: reader
                .get(&["sasl.oauthbearer.header.urlencode"], boolean)
                .unwrap_or(false),
            timeouts: reader.each(&timeouts, |_, text| timeout(text).map(Some)),
            extensions: extensions(reader, module),
        }
    }

    /// The properties that are set, without `sasl.jaas.config`.
    pub(super) fn names(&self) -> impl Iterator<Item = &'static str> {
        let extensions = self.extensions.iter().map(|it| it.name).find(|it| *it != jaas::NAME);
        self.provider_names().chain(extensions)
    }

    /// Those of [`OAuth::names`] that say where tokens come from.
    pub(super) fn provider_names(&self) -> impl Iterator<Item = &'static str> {
        name(&self.url).into_iter().chain(self.request_names().filter(|it| *it != jaas::NAME))
    }

    fn request_names(&self) -> impl Iterator<Item = &'static str> {
        let names = [name(&self.id), name(&self.secret), name(&self.scope), name(&self.ca)];
        names.into_iter().flatten().chain(self.timeouts.iter().map(|it| it.name))
    }

    fn token_file(&self) -> Option<&'a str> {
        let path = self.url?.value.strip_prefix("file:")?;
        Some(path.strip_prefix("//").unwrap_or(path))
    }

    #[cfg(not(feature = "oauth"))]
    pub(super) fn check_feature(&self, reader: &mut Reader<'_>) {
        if self.url.is_some() && self.token_file().is_none() {
            reader.report(URL, Fault::feature("oauth"));
        }
    }

    /// `None` only if a problem has been reported.
    #[cfg(feature = "sasl")]
    pub(super) fn credentials(&self, reader: &mut Reader<'_>) -> Option<Sasl> {
        let Some(url) = self.url else {
            reader.require(
                &[URL],
                "OAUTHBEARER needs it, or a token callback in `Properties::with_sasl`",
            );
            return None;
        };
        let Some(path) = self.token_file().map(str::to_owned) else {
            return self.provider(reader, url.value);
        };
        let names: std::collections::BTreeSet<_> = self.request_names().collect();
        reader.unused(names, "with a token file");
        Some(Sasl::oauth_bearer(move || read_token(path.clone())))
    }

    #[cfg(all(feature = "sasl", not(feature = "oauth")))]
    fn provider(&self, reader: &mut Reader<'_>, _: &str) -> Option<Sasl> {
        self.check_feature(reader);
        None
    }

    #[cfg(feature = "oauth")]
    fn provider(&self, reader: &mut Reader<'_>, url: &str) -> Option<Sasl> {
        use crate::OAuthClientAuthentication::{Basic, BasicUnencoded};
        for (name, found) in [(ID[0], self.id), (SECRET[0], self.secret)] {
            if found.is_none() {
                reader.require(
                    &[name, jaas::NAME],
                    "a token request needs it, here or in sasl.jaas.config",
                );
            }
        }
        let tls = tls::Tls::trusting(self.ca, self.ca_password);
        let mut config = crate::OAuthConfig::new(url, self.id?.value, self.secret?.value)
            .with_client_authentication(if self.is_encoded { Basic } else { BasicUnencoded })
            .with_tls(tls.config());
        if let Some(scope) = self.scope {
            config = config.with_scope(scope.value);
        }
        if !self.timeouts.is_empty() {
            // One that is not set counts as much as the other.
            let sum = self.timeouts.iter().cycle().take(2).map(|it| it.value).sum::<Duration>();
            config = config.with_timeout(sum);
        }
        let sasl = Sasl::oauth_client_credentials(config).map_err(|error| tls.blame(&error, URL));
        sasl.map_err(|(name, fault)| reader.report(name, fault)).ok()
    }

    #[cfg(feature = "sasl")]
    pub(super) fn extend(&self, reader: &mut Reader<'_>, mut sasl: Sasl) -> Sasl {
        for Found { name, value: (key, value) } in &self.extensions {
            match sasl.clone().with_extension(*key, *value) {
                Ok(extended) => sasl = extended,
                Err(error) => {
                    reader.report(name, Fault::invalid(error.to_string()));
                    break;
                }
            }
        }
        sasl
    }
}

fn provider_ca<'a, 'r: 'a>(
    reader: &mut Reader<'r>,
    module: Option<&'a Module>,
) -> Option<Found<Source<'a>>> {
    let mut all = Vec::from_iter(tls::source(reader, &["https.ca.location", "https.ca.pem"]));
    for option in ["ssl.truststore.location", "ssl.truststore.certificates"] {
        let text = module.and_then(|module| module.options.get(option));
        match tls::parse_source(option, text.map_or("", String::as_str)) {
            Ok(source) => all.extend(source.map(|value| Found { name: jaas::NAME, value })),
            Err(fault) => reader.report(jaas::NAME, fault),
        }
    }
    reader.agree(all, false)
}

fn extensions<'a, 'r: 'a>(
    reader: &mut Reader<'r>,
    module: Option<&'a Module>,
) -> Vec<Found<(&'a str, &'a str)>> {
    let listed = reader.get(&[EXTENSIONS], pairs).unwrap_or_default();
    let mut all: Vec<_> =
        listed.into_iter().map(|value| Found { name: EXTENSIONS, value }).collect();
    for (option, value) in module.iter().flat_map(|module| &module.options) {
        let Some(key) = option.strip_prefix("extension_") else { continue };
        if all.iter().any(|it| it.value.0 == key && it.value.1 != value) {
            reader.report(
                jaas::NAME,
                Fault::conflict(format!("an extension conflicts with {EXTENSIONS}")),
            );
        }
        all.push(Found { name: jaas::NAME, value: (key, value.as_str()) });
    }
    all
}

fn pairs(text: &str) -> Parsed<Vec<(&str, &str)>> {
    let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
    let pairs: Option<_> = items.map(|item| item.split_once('=')).collect();
    pairs
        .filter(|_| !text.contains('\\'))
        .ok_or_else(|| Fault::expected("NAME=VALUE pairs without backslashes, separated by commas"))
}

#[cfg(feature = "sasl")]
async fn read_token(path: String) -> std::io::Result<String> {
    const FILE_BYTES_MAX: u64 = 1 << 20;
    let read = || jangbu_wire::text::read(std::fs::File::open(path)?, FILE_BYTES_MAX);
    tokio::task::spawn_blocking(read).await?
}
