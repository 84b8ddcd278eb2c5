//! Layer 4: who a client or another node is (TLS, SASL), and what it may do (ACLs).
//!
//! Invariant: every setting and file is checked before a port is opened; a node never falls back to less security.
//!
//! Not here: where users and ACLs are stored (`controller`), which operation a request needs (`api`).

pub mod acl;
mod administrators;
pub mod audit;
pub mod http;
pub mod logins;
pub mod mapping;
mod oauth;
pub mod peer;
pub mod principal;
pub mod rules;
pub mod sasl;
pub mod scram;
pub mod stream;
pub mod tls;

use std::sync::Arc;

use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

pub use self::oauth::{AbsentClaim, KeySetFailure, oidc};
use crate::config::Config;
use crate::config::security::{ClientAuth, Protocol};

/// How the clients of one Kafka port authenticate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listener {
    /// In upper case.
    pub name: String,
    pub protocol: Protocol,
    /// [`ClientAuth::None`] unless the protocol uses TLS.
    pub client_auth: ClientAuth,
}

impl Listener {
    /// Whether every client has to prove who it is.
    pub fn authenticates(&self) -> bool {
        self.protocol.authenticates(self.client_auth)
    }
}

/// A node's certificates, authenticator, authorizer and audit log.
#[derive(Debug)]
pub struct Security {
    pub config: Config,
    /// For the Kafka and HTTP ports; `None` without a certificate.
    pub tls: Option<Arc<tls::ServerTls>>,
    /// For the peer port; `None` if nodes do not authenticate.
    pub peers: Option<Arc<peer::PeerAuth>>,
    pub sasl: sasl::Authenticator,
    /// For the console's single sign-on.
    pub oidc: Option<oidc::Provider>,
    pub authorizer: acl::Authorizer,
    pub rules: Arc<rules::Rules>,
    pub audit: audit::Audit,
    /// The budget for the unsent TLS records of clients, in bytes. The node adds its share at startup.
    pub tls_buffers: Arc<Semaphore>,
    /// Whether an HTTP request without credentials is refused.
    pub http_requires_auth: bool,
    /// [`ClientAuth::None`] unless the HTTP port uses TLS.
    pub http_client_auth: ClientAuth,
    /// Whether a Kafka listener serves clients that do not authenticate.
    has_open_listener: bool,
}

impl Security {
    /// Reads the files that `config` names, for a node with these Kafka listeners.
    ///
    /// # Errors
    /// A message that names the setting and the cause.
    pub fn load(config: Config, listeners: &[Listener]) -> Result<Self, String> {
        let has_open_listener = !listeners.iter().all(Listener::authenticates);
        let has_login = listeners.iter().any(Listener::authenticates);
        let rules = Arc::new(rules::Rules::new(&config));
        Ok(Self {
            tls: tls::ServerTls::load(&config)?,
            peers: peer::PeerAuth::load(&config)?,
            sasl: sasl::Authenticator::load(&config, &rules)?,
            oidc: oidc::Provider::load(&config, &rules)?,
            authorizer: acl::Authorizer::new(&config, &rules)?,
            rules,
            audit: audit::Audit::default(),
            tls_buffers: Arc::new(Semaphore::new(0)),
            http_requires_auth: config.http_requires_auth(has_login),
            http_client_auth: config.http_client_auth()?,
            has_open_listener,
            config,
        })
    }

    /// Whether every HTTP client has to prove who it is, by credentials or in the TLS handshake.
    pub fn http_authenticates(&self) -> bool {
        self.http_requires_auth || self.http_client_auth == ClientAuth::Required
    }

    /// When the certificates in use expire, in Unix seconds, by config key.
    pub fn expiries(&self) -> impl Iterator<Item = (&'static str, i64)> {
        let clients = self.tls.iter().flat_map(|tls| tls.expiries());
        clients.chain(self.peers.iter().flat_map(|peers| peers.expiries()))
    }

    /// Whether anyone can log in with claims, which may name groups.
    pub fn accepts_claims(&self) -> bool {
        self.config.oauth_jwks.is_some() || self.oidc.is_some()
    }

    /// The groups claim that all bearer tokens, or all sign-ons, have lacked. One that is probably misspelt comes first.
    pub fn absent_groups_claim(&self) -> Option<AbsentClaim> {
        let sign_on = self.oidc.as_ref().and_then(oidc::Provider::absent_groups_claim);
        let both = self.sasl.absent_groups_claim().into_iter().chain(sign_on);
        both.max_by_key(|absent| absent.meant.is_some())
    }

    /// Why the key set for bearer tokens is missing or outdated.
    pub fn key_set_failure(&self) -> Option<KeySetFailure> {
        self.sasl.key_set_failure()
    }

    /// Why changed certificates or peer credentials are not in use.
    pub fn reload_error(&self) -> Option<String> {
        let clients = self.tls.as_ref().and_then(|tls| tls.reload_error());
        clients.or_else(|| self.peers.as_ref()?.reload_error())
    }

    /// Reloads certificates and key sets without waiting for the next poll.
    pub async fn reload(&self) {
        if let Some(tls) = &self.tls {
            tls.reload().await;
        }
        if let Some(peers) = &self.peers {
            peers.reload().await;
        }
        self.sasl.reload().await;
    }

    /// Reloads certificates and key sets, and reports dropped audit events, until `stop`.
    pub async fn watch(self: Arc<Self>, stop: CancellationToken) {
        let tls = async {
            if let Some(tls) = self.tls.clone() {
                tls.watch(stop.clone()).await;
            }
        };
        let peers = async {
            if let Some(peers) = self.peers.clone() {
                peers.watch(stop.clone()).await;
            }
        };
        tokio::join!(tls, peers, self.sasl.watch(stop.clone()), self.audit.watch(stop.clone()));
    }
}
