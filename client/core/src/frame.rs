//! Frames of the Kafka protocol: four bytes of length, big endian, then that many bytes.
//!
//! Invariant: memory grows with the bytes that have arrived, never with the length a frame claims.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::{Error, Result};

/// Memory set aside before the first byte of a frame has arrived.
const FIRST_BYTES: usize = 64 << 10;

/// Large frames whose memory is used again once nobody looks at them: to have the kernel clear new pages costs as much as to
/// copy the bytes from the socket.
const KEPT_FRAMES: usize = 4;

/// How a listener for TLS responds to a client without it: the type of an alert, and the first half of the version.
const TLS_ALERT: [u8; 2] = [21, 3];

/// The body length that a frame's first four bytes claim.
///
/// # Errors
/// [`Error::Malformed`] if it is negative, shorter than a correlation id, or above `max`; [`Error::Unreachable`] if it is a TLS alert;
/// [`Error::Disconnected`] if it begins an HTTP response.
fn body_bytes(prefix: [u8; 4], max: usize) -> Result<usize> {
    let claimed = i32::from_be_bytes(prefix);
    match usize::try_from(claimed) {
        Ok(bytes) if (4..=max).contains(&bytes) => Ok(bytes),
        _ if prefix[..2] == TLS_ALERT => Err(Error::tls("the broker", "the listener requires TLS")),
        _ if prefix == *b"HTTP" => Err(lost(std::io::Error::other(
            "the address responds with HTTP, so it is not a Kafka listener",
        ))),
        _ => {
            let reason = format!("length {claimed} is outside the range of 4 to {max} bytes");
            Err(Error::malformed("a response frame", reason))
        }
    }
}

/// The frames of one connection.
#[derive(Debug)]
pub(crate) struct Frames<R> {
    from: R,
    bytes_max: usize,
    /// The last large ones, the oldest first.
    kept: VecDeque<Bytes>,
}

impl<R: AsyncRead + Unpin> Frames<R> {
    /// Those of `from`, of which none is larger than `bytes_max`.
    pub(crate) fn new(from: R, bytes_max: usize) -> Self {
        Self { from, bytes_max, kept: VecDeque::new() }
    }

    /// Reads one frame's body, or `None` if the stream ends between frames.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>> {
        let mut prefix = [0; 4];
        let first = match self.from.read(&mut prefix).await {
            // TLS without a close_notify. Frames have lengths, so truncation is detected without it.
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => 0,
            read => read.map_err(lost)?,
        };
        if first == 0 {
            return Ok(None);
        }
        self.from.read_exact(&mut prefix[first..]).await.map_err(lost)?;
        let wanted = body_bytes(prefix, self.bytes_max)?;
        let mut body = self.memory(wanted);
        let mut rest = (&mut self.from).take(wanted as u64);
        while body.len() < wanted {
            if body.capacity() == body.len() {
                body.reserve((wanted - body.len()).min(body.len().max(FIRST_BYTES)));
            }
            if rest.read_buf(&mut body).await.map_err(lost)? == 0 {
                let reason = format!("truncated after {} of {wanted} bytes", body.len());
                return Err(Error::malformed("a response frame", reason));
            }
        }
        let body = body.freeze();
        if wanted > FIRST_BYTES {
            self.kept.push_back(body.clone());
        }
        Ok(Some(body))
    }

    /// Memory for a body: that of a frame which nobody looks at any more, or new one.
    fn memory(&mut self, wanted: usize) -> BytesMut {
        if wanted <= FIRST_BYTES {
            // Less is coming: what is kept goes back, frame by frame.
            self.kept.pop_front();
            return BytesMut::with_capacity(wanted);
        }
        let free = self.kept.iter().position(Bytes::is_unique).and_then(|at| self.kept.remove(at));
        while self.kept.len() >= KEPT_FRAMES {
            self.kept.pop_front();
        }
        match free.map(Bytes::try_into_mut) {
            Some(Ok(mut memory)) => {
                memory.clear();
                memory
            }
            _ => BytesMut::with_capacity(FIRST_BYTES),
        }
    }
}

fn lost(error: std::io::Error) -> Error {
    #[cfg(feature = "tls")]
    if let Some(reason) = crate::security::tls::rejection(&error) {
        return Error::tls("the broker", reason);
    }
    let (broker, reason) = ("the broker".to_owned(), error.to_string().into());
    Error::Disconnected { about: None, broker, reason }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::{Frames, KEPT_FRAMES};
    use crate::Result;

    fn read_all(bytes: &[u8], max: usize) -> Result<Vec<Vec<u8>>> {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let mut frames = Vec::new();
            let mut from = Frames::new(bytes, max);
            while let Some(frame) = from.next().await? {
                frames.push(frame.to_vec());
            }
            Ok(frames)
        })
    }

    #[test]
    fn a_frame_that_claims_more_than_allowed_is_refused_before_its_bytes_arrive() {
        let error = read_all(&i32::MAX.to_be_bytes(), 1 << 20).unwrap_err();
        assert!(error.to_string().contains("length 2147483647 is outside"), "{error}");
        assert!(read_all(&(-1_i32).to_be_bytes(), 1 << 20).is_err());
    }

    #[test]
    fn a_listener_for_tls_is_recognised() {
        // What Kafka 4.3 sends.
        let error = read_all(&[21, 3, 3, 0, 2, 2, 80], 1 << 20).unwrap_err();
        assert!(error.to_string().contains("the listener requires TLS"), "{error}");
    }

    #[test]
    fn an_http_port_is_recognised() {
        let error = read_all(b"HTTP/1.1 400 Bad Request\r\n", 1 << 20).unwrap_err();
        assert!(error.to_string().contains("responds with HTTP"), "{error}");
    }

    #[test]
    fn a_frame_cut_short_tells_how_far_it_came() {
        let error = read_all(&[0, 0, 0, 8, 1, 2, 3], 100).unwrap_err();
        assert!(error.to_string().contains("3 of 8 bytes"), "{error}");
    }

    #[test]
    fn memory_is_used_again_when_nobody_looks_at_the_frame_any_more_and_not_before() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let body = |number: u8| [&[0, 3, 0, 0], &[number; 3 << 16][..]].concat();
        let stream: Vec<u8> = (0..20).flat_map(body).collect();
        runtime.block_on(async {
            let mut frames = Frames::new(&stream[..], 1 << 20);
            let held = frames.next().await.unwrap().unwrap();
            let mut places = std::collections::BTreeSet::new();
            while let Some(frame) = frames.next().await.unwrap() {
                assert_eq!(frame.len(), 3 << 16);
                places.insert(frame.as_ptr());
            }
            assert_eq!(places.len(), 1, "one frame at a time is looked at");
            assert!(!places.contains(&held.as_ptr()) && held.iter().all(|byte| *byte == 0));
            assert!(frames.kept.len() <= KEPT_FRAMES);
        });
    }

    proptest! {
        #[test]
        fn any_bytes_give_frames_or_an_error_but_never_a_panic(bytes: Vec<u8>) {
            let _ = read_all(&bytes, 1 << 20);
        }

        #[test]
        fn frames_come_out_as_they_went_in(
            shapes in proptest::collection::vec((any::<[u8; 31]>(), 4..300_000_usize), 0..4)
        ) {
            // Repeated patterns, because drawing every byte is slow.
            let body = |(pattern, bytes): ([u8; 31], usize)| pattern.repeat(bytes / 31 + 1)[..bytes].to_vec();
            let bodies: Vec<_> = shapes.into_iter().map(body).collect();
            let mut stream = Vec::new();
            for body in &bodies {
                stream.extend_from_slice(&i32::try_from(body.len()).unwrap().to_be_bytes());
                stream.extend_from_slice(body);
            }
            assert_eq!(read_all(&stream, 1 << 20).unwrap(), bodies);
        }
    }
}
