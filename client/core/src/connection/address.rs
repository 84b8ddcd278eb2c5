//! Listener prefixes of bootstrap addresses, as in `PLAINTEXT://host:port`.
//!
//! Invariant: a prefix never chooses the security, but one that names TLS or SASL is refused by a client that lacks it.

use crate::{Error, Result, Security};

/// Whether a listener's name asks for TLS, and whether for SASL. Custom names such as `INTERNAL_SSL` count too.
pub(crate) fn listener_needs(listener: &str) -> (bool, bool) {
    let name = listener.to_ascii_uppercase();
    (name.contains("SSL") || name.contains("TLS"), name.contains("SASL"))
}

/// The `host:port` of an address.
///
/// # Errors
/// [`Error::Invalid`] if its prefix asks for security that is not configured.
pub(crate) fn without_listener<'a>(address: &'a str, security: &Security) -> Result<&'a str> {
    let Some((listener, rest)) = address.split_once("://") else { return Ok(address) };
    let (needs_tls, needs_sasl) = listener_needs(listener);
    let missing = match (needs_tls && !security.uses_tls(), needs_sasl && !security.uses_sasl()) {
        (false, false) => return Ok(rest),
        (true, false) => "TLS",
        (false, true) => "SASL",
        (true, true) => "TLS and SASL",
    };
    Err(Error::Invalid(format!(
        "broker address {address} requires {missing}; configure {missing} for the client, or remove the prefix"
    )))
}

#[cfg(test)]
mod tests {
    use crate::mock::Mock;
    use crate::{Client, Config, Error};

    #[tokio::test]
    async fn a_listener_prefix_is_ignored() {
        let [mock] = Mock::cluster().await;
        for listener in ["PLAINTEXT", "plaintext", "INTERNAL"] {
            let address = format!("{listener}://{}", mock.address());
            Client::connect(Config::for_brokers(&address)).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_secure_prefix_gives_no_plaintext_connection_to_any_address() {
        let [mock] = Mock::cluster().await;
        for (listener, missing) in [
            ("SSL", "requires TLS;"),
            ("internal_tls", "requires TLS;"),
            ("SASL_PLAINTEXT", "requires SASL;"),
            ("SASL_SSL", "requires TLS and SASL;"),
        ] {
            let list = format!("{0},{listener}://{0}", mock.address());
            let error = Client::connect(Config::for_brokers(&list)).await.unwrap_err();
            assert!(matches!(&error, Error::Invalid(text) if text.contains(missing)), "{error}");
        }
        assert!(mock.state().received.is_empty());
    }

    #[test]
    fn properties_refuse_a_custom_secure_prefix_too() {
        let build = |list| {
            let text = format!("bootstrap.servers={list}");
            crate::Properties::parse(&text).unwrap().build().is_ok()
        };
        assert!(build("INTERNAL://broker:1") && !build("INTERNAL_SSL://broker:1"));
    }
}
