//! Super-user access to a node from its own process, for `jangbu serve --apply`.
//!
//! It needs no credential, and does not depend on the listeners' protocols or advertised addresses.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::task::TaskTracker;

use super::Node;
use super::opened::Opened;
use jangbu_base::security::{Listener, sasl};
use jangbu_boxed::boxed;
use jangbu_broker::Broker;
use jangbu_broker::topics::factor;
use jangbu_http::status::Status;

/// A handle to a running node. For the `jangbu` binary; not part of the stable API.
#[derive(Debug, Clone)]
pub struct Local {
    broker: Arc<Broker>,
    status: Arc<Status>,
    listener: Arc<Listener>,
    tasks: TaskTracker,
}

impl Node {
    #[doc(hidden)]
    pub fn local(&self) -> &Local {
        &self.local
    }
}

impl Local {
    pub(super) fn new(broker: &Arc<Broker>, opened: &Opened) -> Self {
        Self {
            broker: Arc::clone(broker),
            status: Arc::clone(&opened.status),
            listener: Arc::clone(&opened.kafka[0].listener),
            tasks: opened.tasks.clone(),
        }
    }

    /// Opens a Kafka connection that needs no TLS or SASL handshake.
    ///
    /// # Errors
    /// If the node has stopped, or there is no socket.
    pub async fn connect(&self) -> io::Result<impl AsyncRead + AsyncWrite + Send + use<>> {
        let coordinators = self.status.coordinators().ok_or(io::ErrorKind::ConnectionRefused)?;
        let (broker, listener) = (Arc::clone(&self.broker), Arc::clone(&self.listener));
        let backups = self.status.backups().ok_or(io::ErrorKind::ConnectionRefused)?;
        let links = self.status.links().ok_or(io::ErrorKind::ConnectionRefused)?;
        let services = Arc::new(jangbu_kafka::Services::new(coordinators, backups, links));
        jangbu_kafka::connect_locally(broker, services, listener, &self.tasks).await
    }

    /// The status and body of the response to a request for a URL under `/registry`.
    #[boxed]
    pub async fn registry(&self, method: &str, url: &str, body: Bytes) -> (u16, Bytes) {
        jangbu_http::call_registry(&self.status, method, url, body).await
    }

    /// Whether `user` has this password; `None` if too many logins are in progress.
    #[boxed]
    pub async fn verify_password(&self, user: &str, password: &str) -> Option<bool> {
        let users = Arc::clone(&self.broker.controller.image().users);
        match self.broker.security.sasl.password(&users, user, password).await {
            Err(sasl::Error::Busy) => None,
            verdict => Some(verdict.is_ok()),
        }
    }

    /// Whether a member of the cluster is down or has not registered yet.
    pub fn lacks_brokers(&self) -> bool {
        let registered = self.broker.controller.image().brokers.len();
        self.broker.live_brokers().len() < registered
            || factor::check_registered(&self.broker, usize::MAX).is_err()
    }

    /// Ends the hold of `Settings::holds_readiness`.
    pub fn release_readiness(&self) {
        self.status.hold(None);
    }
}
