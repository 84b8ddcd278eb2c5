//! Classifies the errors of TLS, SASL and ACLs.

use super::{About, Error, ErrorCode};

/// Why a broker and a client do not accept each other. None of these is retriable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum SecurityFailure {
    /// A certificate was rejected by either side, or only one side uses TLS. The error is [`Error::Unreachable`].
    Tls,
    /// The SASL credentials or the mechanism were rejected, or only one side uses SASL. The error is [`Error::Broker`].
    Authentication,
    /// No ACL allows the operation. The error is [`Error::Broker`].
    Authorization,
}

impl Error {
    /// Whether TLS, SASL or an ACL caused it. For an undelivered record it is the cause of the last attempt.
    pub fn security_failure(&self) -> Option<SecurityFailure> {
        match self {
            Self::Unreachable { about: Some(about), .. } if about.is_tls => {
                Some(SecurityFailure::Tls)
            }
            Self::Undelivered { last, .. } => last.security_failure(),
            _ => match self.code()? {
                ErrorCode::SaslAuthenticationFailed
                | ErrorCode::UnsupportedSaslMechanism
                | ErrorCode::IllegalSaslState => Some(SecurityFailure::Authentication),
                ErrorCode::TopicAuthorizationFailed
                | ErrorCode::GroupAuthorizationFailed
                | ErrorCode::ClusterAuthorizationFailed
                | ErrorCode::TransactionalIdAuthorizationFailed => {
                    Some(SecurityFailure::Authorization)
                }
                _ => None,
            },
        }
    }

    /// A TLS failure that another attempt would repeat.
    pub(crate) fn tls(address: &str, reason: impl ToString) -> Self {
        let about = Some(Box::new(About { is_tls: true, ..About::from("TLS handshake") }));
        Self::Unreachable { about, brokers: address.to_owned(), reason: reason.to_string() }
    }
}
