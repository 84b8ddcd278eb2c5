//! The `ssl.*` properties. `security.protocol` alone decides whether TLS is used, as in Kafka.

use std::path::Path;

use super::connection::{PROTOCOL, Protocol};
use super::problem::Fault;
use super::reader::{Found, Reader, name};
use super::value::{Parsed, choice, list};
use crate::Security;

/// Certificates or a key.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Source<'a> {
    File(&'a str),
    Pem(&'a str),
}

#[derive(Clone, Copy, PartialEq)]
enum Version {
    Tls12,
    Tls13,
}

#[derive(Default)]
pub(super) struct Tls<'a> {
    ca: Option<Found<Source<'a>>>,
    cert: Option<Found<Source<'a>>>,
    key: Option<Found<Source<'a>>>,
    ca_password: Option<Found<&'a str>>,
    key_password: Option<Found<&'a str>>,
    only_version: Option<Found<Version>>,
}

pub(super) fn read(reader: &mut Reader<'_>, protocol: Option<Protocol>, security: &mut Security) {
    let tls = Tls {
        ca: source(
            reader,
            &[
                "ssl.truststore.location",
                "ssl.truststore.certificates",
                "ssl.ca.location",
                "ssl.ca.pem",
            ],
        ),
        cert: source(
            reader,
            &[
                "ssl.keystore.location",
                "ssl.keystore.certificate.chain",
                "ssl.certificate.location",
                "ssl.certificate.pem",
            ],
        ),
        key: source(reader, &["ssl.keystore.key", "ssl.key.location", "ssl.key.pem"]),
        ca_password: reader.secret(&["ssl.truststore.password"]),
        key_password: reader.secret(&["ssl.keystore.password", "ssl.key.password"]),
        only_version: only_version(reader),
    };
    match protocol {
        Some(Protocol { has_tls: true, .. }) => tls.apply(reader, security),
        Some(_) => reader.unused(tls.names(), "unless security.protocol is SSL or SASL_SSL"),
        None => {}
    }
}

/// One of several properties that give the same thing as a file or inline.
pub(super) fn source<'a>(
    reader: &mut Reader<'a>,
    names: &[&'static str],
) -> Option<Found<Source<'a>>> {
    let all = reader.each(names, parse_source);
    reader.agree(all, false)
}

pub(super) fn parse_source<'a>(name: &str, text: &'a str) -> Parsed<Option<Source<'a>>> {
    match text.trim() {
        "" => Ok(None),
        "probe" if name.ends_with(".ca.location") => Ok(None),
        pem if !name.ends_with(".location") => Ok(Some(Source::Pem(pem))),
        // Errors show paths, so a key must not be taken for one.
        path if path.contains("-----") || path.contains('\n') || path.len() > 1024 => {
            Err(Fault::expected("the path of a file"))
        }
        path if Path::new(path).is_dir() => Err(Fault::unsupported(
            "it is a directory; name a file, or list trusted directories in SSL_CERT_DIR",
        )),
        path => Ok(Some(Source::File(path))),
    }
}

/// The version that the properties restrict the client to. Versions before 1.2 are never offered.
fn only_version(reader: &mut Reader<'_>) -> Option<Found<Version>> {
    let all = reader.each(&["ssl.enabled.protocols", "ssl.protocol"], |name, text| {
        if name == "ssl.protocol" {
            let newest = [("TLSv1.3", None), ("TLS", None), ("TLSv1.2", Some(Version::Tls12))];
            return choice(text.trim(), &newest);
        }
        let has = |version| list(text).any(|it| it.eq_ignore_ascii_case(version));
        match (has("TLSv1.2"), has("TLSv1.3")) {
            (true, false) => Ok(Some(Version::Tls12)),
            (false, true) => Ok(Some(Version::Tls13)),
            (false, false) if !text.trim().is_empty() => {
                Err(Fault::expected("a list with TLSv1.2 or TLSv1.3"))
            }
            _ => Ok(None),
        }
    });
    reader.agree(all, false)
}

impl<'a> Tls<'a> {
    #[cfg(feature = "oauth")]
    pub(super) fn trusting(
        ca: Option<Found<Source<'a>>>,
        ca_password: Option<Found<&'a str>>,
    ) -> Self {
        Self { ca, ca_password, ..Self::default() }
    }

    fn names(&self) -> impl Iterator<Item = &'static str> {
        let sources = [&self.ca, &self.cert, &self.key].map(name);
        let others = [name(&self.ca_password), name(&self.key_password), name(&self.only_version)];
        sources.into_iter().chain(others).flatten()
    }

    fn apply(&self, reader: &mut Reader<'_>, security: &mut Security) {
        if self.ca.is_none() {
            reader.unused(name(&self.ca_password), "without a valid ssl.truststore.location");
        }
        if self.cert.is_none() {
            let names = name(&self.key).into_iter().chain(name(&self.key_password));
            reader.unused(names, "without a valid client certificate or key store");
        }
        match self.load(security) {
            Ok(secured) => *security = secured,
            Err((name, fault)) => reader.report(name, fault),
        }
    }

    #[cfg(not(feature = "tls"))]
    fn load(&self, _: &Security) -> Result<Security, (&'static str, Fault)> {
        Err((PROTOCOL, Fault::feature("tls")))
    }

    #[cfg(feature = "tls")]
    fn load(&self, security: &Security) -> Result<Security, (&'static str, Fault)> {
        security.clone().with_tls(&self.config()).map_err(|error| self.blame(&error, PROTOCOL))
    }

    /// The property whose file or text `error` mentions, or else `fallback`.
    #[cfg(feature = "tls")]
    pub(super) fn blame(
        &self,
        error: &crate::Error,
        fallback: &'static str,
    ) -> (&'static str, Fault) {
        let reason = error.to_string();
        let mentioned = [self.ca, self.cert, self.key].into_iter().flatten().filter_map(|found| {
            let shown = match found.value {
                Source::File(path) => path,
                Source::Pem(_) => "inline PEM",
            };
            reason.contains(shown).then_some((shown.len(), found.name))
        });
        let name = mentioned.max().map_or(fallback, |(_, name)| name);
        let needs_feature = reason.contains("`keystore` feature");
        (name, if needs_feature { Fault::feature("keystore") } else { Fault::invalid(reason) })
    }

    #[cfg(feature = "tls")]
    pub(super) fn config(&self) -> crate::TlsConfig {
        let value = |found: Option<Found<Source<'a>>>| found.map(|found| found.value);
        let mut config = crate::TlsConfig::default()
            .with_host_name_check(crate::HostNameCheck::AlternativeOrCommonName);
        config = match value(self.ca) {
            Some(Source::File(path)) => config.with_ca_file(path),
            Some(Source::Pem(pem)) => config.with_ca_pem(pem),
            None => config,
        };
        config = match value(self.cert) {
            Some(Source::File(path)) => config.with_cert_file(path),
            Some(Source::Pem(pem)) => config.with_cert_pem(pem),
            None => config,
        };
        config = match value(self.cert).and(value(self.key)) {
            Some(Source::File(path)) => config.with_key_file(path),
            Some(Source::Pem(pem)) => config.with_key_pem(pem),
            None => config,
        };
        if let Some(password) = self.ca_password {
            config = config.with_ca_password(password.value);
        }
        if let Some(password) = self.key_password {
            config = config.with_key_password(password.value);
        }
        match self.only_version.map(|found| found.value) {
            Some(Version::Tls12) => config.with_only_version(&rustls::version::TLS12),
            Some(Version::Tls13) => config.with_only_version(&rustls::version::TLS13),
            None => config,
        }
    }
}
