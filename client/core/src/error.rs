//! What can go wrong in the client, one variant per reaction of the caller.
//!
//! Everything is cheap to clone, because one lost connection is told to every request that waited on it.

mod about;
mod security;

use std::sync::Arc;
use std::time::Duration;

pub use about::About;
pub use kafka_protocol::ResponseError as ErrorCode;
pub use security::SecurityFailure;

/// The client's result.
pub type Result<T> = std::result::Result<T, Error>;

/// One variant per reaction of the caller. [`Error::topic`], [`Error::partition`], [`Error::offset`] and [`Error::group`] tell
/// what it is about, and [`Error::is_retriable`] whether to try again.
///
/// ```
/// fn explain(error: &jangbu_client::Error) -> String {
///     match (error.topic(), error.partition(), error.is_retriable()) {
///         (Some(topic), Some(partition), true) => format!("later again: {topic}-{partition}"),
///         (Some(topic), _, false) => format!("look at {topic}: {error}"),
///         _ => error.to_string(),
///     }
/// }
/// let error = jangbu_client::Error::UnknownTopic { topic: "orders".into() };
/// assert_eq!(explain(&error), "look at orders: topic orders does not exist");
/// ```
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// No broker could be reached, whatever was asked for. Start one, or correct the address or the TLS settings
    /// ([`Error::security_failure`]).
    #[error("cannot connect to {brokers}: {reason}")]
    Unreachable {
        /// What was asked, where that is known.
        about: Option<Box<About>>,
        /// The addresses tried.
        brokers: String,
        /// What the last attempt said.
        reason: String,
    },
    /// A connection was lost, so what the broker did with the request is unknown. Ask again.
    #[error("{}connection to {broker} lost: {reason}", prefix(about))]
    Disconnected {
        /// What was asked, where that is known.
        about: Option<Box<About>>,
        /// The broker's address.
        broker: String,
        /// Why, the same for every request that waited on it.
        reason: Arc<str>,
    },
    /// The broker did not respond in time. Ask again, or allow more time.
    #[error("{}timed out after {} ms waiting for {what}{}", prefix(about), after.as_millis(), origin(about.as_deref()))]
    Timeout {
        /// What was asked, where that is known.
        about: Option<Box<About>>,
        /// What was asked.
        what: &'static str,
        /// How long was waited.
        after: Duration,
    },
    /// The broker responded with an error code. [`Error::is_retriable`] tells whether asking again can help.
    #[error("{about}: {}{}{}", message.as_deref().unwrap_or("broker returned "), code_suffix(message, code), origin(Some(about)))]
    Broker {
        /// What was asked of it.
        about: Box<About>,
        /// The code.
        code: ErrorCode,
        /// The broker's own words.
        message: Option<String>,
    },
    /// The topic does not exist and is not to be created by asking for it.
    #[error("topic {topic} does not exist")]
    UnknownTopic {
        /// Its name.
        topic: String,
    },
    /// The topic has no partition of that number.
    #[error(
        "topic {topic} has no partition {partition}; it has {count} partition{}, numbered from 0",
        if *count == 1 { "" } else { "s" }
    )]
    UnknownPartition {
        /// The topic.
        topic: String,
        /// The partition asked for.
        partition: i32,
        /// How many there are.
        count: usize,
    },
    /// The offset asked for is not in the partition. Start again from its earliest or latest offset.
    #[error("offset {offset} is out of range for {topic}-{partition}")]
    OffsetOutOfRange {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The offset asked for.
        offset: i64,
    },
    /// Broker and client share no version of a request.
    #[error("{}{broker} does not support {api} in any version this client supports", prefix(about))]
    Unsupported {
        /// What was asked, where that is known.
        about: Option<Box<About>>,
        /// The broker's address.
        broker: String,
        /// The request's name.
        api: &'static str,
    },
    /// Bytes from the broker do not decode. Whatever responded is no Kafka broker, or is broken.
    #[error("{}cannot decode {what}: {reason}{}", prefix(about), origin(about.as_deref()))]
    Malformed {
        /// What was asked, where that is known.
        about: Option<Box<About>>,
        /// What was being read.
        what: &'static str,
        /// What is wrong with it.
        reason: String,
    },
    /// Records in the log fail their checksum or do not decode. Asking again gives the same.
    #[error("corrupt records at offset {offset} of {topic}-{partition}: {reason}")]
    Corrupt {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The offset that was to be read.
        offset: i64,
        /// What is wrong with them.
        reason: String,
    },
    /// The record is larger than the client may send.
    #[error("record of {bytes} bytes for topic {topic} exceeds the limit of {limit} bytes")]
    RecordTooLarge {
        /// The topic it was for.
        topic: String,
        /// The partition, if the caller chose it.
        partition: Option<i32>,
        /// Its size as encoded.
        bytes: usize,
        /// The configured limit.
        limit: usize,
    },
    /// The record was not acknowledged in the time allowed, or a retry of it was rejected. It may or may not be in the log if
    /// `in_doubt`; otherwise it is not, and can be sent again.
    #[error(
        "record for {topic}-{partition} was not acknowledged within {} s{}: {last}",
        after.as_secs(),
        if *in_doubt { " and may or may not have been written" } else { "" }
    )]
    Undelivered {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The delivery timeout, or the time until the rejection.
        after: Duration,
        /// Whether an attempt may have been appended: it got no response, or an error that can follow an append.
        in_doubt: bool,
        /// Why the last attempt failed. The message has it too, so it is no `source`, which would be printed beside it.
        last: Arc<Error>,
    },
    /// What was asked makes no sense, and no broker was asked.
    #[error("{0}")]
    Invalid(String),
    /// The producer has been closed or dropped.
    #[error("the producer is closed")]
    Closed,
}

/// What was asked for, before what became of it.
fn prefix(about: &Option<Box<About>>) -> String {
    let known = about.as_ref().filter(|about| !about.what.is_empty());
    known.map(|about| format!("{about}: ")).unwrap_or_default()
}

/// The broker's address, for variants that have no field for it.
fn origin(about: Option<&About>) -> String {
    let broker = about.and_then(|about| about.broker.as_ref());
    broker.map(|broker| format!(" [broker {broker}]")).unwrap_or_default()
}

/// The code in brackets after the broker's own words, or alone where it had none.
fn code_suffix(message: &Option<String>, code: &ErrorCode) -> String {
    if message.is_some() { format!(" ({code})") } else { code.to_string() }
}

impl Error {
    /// Whether the same request can succeed later, on a fresh connection or with fresh metadata. False for a record that may
    /// be in the log already: sent again, it could be there twice.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Unreachable { .. } => self.security_failure().is_none(),
            Self::Disconnected { .. } | Self::Timeout { .. } => true,
            Self::Broker { code, .. } => code.is_retriable(),
            Self::Undelivered { in_doubt, .. } => !in_doubt,
            _ => false,
        }
    }

    /// What was asked of a broker, if it is told.
    fn about(&self) -> Option<&About> {
        match self {
            Self::Broker { about, .. } => Some(about),
            Self::Unreachable { about, .. }
            | Self::Disconnected { about, .. }
            | Self::Timeout { about, .. }
            | Self::Unsupported { about, .. }
            | Self::Malformed { about, .. } => about.as_deref(),
            _ => None,
        }
    }

    /// The topic it is about.
    pub fn topic(&self) -> Option<&str> {
        match self {
            Self::UnknownTopic { topic }
            | Self::UnknownPartition { topic, .. }
            | Self::OffsetOutOfRange { topic, .. }
            | Self::Corrupt { topic, .. }
            | Self::RecordTooLarge { topic, .. }
            | Self::Undelivered { topic, .. } => Some(topic),
            _ => self.about()?.topic.as_deref(),
        }
    }

    /// The partition of [`Error::topic`] that it is about.
    pub fn partition(&self) -> Option<i32> {
        match self {
            Self::RecordTooLarge { partition, .. } => *partition,
            Self::UnknownPartition { partition, .. }
            | Self::OffsetOutOfRange { partition, .. }
            | Self::Corrupt { partition, .. }
            | Self::Undelivered { partition, .. } => Some(*partition),
            _ => self.about()?.partition,
        }
    }

    /// The offset that was to be read or committed.
    pub fn offset(&self) -> Option<i64> {
        match self {
            Self::OffsetOutOfRange { offset, .. } | Self::Corrupt { offset, .. } => Some(*offset),
            _ => self.about()?.offset,
        }
    }

    /// The group that it is about.
    pub fn group(&self) -> Option<&str> {
        self.about()?.group.as_deref()
    }

    /// The `host:port` of the broker that failed or refused, where known. For an undelivered record it is that of the last
    /// attempt, and for [`Error::Unreachable`] it may be a list.
    pub fn broker(&self) -> Option<&str> {
        match self {
            Self::Unreachable { brokers: broker, .. }
            | Self::Disconnected { broker, .. }
            | Self::Unsupported { broker, .. } => Some(broker),
            Self::Undelivered { last, .. } => last.broker(),
            _ => self.about()?.broker.as_deref(),
        }
    }

    /// Names the broker, if the variant does not.
    pub(crate) fn at(mut self, address: &str) -> Self {
        let about = match &mut self {
            Self::Broker { about, .. } => about,
            Self::Timeout { about, .. } | Self::Malformed { about, .. } => {
                about.get_or_insert_default()
            }
            _ => return self,
        };
        about.broker.get_or_insert_with(|| address.to_owned());
        self
    }

    /// The broker's code, if it is one that the broker sent. For an undelivered record it is that of the last attempt.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Broker { code, .. } => Some(*code),
            Self::Undelivered { last, .. } => last.code(),
            _ => None,
        }
    }

    /// Turns a response's error code and message into a result.
    pub(crate) fn check<A: Into<About>>(
        code: i16,
        message: Option<&str>,
        about: impl FnOnce() -> A,
    ) -> Result<()> {
        match ErrorCode::try_from_code(code) {
            None => Ok(()),
            Some(code) => {
                let message = message.filter(|text| !text.is_empty()).map(str::to_owned);
                Err(Self::Broker { about: Box::new(about().into()), code, message })
            }
        }
    }

    /// A refusal without words of the broker's own.
    pub(crate) fn refused(about: impl Into<About>, code: ErrorCode) -> Self {
        Self::Broker { about: Box::new(about.into()), code, message: None }
    }

    /// The refusal of an offset that was read from an earlier topic of its name.
    pub(crate) fn recreated(about: About) -> Self {
        let message = Some("the topic was deleted and created again".into());
        Self::Broker { about: Box::new(about), code: ErrorCode::UnknownTopicId, message }
    }

    pub(crate) fn unreachable(address: &str, reason: impl ToString) -> Self {
        Self::Unreachable { about: None, brokers: address.to_owned(), reason: reason.to_string() }
    }

    /// Bytes of `what` that do not decode because of `reason`.
    pub(crate) fn malformed(what: &'static str, reason: impl ToString) -> Self {
        Self::Malformed { about: None, what, reason: reason.to_string() }
    }

    /// Says what was asked for when no response came, or none to be understood, unless that was said closer to it. Other errors
    /// always say it.
    pub(crate) fn asking<A: Into<About>>(mut self, asked: impl FnOnce() -> A) -> Self {
        if let Self::Unreachable { about, .. }
        | Self::Disconnected { about, .. }
        | Self::Timeout { about, .. }
        | Self::Unsupported { about, .. }
        | Self::Malformed { about, .. } = &mut self
            && about.as_ref().is_none_or(|about| about.what.is_empty())
        {
            let broker = about.take().and_then(|about| about.broker);
            *about = Some(Box::new(About { broker, ..asked().into() }));
        }
        self
    }
}

#[cfg(test)]
mod tests;
