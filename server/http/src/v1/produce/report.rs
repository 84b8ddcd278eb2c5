//! The result of each record of a request, from the outcomes of its batches.

use super::append::Outcome;
use crate::v1::error::{ApiError, Kind};
use jangbu_ingest::batches::Packed;

/// What became of a request's records.
#[derive(Debug)]
pub(crate) struct Report {
    /// The partition and outcome of each batch.
    batches: Vec<(i32, Outcome)>,
    /// For each record, its batch and its index there.
    places: Vec<(usize, usize)>,
}

/// Why a record was not acknowledged.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RecordError<'a> {
    /// [`Kind::Timeout`] if the record may have been written.
    pub(crate) error: &'a ApiError,
    /// What is wrong with this very record, if it is why its batch failed.
    reason: Option<&'a str>,
}

impl<'a> RecordError<'a> {
    pub(crate) fn message(self) -> &'a str {
        self.reason.unwrap_or(self.error.message())
    }
}

impl Report {
    pub(super) fn new(packed: &Packed, outcomes: Vec<Outcome>) -> Self {
        let mut places = vec![(0, 0); packed.positions.len()];
        for (at, batch) in packed.batches.iter().enumerate() {
            for (index, position) in packed.positions[batch.records.clone()].iter().enumerate() {
                places[*position] = (at, index);
            }
        }
        let partitions = packed.batches.iter().map(|batch| batch.partition);
        Self { batches: partitions.zip(outcomes).collect(), places }
    }

    /// The partition and the offset or error of each record, in the order of the request.
    pub(crate) fn records(
        &self,
    ) -> impl ExactSizeIterator<Item = (i32, Result<i64, RecordError<'_>>)> {
        self.places.iter().map(|(batch, index)| {
            let (partition, outcome) = &self.batches[*batch];
            let result = match outcome {
                Ok(base) => Ok(base.saturating_add_unsigned(*index as u64)),
                Err(failure) => {
                    let culprit = failure.culprits.iter().find(|(at, _)| at == index);
                    let reason = culprit.map(|(_, reason)| reason.as_str());
                    Err(RecordError { error: &failure.error, reason })
                }
            };
            (*partition, result)
        })
    }

    /// The error of the whole request, if no record was acknowledged. Doubt takes precedence, since it forbids a blind retry.
    pub(super) fn failure(&self) -> Option<ApiError> {
        if self.batches.iter().any(|(_, outcome)| outcome.is_ok()) {
            return None;
        }
        let errors =
            self.records().enumerate().filter_map(|(at, record)| Some((at, record.1.err()?)));
        let (at, first) =
            errors.min_by_key(|(_, each)| (!each.error.is_in_doubt(), each.reason.is_none()))?;
        let error = first.error.kind().error(format!("record {at}: {}", first.message()));
        Some(if error.kind() == Kind::Timeout { error.in_doubt() } else { error })
    }
}
