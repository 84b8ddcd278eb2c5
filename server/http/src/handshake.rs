//! The TLS handshake of an HTTP connection, with a deadline and an explanation for plaintext clients.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::connections::{Connection, LISTENER};
use jangbu_base::platform::net::TcpStream;
use jangbu_base::security::Security;
use jangbu_base::security::stream::Stream;

const TIMEOUT: Duration = Duration::from_secs(10);
/// How much of a plaintext request is discarded. Closing with unread input would reset the connection and lose the response.
const DISCARD_BYTES_MAX: u64 = 64 << 10;
const USE_HTTPS: &str = "this port requires TLS; use https://\n";

/// The encrypted stream; `None` if the handshake fails or the connection is evicted first.
pub(super) async fn secure(
    security: &Security,
    stream: TcpStream,
    connection: &Connection,
) -> Option<Stream> {
    let handshake = tokio::time::timeout(TIMEOUT, accept(security, stream, connection));
    connection.evicted.run_until_cancelled(handshake).await?.unwrap_or_else(|_| {
        jangbu_log::debug!(peer = %connection.peer, "the TLS handshake on the HTTP port timed out");
        None
    })
}

async fn accept(security: &Security, stream: TcpStream, connection: &Connection) -> Option<Stream> {
    let mut first = [0];
    stream.peek(&mut first).await.ok()?;
    // An HTTP request begins with its method, and a TLS record with a control character.
    if first[0].is_ascii_uppercase() {
        let result = refuse_plaintext(stream).await;
        jangbu_log::debug!(peer = %connection.peer, ?result, "refused a plaintext HTTP request");
        return None;
    }
    match security.tls.as_ref()?.accept(stream, security.http_client_auth).await {
        Ok((stream, principal)) => {
            if let Some(principal) = principal {
                connection.certify(principal);
            }
            Some(stream.with_budget(&security.tls_buffers))
        }
        Err(error) if error.is_lost() => {
            jangbu_log::debug!(peer = %connection.peer, %error, "an HTTP client left the TLS handshake");
            None
        }
        Err(error) => {
            let reason = error.to_string();
            security.audit.login_failed(connection.host(), LISTENER, "SSL", None, &reason);
            None
        }
    }
}

async fn refuse_plaintext(mut stream: TcpStream) -> io::Result<u64> {
    let response = format!(
        "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain; charset=utf-8\r\n\
         connection: close\r\ncontent-length: {}\r\n\r\n{USE_HTTPS}",
        USE_HTTPS.len()
    );
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown().await?;
    tokio::io::copy(&mut stream.take(DISCARD_BYTES_MAX), &mut tokio::io::sink()).await
}
