//! Sends a client's requests to a node in the same process.
//!
//! For the broker and the `jangbu` binary; not part of the stable API.

use std::io;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::Security;

/// The result of a call to the node.
pub type Reply<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
/// Both directions of a connection.
pub type Halves = (Box<dyn AsyncRead + Send + Unpin>, Box<dyn AsyncWrite + Send + Unpin>);

/// A node in this process.
pub trait InProcess: Send + Sync {
    /// Opens a Kafka connection that needs no handshake.
    fn connect(&self) -> Reply<'_, io::Result<Halves>>;

    /// As [`Self::connect`], for a node that can also reach the broker at `address`.
    fn connect_to<'a>(&'a self, _address: &'a str) -> Reply<'a, io::Result<Halves>> {
        self.connect()
    }

    /// The status and body of the schema registry's response.
    fn registry<'a>(
        &'a self,
        method: &'a str,
        url: &'a str,
        body: Bytes,
    ) -> Reply<'a, (u16, Bytes)>;

    /// Whether `user` has this password; `None` if that cannot be checked.
    fn verify_password<'a>(&'a self, user: &'a str, password: &'a str) -> Reply<'a, Option<bool>>;
}

/// The settings with which a client or a registry client reaches `node`.
pub fn security(node: Arc<dyn InProcess>) -> Security {
    Security {
        #[cfg(feature = "tls")]
        tls: None,
        #[cfg(feature = "sasl")]
        sasl: None,
        in_process: Some(node),
    }
}
