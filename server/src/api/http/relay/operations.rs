//! The operations that other nodes may ask for.
//!
//! Names and JSON forms are part of the peer protocol: changing either needs a new version (`protocol/version.rs`).

use super::{Entry, entry};

pub(super) static OPERATIONS: &[Entry] = &[
    entry::<crate::api::http::v1::cluster::brokers::ReadDisk>(),
    entry::<crate::api::http::v1::cluster::reassignments::ReadExtents>(),
    entry::<crate::api::http::v1::cluster::series::ReadSamples>(),
    entry::<crate::api::http::v1::configs::AlterBroker>(),
    entry::<crate::api::http::v1::configs::DescribeBroker>(),
    entry::<crate::api::http::v1::produce::append::Append>(),
    entry::<crate::api::http::v1::topics::offsets::FindTimes>(),
    entry::<crate::api::http::v1::topics::offsets::ReadBounds>(),
    entry::<crate::api::http::v1::groups::DeleteGroup>(),
    entry::<crate::api::http::v1::groups::detail::DescribeGroup>(),
    entry::<crate::api::http::v1::groups::list::ListGroups>(),
    entry::<crate::api::http::v1::groups::reset::CommitOffsets>(),
    entry::<crate::api::http::v1::transactions::AbortTransaction>(),
    entry::<crate::api::http::v1::transactions::DescribeTransaction>(),
    entry::<crate::api::http::v1::transactions::ListTransactions>(),
    entry::<crate::api::http::v1::records::leader::ReadRecords>(),
];
