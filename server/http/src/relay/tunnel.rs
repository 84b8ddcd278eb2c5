//! Carries Kafka requests to any broker as the caller of an HTTP request, so that a client in this process needs no credentials.
//!
//! Invariant: the broker that receives a request authorizes and audits it, exactly as one from its Kafka port.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, duplex};

use super::Operation;
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use jangbu_base::config::parse_host_port;
use jangbu_base::platform::{self, net::TcpStream};
use jangbu_base::security::principal::Caller;
use jangbu_broker::Broker;

const TIMEOUT: Duration = Duration::from_secs(35);
const FRAME_BYTES_MAX: u32 = 128 << 20;
const BUFFER_BYTES: usize = 64 << 10;

/// This node's Kafka port.
pub trait KafkaPort: Send + Sync {
    /// Opens a connection that acts as `caller` without a login. It sees the addresses of the first listener.
    fn connect(&self, broker: Arc<Broker>, caller: Caller) -> BoxFuture<'_, io::Result<TcpStream>>;
}

/// The brokers of this cluster, as one caller may use them.
#[derive(Debug, Clone)]
pub struct Tunnel(pub(crate) Context);

impl Tunnel {
    /// A connection to the broker that advertises `address`, or else to this one. Every request must have a response.
    pub fn connect(&self, address: &str) -> DuplexStream {
        let (context, address) = (self.0.clone(), parse_host_port(address));
        let node = {
            let image = context.broker.controller.image();
            let mut brokers = image.brokers.values();
            let found = brokers.find(|it| address == Some((it.host.clone(), it.port)));
            found.map_or(context.broker.id(), |broker| broker.id)
        };
        let (client, mut stream) = duplex(BUFFER_BYTES);
        platform::spawn(async move {
            // Any failure closes the connection, and the client reacts as usual.
            while let Ok(request) = read_frame(&mut stream).await
                && let Ok(((), response)) =
                    context.call(node, KafkaRequest {}, request, TIMEOUT).await
                && write_frame(&mut stream, &response).await.is_ok()
            {}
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
