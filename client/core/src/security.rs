//! How a client secures its connections: TLS, SASL, both or neither.
//!
//! Invariant: no password, token or private key appears in an error or in `Debug` output.
//!
//! Not here: the exchanges on a connection (`connection/tls.rs`, `connection/login.rs`).

#[cfg(feature = "sasl")]
pub(crate) mod moment;
#[cfg(feature = "oauth")]
pub(crate) mod oauth;
#[cfg(feature = "sasl")]
pub(crate) mod sasl;
#[cfg(feature = "sasl")]
pub(crate) mod scram;
#[cfg(feature = "tls")]
pub(crate) mod tls;

use std::fmt;
use std::sync::Arc;

#[cfg(feature = "oauth")]
pub use oauth::{OAuthClientAuthentication, OAuthConfig};
#[cfg(feature = "sasl")]
pub use sasl::Sasl;
#[cfg(feature = "tls")]
pub use tls::{HostNameCheck, TlsConfig};

/// The TLS and SASL settings of a client. The default is neither, which Kafka calls `PLAINTEXT`. Clones are cheap.
///
/// ```no_run
/// use jangbu_client::{Client, Config, Sasl, Security, TlsConfig};
///
/// # async fn example(password: String) -> jangbu_client::Result<()> {
/// let security = Security::default()
///     .with_tls(&TlsConfig::default().with_ca_file("ca.pem"))?
///     .with_sasl(Sasl::scram_sha_512("billing", password));
/// let client = Client::connect_with(Config::for_brokers("a.example:9093"), security).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Default)]
pub struct Security {
    #[cfg(feature = "tls")]
    pub(crate) tls: Option<Arc<rustls::ClientConfig>>,
    #[cfg(feature = "sasl")]
    pub(crate) sasl: Option<Sasl>,
    pub(crate) in_process: Option<Arc<dyn crate::in_process::InProcess>>,
}

impl Security {
    /// The same over TLS 1.2 or 1.3. A broker's certificate must be trusted, and pass the [`HostNameCheck`].
    ///
    /// # Errors
    /// [`crate::Error::Invalid`] if a file cannot be read or decrypted, or the key does not match the certificate.
    #[cfg(feature = "tls")]
    pub fn with_tls(mut self, config: &TlsConfig) -> crate::Result<Self> {
        self.tls = Some(Arc::new(config.load()?));
        Ok(self)
    }

    /// The same with a SASL login on every connection, which is repeated before the broker's session expires (KIP-368).
    #[must_use]
    #[cfg(feature = "sasl")]
    pub fn with_sasl(mut self, sasl: Sasl) -> Self {
        self.sasl = Some(sasl);
        self
    }

    /// Whether connections use TLS.
    pub fn uses_tls(&self) -> bool {
        cfg_select! {
            feature = "tls" => self.tls.is_some(),
            _ => false,
        }
    }

    pub(crate) fn uses_sasl(&self) -> bool {
        cfg_select! {
            feature = "sasl" => self.sasl.is_some(),
            _ => false,
        }
    }

    /// Whether a login that failed with `error` should be repeated once, because another token can be obtained.
    pub(crate) fn should_log_in_again(&self, error: &crate::Error) -> bool {
        error.code() == Some(crate::ErrorCode::SaslAuthenticationFailed)
            && cfg_select! {
                feature = "sasl" => self.tokens().is_some_and(sasl::Tokens::has_untried),
                _ => false,
            }
    }

    #[cfg(feature = "sasl")]
    pub(crate) fn tokens(&self) -> Option<&sasl::Tokens> {
        match &self.sasl.as_ref()?.0 {
            sasl::Mechanism::OAuthBearer(tokens) => Some(tokens),
            _ => None,
        }
    }

    /// The SASL credentials as the value of an HTTP `Authorization` header: `Basic` for a password, `Bearer` for a token.
    ///
    /// # Errors
    /// [`crate::Error::Invalid`] if no token can be obtained, or the user name contains a colon.
    #[cfg(feature = "sasl")]
    pub async fn http_authorization(&self) -> crate::Result<Option<String>> {
        let Some(sasl) = &self.sasl else { return Ok(None) };
        let value = sasl.http_authorization().await;
        value.map(Some).map_err(|error| crate::Error::Invalid(error.to_string()))
    }
}

impl fmt::Debug for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Security");
        fields.field("tls", &self.uses_tls());
        #[cfg(feature = "sasl")]
        fields.field("sasl", &self.sasl);
        fields.finish()
    }
}
