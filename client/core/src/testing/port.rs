//! Reserves loopback ports for a broker, which needs them before it starts and again at each restart.
//!
//! A reservation is a socket that is bound with `SO_REUSEADDR` but does not listen. Linux lets the broker bind the same
//! address, refuses connections while the broker is down, and assigns the port to no other socket.

use std::io;
use std::net::Ipv4Addr;

use tokio::net::TcpSocket;

/// Whether a broker can bind a reserved port. On other systems the reservation ends before the broker starts.
pub(super) const STAYS_RESERVED: bool = cfg!(target_os = "linux");

#[derive(Debug)]
pub(super) struct Port {
    address: String,
    reservation: Option<TcpSocket>,
}

impl Port {
    pub(super) fn reserve() -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        Ok(Self { address: socket.local_addr()?.to_string(), reservation: Some(socket) })
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// Lets a broker bind the port.
    pub(super) fn make_bindable(&mut self) {
        if !STAYS_RESERVED {
            self.reservation = None;
        }
    }
}
