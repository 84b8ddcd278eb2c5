//! Mutual TLS 1.3 between nodes, with certificates of a peer CA or with a key derived from a shared secret.
//!
//! Invariants:
//! - Both sides prove that they are nodes of the cluster. Which node, and at which address, is not checked here.
//! - A CA that also signs client certificates is accepted only together with a list of node names.
//! - Sessions are not resumed, and a reload affects new connections only.
//!
//! Not here: plaintext connections and the fallback to them (`server/replication/src/peer`).

mod secret;
#[cfg(test)]
mod tests;
mod verifier;

use std::path::Path;
use std::sync::Arc;

use jangbu_boxed::boxed;
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};
use tokio_rustls::TlsConnector;
use tokio_util::sync::CancellationToken;

use self::verifier::Verifier;
use super::stream::Stream;
use super::tls::files::{Authorities, Identity, read_text};
use super::tls::reload::Reloading;
use super::tls::{self, Error};
use crate::config::Config;
use crate::platform::net::TcpStream;

/// This node's credentials, and those that it accepts from other nodes.
#[derive(Debug)]
pub struct PeerAuth {
    loaded: Arc<Reloading<Loaded>>,
    is_required: bool,
}

struct Loaded {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    expiries: Vec<(&'static str, i64)>,
}

impl PeerAuth {
    /// Reads the credentials; `None` if there are none.
    ///
    /// # Errors
    /// Names the setting, the file and the cause.
    pub fn load(config: &Config) -> Result<Option<Arc<Self>>, String> {
        if !config.has_peer_credentials() {
            return Ok(None);
        }
        let paths: &[_] = match config.peer_cert {
            Some(_) => &[
                &config.peer_cert,
                &config.peer_key,
                &config.peer_key_password_file,
                &config.peer_ca,
                &config.peer_ca_password_file,
                &config.tls_ca,
                &config.tls_ca_password_file,
            ],
            None => &[&config.peer_secret_file],
        };
        let loaded =
            Reloading::load("peer credentials", config, paths, |config, _| Loaded::read(config))?;
        Ok(Some(Arc::new(Self { loaded, is_required: config.requires_peer_auth() })))
    }

    /// Whether plaintext connections are ruled out, in both directions.
    pub fn is_required(&self) -> bool {
        self.is_required
    }

    /// Authenticates a connection that another node opened. The caller sets the deadline.
    #[boxed]
    pub async fn accept(&self, socket: TcpStream) -> Result<Stream, Error> {
        let (socket, session) = tls::accept(&self.loaded.current().server, socket).await?;
        Ok(Stream::tls(socket, session.into()))
    }

    /// Authenticates a connection that this node opened. If the other node rejects this one, the first read fails.
    #[boxed]
    pub async fn connect(&self, socket: TcpStream) -> Result<Stream, Error> {
        socket.set_nodelay(true)?;
        let name = ServerName::from(socket.peer_addr()?.ip());
        let connector = TlsConnector::from(Arc::clone(&self.loaded.current().client));
        let (socket, session) = Box::pin(connector.connect(name, socket)).await?.into_inner();
        Ok(Stream::tls(socket, session.into()))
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

    /// When the certificates in use expire, in Unix seconds, by config key. A secret does not expire.
    pub fn expiries(&self) -> Vec<(&'static str, i64)> {
        self.loaded.current().expiries.clone()
    }
}

impl Loaded {
    fn read(config: &Config) -> Result<Self, String> {
        let derived = match (&config.peer_cert, &config.peer_secret, &config.peer_secret_file) {
            (Some(cert), None, None) => return Self::from_certificates(config, cert),
            (None, Some(secret), None) => secret::derive(secret.expose())
                .map_err(|cause| format!("JANGBU_PEER_SECRET: {cause}")),
            (None, None, Some(path)) => read_text(path)
                .and_then(|text| secret::derive(&text))
                .map_err(|cause| format!("--peer-secret-file {}: {cause}", path.display())),
            _ => {
                Err("set only one of --peer-cert, --peer-secret-file and JANGBU_PEER_SECRET".into())
            }
        };
        let (identity, keys) = derived?;
        Self::new(&identity, Verifier::pinned(keys), Vec::new())
    }

    fn from_certificates(config: &Config, cert: &Path) -> Result<Self, String> {
        let ca = config.peer_ca.as_deref().ok_or("--peer-cert needs --peer-ca")?;
        let password = ("--peer-ca", config.peer_ca_password_file.as_deref());
        let authorities = Authorities::read("--peer-ca", ca, password)?;
        if config.peer_names.is_empty()
            && Authorities::of_clients(config)?.is_some_and(|clients| authorities.cover(&clients))
        {
            return Err("--peer-ca overlaps --tls-ca, so a client certificate would pass as a \
                        node's; use a separate CA for nodes, or list their names in --peer-names"
                .to_owned());
        }
        let password = config.peer_key_password_file.as_deref();
        let identity = Identity::read("peer", cert, config.peer_key.as_deref(), password)?;
        let verifier = Verifier::issued(&authorities, &config.peer_names)?;
        verifier.check_own(&identity.key.cert).map_err(|error| {
            let (cert, error) = (cert.display(), Error::from(&error));
            format!("--peer-cert {cert}: nodes with these settings would refuse it: {error}")
        })?;
        let mut expiries = vec![("peer_cert", identity.expiry)];
        expiries.extend(authorities.expiry().map(|expiry| ("peer_ca", expiry)));
        Self::new(&identity, verifier, expiries)
    }

    fn new(
        identity: &Identity,
        verifier: Verifier,
        expiries: Vec<(&'static str, i64)>,
    ) -> Result<Self, String> {
        let verifier = Arc::new(verifier);
        let server = tls::server_config(&[&TLS13], identity, Arc::clone(&verifier) as _)?;
        let mut client = ClientConfig::builder_with_provider(tls::provider())
            .with_protocol_versions(&[&TLS13])
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&identity.key))));
        client.resumption = Resumption::disabled();
        Ok(Self { server, client: Arc::new(client), expiries })
    }
}
