//! The end of every object: a protobuf message that describes it, and a fixed trailer in big-endian order.
//!
//! ```text
//! message | length u64 | CRC-32C of the message u32 | version u32 | "JBOS"
//! ```

use bytes::{Buf, BufMut, Bytes};
use jangbu_boxed::boxed;

use crate::{Result, Store};

pub const TRAILER_BYTES: usize = 20;
const VERSION: u32 = 1;
const MAGIC: &[u8] = b"JBOS";

/// Appends the trailer.
pub fn seal(mut message: Vec<u8>) -> Bytes {
    let (length, crc) = (message.len() as u64, crc32c::crc32c(&message));
    message.reserve_exact(TRAILER_BYTES);
    message.put_u64(length);
    message.put_u32(crc);
    message.put_u32(VERSION);
    message.put_slice(MAGIC);
    message.into()
}

/// The verified message of `sealed`, which is what [`seal`] returned for the object `name`.
pub fn open(store: &Store, name: &str, sealed: &Bytes) -> Result<Bytes> {
    let (length, crc) = trailer(store, name, sealed)?;
    let message = sealed.slice(..sealed.len() - TRAILER_BYTES);
    if message.len() as u64 != length || crc32c::crc32c(&message) != crc {
        return Err(store.damaged(name, "checksum mismatch"));
    }
    Ok(message)
}

/// Reads and verifies the message at the end of an object.
#[boxed]
pub async fn load(store: &Store, name: &str) -> Result<Bytes> {
    let size = store.size(name).await?;
    let tail = store.get_range(name, size.saturating_sub(TRAILER_BYTES as u64)..size).await?;
    let sealed = trailer(store, name, &tail)?.0.saturating_add(TRAILER_BYTES as u64);
    open(store, name, &store.get_range(name, size.saturating_sub(sealed)..size).await?)
}

/// The length and the CRC of the message.
fn trailer(store: &Store, name: &str, tail: &[u8]) -> Result<(u64, u32)> {
    let found = tail.last_chunk::<TRAILER_BYTES>().filter(|found| found.ends_with(MAGIC));
    let mut fields = found.ok_or_else(|| store.damaged(name, "it has no footer"))?.as_slice();
    match (fields.get_u64(), fields.get_u32(), fields.get_u32()) {
        (length, crc, VERSION) => Ok((length, crc)),
        (.., version) => Err(store.damaged(
            name,
            format!("unknown format version {version}; a newer release may have written it"),
        )),
    }
}
