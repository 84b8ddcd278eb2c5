//! Checks what a response claims before kafka-protocol believes it.
//!
//! kafka-protocol sets memory aside for as many array elements as a broker claims, so an answer of twenty bytes
//! could take gigabytes. What [`check`] lets through takes memory in proportion to its bytes.
//!
//! Not here: the layouts (`claims/layouts.rs`); what kafka-protocol says itself: whether text is UTF-8, and
//! where null may stand.

pub(crate) mod layouts;
#[cfg(test)]
mod tests;

use jangbu_wire::layout::{Malformed, Message, Walker};

use layouts::Response;

/// Checks a response from its header on. Returns its `throttle_time_ms`, or 0 if it has none.
///
/// # Errors
/// [`Malformed`] when kafka-protocol must not see `bytes`.
pub(crate) fn check(response: &Response, version: i16, bytes: &[u8]) -> Result<i32, Malformed> {
    let mut walker = Walker::new(Message::Response, bytes, version, response.is_flexible(version));
    response.walk(&mut walker)?;
    Ok(walker.throttle_time_ms())
}
