//! What a table reports about itself.

use jangbu_diagnostics::table::{TableGap, TableState, TableStatus};

use crate::head::Head;
use crate::position::Position;
use crate::settings::now_ms;
use crate::source::Survey;
use crate::{Error, Settings};

/// The facts behind a status. Its state and lag follow from them and the time.
#[derive(Debug, Clone, Default)]
pub(crate) struct Report {
    pub(crate) status: TableStatus,
    /// The table has every record that was committed before this time. `None` until it is loaded.
    pub(crate) complete_ms: Option<i64>,
    /// Whether it is a stop, and the reason.
    pub(crate) failure: Option<(bool, String)>,
    is_refilling: bool,
    /// The table and its last sequence number, which a resume raises.
    identity: (String, i64),
}

impl Report {
    pub(crate) fn note_table(&mut self, head: &Head) {
        let (status, metadata) = (&mut self.status, head.metadata());
        status.mode = head.mode.to_string();
        status.location.clone_from(&metadata.location);
        status.metadata_location = Some(head.version.location.clone());
        status.last_commit_ms = metadata.current().map(|snapshot| snapshot.timestamp_ms);
        status.rows = head.rows().unsigned_abs();
        status.files = head.files().count() as u64;
        status.bytes = head.files().map(|file| file.bytes.unsigned_abs()).sum();
        self.identity = (metadata.table_uuid.clone(), metadata.last_sequence_number);
        if let Some(position) = &head.position {
            status.undecodable = position.undecodable;
            self.is_refilling = position.refill;
            self.complete_ms = self.complete_ms.max(Some(position.complete_ms));
            self.note_gaps(position);
        }
    }

    pub(crate) fn note_gaps(&mut self, position: &Position) {
        let gaps =
            position.gaps.iter().map(|&(partition, from, to)| TableGap { partition, from, to });
        self.status.gaps = gaps.collect();
    }

    pub(crate) fn note_lag(&mut self, head: &Head, survey: &Survey) {
        self.status.lag_records = survey.lag(head.position.as_ref());
        if self.status.lag_records == 0 {
            self.complete_ms = Some(survey.time_ms);
        }
    }

    pub(crate) fn note_failure(&mut self, error: &Error) {
        self.failure = Some((matches!(error, Error::Stopped(_)), error.to_string()));
    }

    pub(crate) fn status(&self, settings: &Settings) -> TableStatus {
        let mut status = self.status.clone();
        let waited_ms = self.complete_ms.map_or(0, |since| (now_ms() - since).max(0));
        // A writer that hangs no longer counts its lag.
        let is_behind = waited_ms > settings.behind_ms();
        if status.lag_records > 0 || self.failure.is_some() || is_behind {
            status.lag_seconds = waited_ms.unsigned_abs() / 1000;
        }
        let (uuid, sequence) = &self.identity;
        let token = |of: String| Some(format!("{:08x}", crc32c::crc32c(of.as_bytes())));
        (status.state, status.reason) = match (&self.failure, status.gaps.first()) {
            (Some((true, reason)), _) => {
                status.resume_token = token(format!("{uuid} {sequence}"));
                (TableState::Stopped, Some(reason.clone()))
            }
            (Some((false, reason)), _) => (TableState::Failing, Some(reason.clone())),
            (None, Some(TableGap { partition, from, to })) => {
                status.resume_token = token(format!("{uuid} {:?}", status.gaps));
                let more = if status.gaps.len() > 1 { ", and others," } else { "" };
                let (topic, last) = (&status.topic, to - 1);
                let reason = format!(
                    "offsets {from} to {last} of {topic}-{partition}{more} were deleted before the table read them"
                );
                (TableState::Gap, Some(reason))
            }
            _ if self.complete_ms.is_none() => (TableState::Starting, None),
            _ if self.is_refilling => {
                (TableState::Behind, Some("it has its old rows until it is filled again".into()))
            }
            _ if is_behind => {
                let reason = format!("the table was last complete {} s ago", status.lag_seconds);
                (TableState::Behind, Some(reason))
            }
            _ => (TableState::Current, None),
        };
        status
    }
}
