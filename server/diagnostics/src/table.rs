//! How current the Iceberg table of a topic is.
//!
//! Not here: keeping a table (`server/tables`), and which broker does (`server/src/node/tables.rs`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What a table's writer is doing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum TableState {
    /// It has not compared the table with the topic yet.
    #[default]
    Starting,
    Current,
    /// The oldest record that is not in the table has waited for over three intervals and a minute.
    Behind,
    /// Records were deleted before they were read. Syncing continues.
    Gap,
    /// The last attempt failed, and is retried.
    Failing,
    /// The table no longer matches the topic, and waits for `jangbu table resume`.
    Stopped,
}

impl TableState {
    pub const ALL: [Self; 6] =
        [Self::Starting, Self::Current, Self::Behind, Self::Gap, Self::Failing, Self::Stopped];

    /// As in JSON.
    pub fn label(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Current => "current",
            Self::Behind => "behind",
            Self::Gap => "gap",
            Self::Failing => "failing",
            Self::Stopped => "stopped",
        }
    }

    pub fn needs_attention(self) -> bool {
        !matches!(self, Self::Starting | Self::Current)
    }
}

/// Offsets that were deleted before the table had them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TableGap {
    pub partition: i32,
    /// The first missing offset.
    pub from: i64,
    /// The offset after the last missing one.
    pub to: i64,
}

/// The Iceberg table of one topic.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TableStatus {
    pub topic: String,
    /// `append` or `latest`.
    pub mode: String,
    pub state: TableState,
    /// Why it needs attention.
    #[schema(required)]
    pub reason: Option<String>,
    /// The broker that keeps it: the leader of partition 0.
    #[schema(required)]
    pub broker: Option<i32>,
    /// The URL of its directory, or its name in an external catalog.
    pub location: String,
    /// The URL of its current metadata file.
    #[schema(required)]
    pub metadata_location: Option<String>,
    /// Offsets that are not in the table yet.
    pub lag_records: u64,
    /// How long the oldest of them has waited.
    pub lag_seconds: u64,
    #[schema(required)]
    pub last_commit_ms: Option<i64>,
    pub rows: u64,
    pub files: u64,
    pub bytes: u64,
    /// Rows that hold a record's bytes and an error instead of its fields.
    pub undecodable: u64,
    /// Since its writer started.
    pub records_read: u64,
    pub gaps: Vec<TableGap>,
    /// Identifies the stop or the gap. A broker resumes the table once the topic config `jangbu.table.resume` equals it.
    #[schema(required)]
    pub resume_token: Option<String>,
}

/// Combines the reports of brokers, each with its id, into one status per topic, ordered by topic. A table's owner knows best.
pub fn merge(reports: impl IntoIterator<Item = (i32, Vec<TableStatus>)>) -> Vec<TableStatus> {
    let mut tables = BTreeMap::new();
    for (broker, report) in reports {
        for status in report {
            if status.broker == Some(broker) || !tables.contains_key(&status.topic) {
                tables.insert(status.topic.clone(), status);
            }
        }
    }
    tables.into_values().collect()
}
