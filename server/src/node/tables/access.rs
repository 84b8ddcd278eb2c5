//! The cluster and its registry as a table's client sees them: as the node itself, without credentials.
//!
//! Invariant: the broker's side of each call runs on the node's runtime, so the low-priority thread never holds one of its locks.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use jangbu_backup::Backups;
use jangbu_client_core::in_process::{self, Halves, InProcess, Reply};
use jangbu_client_core::schema::{Registry, RegistryConfig};
use jangbu_client_core::{Client, Config};
use jangbu_http::relay::tunnel::Tunnel;
use jangbu_panics::contained;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::Handle;

use crate::node::{Local, Node};

/// No broker advertises it, so it leads to this node.
const BOOTSTRAP: &str = "bootstrap.invalid:1";
/// Only its path matters.
const REGISTRY: &str = "http://registry.invalid/registry";

#[derive(Clone)]
pub(super) struct Access {
    local: Local,
    runtime: Handle,
}

impl Access {
    /// Call it on the node's runtime.
    pub(super) fn new(node: &Node) -> Self {
        Self { local: node.local.clone(), runtime: Handle::current() }
    }

    pub(super) fn backups(&self) -> Option<Arc<Backups>> {
        self.local.status.backups()
    }

    pub(super) fn clients(&self) -> (Client, Result<Option<Registry>, String>) {
        let security = in_process::security(Arc::new(self.clone()));
        let registry =
            Registry::with_security(RegistryConfig::for_urls(REGISTRY), security.clone());
        let config = Config::for_brokers(BOOTSTRAP).with_client_id("jangbu-table");
        (Client::lazy(config, security), registry.map(Some).map_err(|error| error.to_string()))
    }
}

impl InProcess for Access {
    fn connect(&self) -> Reply<'_, io::Result<Halves>> {
        self.connect_to(BOOTSTRAP)
    }

    fn connect_to<'a>(&'a self, address: &'a str) -> Reply<'a, io::Result<Halves>> {
        let (local, address) = (self.local.clone(), address.to_owned());
        let connecting = self.runtime.spawn(contained(async move {
            let tunnel = Tunnel::of_node(&local.status).ok_or(io::ErrorKind::ConnectionRefused)?;
            if tunnel.broker_at(&address) == local.broker.id() {
                return local.connect().await.map(halves);
            }
            Ok(halves(tunnel.connect(&address)))
        }));
        Box::pin(async move { connecting.await? })
    }

    fn registry<'a>(
        &'a self,
        method: &'a str,
        url: &'a str,
        body: Bytes,
    ) -> Reply<'a, (u16, Bytes)> {
        let (local, method, url) = (self.local.clone(), method.to_owned(), url.to_owned());
        let calling = contained(async move { local.registry(&method, &url, body).await });
        let calling = self.runtime.spawn(calling);
        Box::pin(async move { calling.await.unwrap_or((503, Bytes::new())) })
    }

    fn verify_password<'a>(&'a self, _: &'a str, _: &'a str) -> Reply<'a, Option<bool>> {
        Box::pin(async { None })
    }
}

fn halves(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> Halves {
    let (reader, writer) = tokio::io::split(stream);
    (Box::new(reader), Box::new(writer))
}
