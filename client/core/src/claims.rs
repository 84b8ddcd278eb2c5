//! Checks what a response claims before kafka-protocol believes it.
//!
//! kafka-protocol reserves memory for as many array elements as a broker claims, up to one per remaining byte, before it
//! reads any. What [`check`] lets through has every element that it claims.
//!
//! Not here: the layouts (`claims/layouts.rs`); what kafka-protocol checks itself: whether text is UTF-8, and
//! in which versions a nullable field may be null.

#[rustfmt::skip]
pub(crate) mod layouts;
#[cfg(test)]
mod tests;

use jangbu_wire::layout::{Layout, Malformed, Message, Walker};

/// A whole response.
#[derive(Debug)]
pub(crate) struct Response {
    /// The first flexible version.
    flexible: i16,
    /// Whether the header of a flexible version is flexible too; that of ApiVersions never is (KIP-511).
    tagged_header: bool,
    body: Layout,
}

impl Response {
    fn walk(&self, walker: &mut Walker<'_>) -> Result<(), Malformed> {
        walker.response_header(self.tagged_header)?;
        walker.layout(&self.body)
    }

    fn is_flexible(&self, version: i16) -> bool {
        version >= self.flexible
    }
}

/// Checks a response from its header on. Returns its `throttle_time_ms`, or 0 if it has none.
///
/// # Errors
/// [`Malformed`] when kafka-protocol must not see `bytes`.
pub(crate) fn check(response: &Response, version: i16, bytes: &[u8]) -> Result<i32, Malformed> {
    let mut walker = Walker::new(Message::Response, bytes, version, response.is_flexible(version));
    response.walk(&mut walker)?;
    Ok(walker.throttle_time_ms())
}
