//! The operations that other nodes may ask for.
//!
//! Names and JSON forms are part of the peer protocol: changing either needs a new version (`protocol/version.rs`).

use super::{Entry, entry};

pub(super) static OPERATIONS: &[Entry] = &[
    entry::<super::tunnel::KafkaRequest>(),
    entry::<crate::v1::cluster::brokers::ReadDisk>(),
    entry::<crate::v1::cluster::reassignments::ReadExtents>(),
    entry::<crate::v1::cluster::series::ReadSamples>(),
    entry::<crate::v1::configs::AlterBroker>(),
    entry::<crate::v1::configs::DescribeBroker>(),
    entry::<crate::v1::load::SampleLoad>(),
    entry::<crate::v1::produce::append::Append>(),
    entry::<crate::v1::tables::ReadTables>(),
    entry::<crate::v1::topics::contents::ReadContents>(),
    entry::<crate::v1::topics::offsets::FindTimes>(),
    entry::<crate::v1::topics::offsets::ReadBounds>(),
    entry::<crate::v1::topics::trim::TrimPartitions>(),
    entry::<crate::v1::groups::DeleteGroup>(),
    entry::<crate::v1::groups::dead_letters::ReadObstacles>(),
    entry::<crate::v1::groups::detail::DescribeGroup>(),
    entry::<crate::v1::groups::list::ListGroups>(),
    entry::<crate::v1::groups::reset::CommitOffsets>(),
    entry::<crate::v1::groups::reset::CommitOffsetsIf>(),
    entry::<crate::v1::groups::unread::FindUnread>(),
    entry::<crate::v1::transactions::AbortTransaction>(),
    entry::<crate::v1::transactions::DescribeTransaction>(),
    entry::<crate::v1::transactions::ListTransactions>(),
    entry::<crate::v1::records::leader::ReadRecords>(),
    entry::<crate::v1::session::publish::HoldSessions>(),
];
