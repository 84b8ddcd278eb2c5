//! The TLS handshake on a TCP connection.

use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::stream::{ReadHalf, WriteHalf};
use crate::security::tls;
use crate::{Error, Result};

/// rustls reads 4 KiB at a time, which would be a system call each.
const TLS_READ_BYTES: usize = 128 << 10;
/// Encrypted bytes that are written with one system call.
const TLS_WRITE_BYTES: usize = 256 << 10;

pub(super) async fn handshake(
    address: &str,
    tcp: TcpStream,
    config: &Arc<ClientConfig>,
) -> Result<(ReadHalf, WriteHalf)> {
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
