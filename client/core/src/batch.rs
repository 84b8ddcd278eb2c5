//! Record batches, format 2 (KIP-98): the bytes inside Produce and Fetch.
//!
//! Converts between this crate's records and the format of [`jangbu_wire::batch`].
//!
//! Invariant: decoding any bytes gives records or a reason, never a panic, and sets aside memory in
//! proportion to the bytes that are there, not to a count they claim.

mod decode;
mod encode;

pub(crate) use decode::{Batch, Reader, next_batch};
pub(crate) use encode::{Builder, Identity, Sealed, Stamped, encoded_bytes_max};

#[cfg(test)]
mod tests;
