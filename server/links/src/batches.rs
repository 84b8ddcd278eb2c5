//! Splits fetched records into batches, and decides what each means for a mirror that ends at some offset. Pure.

use bytes::Bytes;
use jangbu_engine::Offset;
use jangbu_engine::batch::{Header, MAGIC, Marker};

/// The position of the magic byte in every message format.
const MAGIC_AT: usize = 16;

/// Why the first batch of a response cannot be copied.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Unusable {
    /// Message format 0 or 1.
    Format(u8),
    Corrupt(String),
}

/// The whole batches with valid checksums, up to the first that is not. A response may end within a batch.
pub(crate) fn split(mut records: Bytes) -> Result<Vec<(Header, Bytes)>, Unusable> {
    let mut batches = Vec::new();
    loop {
        match first(&records) {
            Ok(Some(header)) => batches.push((header, records.split_to(header.batch_bytes))),
            Err(unusable) if batches.is_empty() => return Err(unusable),
            Ok(None) | Err(_) => return Ok(batches),
        }
    }
}

fn first(records: &[u8]) -> Result<Option<Header>, Unusable> {
    if let Some(magic) = records.get(MAGIC_AT).filter(|magic| **magic < MAGIC.cast_unsigned()) {
        return Err(Unusable::Format(*magic));
    }
    let corrupt = |error: jangbu_engine::batch::Invalid| Unusable::Corrupt(error.to_string());
    let Some(header) = Header::parse_fetched(records).map_err(corrupt)? else { return Ok(None) };
    if !(0..i64::MAX / 2).contains(&header.base_offset.0) {
        return Err(Unusable::Corrupt(format!("invalid base offset {}", header.base_offset)));
    }
    Header::parse_prefix(records).map(Some).map_err(corrupt)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The mirror has these offsets.
    Known,
    /// It follows, perhaps after a gap.
    Append,
    /// It holds nothing that consumers or transactions need, so a gap takes its offsets.
    Empty,
    /// It spans the mirror's end, which a broker may do with a compacted batch. The end itself must be fetched.
    Refetch,
    /// The source has other records at offsets that the mirror has.
    Diverged,
}

/// Judges a batch for a mirror that ends at `end`. `last` is the mirror's last batch, and `is_probe` says that the fetch began
/// within it.
pub(crate) fn judge(
    (header, batch): (&Header, &[u8]),
    end: Offset,
    last: Option<&Header>,
    is_probe: bool,
) -> Verdict {
    let differs = |last: &Header| {
        let overlaps =
            header.base_offset <= last.last_offset() && header.last_offset() >= last.base_offset;
        let is_comparable = overlaps && header.is_original() && last.is_original();
        is_comparable && (header.base_offset, header.crc) != (last.base_offset, last.crc)
    };
    let is_empty =
        header.record_count == 0 || (header.is_control() && Marker::parse(batch).is_none());
    match header.base_offset {
        _ if last.is_some_and(differs) => Verdict::Diverged,
        _ if header.last_offset() < end => Verdict::Known,
        _ if is_empty => Verdict::Empty,
        base if base >= end => Verdict::Append,
        _ if is_probe && header.is_thinned() => Verdict::Refetch,
        _ => Verdict::Diverged,
    }
}

#[cfg(test)]
mod tests {
    use jangbu_engine::batch;

    use super::*;

    fn sealed(base: i64, offsets: i32, records: i32, body: u8) -> Bytes {
        let header =
            Header { base_offset: Offset(base), record_count: records, ..Header::new(offsets, 0) };
        [&header.seal(&[body])[..], &[body]].concat().into()
    }

    #[test]
    fn a_partial_or_corrupt_batch_ends_the_response_and_an_old_format_is_named() {
        let (good, mut bad) = (sealed(0, 1, 1, 0), sealed(1, 1, 1, 0).to_vec());
        bad[batch::HEADER_BYTES] ^= 1;
        let count = |parts: &[&[u8]]| split(parts.concat().into()).map(|batches| batches.len());
        assert_eq!(count(&[&good, &good, &good[..30]]), Ok(2));
        assert_eq!(count(&[&good, &bad, &good]), Ok(1));
        assert!(matches!(count(&[&bad]), Err(Unusable::Corrupt(_))));
        bad[MAGIC_AT] = 1;
        assert_eq!(count(&[&bad[..30]]), Err(Unusable::Format(1)));
    }

    #[test]
    fn only_a_batch_that_contradicts_the_mirror_is_divergence() {
        let last = Header::parse(&sealed(5, 5, 5, 0)).unwrap();
        let verdict = |batch: Bytes, is_probe| {
            judge(
                (&Header::parse_stored(&batch).unwrap(), &batch),
                Offset(10),
                Some(&last),
                is_probe,
            )
        };
        assert_eq!(verdict(sealed(5, 5, 5, 0), true), Verdict::Known);
        assert_eq!(verdict(sealed(5, 5, 2, 1), true), Verdict::Known, "compacted since");
        assert_eq!(verdict(sealed(5, 5, 5, 1), true), Verdict::Diverged, "other records");
        assert_eq!(verdict(sealed(9, 1, 1, 0), true), Verdict::Diverged, "other batches");
        assert_eq!(verdict(sealed(5, 9, 5, 0), true), Verdict::Refetch);
        assert_eq!(verdict(sealed(5, 9, 5, 0), false), Verdict::Diverged);
        assert_eq!(verdict(sealed(8, 9, 0, 0), false), Verdict::Empty);
        assert_eq!(verdict(sealed(12, 4, 1, 0), false), Verdict::Append);
    }
}
