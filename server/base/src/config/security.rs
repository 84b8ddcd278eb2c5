//! Listeners, TLS, SASL and authorization settings: their types, defaults and checks.
//!
//! The default is one PLAINTEXT listener on loopback, without authentication or ACLs.
//!
//! Not here: reading certificates, secrets and key sets (the `security` layer).

mod check;
mod listeners;
#[cfg(test)]
mod tests;

use std::fmt;
use std::str::FromStr;

use serde::Deserialize;
use zeroize::Zeroizing;

use super::Config;
pub use listeners::{ListenerConfig, PLAINTEXT, check_addresses};

/// The SASL mechanisms that a node implements.
pub const MECHANISMS: [&str; 4] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"];
/// The largest frame that a client may send before it has authenticated.
pub const SASL_FRAME_BYTES_MAX: usize = 64 << 10;

impl Config {
    /// The enabled SASL mechanisms, with the default applied.
    pub fn mechanisms(&self) -> Vec<&'static str> {
        let is_enabled = |name: &&str| match self.sasl_mechanisms.as_slice() {
            [] => *name != "OAUTHBEARER" || self.oauth_jwks.is_some(),
            listed => listed.iter().any(|listed| listed.eq_ignore_ascii_case(name)),
        };
        MECHANISMS.into_iter().filter(is_enabled).collect()
    }

    /// Whether this node has a certificate or a secret for other nodes.
    pub fn has_peer_credentials(&self) -> bool {
        self.peer_cert.is_some() || self.peer_secret.is_some() || self.peer_secret_file.is_some()
    }

    /// Whether nodes that do not authenticate are refused.
    pub fn requires_peer_auth(&self) -> bool {
        self.has_peer_credentials() && self.peer_auth != Some(PeerAuthMode::Optional)
    }

    /// Whether an HTTP request without credentials is refused. `has_login` says whether any Kafka listener authenticates.
    pub fn http_requires_auth(&self, has_login: bool) -> bool {
        match self.http_auth {
            HttpAuth::Auto => has_login,
            HttpAuth::Required => true,
            HttpAuth::Optional => false,
        }
    }

    /// Whether the flags of "Regaining admin access" open the HTTP port to this machine. They suspend other settings on purpose.
    fn is_regaining_access(&self) -> bool {
        self.http.ip().is_loopback()
            && !self.http_tls
            && self.http_auth == HttpAuth::Optional
            && self.super_users == ["User:ANONYMOUS"]
    }
}

/// The items of a list that is written with `separator`, trimmed and without empty ones.
#[must_use]
pub fn split_list(text: &str, separator: char) -> Vec<String> {
    let items = text.split(separator).map(str::trim);
    items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

/// A password or a shared secret. It is hidden from `Debug` and erased on drop.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Zeroizing<String>);

impl Secret {
    /// Wraps `text`.
    #[must_use]
    pub fn new(text: impl Into<String>) -> Self {
        Self(Zeroizing::new(text.into()))
    }

    /// The secret itself.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Self {
        Self::new(text)
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self::new(text)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// Kafka's security protocols. The discriminants are Kafka's ids.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Protocol {
    /// No encryption and no authentication.
    #[default]
    Plaintext = 0,
    /// TLS, optionally with client certificates.
    Ssl = 1,
    /// SASL without encryption.
    SaslPlaintext = 2,
    /// SASL over TLS.
    SaslSsl = 3,
}

impl Protocol {
    /// All protocols, in the order of their ids.
    pub const ALL: [Self; 4] = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];

    /// Kafka's name, such as `SASL_SSL`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// Whether connections are encrypted.
    #[must_use]
    pub fn is_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Whether clients authenticate with SASL.
    #[must_use]
    pub fn is_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    /// Whether every client of a listener with this mode has to prove who it is.
    #[must_use]
    pub fn authenticates(self, client_auth: ClientAuth) -> bool {
        self.is_sasl() || client_auth == ClientAuth::Required
    }
}

/// Whether TLS clients present a certificate, as Kafka's `ssl.client.auth`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum ClientAuth {
    /// No certificate is asked for.
    #[default]
    None,
    /// A certificate is optional, and verified if presented.
    Requested,
    /// A valid certificate is required.
    Required,
}

impl ClientAuth {
    const ALL: [Self; 3] = [Self::None, Self::Requested, Self::Required];

    /// The setting's spelling.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Requested => "requested",
            Self::Required => "required",
        }
    }
}

/// Whether HTTP requests need credentials. `/healthz` and `/readyz` never do.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum HttpAuth {
    /// Required if any Kafka listener authenticates its clients.
    #[default]
    Auto,
    /// A request without credentials is refused.
    Required,
    /// A request without credentials is made by `User:ANONYMOUS`.
    Optional,
}

impl HttpAuth {
    const ALL: [Self; 3] = [Self::Auto, Self::Required, Self::Optional];

    /// The setting's spelling.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Required => "required",
            Self::Optional => "optional",
        }
    }
}

/// Whether other nodes must authenticate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum PeerAuthMode {
    /// Plaintext is accepted too, and dialed as a fallback: the first step of a rolling change. Without peer
    /// credentials, it allows an open peer port on a secured node.
    Optional,
    /// Only authenticated nodes are accepted and dialed.
    Required,
}

impl PeerAuthMode {
    const ALL: [Self; 2] = [Self::Optional, Self::Required];

    /// The setting's spelling.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Optional => "optional",
            Self::Required => "required",
        }
    }
}

/// Implements case-insensitive parsing and `Display` for enums with `ALL` and `name`.
macro_rules! spelled {
    ($($kind:ty),*) => {$(
        impl FromStr for $kind {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                let is_meant = |value: &Self| value.name().eq_ignore_ascii_case(text.trim());
                Self::ALL.into_iter().find(is_meant).ok_or_else(|| {
                    format!("`{text}` is not one of {}", Self::ALL.map(Self::name).join(", "))
                })
            }
        }

        impl TryFrom<String> for $kind {
            type Error = String;

            fn try_from(text: String) -> Result<Self, String> {
                text.parse()
            }
        }

        impl fmt::Display for $kind {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    )*};
}

spelled!(Protocol, ClientAuth, HttpAuth, PeerAuthMode);
