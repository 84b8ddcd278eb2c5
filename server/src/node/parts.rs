//! What a start is made of: ports, the engine, addresses.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use jangbu_engine::{Engine, Options};
use tokio_util::sync::CancellationToken;

use crate::node::error::Error;
use jangbu_base::config::memory::Sizes;
use jangbu_base::config::{Config, Role, all_interfaces, is_all_interfaces};
use jangbu_base::platform::net::{TcpListener, bind_all_interfaces};
use jangbu_base::platform::spawn_blocking;
use jangbu_base::resources::disk::{self, Ballast, Disk};

/// Where a node that joins listens for other nodes unless told otherwise, beside where it listens for clients.
const PEER_PORT: u16 = 9093;

/// A listening socket, and the address that is reported for it.
pub(super) type Port = (TcpListener, SocketAddr);

/// All interfaces are reported as `0.0.0.0`, as Kafka does. Unlike `[::]`, a local client can connect to that on any host.
pub(super) async fn bind(address: SocketAddr, flag: &'static str) -> Result<Port, Error> {
    if !is_all_interfaces(address) {
        return bind_named(&address.to_string(), flag).await;
    }
    let failed = |source| Error::Listen { address: format!(":{}", address.port()), flag, source };
    let listener = bind_all_interfaces(address.port()).await.map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    let versions = if bound.is_ipv6() { "IPv4 and IPv6" } else { "IPv4; this host has no IPv6" };
    jangbu_log::info!(flag, port = bound.port(), "listening on all interfaces, over {versions}");
    Ok((listener, SocketAddr::from((Ipv4Addr::UNSPECIFIED, bound.port()))))
}

pub(super) async fn bind_named(address: &str, flag: &'static str) -> Result<Port, Error> {
    let failed = |source| Error::Listen { address: address.to_owned(), flag, source };
    let listener = TcpListener::bind(address).await.map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    Ok((listener, bound))
}

/// The listener for other nodes, if there is to be one. `kafka_ip` is that of the first Kafka listener; `None` for all interfaces.
///
/// # Errors
/// [`Error::Listen`].
pub(super) async fn bind_peers(
    config: &Config,
    role: &Role,
    node: i32,
    kafka_ip: Option<IpAddr>,
) -> Result<Option<Port>, Error> {
    let flag = "--peer-listen";
    if let Some(address) = config.peer_listen {
        return bind(address, flag).await.map(Some);
    }
    match role {
        Role::Alone => Ok(None),
        Role::Joiner(_) => {
            let address = kafka_ip.map(|ip| SocketAddr::new(ip, PEER_PORT));
            bind(address.unwrap_or(all_interfaces(PEER_PORT)), flag).await.map(Some)
        }
        Role::Member(nodes) => match nodes.get(&node) {
            Some(address) => bind_named(address, flag).await.map(Some),
            None => Ok(None),
        },
    }
}

/// The engine's sizes for the volume as it is now.
pub(super) fn engine_options(config: &Config, sizes: &Sizes) -> Result<Options, Error> {
    let unusable = |error: std::io::Error| {
        let text = format!("the data directory {} cannot be used: {error}", config.data.display());
        Error::Start(text)
    };
    if jangbu_engine::embedded::is_store(&config.data) {
        return Err(Error::Start(format!(
            "{} holds the logs of an application that embeds the engine, not a broker's data; use a different data directory",
            config.data.display()
        )));
    }
    super::directory::create_private(&config.data).map_err(unusable)?;
    let total_bytes = disk::volume(&config.data).map_err(unusable)?.total;
    let options = disk::sizing(config, sizes).options(total_bytes);
    options.validate().map_err(Error::Start)?;
    Ok(options)
}

pub(super) fn open_disk(config: &Config, sizes: &Sizes, engine: Engine) -> Disk {
    Disk::new(config.data.clone(), disk::sizing(config, sizes), Some(engine))
}

pub(super) async fn open_engine(
    config: &Config,
    options: Options,
    failed: CancellationToken,
) -> Result<Engine, Error> {
    let (dir, has_peers) = (config.data.clone(), super::salvage::has_peers(config)?);
    let marked = dir.clone();
    let on_failure = Arc::new(move |error: &jangbu_engine::Error| {
        match jangbu_engine::inspect::awaits_salvage(&marked) {
            true => {
                jangbu_log::error!(%error, "the storage engine has stopped because of corrupt data")
            }
            false => jangbu_log::error!(%error, "disk failure; exiting"),
        }
        failed.cancel();
    });
    let opening = spawn_blocking(move || {
        jangbu_base::resources::background::start_flush_threads();
        let needed = options.unwritten_bytes_max();
        Ballast::lend(&dir, needed, || Engine::open_salvaging(&dir, options, on_failure, has_peers))
    });
    Ok(opening.await.map_err(|e| Error::Start(e.to_string()))??)
}

/// The address that is advertised by default: where the node listens, or loopback if that is every interface.
pub(super) fn told(listening: SocketAddr) -> (String, u16) {
    let ip = listening.ip();
    let host = if ip.is_unspecified() { "127.0.0.1".to_owned() } else { ip.to_string() };
    (host, listening.port())
}

/// `HOST:PORT`; an IPv6 host stands in brackets.
pub(super) fn host_port((host, port): &(String, u16)) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Where other nodes reach this one; empty when it does not listen for them.
pub(super) fn peer_address(
    config: &Config,
    role: &Role,
    node: i32,
    listening: Option<SocketAddr>,
) -> String {
    let Some(listening) = listening else { return String::new() };
    let entry = match role {
        Role::Member(nodes) => nodes.get(&node),
        Role::Alone | Role::Joiner(_) => None,
    };
    match config.peer_advertise.as_ref().or(entry) {
        Some(address) => address.clone(),
        None => host_port(&told(listening)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_never_told_an_address_that_means_every_interface() {
        let listening = "0.0.0.0:9092".parse().unwrap();
        assert_eq!(told(listening), ("127.0.0.1".to_owned(), 9092));
        assert_eq!(host_port(&told("[::1]:1".parse().unwrap())), "[::1]:1");
    }

    #[test]
    fn other_nodes_are_told_what_the_list_says_unless_the_node_says_otherwise() {
        let listening = "0.0.0.0:7".parse().ok();
        let address = |config: &Config| peer_address(config, &config.role().unwrap(), 2, listening);
        assert_eq!(address(&Config::default()), "127.0.0.1:7");
        let listed = Config { cluster: Some("1@a:1,2@b:2".into()), ..Config::default() };
        assert_eq!(address(&listed), "b:2");
        let told = Config { peer_advertise: Some("c:3".into()), ..listed };
        assert_eq!(address(&told), "c:3");
        assert_eq!(peer_address(&told, &Role::Alone, 2, None), "", "nobody can connect");
    }
}
