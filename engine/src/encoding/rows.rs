//! The values of the rows in `meta`, each behind a version byte. `engine/FORMAT.md` draws them.
//!
//! Invariant: bytes from the disk never panic here; what does not decode is `None`.

use crate::encoding::entry::{Aborted, Epoch, LogId};
use crate::encoding::keys::BucketId;
use crate::encoding::offset_sum::OffsetSum;
use crate::encoding::savings::Savings;
use crate::ids::{Index, Offset, Term};
use crate::options::RetentionClass;

/// A partition's bytes between two rows of its sparse index.
pub(crate) const SPARSE_BYTES: usize = 128 << 10;

const VERSION: u8 = 1;
/// Of the compaction row, which once had fewer words.
const COMPACTION_VERSION: u8 = 2;

/// What stage of its life a bucket is in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BucketState {
    /// Takes appends.
    Active,
    /// Read only.
    Closed,
    /// Its column family is being dropped.
    Dropping,
}

/// A bucket's row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BucketRow {
    pub(crate) state: BucketState,
    pub(crate) created_ms: u64,
    pub(crate) bytes: u64,
}

/// Identifies a write group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct GroupRow {
    /// Counts the starts of the engine.
    pub(crate) opening: u64,
    /// Counts the groups since the start.
    pub(crate) number: u64,
}

/// Which bucket holds a partition from `first` on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Segment {
    pub(crate) first: Index,
    pub(crate) bucket: BucketId,
    pub(crate) first_offset: Offset,
    /// Bytes of all batches before it.
    pub(crate) position: u64,
}

/// One row of a partition's sparse index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SparseRow {
    /// Base offset of the batch.
    pub(crate) offset: Offset,
    /// Its index.
    pub(crate) index: Index,
    /// At least the largest timestamp of all batches before it.
    pub(crate) max_timestamp_before: i64,
    /// Bytes of all batches before it.
    pub(crate) position: u64,
}

/// The batches without a timestamp in `first..end` were appended no later than `ms`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AppendTimeRow {
    pub(crate) first: Offset,
    pub(crate) end: Offset,
    pub(crate) ms: i64,
}

/// Where the purged part of a log ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PurgedRow {
    pub(crate) purged: LogId,
    pub(crate) next_offset: Offset,
    /// Bytes of all batches up to its end.
    pub(crate) position: u64,
}

/// A log's compaction state: that of its key index and of its compacted part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CompactionRow {
    /// Whether new records are entered into the key index.
    pub(crate) keyed: bool,
    /// Whether batches of another replica are being staged, in the area behind this one.
    pub(crate) staging: bool,
    /// Which area is its own.
    pub(crate) area: u32,
    /// Records from here on were entered with their batches.
    pub(crate) index_from: Offset,
    /// Records below this one have been entered since.
    pub(crate) built_to: Offset,
    /// The last Raft entry that is compacted; it means something only if `compacted_end` is not 0.
    pub(crate) compacted_upto: LogId,
    /// What is below is compacted.
    pub(crate) compacted_end: Offset,
    /// Bytes of all batches before that, also those that are gone.
    pub(crate) position: u64,
    /// Bytes of the compacted batches.
    pub(crate) bytes: u64,
    pub(crate) offset_sum: OffsetSum,
    /// At least the largest timestamp of them.
    pub(crate) max_timestamp: i64,
    /// Marks on compacted records.
    pub(crate) marked: u64,
    /// When the first of them may go, ms; 0 while a pass is unfinished.
    pub(crate) horizon: i64,
    /// Everything below this offset is staged; negative when it is not.
    pub(crate) staged: Offset,
    /// Bytes of the staged batches.
    pub(crate) staged_bytes: u64,
    pub(crate) staged_offset_sum: OffsetSum,
    /// At least the largest timestamp of them.
    pub(crate) staged_max_timestamp: i64,
    /// Where the pass began that compacts, or compacted last.
    pub(crate) pass_from: Offset,
    /// Up to where it goes: what has a newer record of its key below this offset is not compacted.
    pub(crate) pass_until: Offset,
}

impl CompactionRow {
    /// How far the last pass went that has ended. Of what a key had below, all but the newest is gone or marked.
    pub(crate) fn passed(&self) -> Offset {
        if self.compacted_end < self.pass_until { self.pass_from } else { self.compacted_end }
    }

    /// Compacted records may have gone for the sake of newer ones below this offset, which need not be compacted yet.
    pub(crate) fn bound(&self) -> Offset {
        self.pass_until.max(self.compacted_end)
    }
}

/// Offsets of a compacted log from which entries were truncated, and some between them. What has been the newest record of a key there
/// need not have stayed it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Truncated {
    pub(crate) from: Offset,
    /// The offset behind them.
    pub(crate) until: Offset,
}

impl Truncated {
    /// Adds `from..until`.
    pub(crate) fn add(&mut self, from: Offset, until: Offset) {
        let from = if self.until > Offset(0) { self.from.min(from) } else { from };
        *self = Self { from, until: self.until.max(until) };
    }

    pub(crate) fn holds(self, offset: Offset) -> bool {
        self.from <= offset && offset < self.until
    }
}

impl Default for CompactionRow {
    fn default() -> Self {
        Self {
            keyed: false,
            staging: false,
            area: 0,
            index_from: Offset(0),
            built_to: Offset(0),
            compacted_upto: LogId { term: Term(0), index: Index(0) },
            compacted_end: Offset(0),
            position: 0,
            bytes: 0,
            max_timestamp: -1,
            marked: 0,
            horizon: i64::MAX,
            staged: Offset(-1),
            staged_bytes: 0,
            offset_sum: OffsetSum::default(),
            staged_offset_sum: OffsetSum::default(),
            staged_max_timestamp: -1,
            pass_from: Offset(0),
            pass_until: Offset(0),
        }
    }
}

/// Encodes a compaction row.
pub(crate) fn compaction(row: &CompactionRow) -> Vec<u8> {
    let sums = row.offset_sum.encode(row.bytes)
        | row.staged_offset_sum.encode(row.staged_bytes) << OffsetSum::ENCODED_BITS;
    let mut value = join([
        u64::from(row.keyed) | u64::from(row.staging) << 1 | sums << 2,
        u64::from(row.area),
        row.index_from.0.cast_unsigned(),
        row.built_to.0.cast_unsigned(),
        row.compacted_upto.term.0,
        row.compacted_upto.index.0,
        row.compacted_end.0.cast_unsigned(),
        row.position,
        row.bytes,
        row.max_timestamp.cast_unsigned(),
        row.marked,
        row.horizon.cast_unsigned(),
        row.staged.0.cast_unsigned(),
        row.staged_bytes,
        row.staged_max_timestamp.cast_unsigned(),
        row.pass_from.0.cast_unsigned(),
        row.pass_until.0.cast_unsigned(),
    ]);
    value[0] = COMPACTION_VERSION;
    value
}

/// Decodes [`compaction`].
pub(crate) fn decode_compaction(value: &[u8]) -> Option<CompactionRow> {
    let words = match value.split_first()? {
        (&COMPACTION_VERSION, words) => unjoin(words)?,
        (&VERSION, words) => from_earlier(unjoin(words)?),
        _ => return None,
    };
    let [flags, area, index_from, built_to, term, index, compacted_end, position, rest @ ..] =
        words;
    let [bytes, max_timestamp, marked, horizon, staged, staged_bytes, rest @ ..] = rest;
    let [staged_max_timestamp, pass_from, pass_until] = rest;
    let offset = |word: u64| Offset(word.cast_signed());
    Some(CompactionRow {
        keyed: flags & 1 != 0,
        staging: flags & 2 != 0,
        area: u32::try_from(area).ok()?,
        index_from: offset(index_from),
        built_to: offset(built_to),
        compacted_upto: LogId { term: Term(term), index: Index(index) },
        compacted_end: offset(compacted_end),
        position,
        bytes,
        max_timestamp: max_timestamp.cast_signed(),
        marked,
        horizon: horizon.cast_signed(),
        staged: offset(staged),
        staged_bytes,
        offset_sum: OffsetSum::decode(flags >> 2, bytes),
        staged_offset_sum: OffsetSum::decode(flags >> (2 + OffsetSum::ENCODED_BITS), staged_bytes),
        staged_max_timestamp: staged_max_timestamp.cast_signed(),
        pass_from: offset(pass_from),
        pass_until: offset(pass_until),
    })
}

/// Whether a compaction row is of format 3.
pub(crate) fn is_early_compaction(value: &[u8]) -> bool {
    value.first() == Some(&VERSION)
}

/// The words of a compaction row, from those of its first version.
fn from_earlier(words: [u64; 14]) -> [u64; 17] {
    // No row was left of a record that had gone, as if every pass had ended.
    let mut all = [0; 17];
    all[..14].copy_from_slice(&words);
    // Nobody had looked at the timestamps of what is staged.
    let is_staging = words[0] & 2 != 0;
    all[14] = if is_staging { i64::MAX } else { -1 }.cast_unsigned();
    all
}

/// A row that is bytes of the caller's.
pub(crate) fn opaque(bytes: &[u8]) -> Vec<u8> {
    let mut value = Vec::with_capacity(1 + bytes.len());
    put_opaque(&mut value, bytes);
    value
}

/// Appends [`opaque`] to `out`.
pub(crate) fn put_opaque(out: &mut Vec<u8>, bytes: &[u8]) {
    out.push(VERSION);
    out.extend_from_slice(bytes);
}

/// The caller's bytes in a row made by [`opaque`].
pub(crate) fn decode_opaque(value: &[u8]) -> Option<&[u8]> {
    value.strip_prefix(&[VERSION])
}

/// The row of a partition, and the number of the replica whose log it is.
pub(crate) fn partition(class: RetentionClass, replica: u32) -> Vec<u8> {
    let mut value = vec![VERSION, class.0];
    if replica != 0 {
        value.extend_from_slice(&replica.to_be_bytes());
    }
    value
}

/// Decodes [`partition`].
pub(crate) fn decode_partition(value: &[u8]) -> Option<(RetentionClass, u32)> {
    match value {
        [VERSION, class] => Some((RetentionClass(*class), 0)),
        [VERSION, class, replica @ ..] => {
            let replica = u32::from_be_bytes(replica.try_into().ok()?);
            Some((RetentionClass(*class), replica))
        }
        _ => None,
    }
}

/// The row of a log start offset.
pub(crate) fn offset(offset: Offset) -> Vec<u8> {
    opaque(&offset.0.to_be_bytes())
}

/// Decodes [`offset`].
pub(crate) fn decode_offset(value: &[u8]) -> Option<Offset> {
    let [offset] = words(value)?;
    Some(Offset(offset.cast_signed()))
}

/// The row of what was truncated.
pub(crate) fn truncated(row: &Truncated) -> Vec<u8> {
    join([row.from.0.cast_unsigned(), row.until.0.cast_unsigned()])
}

/// Decodes [`truncated`].
pub(crate) fn decode_truncated(value: &[u8]) -> Option<Truncated> {
    let [from, until] = words(value)?;
    Some(Truncated { from: Offset(from.cast_signed()), until: Offset(until.cast_signed()) })
}

/// The row of a purge.
pub(crate) fn purged(row: &PurgedRow) -> Vec<u8> {
    let next_offset = row.next_offset.0.cast_unsigned();
    join([row.purged.term.0, row.purged.index.0, next_offset, row.position])
}

/// Decodes [`purged`].
pub(crate) fn decode_purged(value: &[u8]) -> Option<PurgedRow> {
    let [term, index, offset, position] = words(value)?;
    let purged = LogId { term: Term(term), index: Index(index) };
    Some(PurgedRow { purged, next_offset: Offset(offset.cast_signed()), position })
}

/// The row of a term's beginning.
pub(crate) fn epoch(epoch: &Epoch) -> Vec<u8> {
    join([epoch.first_index.0, epoch.start_offset.0.cast_unsigned()])
}

/// Decodes [`epoch`] of `term`.
pub(crate) fn decode_epoch(term: Term, value: &[u8]) -> Option<Epoch> {
    let [first, start] = words(value)?;
    Some(Epoch { term, first_index: Index(first), start_offset: Offset(start.cast_signed()) })
}

/// The row of a directory segment.
pub(crate) fn segment(segment: &Segment) -> Vec<u8> {
    let class = u64::from(segment.bucket.class.0);
    let first_offset = segment.first_offset.0.cast_unsigned();
    join([class, segment.bucket.seq, first_offset, segment.position])
}

/// Decodes [`segment`] that begins at `first`.
pub(crate) fn decode_segment(first: Index, value: &[u8]) -> Option<Segment> {
    let [class, seq, offset, position] = words(value)?;
    let class = RetentionClass(u8::try_from(class).ok()?);
    let first_offset = Offset(offset.cast_signed());
    Some(Segment { first, bucket: BucketId { seq, class }, first_offset, position })
}

/// A row of the sparse index.
pub(crate) fn sparse(row: &SparseRow) -> Vec<u8> {
    join([row.index.0, row.max_timestamp_before.cast_unsigned(), row.position])
}

/// Decodes [`sparse`] of the batch at `offset`.
pub(crate) fn decode_sparse(offset: u64, value: &[u8]) -> Option<SparseRow> {
    let [index, timestamp, position] = words(value)?;
    Some(SparseRow {
        offset: Offset(offset.cast_signed()),
        index: Index(index),
        max_timestamp_before: timestamp.cast_signed(),
        position,
    })
}

/// The value of an append time row.
pub(crate) fn append_time(row: &AppendTimeRow) -> Vec<u8> {
    join([row.end.0.cast_unsigned(), row.ms.cast_unsigned()])
}

/// Decodes [`append_time`] of the offsets from `first` on.
pub(crate) fn decode_append_time(first: u64, value: &[u8]) -> Option<AppendTimeRow> {
    let [end, ms] = words(value)?.map(u64::cast_signed);
    Some(AppendTimeRow { first: Offset(first.cast_signed()), end: Offset(end), ms })
}

/// The row of an aborted transaction.
pub(crate) fn aborted(row: &Aborted) -> Vec<u8> {
    join([row.producer_id, row.first.0, row.stable.0].map(i64::cast_unsigned))
}

/// Decodes [`aborted`] of the marker at `marker`.
pub(crate) fn decode_aborted(marker: u64, value: &[u8]) -> Option<Aborted> {
    let [producer_id, first, stable] = words(value)?.map(u64::cast_signed);
    let (first, marker) = (Offset(first), Offset(marker.cast_signed()));
    (first <= marker).then_some(Aborted { producer_id, first, marker, stable: Offset(stable) })
}

/// A row that holds a time in ms.
pub(crate) fn time(ms: i64) -> Vec<u8> {
    join([ms.cast_unsigned()])
}

/// Decodes [`time`].
pub(crate) fn decode_time(value: &[u8]) -> Option<i64> {
    words(value).map(|[ms]| ms.cast_signed())
}

/// A bucket's row.
pub(crate) fn bucket(row: &BucketRow) -> Vec<u8> {
    let state = match row.state {
        BucketState::Active => 1,
        BucketState::Closed => 2,
        BucketState::Dropping => 3,
    };
    join([state, row.created_ms, row.bytes])
}

/// Decodes [`bucket`].
pub(crate) fn decode_bucket(value: &[u8]) -> Option<BucketRow> {
    let [state, created_ms, bytes] = words(value)?;
    let state = match state {
        1 => BucketState::Active,
        2 => BucketState::Closed,
        3 => BucketState::Dropping,
        _ => return None,
    };
    Some(BucketRow { state, created_ms, bytes })
}

/// The row of the last write group.
pub(crate) fn group(row: GroupRow) -> Vec<u8> {
    join([row.opening, row.number])
}

/// Decodes [`group`].
pub(crate) fn decode_group(value: &[u8]) -> Option<GroupRow> {
    words(value).map(|[opening, number]| GroupRow { opening, number })
}

/// The row of a payload file that is written up to `end`.
pub(crate) fn payload_file(end: u64) -> Vec<u8> {
    join([end])
}

/// Decodes [`payload_file`].
pub(crate) fn decode_payload_file(value: &[u8]) -> Option<u64> {
    words(value).map(|[end]| end)
}

/// The row of what compression has saved.
pub(crate) fn savings(row: Savings) -> Vec<u8> {
    join([row.from, row.until, row.bytes])
}

/// Decodes [`savings`].
pub(crate) fn decode_savings(value: &[u8]) -> Option<Savings> {
    words(value).map(|[from, until, bytes]| Savings { from, until, bytes })
}

pub(crate) fn join<const N: usize>(words: [u64; N]) -> Vec<u8> {
    let mut value = Vec::with_capacity(1 + 8 * N);
    put_words(&mut value, words);
    value
}

/// Appends [`join`] to `out`.
pub(crate) fn put_words<const N: usize>(out: &mut Vec<u8>, words: [u64; N]) {
    put_opaque(out, words.map(u64::to_be_bytes).as_flattened());
}

pub(crate) fn words<const N: usize>(value: &[u8]) -> Option<[u64; N]> {
    unjoin(value.strip_prefix(&[VERSION])?)
}

/// The words behind a version.
fn unjoin<const N: usize>(bytes: &[u8]) -> Option<[u64; N]> {
    if bytes.len() != 8 * N {
        return None;
    }
    let mut words = [0; N];
    for (word, chunk) in words.iter_mut().zip(bytes.as_chunks().0) {
        *word = u64::from_be_bytes(*chunk);
    }
    Some(words)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};

    use super::*;
    use crate::encoding::keys;

    /// Every decoder of a row; how many took the bytes.
    fn decode_all(position: u64, value: &[u8]) -> usize {
        [
            decode_opaque(value).is_some(),
            decode_partition(value).is_some(),
            decode_offset(value).is_some(),
            decode_purged(value).is_some(),
            decode_epoch(Term(position), value).is_some(),
            decode_segment(Index(position), value).is_some(),
            decode_sparse(position, value).is_some(),
            decode_bucket(value).is_some(),
            decode_compaction(value).is_some(),
            decode_truncated(value).is_some(),
            decode_aborted(position, value).is_some(),
        ]
        .iter()
        .filter(|decoded| **decoded)
        .count()
    }

    proptest! {
        #[test]
        fn arbitrary_rows_never_panic(
            position: u64,
            value in proptest::collection::vec(any::<u8>(), 0..40),
            versioned: bool,
        ) {
            let mut value = value;
            if let (true, Some(first)) = (versioned, value.first_mut()) {
                *first = VERSION;
            }
            let taken = decode_all(position, &value);
            prop_assert!(taken == 0 || value.first() == Some(&VERSION), "another version was taken");
        }

        #[test]
        fn arbitrary_keys_never_panic(key in proptest::collection::vec(any::<u8>(), 0..30)) {
            let id = keys::partition(&key).unwrap_or_default();
            let _ = (keys::position(&key), keys::bucket_id(&key), keys::data_index(id, &key));
            let _ = keys::BucketId::from_family(&String::from_utf8_lossy(&key));
        }

        #[test]
        fn rows_come_back(first: u64, seq: u64, class: u8, offset: i64, time: i64, term: u64) {
            let bucket_id = BucketId { seq, class: RetentionClass(class) };
            let first_offset = Offset(offset);
            let row = Segment { first: Index(first), bucket: bucket_id, first_offset, position: term };
            prop_assert_eq!(decode_segment(Index(first), &segment(&row)), Some(row));
            let (index, position) = (Index(first), seq);
            let row = SparseRow { offset: first_offset, index, max_timestamp_before: time, position };
            prop_assert_eq!(decode_sparse(offset.cast_unsigned(), &sparse(&row)), Some(row));
            let id = LogId { term: Term(term), index: Index(first) };
            let row = PurgedRow { purged: id, next_offset: first_offset, position };
            prop_assert_eq!(decode_purged(&purged(&row)), Some(row));
            let row = Epoch { term: Term(term), first_index: Index(first), start_offset: Offset(offset) };
            prop_assert_eq!(decode_epoch(Term(term), &epoch(&row)), Some(row));
            let replica = (seq & 0xffff_ffff) as u32;
            let row = (RetentionClass(class), replica);
            prop_assert_eq!(decode_partition(&partition(row.0, row.1)), Some(row));
            let (offset, bytes) = (first_offset, first);
            let row = CompactionRow { keyed: true, area: 7, built_to: offset, bytes, ..CompactionRow::default() };
            prop_assert_eq!(decode_compaction(&compaction(&row)), Some(row));
            let row = Truncated { from: offset, until: Offset(time) };
            prop_assert_eq!(decode_truncated(&truncated(&row)), Some(row));
            let row = BucketRow { state: BucketState::Closed, created_ms: seq, bytes: first };
            prop_assert_eq!(decode_bucket(&bucket(&row)), Some(row));
        }
    }

    #[test]
    fn a_compaction_row_of_format_3_is_still_read() {
        for (staging, staged_max_timestamp) in [(false, -1), (true, i64::MAX)] {
            let row = CompactionRow {
                staging,
                staged_max_timestamp,
                bytes: 9,
                ..CompactionRow::default()
            };
            let mut value = compaction(&row);
            value[0] = VERSION;
            value.truncate(1 + 14 * 8);
            assert_eq!(decode_compaction(&value), Some(row));
            assert!(is_early_compaction(&value) && !is_early_compaction(&compaction(&row)));
        }
    }
}
