//! Access to a node from its own process: as a super user for `jangbu serve --apply` and tables, and as a caller of the HTTP API.
//!
//! It needs no credential, and does not depend on the listeners' protocols or advertised addresses.

use std::io;
use std::net::Ipv4Addr;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::task::TaskTracker;

use super::Node;
use super::opened::Opened;
use jangbu_base::platform::net::TcpStream;
use jangbu_base::security::principal::{Caller, Principal};
use jangbu_base::security::{Listener, sasl};
use jangbu_boxed::boxed;
use jangbu_broker::Broker;
use jangbu_broker::topics::factor;
use jangbu_http::relay::tunnel::KafkaPort;
use jangbu_http::status::Status;
use jangbu_kafka::Services;

/// A handle to a running node. For the `jangbu` binary; not part of the stable API.
#[derive(Debug, Clone)]
pub struct Local {
    pub(super) broker: Arc<Broker>,
    pub(super) status: Arc<Status>,
}

struct Port {
    /// They lead back to the state that owns this.
    services: Weak<Services>,
    listener: Arc<Listener>,
    tasks: TaskTracker,
}

impl KafkaPort for Port {
    fn connect(&self, broker: Arc<Broker>, caller: Caller) -> BoxFuture<'_, io::Result<TcpStream>> {
        Box::pin(async move {
            let services = self.services.upgrade().ok_or(io::ErrorKind::ConnectionRefused)?;
            let listener = Arc::clone(&self.listener);
            jangbu_kafka::connect_locally(broker, services, listener, caller, &self.tasks).await
        })
    }
}

/// Lets this process open Kafka connections to the node.
pub(super) fn open_port(services: &Arc<Services>, opened: &Opened) {
    opened.status.services().kafka.get_or_init(|| {
        let (listener, tasks) = (Arc::clone(&opened.kafka[0].listener), opened.tasks.clone());
        Box::new(Port { services: Arc::downgrade(services), listener, tasks })
    });
}

impl Node {
    #[doc(hidden)]
    pub fn local(&self) -> &Local {
        &self.local
    }
}

impl Local {
    pub(super) fn new(broker: &Arc<Broker>, opened: &Opened) -> Self {
        Self { broker: Arc::clone(broker), status: Arc::clone(&opened.status) }
    }

    /// Opens a Kafka connection that needs no TLS or SASL handshake.
    ///
    /// # Errors
    /// If the node has stopped, or there is no socket.
    pub async fn connect(&self) -> io::Result<impl AsyncRead + AsyncWrite + Send + use<>> {
        let port = self.status.services().kafka.get().ok_or(io::ErrorKind::ConnectionRefused)?;
        let caller = Caller { principal: Principal::node(), host: Ipv4Addr::LOCALHOST.into() };
        port.connect(Arc::clone(&self.broker), caller).await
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

    /// Ends the hold of `Config::holds_readiness`.
    pub fn release_readiness(&self) {
        self.status.hold(None);
    }
}
