//! A connection from the node's own process, which acts as a given caller without a login.
//!
//! Invariant: this process holds both ends. The port is open only until they are connected, and serves nobody else.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;

use jangbu_boxed::boxed;
use jangbu_engine::plug;
use jangbu_panics::contained;
use tokio_util::task::TaskTracker;

use super::Connection;
use crate::Services;
use crate::origin::Origin;
use jangbu_base::platform::net::{TcpListener, TcpStream};
use jangbu_base::security::Listener;
use jangbu_base::security::principal::Caller;
use jangbu_base::security::stream::Stream;
use jangbu_broker::Broker;

/// Returns the client's end, which sees the broker addresses of `listener`.
///
/// # Errors
/// If there is no socket, or another process connected first.
#[boxed]
pub async fn connect_locally(
    broker: Arc<Broker>,
    services: Arc<Services>,
    listener: Arc<Listener>,
    caller: Caller,
    tasks: &TaskTracker,
) -> io::Result<TcpStream> {
    let port = TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await?;
    let client = TcpStream::connect(port.local_addr()?).await?;
    let (server, peer) = port.accept().await?;
    if peer != client.local_addr()? {
        return Err(io::Error::other("another process connected to the node's private port"));
    }
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let origin = Origin::new(SocketAddr::new(caller.host, peer.port()), listener, caller.principal);
    let close = broker.draining.child_token();
    let mut connection = Connection::new(broker, services, Stream::Plain(server), origin, &close);
    tasks.spawn(contained(async move {
        if let Err(error) = plug::around(pin!(connection.run(&close))).await {
            jangbu_log::debug!(%error, "local connection closed");
        }
    }));
    Ok(client)
}
