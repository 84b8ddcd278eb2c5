//! The outcomes of acknowledgements, which are collected until the next commit.

use std::ops::RangeInclusive;

use crate::{Acknowledgement, Error, Result, TopicPartition};

/// Ranges that a report lists.
const FAILURES_MAX: usize = 10_000;

/// The outcomes of the acknowledgements since the previous commit.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
#[must_use = "records with unconfirmed acknowledgements may be delivered again"]
pub struct CommitReport {
    /// How many the brokers confirmed, including renewals.
    pub confirmed: u64,
    /// How many failed or got no response. Their records may be delivered again.
    pub unconfirmed: u64,
    /// The first 10,000 ranges of the unconfirmed ones.
    pub failures: Vec<Unconfirmed>,
}

/// Acknowledgements of adjacent records that were not confirmed.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Unconfirmed {
    /// The records' partition.
    pub partition: TopicPartition,
    /// Their offsets.
    pub offsets: RangeInclusive<i64>,
    /// What was asked for.
    pub acknowledgement: Acknowledgement,
    /// The reason. `InvalidRecordState` means that the member no longer held a record.
    pub error: Error,
}

impl CommitReport {
    /// The number of acknowledgements, if all were confirmed.
    ///
    /// # Errors
    /// That of the first failure.
    pub fn into_result(self) -> Result<u64> {
        self.failures.into_iter().next().map_or(Ok(self.confirmed), |failure| Err(failure.error))
    }

    pub(super) fn fail(
        &mut self,
        at: &TopicPartition,
        offset: i64,
        acknowledgement: Acknowledgement,
        error: &Error,
    ) {
        self.unconfirmed += 1;
        if let Some(last) = self.failures.last_mut()
            && (&last.partition, last.acknowledgement) == (at, acknowledgement)
            && (last.offsets.end().checked_add(1), last.error.code())
                == (Some(offset), error.code())
        {
            last.offsets = *last.offsets.start()..=offset;
        } else if self.failures.len() < FAILURES_MAX {
            let (partition, offsets, error) = (at.clone(), offset..=offset, error.clone());
            self.failures.push(Unconfirmed { partition, offsets, acknowledgement, error });
        }
    }
}
