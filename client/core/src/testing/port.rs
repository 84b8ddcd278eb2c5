//! Reserves ports for a broker, which needs them before it starts and again at each restart.
//!
//! A reservation is a socket that is bound with `SO_REUSEADDR` but does not listen. Linux lets the broker bind the same
//! address, refuses connections while the broker is down, and assigns the port to no other socket.

use std::net::{SocketAddr, ToSocketAddrs};
use std::{fmt, io};

use tokio::net::TcpSocket;

use super::os_error;
use crate::Result;

/// Whether a broker can bind a reserved port. On other systems the reservation ends before the broker starts.
pub(super) const STAYS_RESERVED: bool = cfg!(target_os = "linux");

/// `HOST:PORT`. An empty host is all interfaces, and port 0 is a free one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Address {
    /// An IPv6 address is in brackets.
    host: String,
    pub(super) port: u16,
}

impl Address {
    pub(super) fn loopback() -> Self {
        Self { host: "127.0.0.1".to_owned(), port: 0 }
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        let lacks_brackets = host.contains(':') && !host.starts_with('[');
        let host = if lacks_brackets { format!("[{host}]") } else { host.to_owned() };
        Some(Self { host, port: port.parse().ok()? })
    }

    pub(super) fn with_port(&self, port: u16) -> Self {
        Self { host: self.host.clone(), port }
    }

    /// Where this machine reaches a socket that is bound here.
    pub(super) fn local(&self) -> Self {
        match self.host.as_str() {
            "" | "0.0.0.0" => Self::loopback().with_port(self.port),
            "[::]" => Self { host: "[::1]".to_owned(), port: self.port },
            _ => self.clone(),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

#[derive(Debug)]
pub(super) struct Port {
    reservation: Option<TcpSocket>,
}

impl Port {
    /// Also returns `address` with the port that was bound.
    pub(super) fn reserve(address: &Address) -> Result<(Self, Address)> {
        let failure = |error| os_error(&format!("listen on {address}"), error);
        let host = if address.host.is_empty() { "0.0.0.0" } else { &address.host };
        let mut bound = Err(io::ErrorKind::AddrNotAvailable.into());
        for candidate in format!("{host}:{}", address.port).to_socket_addrs().map_err(failure)? {
            bound = bind(candidate);
            // `localhost` may have an address of an IP version that this machine lacks.
            if bound.as_ref().err().is_none_or(|error| error.kind() == io::ErrorKind::AddrInUse) {
                break;
            }
        }
        let socket = bound.map_err(failure)?;
        let port = socket.local_addr().map_err(failure)?.port();
        Ok((Self { reservation: Some(socket) }, address.with_port(port)))
    }

    /// Lets a broker bind the port.
    pub(super) fn make_bindable(&mut self) {
        if !STAYS_RESERVED {
            self.reservation = None;
        }
    }
}

fn bind(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}
