//! The size limit of one write to an internal topic: the topic's `max.message.bytes`.

use jangbu_controller::Image;

/// A lower setting is meant for producers. It must not stop commits, or a transaction that has to complete.
const BYTES_MIN: usize = 1 << 20;
/// Below the size of the largest batch that compaction indexes.
const BYTES_MAX: usize = 100 << 20;

/// The most bytes that are stored atomically.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteLimit(pub usize);

impl Default for WriteLimit {
    fn default() -> Self {
        Self(BYTES_MIN)
    }
}

impl WriteLimit {
    pub(crate) fn of(image: &Image<'_>, topic: &str) -> Self {
        let configured = image.topic(topic).map_or(0, |topic| topic.settings.max_message_bytes);
        Self(usize::try_from(configured).unwrap_or(0).clamp(BYTES_MIN, BYTES_MAX))
    }
}
