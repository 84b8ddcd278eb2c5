//! Request frames: a 4-byte length and that many bytes.
//!
//! Invariants:
//! - Nothing is allocated for a frame whose length is refused.
//! - [`FrameReader::next_length`] and [`FrameReader::fill`] can be dropped at any await and called again; no byte is lost.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::ops::Range;
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

/// Bytes read ahead at most when a frame is small.
const READ_AHEAD_BYTES: usize = 16 << 10;
/// The same after a frame of this size, so that one call reads several.
const BULK_FRAME_BYTES: Range<usize> = 8 << 10..96 << 10;
const BULK_BYTES: usize = 128 << 10;

thread_local! {
    /// The buffer of each size that this thread has read into last. It is used again once its requests have ended.
    static SPARES: RefCell<[BytesMut; 2]> = RefCell::default();
}

/// API key, version and correlation id.
pub const FRAME_BYTES_MIN: usize = 8;

/// Why a connection cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The length is one that no request has.
    #[error("invalid frame length {length}; must be between {FRAME_BYTES_MIN} and {max} bytes")]
    Length { length: i64, max: usize },
    /// The peer went away in the middle of a frame.
    #[error("the connection closed in the middle of a frame")]
    Truncated,
    /// The socket failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// What a connection can tell about the bytes that have not been read.
pub trait Input {
    /// Whether any have arrived.
    fn has_input(&self) -> bool;
    /// Asks for the rest of a frame, if its sender may be holding it back.
    fn expect_more(&self);
    /// Has TCP acknowledge what has arrived, without its usual delay.
    fn acknowledge(&self);
    /// Reads without waiting for the runtime to report input. May read nothing although there is some.
    fn read_arrived(&mut self, buffer: &mut [u8]) -> io::Result<usize>;
    /// Waits until bytes arrive or the stream ends, and returns whether it has ended. Cancel safe.
    fn is_closed_next(&mut self) -> impl Future<Output = bool> + Send;
}

/// Cuts a stream into frames.
#[derive(Debug)]
pub struct FrameReader<R> {
    stream: R,
    buffer: BytesMut,
    /// Length of the frame whose body is being read.
    expected: Option<usize>,
    bytes_min: usize,
    bytes_max: usize,
    /// Whether the last frame had [`BULK_FRAME_BYTES`].
    is_bulk: bool,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub fn new(stream: R, bytes_max: usize) -> Self {
        Self {
            stream,
            buffer: BytesMut::new(),
            expected: None,
            bytes_min: FRAME_BYTES_MIN,
            bytes_max,
            is_bulk: false,
        }
    }

    /// Changes the limit for the frames whose length has not been read yet.
    pub fn set_bytes_max(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
    }

    /// The same for the minimum: a bare SASL token has no request header.
    pub fn set_bytes_min(&mut self, bytes_min: usize) {
        self.bytes_min = bytes_min;
    }

    /// The length of the next frame; `None` at the end of the stream.
    ///
    /// # Errors
    /// [`Error::Length`], [`Error::Truncated`], [`Error::Io`].
    pub async fn next_length(&mut self) -> Result<Option<usize>, Error> {
        if let Some(length) = self.expected {
            return Ok(Some(length));
        }
        while self.buffer.len() < 4 {
            if poll_fn(|context| self.read_ahead(context)).await? == 0 {
                return if self.buffer.is_empty() { Ok(None) } else { Err(Error::Truncated) };
            }
        }
        let length = i64::from(self.buffer.get_i32());
        match usize::try_from(length) {
            Ok(bytes) if (self.bytes_min..=self.bytes_max).contains(&bytes) => {
                self.expected = Some(bytes);
                Ok(Some(bytes))
            }
            _ => Err(Error::Length { length, max: self.bytes_max }),
        }
    }

    /// As [`FrameReader::next_length`], if the length is valid and the whole frame has been read already.
    pub fn buffered_length(&mut self) -> Option<usize> {
        let length = self.buffer.first_chunk().filter(|_| self.expected.is_none())?;
        let bytes = usize::try_from(i32::from_be_bytes(*length)).ok()?;
        if (self.bytes_min..=self.bytes_max).contains(&bytes) && self.is_here(4 + bytes) {
            self.buffer.advance(4);
            self.expected = Some(bytes);
        }
        self.expected
    }

    /// Reads what is there. A connection that waits keeps no buffer: the next one that is read gets it, from the processor's cache.
    fn read_ahead(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if !self.buffer.is_empty() {
            self.buffer.reserve(READ_AHEAD_BYTES);
            return pin!(self.stream.read_buf(&mut self.buffer)).poll(context);
        }
        let (size, wanted) = match self.is_bulk {
            true => (BULK_BYTES, BULK_FRAME_BYTES.end),
            false => (READ_AHEAD_BYTES, READ_AHEAD_BYTES / 2),
        };
        SPARES.with_borrow_mut(|spares| {
            let spare = &mut spares[usize::from(self.is_bulk)];
            if !spare.try_reclaim(wanted) {
                *spare = BytesMut::with_capacity(size);
            }
            let read = pin!(self.stream.read_buf(spare)).poll(context);
            if !spare.is_empty() {
                self.buffer = spare.split();
            }
            read
        })
    }

    /// Reads until the first `upto` bytes of the body are here.
    ///
    /// # Errors
    /// [`Error::Truncated`], [`Error::Io`].
    pub async fn fill(&mut self, upto: usize) -> Result<(), Error> {
        while !self.is_here(upto) {
            self.buffer.reserve(upto - self.buffer.len());
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return Err(Error::Truncated);
            }
        }
        Ok(())
    }

    /// Bytes that have been read and not taken.
    pub fn here(&self) -> usize {
        self.buffer.len()
    }

    /// Whether the first `upto` bytes of the body are here.
    pub fn is_here(&self, upto: usize) -> bool {
        self.here() >= upto
    }

    /// The body of the frame whose length [`FrameReader::next_length`] gave, if all of it is here.
    pub fn body(&mut self) -> Option<Bytes> {
        let length = self.expected.filter(|length| self.is_here(*length))?;
        (self.expected, self.is_bulk) = (None, BULK_FRAME_BYTES.contains(&length));
        let body = self.buffer.split_to(length).freeze();
        if self.buffer.is_empty() {
            // The memory goes with the request.
            self.buffer = BytesMut::new();
        }
        Some(body)
    }

    /// Takes as much of that body as is here. The rest of it then counts as the body.
    pub fn part(&mut self) -> Bytes {
        let length = self.expected.unwrap_or(0);
        let part = self.buffer.split_to(length.min(self.buffer.len())).freeze();
        self.expected = Some(length - part.len()).filter(|left| *left > 0);
        // The allocation, which may be as large as the whole frame, goes with the part.
        self.buffer = BytesMut::from(&self.buffer[..]);
        part
    }

    /// Takes up to `bytes` that are here of a frame whose length was refused.
    pub fn cut(&mut self, bytes: usize) -> Bytes {
        self.buffer.split_to(bytes.min(self.buffer.len())).freeze()
    }

    /// Reads and drops everything until the stream ends or fails.
    pub async fn discard(&mut self) {
        self.buffer = BytesMut::new();
        let _ = tokio::io::copy(&mut self.stream, &mut tokio::io::sink()).await;
    }
}

impl<R: Input> FrameReader<R> {
    /// Whether any byte of a further frame has arrived.
    pub fn has_input(&self) -> bool {
        self.expected.is_some() || !self.buffer.is_empty() || self.stream.has_input()
    }

    /// To be called before waiting for the rest of a frame; see [`Input::expect_more`].
    pub fn expect_more(&self) {
        self.stream.expect_more();
    }

    /// See [`Input::acknowledge`].
    pub fn acknowledge(&self) {
        self.stream.acknowledge();
    }

    /// Refills an empty buffer without waiting, if the frames are small; see [`Input::read_arrived`].
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn read_arrived(&mut self) -> Result<(), Error> {
        if self.buffer.is_empty() && !self.is_bulk {
            let mut arrived = [0; READ_AHEAD_BYTES];
            let bytes = self.stream.read_arrived(&mut arrived)?;
            self.buffer.extend_from_slice(&arrived[..bytes]);
        }
        Ok(())
    }

    /// Waits until the peer has ended the stream, and then for `grace`: it may have only said all it had to say. Never returns when
    /// it says something more first.
    pub async fn lost(&mut self, grace: Duration) {
        if !self.stream.is_closed_next().await {
            std::future::pending::<()>().await;
        }
        tokio::time::sleep(grace).await;
    }
}

/// Removes the first `bytes` from `chunks`.
pub fn advance(chunks: &mut VecDeque<Bytes>, mut bytes: usize) {
    while let Some(first) = chunks.front_mut() {
        let step = bytes.min(first.len());
        first.advance(step);
        bytes -= step;
        if !first.is_empty() {
            break;
        }
        chunks.pop_front();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn frames(bytes: &[u8]) -> (Vec<Bytes>, Option<Error>) {
        let mut reader = FrameReader::new(bytes, 1 << 20);
        let mut frames = Vec::new();
        loop {
            match reader.next_length().await {
                Ok(None) => return (frames, None),
                Ok(Some(length)) => match reader.fill(length).await {
                    Ok(()) => frames.extend(reader.body()),
                    Err(error) => return (frames, Some(error)),
                },
                Err(error) => return (frames, Some(error)),
            }
        }
    }

    #[tokio::test]
    async fn pipelined_frames_are_cut_apart() {
        let stream = b"\0\0\0\x08aaaaaaaa\0\0\0\x09bbbbbbbbb";
        let (frames, error) = frames(stream).await;
        assert_eq!(frames, [&b"aaaaaaaa"[..], &b"bbbbbbbbb"[..]]);
        assert!(error.is_none());
    }

    #[tokio::test]
    async fn only_a_whole_valid_frame_counts_as_buffered() {
        let cases: [(&[u8], _); 4] = [
            (b"\0\0\0\x08bbbbbbbb", Some(8)),
            (b"\0\0\0\x08bbbbbbb", None),
            (b"\0\0\0\x01b", None),
            (b"\0\0", None),
        ];
        for (second, length) in cases {
            let stream = [&b"\0\0\0\x08aaaaaaaa"[..], second].concat();
            let mut reader = FrameReader::new(&stream[..], 1 << 20);
            reader.next_length().await.unwrap();
            reader.body().unwrap();
            assert_eq!(reader.buffered_length(), length);
            assert_eq!(reader.here(), length.unwrap_or(second.len()));
        }
    }

    #[tokio::test]
    async fn a_body_can_be_taken_in_parts() {
        let stream = AsyncReadExt::chain(&b"\0\0\0\x08aaa"[..], &b"bbbbb\0\0\0\x09"[..]);
        let mut reader = FrameReader::new(stream, 1 << 20);
        assert_eq!(reader.next_length().await.unwrap(), Some(8));
        assert_eq!(reader.part(), &b"aaa"[..]);
        reader.fill(5).await.unwrap();
        assert_eq!(reader.part(), &b"bbbbb"[..]);
        assert_eq!(reader.next_length().await.unwrap(), Some(9));
    }

    #[tokio::test]
    async fn impossible_lengths_are_refused_before_reading_on() {
        for claim in [0_i32, 7, -1, i32::MIN, i32::MAX, (1 << 20) + 1] {
            let (frames, error) = frames(&claim.to_be_bytes()).await;
            assert!(frames.is_empty());
            assert!(matches!(error, Some(Error::Length { .. })), "claimed {claim}");
        }
    }

    #[tokio::test]
    async fn a_stream_that_ends_inside_a_frame_is_truncated() {
        for bytes in [&b"\0\0"[..], &b"\0\0\0\x08aaa"[..]] {
            let (_, error) = frames(bytes).await;
            assert!(matches!(error, Some(Error::Truncated)));
        }
    }
}
