//! What a broker was asked when it refused, or did not respond.

use crate::TopicPartition;

/// A request in words, and what it was about as far as it says.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct About {
    pub(super) what: String,
    pub(super) topic: Option<String>,
    pub(super) partition: Option<i32>,
    pub(super) offset: Option<i64>,
    pub(super) group: Option<String>,
    pub(super) broker: Option<String>,
    /// Marks a TLS failure, for which the exhaustive [`super::Error`] has no variant.
    pub(super) is_tls: bool,
}

impl About {
    /// `what` for a topic, or for a partition of it.
    pub(crate) fn of(what: &str, topic: &str, partition: Option<i32>) -> Self {
        match partition {
            Some(number) => Self::from(format!("{what} {topic}-{number}")).place(topic, number),
            None => Self::from(format!("{what} {topic}")).topic(topic),
        }
    }

    /// The same for several partitions. Only one that is alone is named.
    pub(crate) fn all<'a>(
        what: &str,
        mut places: impl ExactSizeIterator<Item = &'a TopicPartition>,
    ) -> Self {
        let count = places.len();
        match places.next() {
            Some(alone) if count == 1 => Self::of(what, &alone.topic, Some(alone.partition)),
            _ => Self::from(format!("{what} {count} partitions")),
        }
    }

    pub(crate) fn topic(mut self, topic: &str) -> Self {
        self.topic = Some(topic.to_owned());
        self
    }

    pub(crate) fn place(mut self, topic: &str, partition: i32) -> Self {
        self.partition = Some(partition);
        self.topic(topic)
    }

    pub(crate) fn offset(mut self, offset: i64) -> Self {
        self.offset = Some(offset);
        self
    }

    pub(crate) fn group(mut self, group: &str) -> Self {
        self.group = Some(group.to_owned());
        self
    }
}

impl From<String> for About {
    fn from(what: String) -> Self {
        Self { what, ..Self::default() }
    }
}

impl From<&str> for About {
    fn from(what: &str) -> Self {
        Self::from(what.to_owned())
    }
}

impl std::fmt::Display for About {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.what)
    }
}
