//! Checks a request's bytes against its layout before kafka-protocol decodes them.
//!
//! kafka-protocol reserves memory for as many array elements as the client claims, up to one per remaining
//! byte, so a large request could end the process. What [`check`] lets through it decodes without an error,
//! and in bounded memory.
//!
//! Not here: the layouts (`layouts/requests.rs`), what the values mean (the handlers), the one field that is looked for in
//! responses (`layouts/responses.rs`).

mod layout;
mod requests;
mod responses;
#[cfg(test)]
mod tests;

pub use jangbu_wire::layout::Malformed;
use jangbu_wire::layout::{Fault, Message, Walker};

use crate::protocol::Key;

pub use responses::throttle_time_at;

/// Checks a request's body, what follows its header.
///
/// # Errors
/// [`Malformed`] when kafka-protocol must not see `body`.
pub fn check(key: impl Into<Key>, version: i16, body: &[u8]) -> Result<(), Malformed> {
    let request = find(key.into(), version).ok_or(Malformed {
        message: Message::Request,
        field: "body",
        at: 0,
        fault: Fault::UnknownVersion,
    })?;
    Walker::new(Message::Request, body, version, request.is_flexible(version)).layout(&request.body)
}

/// Checks the header that `frame` begins with; `version` is the header's, 1 or 2.
///
/// # Errors
/// [`Malformed`] when kafka-protocol must not see `frame`.
pub fn check_header(version: i16, frame: &[u8]) -> Result<(), Malformed> {
    Walker::new(Message::Request, frame, version, version >= 2).request_header()
}

/// Whether this version of a request has a layout.
pub fn has_layout(key: impl Into<Key>, version: i16) -> bool {
    find(key.into(), version).is_some()
}

fn find(key: Key, version: i16) -> Option<&'static layout::Request> {
    requests::REQUESTS.iter().find(|it| it.key == key && it.versions.contains(&version))
}
