//! Streaming decompression of a batch's body, one chunk at a time, with pooled buffers and contexts.
//!
//! Invariants:
//! - Memory does not depend on the decompressed size: one chunk plus the codec's window. Snappy is the
//!   exception: its chunk is a whole block, of less than [`DECOMPRESSED_BYTES_MAX`].
//! - The pool keeps at most [`POOLED_MAX`] idle entries, each of a bounded size.
//!
//! Not here: parsing records (`scan.rs`), decompression into one buffer (`decompress.rs`), compression (`codec.rs`).

use std::io::{self, BufRead, Read};

use flate2::bufread::MultiGzDecoder;
use parking_lot::Mutex;
use zstd::zstd_safe::{self, DCtx, InBuffer, OutBuffer, ResetDirective};

use super::codec::{DECOMPRESSED_BYTES_MAX, XERIAL_HEADER_BYTES, XERIAL_MAGIC};

/// The largest zstd block, and small enough to stay in the processor's cache.
const CHUNK_BYTES: usize = 128 << 10;
/// Idle entries in the pool. It only ever holds as many as were in use at one time.
const POOLED_MAX: usize = 16;
/// A larger buffer is freed after use. This fits a raw snappy block of a default-sized batch.
const POOLED_BUFFER_BYTES_MAX: usize = 4 << 20;
/// A larger zstd context is freed after use. This fits the 8 MiB window of Go clients.
const POOLED_CONTEXT_BYTES_MAX: usize = 9 << 20;
/// The frame header that the Java client and librdkafka write: independent blocks of up to 64 KiB, no
/// checksums, no content size.
pub(super) const LZ4_KAFKA_HEADER: &[u8] = &[0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82];
const LZ4_KAFKA_BLOCK_BYTES: usize = 64 << 10;
/// A snappy copy of 3 bytes yields at most 64.
const SNAPPY_RATIO_MAX: usize = 22;

static POOL: Mutex<Vec<Scratch>> = Mutex::new(Vec::new());

/// What is reused from batch to batch.
#[derive(Default)]
struct Scratch {
    buffer: Vec<u8>,
    zstd: Option<DCtx<'static>>,
}

/// A codec with the compressed bytes that are left.
enum Decoder<'a> {
    Gzip(Box<MultiGzDecoder<&'a [u8]>>),
    /// One raw block, as librdkafka writes it.
    Snappy(&'a [u8]),
    /// snappy-java's blocks, after the stream header.
    Xerial(&'a [u8]),
    /// The blocks after [`LZ4_KAFKA_HEADER`], which need no frame context.
    Lz4Blocks(&'a [u8]),
    Lz4Frame(lz4::Decoder<&'a [u8]>),
    Zstd(&'a [u8]),
    Finished,
}

/// The decompressed bytes of a batch's body. Exceeding the limit is [`io::ErrorKind::FileTooLarge`].
pub(super) struct Inflater<'a> {
    decoder: Decoder<'a>,
    scratch: Scratch,
    /// The unread part of the buffer.
    start: usize,
    end: usize,
    /// Bytes that may still be decompressed.
    budget: u64,
}

impl<'a> Inflater<'a> {
    /// Starts decompressing `body`, to at most `bytes_max` bytes.
    pub(super) fn new(codec: u8, body: &'a [u8], bytes_max: u64) -> io::Result<Self> {
        let decoder = match codec {
            1 => Decoder::Gzip(Box::new(MultiGzDecoder::new(body))),
            2 if body.starts_with(XERIAL_MAGIC) => {
                Decoder::Xerial(body.get(XERIAL_HEADER_BYTES..).ok_or_else(truncated)?)
            }
            2 => Decoder::Snappy(body),
            3 => match body.strip_prefix(LZ4_KAFKA_HEADER) {
                Some(blocks) => Decoder::Lz4Blocks(blocks),
                None => Decoder::Lz4Frame(lz4::Decoder::new(body)?),
            },
            4 => Decoder::Zstd(body),
            _ => return Err(io::Error::other(format!("unknown compression codec {codec}"))),
        };
        let mut scratch = POOL.lock().pop().unwrap_or_default();
        grow(&mut scratch.buffer, CHUNK_BYTES);
        if let (Decoder::Zstd(_), Some(context)) = (&decoder, &mut scratch.zstd) {
            context.reset(ResetDirective::SessionOnly).map_err(zstd_error)?;
        }
        Ok(Self { decoder, scratch, start: 0, end: 0, budget: bytes_max })
    }

    /// Decompresses the next chunk into the buffer. Returns its length, and whether it is the last.
    fn next_chunk(&mut self) -> io::Result<(usize, bool)> {
        let Scratch { buffer, zstd } = &mut self.scratch;
        match &mut self.decoder {
            Decoder::Gzip(decoder) => {
                decoder.read(&mut buffer[..CHUNK_BYTES]).map(|bytes| (bytes, bytes == 0))
            }
            Decoder::Snappy(block) => Ok((snappy_block(block, buffer, self.budget)?, true)),
            Decoder::Xerial(rest) => {
                let length = u32::from_be_bytes(take_word(rest)?);
                let bytes = snappy_block(take(rest, length)?, buffer, self.budget)?;
                Ok((bytes, rest.is_empty()))
            }
            Decoder::Lz4Blocks(rest) => lz4_block(rest, buffer),
            Decoder::Lz4Frame(decoder) => {
                decoder.read(&mut buffer[..CHUNK_BYTES]).map(|bytes| (bytes, bytes == 0))
            }
            Decoder::Zstd(rest) => {
                zstd_chunk(zstd.get_or_insert_with(DCtx::create), rest, &mut buffer[..CHUNK_BYTES])
            }
            Decoder::Finished => Ok((0, true)),
        }
    }

    /// Ends the stream. The lz4 reader reports neither a truncated frame nor trailing bytes by itself.
    fn finish(&mut self) -> io::Result<()> {
        let rest = match std::mem::replace(&mut self.decoder, Decoder::Finished) {
            Decoder::Lz4Blocks(rest) => rest,
            Decoder::Lz4Frame(decoder) => match decoder.finish() {
                (rest, Ok(())) => rest,
                (_, Err(_)) => return Err(truncated()),
            },
            _ => &[],
        };
        if rest.is_empty() {
            Ok(())
        } else {
            Err(io::Error::other("trailing bytes after the lz4 frame"))
        }
    }
}

impl BufRead for Inflater<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.start == self.end && !matches!(self.decoder, Decoder::Finished) {
            let (bytes, is_last) = self.next_chunk()?;
            self.budget = self.budget.checked_sub(bytes as u64).ok_or_else(too_large)?;
            (self.start, self.end) = (0, bytes);
            if is_last {
                self.finish()?;
            }
        }
        Ok(&self.scratch.buffer[self.start..self.end])
    }

    fn consume(&mut self, bytes: usize) {
        self.start += bytes;
    }
}

impl Read for Inflater<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let bytes = self.fill_buf()?.read(into)?;
        self.consume(bytes);
        Ok(bytes)
    }
}

impl Drop for Inflater<'_> {
    fn drop(&mut self) {
        let mut scratch = std::mem::take(&mut self.scratch);
        if scratch.buffer.capacity() > POOLED_BUFFER_BYTES_MAX {
            scratch.buffer = Vec::new();
        }
        scratch.zstd.take_if(|context| context.sizeof() > POOLED_CONTEXT_BYTES_MAX);
        let mut pool = POOL.lock();
        if pool.len() < POOLED_MAX {
            pool.push(scratch);
        }
    }
}

/// Makes the buffer at least `bytes` long. Its contents are not kept.
fn grow(buffer: &mut Vec<u8>, bytes: usize) {
    if buffer.len() < bytes {
        *buffer = vec![0; bytes.next_multiple_of(CHUNK_BYTES)];
    }
}

/// Refuses a block that cannot yield the `bytes` that it declares.
pub(super) fn check_snappy_ratio(block: &[u8], bytes: usize) -> io::Result<()> {
    if bytes > block.len().saturating_mul(SNAPPY_RATIO_MAX) {
        return Err(io::Error::other("a snappy block declares an impossible uncompressed size"));
    }
    Ok(())
}

fn snappy_block(block: &[u8], buffer: &mut Vec<u8>, budget: u64) -> io::Result<usize> {
    let bytes = snap::raw::decompress_len(block)?;
    check_snappy_ratio(block, bytes)?;
    if bytes as u64 > budget {
        return Err(too_large());
    }
    if bytes as u64 >= DECOMPRESSED_BYTES_MAX {
        let text = format!("a snappy block decompresses to {DECOMPRESSED_BYTES_MAX} bytes or more");
        return Err(io::Error::other(text));
    }
    grow(buffer, bytes);
    Ok(snap::raw::Decoder::new().decompress(block, buffer)?)
}

/// A block is its length, whose top bit means "stored", and its bytes. A length of zero ends the frame.
fn lz4_block(rest: &mut &[u8], buffer: &mut [u8]) -> io::Result<(usize, bool)> {
    const STORED: u32 = 1 << 31;
    let length = u32::from_le_bytes(take_word(rest)?);
    if length == 0 {
        return Ok((0, true));
    }
    let block = take(rest, length & !STORED)?;
    if block.len() > LZ4_KAFKA_BLOCK_BYTES {
        return Err(io::Error::other("an lz4 block exceeds the maximum block size of its frame"));
    }
    if length & STORED != 0 {
        buffer[..block.len()].copy_from_slice(block);
        return Ok((block.len(), false));
    }
    let bytes_max = i32::try_from(LZ4_KAFKA_BLOCK_BYTES).ok();
    Ok((lz4::block::decompress_to_buffer(block, bytes_max, buffer)?, false))
}

fn zstd_chunk(
    context: &mut DCtx<'static>,
    rest: &mut &[u8],
    buffer: &mut [u8],
) -> io::Result<(usize, bool)> {
    let (mut input, mut output) = (InBuffer::around(rest), OutBuffer::around(buffer));
    let pending = context.decompress_stream(&mut output, &mut input).map_err(zstd_error)?;
    let (read, written) = (input.pos(), output.pos());
    if read == 0 && written == 0 && pending != 0 {
        return Err(truncated());
    }
    *rest = &rest[read..];
    Ok((written, pending == 0 && rest.is_empty()))
}

fn take_word(rest: &mut &[u8]) -> io::Result<[u8; 4]> {
    let (word, after) = rest.split_first_chunk().ok_or_else(truncated)?;
    *rest = after;
    Ok(*word)
}

fn take<'a>(rest: &mut &'a [u8], length: u32) -> io::Result<&'a [u8]> {
    rest.split_off(..length as usize).ok_or_else(truncated)
}

pub(super) fn zstd_error(code: usize) -> io::Error {
    io::Error::other(zstd_safe::get_error_name(code))
}

fn truncated() -> io::Error {
    io::Error::other("the compressed stream is truncated")
}

fn too_large() -> io::Error {
    io::ErrorKind::FileTooLarge.into()
}
