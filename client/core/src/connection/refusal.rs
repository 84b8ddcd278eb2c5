//! Explains why a listener refuses a client, also one that is built without SASL.

use kafka_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};
use kafka_protocol::protocol::StrBytes;

use super::Connection;
use crate::{Config, Error, ErrorCode, Security};

/// The characters of a broker's message that are kept.
const MESSAGE_CHARS_MAX: usize = 512;

impl Connection {
    /// The cause of `error`, which ended the first request after ApiVersions. A SASL listener closes the connection of a
    /// client that does not log in, like a broker that is stopping; a handshake on a new connection tells them apart.
    pub(crate) async fn diagnose(
        &self,
        error: Error,
        config: &Config,
        security: &Security,
    ) -> Error {
        let has_sasl = self.version::<SaslHandshakeRequest>().is_ok();
        if !has_sasl || security.uses_sasl() || !matches!(error, Error::Disconnected { .. }) {
            return error;
        }
        let broker = &self.shared.broker;
        let probing = async {
            let probe = Self::connect(broker, config, security).await?;
            probe.call(&SaslHandshakeRequest::default()).await
        };
        match tokio::time::timeout(config.connect_timeout, probing).await {
            Ok(Ok(response))
                if response.error_code == ErrorCode::UnsupportedSaslMechanism.code() =>
            {
                let reason =
                    format!("the listener requires a SASL login with {}", mechanisms(&response));
                authentication_failed(format!("connect to {broker}"), reason)
            }
            _ => error,
        }
    }
}

pub(super) fn authentication_failed(about: String, reason: String) -> Error {
    let code = ErrorCode::SaslAuthenticationFailed;
    Error::Broker { about: Box::new(about.into()), code, message: Some(reason) }
}

pub(super) fn mechanisms(response: &SaslHandshakeResponse) -> String {
    let names: Vec<&str> = response.mechanisms.iter().map(StrBytes::as_str).collect();
    printable(&names.join(", "))
}

pub(super) fn printable(text: &str) -> String {
    text.chars().filter(|letter| !letter.is_control()).take(MESSAGE_CHARS_MAX).collect()
}
