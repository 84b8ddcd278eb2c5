//! Authenticates an incoming peer connection, before its hello is read.
//!
//! The first byte tells TLS (22) from a hello, whose length starts with 0.
//!
//! Invariant: if authentication is required, nothing from a plaintext connection is parsed, and it learns nothing about the cluster.

use tokio::io::AsyncReadExt;

use super::frame::HANDSHAKE_BYTES_MAX;
use super::handshake;
use jangbu_base::platform::net::TcpStream;
use jangbu_base::protocol::proto::peer::Welcome;
use jangbu_base::security::peer::PeerAuth;
use jangbu_base::security::stream::Stream;
use jangbu_base::security::tls;

/// The refusal of a plaintext connection. `cluster recover` recognizes a running node by this text.
pub const AUTHENTICATION_REQUIRED: &str = "peer authentication is required; start every \
    node with --peer-secret-file, or with --peer-cert and --peer-ca";

/// Why an incoming connection is closed.
pub(super) enum Rejected {
    /// It has no credentials, or the wrong ones.
    Unauthenticated(String),
    Failed(String),
}

impl From<tls::Error> for Rejected {
    fn from(error: tls::Error) -> Self {
        match error {
            error if error.is_lost() => Self::Failed(handshake::CLOSED.to_owned()),
            error if error.is_authentication() => Self::Unauthenticated(error.to_string()),
            error => Self::Failed(error.to_string()),
        }
    }
}

/// The stream from which the hello may be read. The caller sets the deadline.
pub(super) async fn authenticate(
    auth: Option<&PeerAuth>,
    socket: TcpStream,
) -> Result<Stream, Rejected> {
    match (auth, tls::begins_handshake(&socket).await?) {
        (Some(auth), true) => Ok(auth.accept(socket).await?),
        (None, true) => Err(Rejected::Failed(
            "the other side uses TLS, but this node has no peer credentials".to_owned(),
        )),
        (Some(auth), false) if auth.is_required() => {
            refuse(socket).await;
            Err(Rejected::Unauthenticated(format!(
                "the connection is plaintext, but {AUTHENTICATION_REQUIRED}"
            )))
        }
        (_, false) => Ok(Stream::Plain(socket)),
    }
}

/// Refuses a plaintext connection with a reason that its caller can log.
async fn refuse(socket: TcpStream) {
    let (mut input, mut output) = Stream::Plain(socket).into_split();
    // Closing with the hello unread would reset the connection, which may discard the refusal.
    let _ = input.read(&mut vec![0; HANDSHAKE_BYTES_MAX]).await;
    let welcome = Welcome { refused: AUTHENTICATION_REQUIRED.to_owned(), ..Welcome::default() };
    let _ = handshake::send(&mut output, &welcome).await;
}
