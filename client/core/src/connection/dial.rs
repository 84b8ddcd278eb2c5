//! Resolves a broker's name and connects to whichever of its addresses accepts first.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use crate::race::race;
use crate::{Error, Result};

/// Between the starts of two attempts, unless the first one fails sooner (RFC 8305).
const STAGGER: Duration = Duration::from_millis(250);
/// Addresses of one name that are tried.
const ADDRESSES_MAX: usize = 16;

/// The addresses of `host:port`.
pub(super) fn resolve(name: &str, limit: Duration) -> BoxFuture<'_, io::Result<Vec<SocketAddr>>> {
    Box::pin(async move {
        let found = timeout(limit, lookup_host(name)).await.map_err(|_| {
            io::Error::other(format!("name resolution timed out after {} ms", limit.as_millis()))
        })?;
        Ok(found?.take(ADDRESSES_MAX).collect())
    })
}

/// The first of the attempts, one for each address of `name`, that succeeds.
pub(super) async fn first<T, F: Future<Output = Result<T>>>(
    name: &str,
    attempts: Vec<F>,
) -> Result<T> {
    let raced = race(attempts, STAGGER).await;
    raced.map_err(|error| {
        error.unwrap_or_else(|| Error::unreachable(name, "the name has no address"))
    })
}

/// The first TCP connection that is established.
pub(super) async fn connect(name: &str, addresses: Vec<SocketAddr>) -> Result<TcpStream> {
    let attempts: Vec<_> = addresses.into_iter().map(|at| connect_to(name, at)).collect();
    first(name, attempts).await
}

async fn connect_to(name: &str, address: SocketAddr) -> Result<TcpStream> {
    TcpStream::connect(address).await.map_err(|error| Error::unreachable(name, error))
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    #[tokio::test]
    async fn an_address_that_drops_packets_does_not_hide_the_next_one() {
        // Linux drops SYNs while the accept queue is full.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let full = socket.listen(0).unwrap();
        let _queued = TcpStream::connect(full.local_addr().unwrap()).await.unwrap();
        let open = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addresses = vec![full.local_addr().unwrap(), open.local_addr().unwrap()];
        let stream =
            timeout(Duration::from_secs(60), connect("broker", addresses)).await.unwrap().unwrap();
        assert_eq!(stream.peer_addr().unwrap(), open.local_addr().unwrap());
    }
}
