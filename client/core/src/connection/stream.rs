//! The byte stream under a connection: TCP, or TLS over TCP.

use std::net::SocketAddr;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio_rustls::TlsConnector;

use super::dial;
use crate::security::tls;
use crate::{Config, Error, Result, Security};

/// rustls reads 4 KiB at a time, which would be a system call each.
const TLS_READ_BYTES: usize = 128 << 10;
/// Encrypted bytes that are written with one system call.
const TLS_WRITE_BYTES: usize = 256 << 10;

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
pub(super) async fn open(
    address: &str,
    resolved: Vec<SocketAddr>,
    security: &Security,
) -> Result<(ReadHalf, WriteHalf)> {
    let tcp = dial::connect(address, resolved).await?;
    let _ = tcp.set_nodelay(true);
    let Some(config) = &security.tls else {
        let (reader, writer) = tcp.into_split();
        return Ok((Box::new(reader), Box::new(writer)));
    };
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned())
        .map_err(|_| Error::tls(address, "the host is not a valid name for TLS"))?;
    let buffered = BufReader::with_capacity(TLS_READ_BYTES, tcp);
    let connecting = TlsConnector::from(Arc::clone(config)).connect(name, buffered);
    let mut stream = connecting.await.map_err(|error| match tls::rejection(&error) {
        Some(reason) => Error::tls(address, reason),
        // A broker that is stopping does the same, so this is retried.
        None => Error::unreachable(
            address,
            format!(
                "connection closed during the TLS handshake ({error}); the listener may not use TLS"
            ),
        ),
    })?;
    stream.get_mut().1.set_buffer_limit(Some(TLS_WRITE_BYTES));
    let (reader, writer) = tokio::io::split(stream);
    Ok((Box::new(reader), Box::new(writer)))
}
