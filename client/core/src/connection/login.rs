//! The SASL exchanges of a connection: the login, and re-authentication before the session expires (KIP-368).
//!
//! Invariant: no other mechanism than the configured one is tried, whatever the broker offers.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::StrBytes;

use super::Connection;
use super::refusal::{authentication_failed, mechanisms, printable};
use super::writer::Writer;
use crate::config::LONGEST;
use crate::security::moment::Moment;
use crate::security::sasl::{Mechanism, Password, TokenError, Tokens};
use crate::security::scram::{Exchange, Hash};
use crate::{Error, ErrorCode, Result, Sasl};

/// After version 0, tokens would be sent as bare frames.
const HANDSHAKE_VERSION: i16 = 1;
/// The share of a session's lifetime after which it is renewed.
const RENEW_AFTER: f64 = 0.85;
/// Kafka closes a connection that re-authenticates more often.
const RENEW_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The authenticated state of one connection.
pub(super) struct Session {
    sasl: Sasl,
    broker: String,
    /// Of SaslAuthenticate.
    version: i16,
    /// When the session began, and its age at which it is renewed; `None` if it does not expire.
    renewal: Option<(Moment, Duration)>,
}

impl Session {
    pub(super) async fn open(
        connection: &Connection,
        writer: &mut Writer,
        sasl: &Sasl,
    ) -> Result<Self> {
        let version = connection.version::<SaslAuthenticateRequest>()?;
        let broker = connection.shared.broker.clone();
        let mut session = Self { sasl: sasl.clone(), broker, version, renewal: None };
        session.log_in(writer).await?;
        Ok(session)
    }

    pub(super) fn is_due(&self) -> bool {
        self.renewal.is_some_and(|(began, age)| began.elapsed() >= age)
    }

    pub(super) async fn renew(&mut self, writer: &mut Writer) -> Result<()> {
        self.log_in(writer).await?;
        self.renewal = self.renewal.map(|(began, age)| (began, age.max(RENEW_INTERVAL_MIN)));
        Ok(())
    }

    async fn log_in(&mut self, writer: &mut Writer) -> Result<()> {
        self.handshake(writer).await?;
        match &self.sasl.clone().0 {
            Mechanism::Plain(credentials) => {
                let message = format!("\0{}\0{}", credentials.user, credentials.password.as_str());
                self.authenticate(writer, message).await.map(drop)
            }
            Mechanism::Scram(hash, credentials) => self.scram(writer, *hash, credentials).await,
            Mechanism::OAuthBearer(tokens) => self.oauth_bearer(writer, tokens).await,
        }
    }

    async fn handshake(&self, writer: &mut Writer) -> Result<()> {
        let mechanism = StrBytes::from_static_str(self.sasl.mechanism());
        let request = SaslHandshakeRequest::default().with_mechanism(mechanism);
        let response = writer.send(request, HANDSHAKE_VERSION).await?.response().await?;
        let message = match ErrorCode::try_from_code(response.error_code) {
            Some(ErrorCode::UnsupportedSaslMechanism) => {
                format!("the listener supports only {}", mechanisms(&response))
            }
            Some(ErrorCode::IllegalSaslState) => "the listener does not use SASL".to_owned(),
            _ => String::new(),
        };
        Error::check(response.error_code, Some(&message), || self.about())
    }

    /// Sends one message and returns the broker's.
    async fn authenticate(&mut self, writer: &mut Writer, message: String) -> Result<Bytes> {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        let response = writer.send(request, self.version).await?.response().await?;
        let message = response.error_message.as_deref().map(printable);
        Error::check(response.error_code, message.as_deref(), || self.about())?;
        let lifetime_ms = u64::try_from(response.session_lifetime_ms).ok().filter(|ms| *ms > 0);
        let lifetime = lifetime_ms.map(|ms| Duration::from_millis(ms).min(LONGEST));
        self.renewal = lifetime.map(|lifetime| (Moment::now(), lifetime.mul_f64(RENEW_AFTER)));
        Ok(response.auth_bytes)
    }

    async fn scram(
        &mut self,
        writer: &mut Writer,
        hash: Hash,
        credentials: &Password,
    ) -> Result<()> {
        let exchange = Exchange::new(&credentials.user);
        let first = self.authenticate(writer, exchange.first()).await?;
        let challenge = exchange.challenge(&first).map_err(|reason| self.failed(reason))?;
        let salted = credentials.salted(hash, &challenge.salt, challenge.iterations).await;
        let salted = salted.map_err(|reason| self.failed(reason))?;
        let last = self.authenticate(writer, challenge.response(hash, &salted)).await?;
        challenge.verify(hash, &salted, &last).map_err(|reason| self.failed(reason))
    }

    async fn oauth_bearer(&mut self, writer: &mut Writer, tokens: &Tokens) -> Result<()> {
        let token = tokens.get().await.map_err(|error| match error {
            TokenError::Unavailable(reason) => Error::unreachable(&self.broker, reason),
            TokenError::Rejected(reason) => self.failed(reason),
            TokenError::Tls(reason) => Error::tls(&self.broker, reason),
        })?;
        let outcome = self.present(writer, tokens.initial_response(&token)).await;
        if matches!(outcome, Err(Error::Broker { .. })) {
            tokens.report_rejected(&token);
        }
        outcome
    }

    /// RFC 7628. A rejection comes as a challenge, which the client must acknowledge.
    async fn present(&mut self, writer: &mut Writer, message: String) -> Result<()> {
        let challenge = self.authenticate(writer, message).await?;
        if challenge.is_empty() {
            return Ok(());
        }
        match self.authenticate(writer, "\x01".to_owned()).await {
            Err(error @ Error::Broker { .. }) => Err(error),
            _ => Err(self.failed(printable(&String::from_utf8_lossy(&challenge)))),
        }
    }

    fn about(&self) -> String {
        let user = self.sasl.user().map(|user| format!(" as {}", printable(user)));
        let (broker, mechanism) = (&self.broker, self.sasl.mechanism());
        format!("log in to {broker}{} with {mechanism}", user.unwrap_or_default())
    }

    fn failed(&self, reason: String) -> Error {
        authentication_failed(self.about(), reason)
    }
}
