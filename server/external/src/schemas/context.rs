//! Confluent's schema contexts, as in the subject `:.dev:orders-value`. Each has its own ids.

/// The context and the rest of a qualified subject. The default context has the empty name.
pub fn split(subject: &str) -> Option<(&str, &str)> {
    let rest = subject.strip_prefix(":.")?;
    Some(rest.split_once(':').unwrap_or((rest, "")))
}

pub fn of(subject: &str) -> &str {
    split(subject).map_or("", |(context, _)| context)
}
