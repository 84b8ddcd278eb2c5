//! The timestamp of a transaction marker, and whose clock it comes from.
//!
//! The log records the difference as the batch's timestamp type, so every replica sees it, also on replay.

use bytes::{Bytes, BytesMut};
use jangbu_engine::batch::{self, Header, Marker};

/// A marker's timestamp in ms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MarkerTime {
    /// When the coordinator decided. It identifies the decision, and is stored as CreateTime.
    Decided(i64),
    /// When the leader appended an operator's marker. It is not comparable with decisions, and is stored as LogAppendTime.
    Appended(i64),
}

impl MarkerTime {
    /// From the header of a control batch.
    pub(crate) fn of(header: &Header) -> Self {
        let ms = header.max_timestamp;
        if header.is_log_append_time() { Self::Appended(ms) } else { Self::Decided(ms) }
    }

    pub(crate) fn ms(self) -> i64 {
        let (Self::Decided(ms) | Self::Appended(ms)) = self;
        ms
    }

    /// The control batch of `marker` with this timestamp.
    pub(crate) fn encode(self, marker: &Marker) -> Bytes {
        let encoded = marker.encode(self.ms());
        let Self::Appended(ms) = self else { return encoded };
        let header = Header::parse(&encoded).expect("an encoded marker is a valid batch");
        let mut stamped = BytesMut::from(encoded);
        batch::rewrite(&mut stamped, batch::with_log_append_time(header.attributes, true), ms);
        stamped.freeze()
    }
}
