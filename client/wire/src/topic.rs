//! Kafka's rule for topic names.

/// The longest name of a topic.
pub const NAME_BYTES_MAX: usize = 249;

/// Whether a topic can have this name.
pub fn is_valid_name(name: &str) -> bool {
    !matches!(name, "" | "." | "..") && is_valid_prefix(name)
}

/// Whether the name of a topic can begin with `prefix`.
pub fn is_valid_prefix(prefix: &str) -> bool {
    let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
    prefix.len() <= NAME_BYTES_MAX && prefix.bytes().all(allowed)
}
