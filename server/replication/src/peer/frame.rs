//! The frames between nodes.
//!
//! ```text
//!  0         4         8         12         12 + m
//!  | length  | crc32c  | m       | message  | payloads, back to back |
//! ```
//!
//! `length` counts what follows it, `crc32c` covers what follows that; all three numbers are big-endian. Only requests
//! that append entries or stage batches have payloads, as long as they say.
//!
//! The top bit of `m` may be set in an append whose entries are all batches. `crc32c` then ends with the
//! message: the follower verifies each batch against its own CRC in any case (`consensus/exchange/wire.rs`).
//!
//! If the top bit of `length` is set, the frame is compressed (`compression.rs`).
//!
//! Invariants:
//! - A length is checked before anything is allocated, and a buffer grows only with the bytes that have arrived.
//! - Payloads are neither copied when they are sent nor when they are received.

#[cfg(test)]
mod tests;

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::Instant;

use super::compression::{self, COMPRESSED, Decompressor};
use super::elements::{self, ELEMENTS_MAX};
use super::transfer::Meter;
use jangbu_base::protocol::proto::peer::{
    Append, Entry, Request, Response, Stage, request, response,
};

/// The largest record batch that is replicated: the upper bound of `request_bytes_max`, which may differ
/// between nodes.
pub const BATCH_BYTES_MAX: usize = 1 << 30;
/// A whole frame: the largest batch, the smaller ones read along with it, and the message.
pub(super) const FRAME_BYTES_MAX: usize = BATCH_BYTES_MAX + (16 << 20);
/// The largest metadata command.
pub const PAYLOAD_BYTES_MAX: usize = 63 << 20;
/// A whole frame of a handshake.
pub(super) const HANDSHAKE_BYTES_MAX: usize = 4 << 10;

pub(super) const LENGTH_BYTES: usize = 4;
/// Checksum and length of the message.
const HEAD_BYTES: usize = 8;
/// The bit of the message length that says that the checksum does not cover the payloads.
const UNCOVERED: u32 = 1 << 31;
/// `Entry::kind` of a record batch.
const BATCH_KIND: u32 = 1;
/// Bytes read ahead at most when a frame is small.
const READ_AHEAD_BYTES: usize = 16 << 10;
/// Space allocated for bytes that have not arrived; beyond it, as many as have.
const GROW_BYTES: usize = 1 << 20;

/// Why a connection cannot go on.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    /// The other node went away; nothing is wrong with what it said.
    #[error("the connection was lost: {0}")]
    Lost(#[from] io::Error),
    /// What it said is no frame of this protocol.
    #[error("malformed frame: {0}")]
    Malformed(String),
}

impl Error {
    fn malformed(reason: impl ToString) -> Self {
        Self::Malformed(reason.to_string())
    }
}

/// A frame to be sent.
#[derive(Debug)]
pub(super) struct Frame {
    /// All but the payloads.
    head: Bytes,
    payloads: Vec<Bytes>,
    bytes: usize,
}

impl Frame {
    /// Its length on the wire.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The pieces to be written, none of them empty.
    pub(super) fn into_chunks(self) -> impl Iterator<Item = Bytes> {
        let payloads = self.payloads.into_iter().filter(|payload| !payload.is_empty());
        std::iter::once(self.head).chain(payloads)
    }
}

/// A message as a frame.
///
/// # Errors
/// Why no frame can hold it.
pub(super) fn encode(message: &impl Message, payloads: Vec<Bytes>) -> Result<Frame, String> {
    encode_covering(message, payloads, true)
}

fn encode_covering(
    message: &impl Message,
    payloads: Vec<Bytes>,
    covers_payloads: bool,
) -> Result<Frame, String> {
    let message_bytes = message.encoded_len();
    let payload_bytes = payloads.iter().fold(0, |sum: usize, one| sum.saturating_add(one.len()));
    let bytes = (LENGTH_BYTES + HEAD_BYTES + message_bytes).saturating_add(payload_bytes);
    let number = |bytes| {
        let number = u32::try_from(bytes).ok().filter(|_| bytes <= FRAME_BYTES_MAX);
        number.ok_or_else(|| {
            format!("a frame of {bytes} bytes exceeds the limit of {FRAME_BYTES_MAX}")
        })
    };
    let length = number(bytes)? - 4;
    let mut head = BytesMut::with_capacity(LENGTH_BYTES + HEAD_BYTES + message_bytes);
    head.put_u32(length);
    head.put_u32(0);
    head.put_u32(number(message_bytes)? | if covers_payloads { 0 } else { UNCOVERED });
    message.encode(&mut head).map_err(|error| error.to_string())?;
    let mut checksum = crc32c::crc32c(&head[LENGTH_BYTES + 4..]);
    for payload in payloads.iter().filter(|_| covers_payloads) {
        checksum = crc32c::crc32c_append(checksum, payload);
    }
    head[LENGTH_BYTES..LENGTH_BYTES + 4].copy_from_slice(&checksum.to_be_bytes());
    Ok(Frame { head: head.freeze(), payloads, bytes })
}

/// A request as a frame.
///
/// # Errors
/// Why the other node would not take it.
pub(super) fn encode_request(
    sequence: u64,
    body: request::Body,
    payloads: Vec<Bytes>,
) -> Result<Frame, String> {
    let elements = entries(&body).count()
        + match &body {
            request::Body::Appends(all) => all.appends.len(),
            request::Body::Heartbeats(all) if has_entries(&all.appends) => {
                return Err("heartbeats must not contain entries; use an append request".to_owned());
            }
            request::Body::Heartbeats(all) => all.appends.len(),
            _ => 0,
        };
    if elements > ELEMENTS_MAX {
        return Err(format!(
            "{elements} elements exceed the limit of {ELEMENTS_MAX}; split the request"
        ));
    }
    let fits = match &body {
        request::Body::Stage(stage) => {
            payloads.iter().map(|payload| payload.len() as u64).sum::<u64>()
                == u64::from(stage.payload_bytes)
        }
        _ => entries(&body)
            .map(|entry| entry.payload_bytes as usize)
            .eq(payloads.iter().map(Bytes::len)),
    };
    if !fits {
        return Err("the payloads do not match the entries".to_owned());
    }
    let covers_payloads = !has_only_batches(&body);
    encode_covering(&Request { sequence, body: Some(body) }, payloads, covers_payloads)
}

/// The entries of a request, in the order of their payloads.
fn entries(body: &request::Body) -> impl Iterator<Item = &Entry> {
    let appends = match body {
        request::Body::Append(append) => std::slice::from_ref(append),
        request::Body::Appends(all) => &all.appends,
        _ => &[],
    };
    appends.iter().flat_map(|append| &append.entries)
}

fn has_only_batches(body: &request::Body) -> bool {
    entries(body).next().is_some() && entries(body).all(|entry| entry.kind == BATCH_KIND)
}

/// Cuts a stream into frames.
#[derive(Debug)]
pub(super) struct Reader<R> {
    stream: R,
    buffer: BytesMut,
    bytes_max: usize,
    meter: Option<Meter>,
    /// The bytes on the wire of the frame whose length was read, if it is compressed.
    compressed: Option<usize>,
    decompressor: Decompressor,
}

impl<R: AsyncRead + Unpin> Reader<R> {
    /// `bytes_max` is that of a whole frame.
    pub(super) fn new(stream: R, bytes_max: usize) -> Self {
        let (buffer, meter, compressed, decompressor) = Default::default();
        Self { stream, buffer, bytes_max, meter, compressed, decompressor }
    }

    /// Measures how the frames that follow arrive.
    pub(super) fn measure(&mut self, meter: Meter) {
        self.meter = Some(meter);
    }

    /// Another bound for the frames that follow.
    pub(super) fn with_bytes_max(mut self, bytes_max: usize) -> Self {
        self.bytes_max = bytes_max;
        self
    }

    /// The length of the next frame's body, for [`Reader::body`]; `None` at the end of the stream.
    ///
    /// # Errors
    /// [`Error`]
    pub(super) async fn next_length(&mut self) -> Result<Option<usize>, Error> {
        let Some(mut word) = self.word().await? else { return Ok(None) };
        let (mut bytes_max, compressed) = (self.bytes_max - LENGTH_BYTES, word ^ COMPRESSED);
        if compressed as usize <= compression::COMPRESSED_BYTES_MAX.min(bytes_max)
            && self.bytes_max > HANDSHAKE_BYTES_MAX
        {
            self.compressed = Some(compressed as usize);
            (word, bytes_max) =
                (self.word().await?.ok_or_else(ended)?, bytes_max.min(compression::BYTES_MAX));
        }
        let length = word as usize;
        if (HEAD_BYTES..=bytes_max).contains(&length) {
            return Ok(Some(length));
        }
        let reason = format!(
            "a frame of {length} bytes exceeds the limit of {} or is shorter than its header",
            self.bytes_max
        );
        Err(Error::Malformed(reason))
    }

    async fn word(&mut self) -> Result<Option<u32>, Error> {
        while self.buffer.len() < LENGTH_BYTES {
            self.buffer.reserve(READ_AHEAD_BYTES);
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return if self.buffer.is_empty() { Ok(None) } else { Err(ended()) };
            }
        }
        Ok(Some(self.buffer.get_u32()))
    }

    /// The body of the frame whose length [`Reader::next_length`] has just given.
    ///
    /// # Errors
    /// [`Error`]
    pub(super) async fn body(&mut self, length: usize) -> Result<Bytes, Error> {
        let Some(compressed) = self.compressed.take() else { return self.bytes(length).await };
        let compressed = self.bytes(compressed).await?;
        self.decompressor.expand(&compressed, length).map_err(Error::malformed)
    }

    async fn bytes(&mut self, length: usize) -> Result<Bytes, Error> {
        let missing = length.saturating_sub(self.buffer.len());
        self.buffer.reserve(missing.min(GROW_BYTES));
        while self.buffer.len() < length {
            if self.buffer.len() == self.buffer.capacity() {
                let missing = length - self.buffer.len();
                self.buffer.reserve(missing.min(self.buffer.len().max(GROW_BYTES)));
            }
            let begun = Instant::now();
            match self.stream.read_buf(&mut self.buffer).await? {
                0 => return Err(ended()),
                bytes => self.meter.iter_mut().for_each(|meter| meter.read(bytes, begun)),
            }
        }
        let body = self.buffer.split_to(length).freeze();
        if self.buffer.is_empty() {
            // An idle connection keeps no buffer.
            self.buffer = BytesMut::new();
        }
        Ok(body)
    }

    /// The next frame's message, which must have no payloads; `None` at the end of the stream.
    ///
    /// # Errors
    /// [`Error`]
    pub(super) async fn message<M: Message + Default>(&mut self) -> Result<Option<M>, Error> {
        let Some(length) = self.next_length().await? else { return Ok(None) };
        decode(self.body(length).await?, &[]).map(Some)
    }

    /// The next frame's response; `None` at the end of the stream.
    ///
    /// # Errors
    /// [`Error`]
    pub(super) async fn response(&mut self) -> Result<Option<(u64, CallResult)>, Error> {
        let Some(length) = self.next_length().await? else { return Ok(None) };
        decode_response(self.body(length).await?).map(Some)
    }
}

fn ended() -> Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the connection closed in the middle of a frame")
        .into()
}

/// What a response says: its body, or why the request was not carried out.
pub(super) type CallResult = Result<response::Body, String>;

fn decode_response(body: Bytes) -> Result<(u64, CallResult), Error> {
    let response: Response = decode(body, elements::OF_RESPONSE)?;
    let result = match response.body {
        _ if !response.error.is_empty() => Err(response.error),
        Some(body) => Ok(body),
        None => Err("the response type is unknown to this version".to_owned()),
    };
    Ok((response.sequence, result))
}

/// A request's sequence, body and payloads. A body that this version does not know is `None`.
///
/// # Errors
/// [`Error::Malformed`]
pub(super) fn decode_request(
    body: Bytes,
) -> Result<(u64, Option<request::Body>, Vec<Bytes>), Error> {
    let (message, payloads, are_covered) = open(body)?;
    let request: Request = decode_message(message, elements::OF_REQUEST)?;
    if !are_covered && !request.body.as_ref().is_some_and(has_only_batches) {
        return Err(Error::malformed("the payloads have no checksum"));
    }
    let payloads = match &request.body {
        Some(body @ (request::Body::Append(_) | request::Body::Appends(_))) => cut(body, payloads)?,
        Some(request::Body::Stage(stage)) => whole(stage, payloads)?,
        Some(request::Body::Heartbeats(all)) if has_entries(&all.appends) => {
            return Err(Error::malformed("heartbeats contain entries"));
        }
        _ if payloads.is_empty() => Vec::new(),
        _ => return Err(Error::malformed("unexpected payload without an entry")),
    };
    Ok((request.sequence, request.body, payloads))
}

fn has_entries(appends: &[Append]) -> bool {
    appends.iter().any(|append| !append.entries.is_empty())
}

/// The payloads of an append's entries.
fn cut(body: &request::Body, mut payloads: Bytes) -> Result<Vec<Bytes>, Error> {
    let claimed: u64 = entries(body).map(|entry| u64::from(entry.payload_bytes)).sum();
    if claimed != payloads.len() as u64 {
        let reason = format!(
            "the payloads total {} bytes, but the entries declare {claimed}",
            payloads.len()
        );
        return Err(Error::Malformed(reason));
    }
    Ok(entries(body).map(|entry| payloads.split_to(entry.payload_bytes as usize)).collect())
}

/// The batches that are staged, in one piece.
fn whole(stage: &Stage, payloads: Bytes) -> Result<Vec<Bytes>, Error> {
    if stage.payload_bytes as usize == payloads.len() {
        return Ok(vec![payloads]);
    }
    let claimed = stage.payload_bytes;
    Err(Error::Malformed(format!(
        "the batches total {} bytes, but the request declares {claimed}",
        payloads.len()
    )))
}

fn decode<M: Message + Default>(body: Bytes, repeated: &[&[u32]]) -> Result<M, Error> {
    let (message, payloads, _) = open(body)?;
    if !payloads.is_empty() {
        return Err(Error::malformed("unexpected payload without an entry"));
    }
    decode_message(message, repeated)
}

fn decode_message<M: Message + Default>(message: Bytes, repeated: &[&[u32]]) -> Result<M, Error> {
    // Each element takes two bytes at least.
    if message.len() > ELEMENTS_MAX && !elements::bounded(&message, repeated) {
        return Err(Error::malformed("the message is invalid or has too many elements"));
    }
    M::decode(message).map_err(Error::malformed)
}

/// The message and the payloads of a frame's body, if the checksum fits, and whether it covers the payloads.
fn open(mut body: Bytes) -> Result<(Bytes, Bytes, bool), Error> {
    if body.len() < HEAD_BYTES {
        return Err(Error::malformed("the frame is shorter than its header"));
    }
    let checksum = body.get_u32();
    let stated = (&body[..]).get_u32();
    let (message_bytes, are_covered) = ((stated & !UNCOVERED) as usize, stated & UNCOVERED == 0);
    let covered = if are_covered { body.len() } else { body.len().min(4 + message_bytes) };
    if crc32c::crc32c(&body[..covered]) != checksum {
        return Err(Error::malformed("checksum mismatch"));
    }
    body.advance(4);
    if message_bytes > body.len() {
        return Err(Error::malformed("the message is longer than its frame"));
    }
    let message = body.split_to(message_bytes);
    Ok((message, body, are_covered))
}
