//! Conditional writes: a request may say what its sender has seen, and is refused with 409 if that has changed.
//!
//! Invariant: each condition is optional, and is checked only after the caller has been authorized.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest, Sha256};

use super::error::ApiError;
use super::topics::topic_id;
use jangbu_broker::Broker;
use jangbu_controller::Topic;

const REVISION_BYTES: usize = 12;

/// The refusal, given what has changed.
pub(super) fn changed(what: impl std::fmt::Display) -> ApiError {
    ApiError::conflict(format!(
        "{what}, so this request was not applied; review it and start again"
    ))
}

/// # Errors
/// 409 with `what`, if a value is `expected` and another is `found`.
pub(super) fn check<T: PartialEq>(
    expected: Option<T>,
    found: T,
    what: impl FnOnce() -> String,
) -> Result<(), ApiError> {
    match expected {
        Some(expected) if expected != found => Err(changed(what())),
        _ => Ok(()),
    }
}

/// # Errors
/// 409 if `topic` does not have the expected id.
pub(super) fn check_topic(expected_id: Option<&str>, topic: &Topic) -> Result<(), ApiError> {
    let what = || format!("topic {} has been deleted and created again", topic.name);
    check(expected_id, &topic_id(topic.id), what)
}

/// The topic of this name, if it exists.
///
/// # Errors
/// 409 if it does not have the expected id.
pub(super) fn topic(
    broker: &Broker,
    name: &str,
    expected_id: Option<&str>,
) -> Result<Option<Arc<Topic>>, ApiError> {
    broker.topic(name).map(|topic| check_topic(expected_id, &topic).map(|()| topic)).transpose()
}

/// An opaque name for the state of something that has no id.
pub(super) fn revision(state: impl IntoIterator<Item = impl AsRef<[u8]>>) -> String {
    let mut digest = Sha256::new();
    state.into_iter().for_each(|part| digest.update(part));
    URL_SAFE_NO_PAD.encode(&digest.finalize()[..REVISION_BYTES])
}
