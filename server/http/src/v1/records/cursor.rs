//! Where a read continues in each partition, and the opaque text that clients hold for it.
//!
//! Invariants:
//! - Spans are sorted by partition, and name each partition once.
//! - A position stays symbolic until the partition's leader has resolved it, so an offline partition loses nothing.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use prost::Message;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::v1::error::ApiError;
use jangbu_broker::offsets::{EARLIEST, LATEST};

/// The code of timestamp 0. Later timestamps count down from it.
const TIME_ZERO: i64 = -3;

/// A place between two records of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "i64", into = "i64")]
pub(super) enum Position {
    Offset(i64),
    Earliest,
    Latest,
    /// Before the first record with this timestamp or a later one.
    Time(i64),
}

impl From<i64> for Position {
    fn from(code: i64) -> Self {
        match code {
            0.. => Self::Offset(code),
            LATEST => Self::Latest,
            EARLIEST => Self::Earliest,
            _ => Self::Time(TIME_ZERO - code),
        }
    }
}

impl From<Position> for i64 {
    fn from(position: Position) -> Self {
        match position {
            Position::Offset(offset) => offset,
            Position::Latest => LATEST,
            Position::Earliest => EARLIEST,
            Position::Time(time_ms) => TIME_ZERO.saturating_sub(time_ms),
        }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Direction {
    #[default]
    Forward,
    Backward,
}

/// What is left to read of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Span {
    pub(super) partition: i32,
    pub(super) from: Position,
    /// The end of a search.
    pub(super) until: Option<Position>,
}

impl Span {
    pub(super) fn is_finished(&self) -> bool {
        matches!(
            (self.from, self.until),
            (Position::Offset(from), Some(Position::Offset(until))) if from >= until
        )
    }
}

/// The timestamps that a tail or a search selects. They need not ascend within a partition, so no offsets can stand for them.
#[derive(Clone, Copy, PartialEq, Eq, Message, Serialize, Deserialize)]
pub(super) struct Times {
    #[prost(int64, optional, tag = "6")]
    pub(super) since_ms: Option<i64>,
    /// Exclusive.
    #[prost(int64, optional, tag = "7")]
    pub(super) until_ms: Option<i64>,
}

impl Times {
    pub(super) fn contains(self, timestamp: i64) -> bool {
        self.since_ms.is_none_or(|since| since <= timestamp)
            && self.until_ms.is_none_or(|until| timestamp < until)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Cursor {
    pub(super) topic_id: Uuid,
    pub(super) direction: Direction,
    /// Whether partitions that are added later belong to it too.
    pub(super) is_whole_topic: bool,
    pub(super) spans: Vec<Span>,
    pub(super) times: Times,
}

/// It follows the fields of [`Times`]. The topic id comes last, so that a truncated cursor does not decode.
#[derive(Clone, PartialEq, Message)]
struct Encoded {
    #[prost(bool, tag = "1")]
    is_backward: bool,
    /// Empty for the whole topic.
    #[prost(int32, repeated, tag = "2")]
    partitions: Vec<i32>,
    #[prost(sint64, repeated, tag = "3")]
    from: Vec<i64>,
    /// Empty unless it belongs to a search.
    #[prost(sint64, repeated, tag = "4")]
    until: Vec<i64>,
    #[prost(bytes = "vec", tag = "5")]
    topic_id: Vec<u8>,
}

impl Cursor {
    pub(super) fn encode(&self) -> String {
        let listed = if self.is_whole_topic { &[][..] } else { &self.spans[..] };
        let encoded = Encoded {
            is_backward: self.direction == Direction::Backward,
            partitions: listed.iter().map(|span| span.partition).collect(),
            from: self.spans.iter().map(|span| i64::from(span.from)).collect(),
            until: self.spans.iter().filter_map(|span| span.until.map(i64::from)).collect(),
            topic_id: self.topic_id.as_bytes().to_vec(),
        };
        URL_SAFE_NO_PAD.encode([self.times.encode_to_vec(), encoded.encode_to_vec()].concat())
    }

    /// # Errors
    /// 400 unless [`Self::encode`] could have made `text`.
    pub(super) fn decode(text: &str) -> Result<Self, ApiError> {
        let bytes = URL_SAFE_NO_PAD.decode(text.trim()).unwrap_or_default();
        let parts = Encoded::decode(&bytes[..]).ok().zip(Times::decode(&bytes[..]).ok());
        parts.and_then(|(encoded, times)| Self::checked(encoded, times)).ok_or_else(|| {
            ApiError::invalid("the cursor is malformed; pass it exactly as it was returned")
        })
    }

    fn checked(encoded: Encoded, times: Times) -> Option<Self> {
        let Encoded { is_backward, partitions, from, until, topic_id } = encoded;
        let fits = |count: usize| count == 0 || count == from.len();
        let is_valid = !from.is_empty()
            && fits(partitions.len())
            && fits(until.len())
            && partitions.is_sorted_by(|one, next| one < next)
            && partitions.iter().all(|partition| *partition >= 0);
        let topic_id = Uuid::from_slice(&topic_id).ok().filter(|_| is_valid)?;
        let spans = (0..).zip(from.iter().enumerate()).map(|(number, (index, from))| Span {
            partition: partitions.get(index).copied().unwrap_or(number),
            from: Position::from(*from),
            until: until.get(index).copied().map(Position::from),
        });
        Some(Self {
            topic_id,
            direction: if is_backward { Direction::Backward } else { Direction::Forward },
            is_whole_topic: partitions.is_empty(),
            spans: spans.collect(),
            times,
        })
    }

    pub(super) fn span_mut(&mut self, partition: i32) -> Option<&mut Span> {
        let index = self.spans.binary_search_by_key(&partition, |span| span.partition).ok()?;
        self.spans.get_mut(index)
    }

    pub(super) fn seek(&mut self, partition: i32, offset: i64) {
        if let Some(span) = self.span_mut(partition) {
            span.from = Position::Offset(offset);
        }
    }

    /// Whether it has the fixed end of a search.
    pub(super) fn has_end(&self) -> bool {
        self.spans.iter().any(|span| span.until.is_some())
    }

    pub(super) fn set_end(&mut self, until: Option<Position>) {
        for span in &mut self.spans {
            span.until = until;
        }
    }

    /// Includes the partitions that the topic has gained, from their first record.
    pub(super) fn add_partitions(&mut self, count: usize) {
        if self.is_whole_topic && self.direction == Direction::Forward && !self.has_end() {
            let added = (0..).take(count).skip(self.spans.len());
            let span = |partition| Span { partition, from: Position::Earliest, until: None };
            self.spans.extend(added.map(span));
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::*;

    fn cursor(partitions: [i32; 4], is_whole_topic: bool) -> Cursor {
        let positions =
            [Position::Offset(i64::MAX), Position::Earliest, Position::Latest, Position::Time(0)];
        let span = |(partition, from)| Span { partition, from, until: None };
        let spans = partitions.into_iter().zip(positions).map(span).collect();
        Cursor {
            topic_id: Uuid::from_u128(7),
            direction: Direction::Forward,
            is_whole_topic,
            spans,
            times: Times { since_ms: Some(0), until_ms: is_whole_topic.then_some(7) },
        }
    }

    #[test]
    fn a_cursor_decodes_to_itself_and_no_prefix_of_it_decodes() {
        let mut search = cursor([1, 5, 6, 900], false);
        search.set_end(Some(Position::Time(1_700_000_000_000)));
        let older = Cursor { direction: Direction::Backward, ..cursor([0, 1, 2, 3], true) };
        for cursor in [search, older] {
            let text = cursor.encode();
            assert_eq!(Cursor::decode(&text), Ok(cursor));
            assert!((0..text.len()).all(|end| Cursor::decode(&text[..end]).is_err()));
        }
    }

    #[test]
    fn partitions_must_ascend() {
        for partitions in [[0, 1, 1, 2], [3, 2, 1, 0], [-1, 0, 1, 2]] {
            assert!(Cursor::decode(&cursor(partitions, false).encode()).is_err());
        }
    }

    #[test]
    fn only_an_open_ended_cursor_of_the_whole_topic_gains_partitions() {
        let (mut whole, mut some) = (cursor([0, 1, 2, 3], true), cursor([0, 1, 2, 3], false));
        let mut search = whole.clone();
        search.set_end(Some(Position::Latest));
        for cursor in [&mut whole, &mut some, &mut search] {
            cursor.add_partitions(5);
        }
        assert_eq!(whole.spans[4], Span { partition: 4, from: Position::Earliest, until: None });
        assert_eq!((some.spans.len(), search.spans.len()), (4, 4));
    }

    proptest! {
        #[test]
        fn every_code_is_a_position(code in any::<i64>()) {
            assert_eq!(i64::from(Position::from(code)), code);
        }
    }
}
