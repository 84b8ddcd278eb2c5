//! Carries Kafka requests to any broker as the caller of an HTTP request, so that a client in this process needs no credentials.
//!
//! Invariant: the broker that receives a request authorizes and audits it, exactly as one from its Kafka port.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, duplex};

use super::Operation;
use crate::status::Status;
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use crate::v1::session::grant::Grant;
use jangbu_base::config::parse_host_port;
use jangbu_base::platform::{self, net::TcpStream};
use jangbu_base::security::principal::{Caller, Principal};
use jangbu_broker::Broker;

const TIMEOUT: Duration = Duration::from_secs(35);
const FRAME_BYTES_MAX: u32 = 128 << 20;
const BUFFER_BYTES: usize = 64 << 10;
/// Each request takes a loopback port of its broker for a minute, so a table that follows a busy partition must not fetch
/// each batch alone. It pauses after a fetch of less than [`FULL_FETCH_BYTES`].
const FETCH_PAUSE: Duration = Duration::from_millis(100);
const FULL_FETCH_BYTES: usize = 256 << 10;
const FETCH_KEY: [u8; 2] = 1_i16.to_be_bytes();

/// This node's Kafka port.
pub trait KafkaPort: Send + Sync {
    /// Opens a connection that acts as `caller` without a login. It sees the addresses of the first listener.
    fn connect(&self, broker: Arc<Broker>, caller: Caller) -> BoxFuture<'_, io::Result<TcpStream>>;
}

/// The brokers of this cluster, as one caller may use them.
#[derive(Debug, Clone)]
pub struct Tunnel(pub(crate) Context);

impl Tunnel {
    /// As the node itself, a super user. `None` unless it runs. Other brokers need [`jangbu_base::protocol::version::TABLES`].
    pub fn of_node(status: &Status) -> Option<Self> {
        let caller = Caller { principal: Principal::node(), host: Ipv4Addr::LOCALHOST.into() };
        Context::new(status, status.broker()?.access(&caller), Grant::default()).ok().map(Self)
    }

    /// The broker that advertises `address` on any listener, or else this one.
    pub fn broker_at(&self, address: &str) -> i32 {
        let (broker, wanted) = (&self.0.broker, parse_host_port(address).unwrap_or_default());
        let is_wanted = |host: &str, port: u16| (host, port) == (wanted.0.as_str(), wanted.1);
        let image = broker.controller.image();
        let found = image.brokers.values().find(|it| {
            is_wanted(&it.host, it.port)
                || it.listeners.iter().any(|on| is_wanted(&on.host, on.port))
        });
        found.map_or(broker.id(), |found| found.id)
    }

    /// A connection to [`Self::broker_at`]. Every request must have a response.
    pub fn connect(&self, address: &str) -> DuplexStream {
        let (context, node) = (self.0.clone(), self.broker_at(address));
        let (client, mut stream) = duplex(BUFFER_BYTES);
        platform::spawn(async move {
            // Any failure closes the connection, and the client reacts as usual.
            while let Ok(request) = read_frame(&mut stream).await
                && let Ok(((), response)) =
                    context.call(node, KafkaRequest {}, request.clone(), TIMEOUT).await
                && write_frame(&mut stream, &response).await.is_ok()
            {
                let is_table = context.access.caller().principal.is_node();
                if is_table && request.starts_with(&FETCH_KEY) && response.len() < FULL_FETCH_BYTES
                {
                    tokio::time::sleep(FETCH_PAUSE).await;
                }
            }
        });
        client
    }
}

/// Asks a broker for the response to the request in the payload.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct KafkaRequest {}

impl Operation for KafkaRequest {
    const NAME: &'static str = "kafka_request";
    type Output = ();

    async fn run(self, context: Context, request: Bytes) -> Result<((), Bytes), ApiError> {
        let exchange = async {
            let port = context.services.kafka.get().ok_or(io::ErrorKind::ConnectionRefused)?;
            let (broker, caller) = (Arc::clone(&context.broker), context.access.caller().clone());
            let mut stream = port.connect(broker, caller).await?;
            write_frame(&mut stream, &request).await?;
            read_frame(&mut stream).await
        };
        Ok(((), exchange.await.map_err(|error| ApiError::unavailable(error.to_string()))?))
    }
}

async fn read_frame(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Bytes> {
    let bytes = stream.read_u32().await?;
    if bytes > FRAME_BYTES_MAX {
        return Err(io::Error::other("the frame is too large to relay"));
    }
    let mut frame = vec![0; bytes as usize];
    stream.read_exact(&mut frame).await?;
    Ok(frame.into())
}

async fn write_frame(stream: &mut (impl AsyncWrite + Unpin), frame: &[u8]) -> io::Result<()> {
    stream.write_u32(frame.len().try_into().map_err(io::Error::other)?).await?;
    stream.write_all(frame).await
}
