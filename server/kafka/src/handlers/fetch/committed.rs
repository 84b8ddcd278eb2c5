//! Reads for `read_committed` consumers: batches below the last stable offset, and the aborted transactions among them.
//!
//! Invariant: the list of aborted transactions counts against the same byte limits as the batches.

use jangbu_engine::{Aborted, Entry, Offset};

use jangbu_replication::partition::{Error, Partition};

/// The encoded size of one aborted transaction: producer id, first offset and the count of tagged fields.
pub(super) const ABORTED_BYTES: usize = 17;

/// At least one batch if there is any, and with their list at most `bytes_max` otherwise.
pub(super) async fn read(
    partition: &Partition,
    from: Offset,
    bytes_max: usize,
) -> Result<(Vec<Entry>, Vec<Aborted>), Error> {
    let (mut entries, mut aborted) = partition.read_committed(from, bytes_max).await?;
    if !aborted.is_empty() {
        aborted.sort_unstable_by_key(|txn| txn.first);
        let batches = entries.iter().map(|entry| (entry.next_offset(), entry.payload.len()));
        let (batch_count, aborted_count) = fitting(batches, &aborted, bytes_max);
        entries.truncate(batch_count);
        aborted.truncate(aborted_count);
    }
    Ok((entries, aborted))
}

/// How many `batches` (end offset and size) fit, and how many of `aborted`, sorted by first offset, begin before their end.
fn fitting(
    batches: impl Iterator<Item = (Offset, usize)>,
    aborted: &[Aborted],
    bytes_max: usize,
) -> (usize, usize) {
    let (mut batch_count, mut aborted_count, mut bytes) = (0, 0, 0);
    for (end, batch_bytes) in batches {
        let begun = aborted.partition_point(|txn| txn.first < end);
        bytes += batch_bytes;
        if batch_count > 0 && bytes + begun * ABORTED_BYTES > bytes_max {
            break;
        }
        (batch_count, aborted_count) = (batch_count + 1, begun);
    }
    (batch_count, aborted_count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_takes_space_from_the_batches_and_covers_exactly_those_that_stay() {
        let aborted = [0, 1, 2].map(|first| Aborted {
            producer_id: first,
            first: Offset(first),
            marker: Offset(9),
            stable: Offset(0),
        });
        let fit = |bytes_max| fitting((1..=3).map(|end| (Offset(end), 100)), &aborted, bytes_max);
        assert_eq!(fit(351), (3, 3));
        assert_eq!(fit(350), (2, 2));
        assert_eq!(fit(0), (1, 1), "the first batch exceeds any limit");
        assert_eq!(fitting(std::iter::empty(), &aborted, 100), (0, 0));
    }
}
