//! Frames and headers on one Kafka connection. A malformed or misordered response panics, which fails the seed.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Error, text, within};
use crate::network::{self, Stream};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// An encoded request without its header.
pub(super) struct Frame {
    pub name: &'static str,
    pub key: i16,
    pub version: i16,
    /// The version of the request header. That of the response header is one less.
    pub header_version: i16,
    pub timeout: Duration,
    pub body: Vec<u8>,
}

pub(super) struct Connection {
    stream: Stream,
    sent: i32,
    received: i32,
}

impl Connection {
    pub(super) async fn open(address: SocketAddr) -> Result<Self, Error> {
        let stream = within(CONNECT_TIMEOUT, network::connect(address)).await?;
        Ok(Self { stream, sent: 0, received: 0 })
    }

    pub(super) async fn send(&mut self, frame: &Frame) -> io::Result<()> {
        self.sent += 1;
        let mut bytes = BytesMut::zeroed(4);
        RequestHeader::default()
            .with_request_api_key(frame.key)
            .with_request_api_version(frame.version)
            .with_correlation_id(self.sent)
            .with_client_id(Some(text("simulation")))
            .encode(&mut bytes, frame.header_version)
            .expect("the header is valid");
        bytes.extend_from_slice(&frame.body);
        let length = u32::try_from(bytes.len() - 4).expect("requests are small");
        bytes[..4].copy_from_slice(&length.to_be_bytes());
        self.stream.write_all(&bytes).await
    }

    /// The body of the next response, which is that to `frame`.
    pub(super) async fn receive(&mut self, frame: &Frame) -> io::Result<Bytes> {
        let mut bytes = vec![0; self.stream.read_u32().await? as usize];
        self.stream.read_exact(&mut bytes).await?;
        let mut bytes = Bytes::from(bytes);
        let header = ResponseHeader::decode(&mut bytes, frame.header_version - 1)
            .expect("brokers send valid headers");
        self.received += 1;
        assert_eq!(header.correlation_id, self.received, "responses keep the order of requests");
        Ok(bytes)
    }
}
