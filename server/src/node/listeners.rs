//! Binds the Kafka listeners.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use super::parts::{self, bind_named, host_port, told};
use crate::node::error::Error;
use jangbu_base::config::all_interfaces;
use jangbu_base::config::security::{ListenerConfig, Protocol};
use jangbu_base::platform::net::TcpListener;
use jangbu_base::security::Listener;
use jangbu_controller::Endpoint;

/// A Kafka listener of a running node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BoundListener {
    /// Its name, in upper case.
    pub name: String,
    /// Its security protocol.
    pub protocol: Protocol,
    /// Where it is bound; the port is the real one when 0 was asked for.
    pub address: SocketAddr,
    /// The `HOST:PORT` that its clients are told to connect to.
    pub advertised: String,
}

/// What is known of a listener once it is bound.
#[derive(Debug, Clone)]
pub(super) struct Bound {
    pub(super) listener: Arc<Listener>,
    pub(super) address: SocketAddr,
    pub(super) advertised: Endpoint,
    /// Whether its host was empty.
    pub(super) is_on_all_interfaces: bool,
}

impl Bound {
    fn new(config: &ListenerConfig, address: SocketAddr) -> Self {
        Self {
            listener: Arc::new(listener(config)),
            address,
            advertised: advertised(config, address),
            is_on_all_interfaces: config.host.is_empty(),
        }
    }

    pub(super) fn describe(&self) -> BoundListener {
        let Endpoint { name, host, port, protocol } = self.advertised.clone();
        BoundListener {
            name,
            protocol,
            address: self.address,
            advertised: host_port(&(host, port)),
        }
    }
}

/// How the clients of a configured listener authenticate.
pub(super) fn listener(config: &ListenerConfig) -> Listener {
    let ListenerConfig { name, protocol, client_auth, .. } = config.clone();
    Listener { name, protocol, client_auth }
}

/// Binds each listener; the sockets are in the same order.
///
/// # Errors
/// [`Error::Listen`].
pub(super) async fn bind(
    configs: &[ListenerConfig],
) -> Result<(Vec<Bound>, Vec<TcpListener>), Error> {
    let (mut bound, mut sockets) = (Vec::new(), Vec::new());
    for config in configs {
        let (socket, address) = match config.host.as_str() {
            "" => parts::bind(all_interfaces(config.port), "--listen").await?,
            host => bind_named(&host_port(&(host.to_owned(), config.port)), "--listen").await?,
        };
        bound.push(Bound::new(config, address));
        sockets.push(socket);
    }
    Ok((bound, sockets))
}

fn advertised(config: &ListenerConfig, bound: SocketAddr) -> Endpoint {
    let is_host_name = !config.host.is_empty()
        && !config.host.contains(':')
        && config.host.parse::<IpAddr>().is_err();
    let (host, port) = match config.advertised.clone() {
        Some((host, 0)) => (host, bound.port()),
        Some(address) => address,
        // Certificates are issued for names, so the name is not replaced by its address.
        None if is_host_name => (config.host.clone(), bound.port()),
        None => told(bound),
    };
    Endpoint { name: config.name.clone(), host, port, protocol: config.protocol }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jangbu_base::config::Config;

    #[test]
    fn a_host_name_is_advertised_as_given_and_port_zero_as_bound() {
        let address = |text: &str| {
            let settings = Config::from_toml(text).unwrap();
            let listener = settings.listeners().unwrap().remove(0);
            let endpoint = advertised(&listener, "0.0.0.0:7".parse().unwrap());
            host_port(&(endpoint.host, endpoint.port))
        };
        assert_eq!(address("listen = ':0'"), "127.0.0.1:7");
        assert_eq!(address("listen = 'kafka:0'"), "kafka:7");
        assert_eq!(address("advertise = 'a.example:0'"), "a.example:7");
        assert_eq!(address("advertise = '[::1]:1'"), "[::1]:1");
    }
}
