//! Reports the node's state to systemd, as described in `sd_notify(3)`.
//!
//! The `sd-notify` crate cannot reach an abstract socket, which service managers in containers use.

use std::ffi::OsStr;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// How long `systemctl start` waits for the rest of the cluster, which the operator may start only afterwards.
const CLUSTER_WAIT: Duration = Duration::from_secs(30);
const SEND_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn ready() {
    notify("READY=1\nSTATUS=serving clients");
}

pub(super) fn stopping() {
    notify("STOPPING=1\nSTATUS=shutting down");
}

pub(super) fn failed(reason: &str) {
    notify(&format!("STATUS={}", crate::output::visible(&reason.replace('\n', " "))));
}

/// Waits for `stop` while a node starts. If it `has_peers`, its start is reported as complete after [`CLUSTER_WAIT`].
pub(super) async fn starting(has_peers: bool, stop: impl Future<Output = ()>) {
    super::failure::opened();
    let mut stop = std::pin::pin!(stop);
    if tokio::time::timeout(CLUSTER_WAIT, &mut stop).await.is_err() {
        if has_peers {
            notify("READY=1\nSTATUS=waiting for the cluster; /readyz has the reason");
        }
        stop.await;
    }
}

fn notify(state: &str) {
    let Some(name) = std::env::var_os("NOTIFY_SOCKET") else { return };
    let sent = UnixDatagram::unbound().and_then(|socket| {
        socket.set_write_timeout(Some(SEND_TIMEOUT))?;
        socket.send_to_addr(state.as_bytes(), &address(&name)?)
    });
    if let Err(error) = sent {
        tracing::warn!(%error, "cannot notify systemd through NOTIFY_SOCKET");
    }
}

fn address(name: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = name.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(name)
}
