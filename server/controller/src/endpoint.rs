//! A broker's listener as the metadata stores it.

use jangbu_base::config::security::Protocol;
use jangbu_base::protocol::proto::metadata as proto;

/// The advertised address of one listener of a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// The listener's name, in upper case.
    pub name: String,
    pub host: String,
    pub port: u16,
    pub protocol: Protocol,
}

impl Endpoint {
    pub(super) fn to_proto(&self) -> proto::Endpoint {
        proto::Endpoint {
            name: self.name.clone(),
            host: self.host.clone(),
            port: u32::from(self.port),
            protocol: self.protocol as i32,
        }
    }

    pub(super) fn from_proto(endpoint: proto::Endpoint) -> Option<Self> {
        let proto::Endpoint { name, host, port, protocol } = endpoint;
        let protocol = Protocol::ALL.into_iter().find(|known| *known as i32 == protocol)?;
        Some(Self { name, host, port: u16::try_from(port).ok()?, protocol })
    }
}
