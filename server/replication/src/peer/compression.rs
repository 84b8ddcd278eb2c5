//! Compressed frames, for appends to another rack.
//!
//! ```text
//!  0               4                 8
//!  | 1 << 31 + c   | length          | c bytes of a zstd stream |
//! ```
//!
//! They decompress to the `length` bytes that follow the length of an ordinary frame, whose checksum thus still applies. All compressed
//! frames of a connection form one stream, so that small batches shrink as well as large ones.
//!
//! Invariant: every frame that enters the stream is sent in that form, in order.

use std::collections::VecDeque;
use std::{fmt, io};

use bytes::Bytes;
use zstd::zstd_safe::{self, CCtx, CParameter, DCtx, DParameter, InBuffer, OutBuffer};

use super::frame::LENGTH_BYTES;

/// Marks a compressed frame in its first word.
pub(super) const COMPRESSED: u32 = 1 << 31;
/// Shorter frames have no batch.
const BYTES_MIN: usize = 128;
/// Longer ones would keep a worker busy for too long. They consist of large batches, which the leader compresses by themselves.
pub(super) const BYTES_MAX: usize = 2 << 20;
/// With zstd's overhead for bytes that do not shrink.
pub(super) const COMPRESSED_BYTES_MAX: usize = BYTES_MAX + BYTES_MAX / 64;
/// A window of 64 KiB, with which each side of a connection needs about half a megabyte.
const WINDOW_LOG: u32 = 16;
/// After this many frames in a row that did not shrink by an eighth, ...
const MISSES_MAX: u32 = 4;
/// ... one in this many is tried.
const TRIAL_INTERVAL: u32 = 32;

fn failed(code: usize) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, zstd_safe::get_error_name(code))
}

/// The sending side of a connection.
#[derive(Default)]
pub(super) struct Compressor {
    context: Option<CCtx<'static>>,
    /// Frames since the last one that shrank.
    misses: u32,
}

impl Compressor {
    /// Moves the first frame of `from` to `to`, compressed if that is likely to pay. Returns the bytes that it has compressed.
    ///
    /// # Errors
    /// When zstd fails. The connection must end then.
    pub(super) fn pass(
        &mut self,
        from: &mut VecDeque<Bytes>,
        to: &mut VecDeque<Bytes>,
    ) -> io::Result<usize> {
        let length = *from[0].first_chunk::<LENGTH_BYTES>().expect("a frame begins with its head");
        let bytes = u32::from_be_bytes(length) as usize;
        let (mut left, mut count) = (LENGTH_BYTES + bytes, 0);
        while left > 0 {
            (left, count) = (left - from[count].len(), count + 1);
        }
        let chunks = from.drain(..count);
        let is_eligible = (BYTES_MIN..=BYTES_MAX).contains(&bytes);
        let is_tried = self.misses < MISSES_MAX || self.misses.is_multiple_of(TRIAL_INTERVAL);
        self.misses = self.misses.wrapping_add(is_eligible.into());
        if !is_eligible || !is_tried {
            to.extend(chunks);
            return Ok(0);
        }
        let mut frame = Vec::with_capacity(2 * LENGTH_BYTES + zstd_safe::compress_bound(bytes));
        frame.extend_from_slice([[0; LENGTH_BYTES], length].as_flattened());
        self.compress(chunks, &mut frame)?;
        let compressed = frame.len() - 2 * LENGTH_BYTES;
        if compressed < bytes - bytes / 8 {
            self.misses = 0;
        }
        let word = COMPRESSED | u32::try_from(compressed).map_err(io::Error::other)?;
        frame[..LENGTH_BYTES].copy_from_slice(&word.to_be_bytes());
        to.push_back(frame.into());
        Ok(bytes)
    }

    /// Appends the chunks of a frame, without its length, to the stream, and the stream's new bytes to `out`.
    fn compress(
        &mut self,
        chunks: impl Iterator<Item = Bytes>,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        let context = match &mut self.context {
            Some(context) => context,
            None => {
                let mut context = CCtx::create();
                context.set_parameter(CParameter::CompressionLevel(1)).map_err(failed)?;
                context.set_parameter(CParameter::WindowLog(WINDOW_LOG)).map_err(failed)?;
                self.context.insert(context)
            }
        };
        let (start, mut skipped) = (out.len(), LENGTH_BYTES);
        let (mut output, mut is_complete) = (OutBuffer::around_pos(out, start), true);
        for chunk in chunks {
            let mut input = InBuffer::around(&chunk[std::mem::take(&mut skipped)..]);
            context.compress_stream(&mut output, &mut input).map_err(failed)?;
            is_complete &= input.pos() == input.src.len();
        }
        is_complete &= context.flush_stream(&mut output).map_err(failed)? == 0;
        is_complete.then_some(()).ok_or_else(|| io::Error::other("zstd exceeded its bound"))
    }
}

/// The receiving side of a connection.
#[derive(Default)]
pub(super) struct Decompressor(Option<DCtx<'static>>);

impl fmt::Debug for Decompressor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Decompressor").finish_non_exhaustive()
    }
}

impl Decompressor {
    /// The next `length` bytes of the stream, which must be all that `compressed` holds.
    ///
    /// # Errors
    /// Of kind `InvalidData`.
    pub(super) fn expand(&mut self, compressed: &[u8], length: usize) -> io::Result<Bytes> {
        let context = match &mut self.0 {
            Some(context) => context,
            None => {
                let mut context = DCtx::create();
                context.set_parameter(DParameter::WindowLogMax(WINDOW_LOG)).map_err(failed)?;
                self.0.insert(context)
            }
        };
        // One byte more shows an excess.
        let mut body = Vec::with_capacity(length + 1);
        let (mut input, mut output) = (InBuffer::around(compressed), OutBuffer::around(&mut body));
        context.decompress_stream(&mut output, &mut input).map_err(failed)?;
        if input.pos() != compressed.len() || body.len() != length {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "decompressed size mismatch"));
        }
        Ok(body.into())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::peer::frame::{self, FRAME_BYTES_MAX, Reader};
    use jangbu_base::protocol::proto::peer::{Stage, request::Body};

    /// The bytes on the wire for requests with these payloads.
    fn sent(payloads: &[Vec<u8>]) -> Vec<u8> {
        let (mut compressor, mut from, mut to) =
            (Compressor::default(), VecDeque::new(), VecDeque::new());
        for (payload, sequence) in payloads.iter().zip(0..) {
            let stage =
                Stage { payload_bytes: payload.len().try_into().unwrap(), ..Stage::default() };
            let request =
                frame::encode_request(sequence, Body::Stage(stage), vec![payload.clone().into()]);
            from.extend(request.unwrap().into_chunks());
        }
        while !from.is_empty() {
            compressor.pass(&mut from, &mut to).unwrap();
        }
        Vec::from(to).concat()
    }

    fn received(wire: &[u8]) -> Result<Vec<Vec<u8>>, frame::Error> {
        let reading = async {
            let (mut reader, mut payloads) = (Reader::new(wire, FRAME_BYTES_MAX), Vec::new());
            while let Some(length) = reader.next_length().await? {
                payloads.push(frame::decode_request(reader.body(length).await?)?.2.concat());
            }
            Ok(payloads)
        };
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(reading)
    }

    fn noise(seed: u64, bytes: usize) -> Vec<u8> {
        let next =
            |state: &u64| Some(state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
        std::iter::successors(Some(seed), next).map(|it| it.to_be_bytes()[0]).take(bytes).collect()
    }

    #[test]
    fn small_frames_shrink_by_what_earlier_ones_held() {
        let payloads = vec![noise(1, 500); 100];
        let wire = sent(&payloads);
        assert!(wire.len() < 100 * 500 / 8, "{} bytes", wire.len());
        assert_eq!(received(&wire).unwrap(), payloads);
    }

    #[test]
    fn compression_resumes_after_frames_that_do_not_shrink() {
        let random = (0..100).map(|seed| noise(seed, 1000));
        let payloads: Vec<_> = random.chain(vec![vec![7; 1000]; 1000]).collect();
        let wire = sent(&payloads);
        assert!(wire.len() < 200_000, "{} bytes", wire.len());
        assert_eq!(received(&wire).unwrap(), payloads);
    }

    #[test]
    fn frames_of_every_size_come_back() {
        let sizes = [0, 100, 128, 65_536, 300_000, BYTES_MAX - 20, BYTES_MAX + 1, 1000];
        let payloads =
            sizes.into_iter().flat_map(|bytes| [noise(bytes as u64, bytes), vec![1; bytes]]);
        let payloads: Vec<_> = payloads.collect();
        assert_eq!(received(&sent(&payloads)).unwrap(), payloads);
    }

    proptest! {
        #[test]
        fn a_changed_byte_never_yields_other_payloads(at: prop::sample::Index, flip in 1..=u8::MAX) {
            let payloads = vec![noise(1, 300); 3];
            let mut wire = sent(&payloads);
            *at.get_mut(&mut wire) ^= flip;
            prop_assert!(received(&wire).ok().is_none_or(|found| found == payloads));
        }
    }
}
