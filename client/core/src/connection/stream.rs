//! The byte stream under a connection: TCP, or TLS over TCP.

use std::net::SocketAddr;

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

use super::dial;
use crate::{Config, Error, Result, Security};

pub(super) type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;
/// Needs a flush after each write.
pub(super) type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;

impl Security {
    /// Opens a stream to `host:port` with these TLS settings and without SASL, for other protocols such as a node's HTTP.
    /// The caller bounds the time, and flushes what it writes.
    ///
    /// # Errors
    /// [`Error::Unreachable`].
    pub async fn open_stream(
        &self,
        address: &str,
    ) -> Result<impl AsyncRead + AsyncWrite + Send + Unpin> {
        let resolved = dial::resolve(address, Config::default().request_timeout).await;
        let resolved = resolved.map_err(|error| Error::unreachable(address, error))?;
        let (reader, writer) = open(address, resolved, self).await?;
        Ok(tokio::io::join(reader, writer))
    }
}

/// Connects to one of the `resolved` addresses of `address`.
#[cfg_attr(not(feature = "tls"), expect(unused_variables, reason = "only TLS has settings"))]
pub(super) fn open<'a>(
    address: &'a str,
    resolved: Vec<SocketAddr>,
    security: &'a Security,
) -> BoxFuture<'a, Result<(ReadHalf, WriteHalf)>> {
    Box::pin(async move {
        let tcp = dial::connect(address, resolved).await?;
        let _ = tcp.set_nodelay(true);
        #[cfg(feature = "tls")]
        if let Some(config) = &security.tls {
            return super::tls::handshake(address, tcp, config).await;
        }
        let (reader, writer) = tcp.into_split();
        Ok((Box::new(reader) as ReadHalf, Box::new(writer) as WriteHalf))
    })
}
