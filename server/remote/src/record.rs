//! Objects that hold one compressed protobuf message: manifests and points.

use std::io::Read;

use jangbu_base::platform::spawn_blocking;
use prost::Message;

use crate::{Error, Result, Store, footer};

/// The largest message, uncompressed.
const BYTES_MAX: u64 = 2 << 30;

pub(crate) async fn write(
    store: &Store,
    name: &str,
    message: impl Message + 'static,
) -> Result<()> {
    let encode = move || {
        if message.encoded_len() as u64 > BYTES_MAX {
            return Err(std::io::Error::other("it would exceed 2 GiB"));
        }
        zstd::bulk::compress(&message.encode_to_vec(), 1).map(footer::seal)
    };
    let sealed = spawn_blocking(encode).await.map_err(|error| failed(store, name, &error))?;
    store.create(name, sealed.map_err(|error| failed(store, name, &error))?).await
}

pub(crate) async fn read<M: Message + Default + 'static>(store: &Store, name: &str) -> Result<M> {
    let body = footer::open(store, name, &store.get(name).await?)?;
    let decode = move || {
        let mut plain = Vec::new();
        let decoder = zstd::Decoder::with_buffer(&body[..]).ok()?;
        let bytes = decoder.take(BYTES_MAX + 1).read_to_end(&mut plain).ok()?;
        M::decode(&plain[..]).ok().filter(|_| bytes as u64 <= BYTES_MAX)
    };
    let message = spawn_blocking(decode).await.map_err(|error| failed(store, name, &error))?;
    message.ok_or_else(|| store.damaged(name, "its content is malformed"))
}

fn failed(store: &Store, name: &str, reason: &dyn std::fmt::Display) -> Error {
    Error::Unavailable { object: store.url_of(name), reason: reason.to_string() }
}
