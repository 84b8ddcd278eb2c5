//! The words in which `requests.rs` describes requests.

use std::ops::RangeInclusive;

pub(super) use jangbu_wire::layout::{
    BOOLEAN, INT8, INT16, INT32, INT64, Kind, Layout, Tagged, UUID, field, layout,
};

use crate::protocol::Key;

/// The body of a request.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) key: Key,
    pub(super) versions: RangeInclusive<i16>,
    /// The first flexible version.
    pub(super) flexible: i16,
    pub(super) body: Layout,
}

impl Request {
    pub(super) fn is_flexible(&self, version: i16) -> bool {
        version >= self.flexible
    }
}
