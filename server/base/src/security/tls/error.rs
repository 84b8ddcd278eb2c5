//! Why a TLS handshake failed, in terms that an operator can act on.
//!
//! Invariant: a message does not contain the current time, so repeated failures can be logged once.

use std::io;
use std::time::Duration;

use rustls::{AlertDescription, CertificateError};
use x509_cert::der::DateTime;

/// A failed handshake.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The other side went away, as a port scanner or a TCP health check does.
    #[error("the connection was closed during the TLS handshake: {0}")]
    Lost(io::Error),
    /// The client does not speak TLS.
    #[error(
        "a plaintext client connected to a TLS port; enable TLS in the client \
         (security.protocol=SSL or SASL_SSL, or https://)"
    )]
    Plaintext,
    /// The other side's certificate is missing or not acceptable.
    #[error("TLS authentication failed: {0}")]
    Certificate(String),
    /// The other side rejected this node's certificate, or the two have no parameters in common.
    #[error("TLS failed: {0}")]
    Handshake(String),
}

impl Error {
    /// Whether the other side merely went away.
    pub fn is_lost(&self) -> bool {
        matches!(self, Self::Lost(_))
    }

    /// Whether the other side failed to authenticate.
    pub fn is_authentication(&self) -> bool {
        matches!(self, Self::Certificate(_))
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
            Some(error) => error.into(),
            None => Self::Lost(error),
        }
    }
}

impl From<&rustls::Error> for Error {
    fn from(error: &rustls::Error) -> Self {
        match error {
            rustls::Error::NoCertificatesPresented => {
                Self::Certificate("a client certificate is required, but none was sent".to_owned())
            }
            rustls::Error::InvalidCertificate(error) => {
                Self::Certificate(format!("the certificate {}", defect(error)))
            }
            rustls::Error::AlertReceived(alert) => Self::Handshake(rejection(*alert)),
            rustls::Error::PeerIncompatible(reason) => Self::Handshake(format!(
                "no TLS version, cipher suite or signature scheme in common ({reason:?}); \
                 TLS 1.2 or 1.3 with ECDHE and AES-GCM or ChaCha20 is required"
            )),
            error => Self::Handshake(error.to_string()),
        }
    }
}

/// Completes "the certificate ...".
pub(super) fn defect(error: &CertificateError) -> String {
    let text = match error {
        CertificateError::ExpiredContext { not_after, .. } => {
            return format!("expired at {}", date(not_after.as_secs()));
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            return format!("is not valid before {}; check the clocks", date(not_before.as_secs()));
        }
        CertificateError::InvalidPurposeContext { required, .. } => {
            return format!("lacks the extended key usage {required:?}");
        }
        CertificateError::InvalidPurpose => "lacks the extended key usage for its role",
        CertificateError::UnsupportedSignatureAlgorithmContext { .. } => {
            "has an unsupported signature, such as SHA-1; reissue it with SHA-256, or pin a \
             client's by appending it to --tls-ca"
        }
        CertificateError::UnknownIssuer => {
            "is issued by an unknown CA, or an intermediate certificate is missing"
        }
        CertificateError::BadSignature => {
            "has a bad signature: it is issued by an unknown CA with a trusted CA's name, or \
             used with the wrong key"
        }
        // The next two come only from the verifier of `peer.rs`.
        CertificateError::NotValidForName => "has no subject alternative name in --peer-names",
        CertificateError::ApplicationVerificationFailure => {
            "is not derived from this node's peer secret; all nodes need the same secret"
        }
        // rustls passes these on as opaque errors.
        CertificateError::Other(other) => match format!("{:?}", other.0).as_str() {
            "UnsupportedCertVersion" => {
                "is X.509 version 1; reissue it with an extension (`openssl x509 -req -extfile \
                 <(echo basicConstraints=CA:FALSE)`), or pin a client's by appending it to --tls-ca"
            }
            "CaUsedAsEndEntity" => {
                "is marked as a CA; reissue it with basicConstraints=CA:FALSE, or pin a client's by \
                 appending it to --tls-ca"
            }
            other => return format!("is invalid: {other}"),
        },
        error => return format!("is invalid: {error}"),
    };
    text.to_owned()
}

fn rejection(alert: AlertDescription) -> String {
    let cause = match alert {
        AlertDescription::UnknownCA => "it does not trust the CA",
        AlertDescription::CertificateExpired => "it is expired or not valid yet",
        AlertDescription::AccessDenied => "the peer secrets differ, or access is denied",
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::DecryptError => "check its trusted CAs and the certificate's names",
        alert => return format!("the other side sent the alert {alert:?}"),
    };
    format!("the other side rejected this node's certificate ({alert:?}): {cause}")
}

/// Unix seconds as RFC 3339.
fn date(seconds: u64) -> String {
    let date = DateTime::from_unix_duration(Duration::from_secs(seconds));
    date.map_or_else(|_| format!("Unix time {seconds}"), |date| date.to_string())
}
