//! TLS for the Kafka and HTTP ports: the server's handshake and the principal of a client certificate.
//!
//! Invariants:
//! - TLS 1.2 and 1.3 only. Sessions are not resumed, so every connection is verified against the current files.
//! - A reload affects new connections only.
//!
//! Not here: TLS between nodes (`peer.rs`), the established connection (`stream.rs`), the handshake's deadline (the caller).

mod clients;
mod error;
pub(super) mod files;
pub(super) mod reload;
mod renewal;
#[cfg(test)]
pub mod testing;
#[cfg(test)]
mod tests;
mod x509;

use std::sync::Arc;

use jangbu_boxed::boxed;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::{
    CipherSuite, RootCertStore, ServerConfig, ServerConnection, SupportedProtocolVersion,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

pub use self::error::Error;
use self::files::{Authorities, Identity, system_roots};
use self::reload::Reloading;
use super::mapping::{self, Rules};
use super::principal::Principal;
use super::stream::Stream;
use crate::config::Config;
use crate::config::security::ClientAuth;
use crate::platform::net::TcpStream;

/// The content type of a TLS handshake record.
const HANDSHAKE: u8 = 22;
/// A record with the fatal alert `unexpected_message`.
const UNEXPECTED_MESSAGE: [u8; 7] = [21, 3, 3, 0, 2, 2, 10];

/// The certificate, client CAs and principal mapping of the Kafka and HTTP ports.
#[derive(Debug)]
pub struct ServerTls {
    loaded: Arc<Reloading<Loaded>>,
    rules: Rules,
}

/// What was built from the files.
struct Loaded {
    identity: Identity,
    none: Arc<ServerConfig>,
    /// These two need a CA.
    requested: Option<Arc<ServerConfig>>,
    required: Option<Arc<ServerConfig>>,
    expiries: Vec<(&'static str, i64)>,
}

impl ServerTls {
    /// Reads the files; `None` if no certificate is configured.
    ///
    /// # Errors
    /// Names the setting, the file and the cause.
    pub fn load(config: &Config) -> Result<Option<Arc<Self>>, String> {
        if config.tls_cert.is_none() {
            return Ok(None);
        }
        let rules = Rules::parse(config.tls_principal_rules.as_deref().unwrap_or("DEFAULT"))
            .map_err(|reason| format!("--tls-principal-rules: {reason}"))?;
        let paths = [
            &config.tls_cert,
            &config.tls_key,
            &config.tls_key_password_file,
            &config.tls_ca,
            &config.tls_ca_password_file,
            &config.tls_issuer_ca,
        ];
        let loaded = Reloading::load("TLS certificate", config, &paths, Loaded::read)?;
        Ok(Some(Arc::new(Self { loaded, rules })))
    }

    /// Runs the handshake, and maps the client's certificate to a principal if there is one.
    #[boxed]
    pub async fn accept(
        &self,
        socket: TcpStream,
        client_auth: ClientAuth,
    ) -> Result<(Stream, Option<Principal>), Error> {
        let (socket, session) = self.handshake(socket, client_auth).await?;
        let principal = match session.peer_certificates().and_then(<[_]>::first) {
            Some(certificate) => {
                let name = mapping::subject(certificate).and_then(|name| self.rules.apply(&name));
                Some(Principal::user(&name.map_err(Error::Certificate)?))
            }
            None => None,
        };
        Ok((Stream::tls(socket, session.into()), principal))
    }

    /// Runs the handshake for a client that SASL will name: its certificate is verified, but need not match a rule.
    #[boxed]
    pub async fn accept_unmapped(
        &self,
        socket: TcpStream,
        client_auth: ClientAuth,
    ) -> Result<Stream, Error> {
        let (socket, session) = self.handshake(socket, client_auth).await?;
        Ok(Stream::tls(socket, session.into()))
    }

    async fn handshake(
        &self,
        socket: TcpStream,
        client_auth: ClientAuth,
    ) -> Result<(TcpStream, ServerConnection), Error> {
        if !begins_handshake(&socket).await? {
            alert_plaintext(socket).await;
            return Err(Error::Plaintext);
        }
        let loaded = self.loaded.current();
        let config = match client_auth {
            ClientAuth::None => Some(&loaded.none),
            ClientAuth::Requested => loaded.requested.as_ref(),
            ClientAuth::Required => loaded.required.as_ref(),
        };
        let no_ca = || Error::Handshake("client certificates need --tls-ca".to_owned());
        accept(config.ok_or_else(no_ca)?, socket).await
    }

    pub(super) fn reload_error(&self) -> Option<String> {
        self.loaded.error()
    }

    pub(super) async fn reload(&self) {
        self.loaded.reload().await;
    }

    /// Reloads the files when they change, until `stop`.
    #[boxed]
    pub async fn watch(self: Arc<Self>, stop: CancellationToken) {
        self.loaded.watch(stop).await;
    }

    /// When the certificates in use expire, in Unix seconds, by config key.
    pub fn expiries(&self) -> Vec<(&'static str, i64)> {
        self.loaded.current().expiries.clone()
    }
}

impl Loaded {
    fn read(config: &Config, in_use: Option<&Self>) -> Result<Self, String> {
        let cert = config.tls_cert.as_deref().ok_or("--tls-cert is not set")?;
        let password = config.tls_key_password_file.as_deref();
        let identity = Identity::read("tls", cert, config.tls_key.as_deref(), password)?;
        let issuers = config.tls_issuer_ca.as_deref().map(|path| {
            Authorities::read(
                "--tls-issuer-ca",
                path,
                ("--tls-ca", config.tls_ca_password_file.as_deref()),
            )
        });
        let (issuers, clients) = (issuers.transpose()?, Authorities::of_clients(config)?);
        if let Some(old) = in_use.filter(|old| old.identity.key.cert != identity.key.cert) {
            let trusted = issuers.map_or_else(|| usual_issuers(clients.as_ref()), |it| it.roots);
            let checked = renewal::check((&old.identity, &identity), &hosts(config), &trusted);
            checked.map_err(|defect| {
                format!(
                    "--tls-cert {}: the new certificate {defect}, so clients would reject it; \
                     a restart uses it regardless",
                    cert.display()
                )
            })?;
        }
        let server = |verifier| server_config(rustls::ALL_VERSIONS, &identity, verifier);
        let none = server(WebPkiClientVerifier::no_client_auth())?;
        let asking = |is_required| {
            let verifier = clients.as_ref().map(|it| clients::Verifier::new(it, is_required));
            verifier.map(|verifier| server(Arc::new(verifier))).transpose()
        };
        let (requested, required) = (asking(false)?, asking(true)?);
        let mut expiries = vec![("tls_cert", identity.expiry)];
        expiries.extend(clients.and_then(|it| it.expiry()).map(|expiry| ("tls_ca", expiry)));
        Ok(Self { identity, none, requested, required, expiries })
    }
}

/// The default of `--tls-issuer-ca`: the system's CAs and those of the clients' own certificates.
fn usual_issuers(clients: Option<&Authorities>) -> Arc<RootCertStore> {
    let mut roots = system_roots();
    Arc::make_mut(&mut roots).extend(clients.iter().flat_map(|it| it.roots.roots.clone()));
    roots
}

/// The advertised hosts of the TLS listeners.
fn hosts(config: &Config) -> Vec<String> {
    let listeners = config.listeners().into_iter().flatten();
    let with_tls = listeners.filter(|listener| listener.protocol.is_tls());
    with_tls.map(|it| it.advertised.map_or(it.host, |(host, _)| host)).collect()
}

/// Whether a connection that starts with `bytes` speaks TLS. As a Kafka frame, they would announce more than 350 MiB.
pub fn is_handshake(bytes: &[u8]) -> bool {
    matches!(bytes, [HANDSHAKE] | [HANDSHAKE, 3, ..])
}

/// Waits for the first bytes of a connection, without consuming them, and tells whether they are TLS.
#[boxed]
pub async fn begins_handshake(socket: &TcpStream) -> Result<bool, Error> {
    let mut first = [0; 2];
    match socket.peek(&mut first).await? {
        0 => Err(Error::Lost(std::io::ErrorKind::UnexpectedEof.into())),
        bytes => Ok(is_handshake(&first[..bytes])),
    }
}

/// Responds with an alert, as Kafka does: by it, clients recognize a TLS port and say so.
async fn alert_plaintext(mut socket: TcpStream) {
    // Closing with the request unread would reset the connection, which may discard the alert.
    let _ = socket.read(&mut vec![0; 4 << 10]).await;
    let _ = socket.write_all(&UNEXPECTED_MESSAGE).await;
}

pub(super) async fn accept(
    config: &Arc<ServerConfig>,
    socket: TcpStream,
) -> Result<(TcpStream, ServerConnection), Error> {
    socket.set_nodelay(true)?;
    // Boxed, so that the handshake's state does not enlarge the connection's task for its whole life.
    Ok(Box::pin(TlsAcceptor::from(Arc::clone(config)).accept(socket)).await?.into_inner())
}

/// aws-lc-rs, preferring AES-128-GCM, the fastest cipher on processors with AES instructions.
pub(super) fn provider() -> Arc<CryptoProvider> {
    const FASTEST: [CipherSuite; 3] = [
        CipherSuite::TLS13_AES_128_GCM_SHA256,
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
        CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
    ];
    let mut provider = aws_lc_rs::default_provider();
    provider.cipher_suites.sort_by_key(|suite| !FASTEST.contains(&suite.suite()));
    Arc::new(provider)
}

pub(super) fn server_config(
    versions: &[&'static SupportedProtocolVersion],
    identity: &Identity,
    verifier: Arc<dyn ClientCertVerifier>,
) -> Result<Arc<ServerConfig>, String> {
    let provider = provider();
    // The first use seeds the generator, which is too slow to happen within a handshake's deadline.
    provider.secure_random.fill(&mut [0]).map_err(|_| "the random number generator failed")?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(versions)
        .map_err(|error| error.to_string())?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&identity.key))));
    config.ignore_client_order = true;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}
