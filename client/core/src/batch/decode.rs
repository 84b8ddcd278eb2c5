//! Reads record batches.
//!
//! Errors are reasons in words; the consumer adds topic, partition and offset.

use bytes::Bytes;
use jangbu_wire::batch::{self, HEADER_BYTES, Invalid, LENGTH_OVERHEAD, MAGIC};
use jangbu_wire::records;

use crate::{Compression, Header, Record};

type Reason = String;

/// The shortest possible record: its length and six fields of one byte.
const RECORD_BYTES_MIN: usize = 7;
/// The key of a marker that aborts a transaction, behind its version.
const ABORT: &[u8] = &[0, 0];

/// A batch whose CRC was right.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) header: batch::Header,
    /// The offset after its last record.
    pub(crate) end_offset: i64,
    /// Whether its transaction was aborted, as far as that was looked at: it has no records then.
    pub(crate) aborted: bool,
    /// All of it, as it is in the log.
    pub(crate) bytes: Bytes,
}

/// Takes the next batch off `from`, or `None` if what is left is no whole batch: brokers cut the
/// last one off at the byte limit.
pub(crate) fn next_batch(from: &mut Bytes) -> Result<Option<Batch>, Reason> {
    let Some(header) = batch::Header::parse_fetched(from).map_err(reason)? else { return Ok(None) };
    let (base_offset, last_delta) = (header.base_offset.0, header.last_offset_delta);
    let end_offset = base_offset.checked_add(i64::from(last_delta) + 1);
    let Some(end_offset) = end_offset.filter(|_| base_offset >= 0 && last_delta >= 0) else {
        return Err(format!(
            "invalid batch offsets: base offset {base_offset}, last offset delta {last_delta}"
        ));
    };
    Ok(Some(Batch { header, end_offset, aborted: false, bytes: from.split_to(header.batch_bytes) }))
}

fn reason(invalid: Invalid) -> Reason {
    match invalid {
        Invalid::Length { stated, .. } => {
            format!("invalid batch length {}", stated - LENGTH_OVERHEAD as i64)
        }
        Invalid::Magic(magic) => format!(
            "unsupported message format {}; only format {MAGIC} is supported",
            magic.cast_unsigned()
        ),
        Invalid::Crc { stated, actual } => {
            format!("CRC mismatch: computed {actual:08x}, stored {stated:08x}")
        }
        Invalid::Short(_) | Invalid::RecordCount { .. } => invalid.to_string(),
    }
}

/// A place among the records of a batch.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    /// All records, decompressed.
    plain: Bytes,
    at: usize,
    /// The records from `at` on.
    pub(crate) left: usize,
}

impl Reader {
    pub(crate) fn bytes(&self) -> usize {
        self.plain.len()
    }
}

impl Batch {
    /// Hands its records with their offsets to `take`. After an error some may have been taken.
    pub(crate) fn each(&self, mut take: impl FnMut(i64, Record)) -> Result<(), Reason> {
        let mut reader = self.reader()?;
        while reader.left > 0 {
            let (offset, record) = self.read(&mut reader)?;
            take(offset, record);
        }
        Ok(())
    }

    /// Decompresses its records; it has none if it holds transaction markers or was aborted.
    pub(crate) fn reader(&self) -> Result<Reader, Reason> {
        if self.is_control() || self.aborted {
            return Ok(Reader::default());
        }
        let codec = Compression::from_attributes(self.header.attributes).ok_or_else(|| {
            format!("unknown compression codec in attributes {:#x}", self.header.attributes)
        })?;
        let plain = codec.decompress(self.bytes.slice(HEADER_BYTES..))?;
        let count = usize::try_from(self.header.record_count)
            .ok()
            .filter(|count| *count <= plain.len() / RECORD_BYTES_MIN)
            .ok_or_else(|| {
                format!(
                    "invalid record count {} for {} bytes of records",
                    self.header.record_count,
                    plain.len()
                )
            })?;
        self.check_end(count, &plain)?;
        Ok(Reader { plain, at: 0, left: count })
    }

    /// The next record and its offset; one must be left. After an error the reader has not moved.
    #[inline]
    pub(crate) fn read(&self, reader: &mut Reader) -> Result<(i64, Record), Reason> {
        let mut rest = &reader.plain[reader.at..];
        let record = self.record(&reader.plain, &mut rest)?;
        self.check_end(reader.left - 1, rest)?;
        (reader.at, reader.left) = (reader.plain.len() - rest.len(), reader.left - 1);
        Ok(record)
    }

    #[inline]
    fn check_end(&self, left: usize, rest: &[u8]) -> Result<(), Reason> {
        if left == 0 && !rest.is_empty() {
            return Err(format!("{} trailing bytes after {} records", rest.len(), self.count()));
        }
        Ok(())
    }

    /// Whether it holds transaction markers instead of records.
    pub(crate) fn is_control(&self) -> bool {
        self.header.is_control()
    }

    /// Whether it holds the marker with which a transaction was aborted.
    pub(crate) fn is_abort_marker(&self) -> bool {
        if !self.is_control() {
            return false;
        }
        let plain = self.bytes.slice(HEADER_BYTES..);
        let key = self.record(&plain, &mut &plain[..]).ok().and_then(|(_, marker)| marker.key);
        key.is_some_and(|key| key.get(2..4) == Some(ABORT))
    }

    /// How its records are compressed, if that is known.
    pub(crate) fn compression(&self) -> Option<Compression> {
        Compression::from_attributes(self.header.attributes)
    }

    /// How many records its header tells of.
    pub(crate) fn count(&self) -> i32 {
        self.header.record_count
    }

    /// Takes the next record off `from`, which is a part of `plain`. Its key and values are slices of that.
    #[inline]
    fn record(&self, plain: &Bytes, from: &mut &[u8]) -> Result<(i64, Record), Reason> {
        let (record, rest) = records::Record::first(from).map_err(|error| error.to_string())?;
        *from = rest;
        let (base, delta) = (self.header.base_offset.0, record.head.offset_delta);
        let offset = base
            .checked_add(delta)
            .filter(|offset| (base..self.end_offset).contains(offset))
            .ok_or_else(|| format!("offset delta {delta} is outside the batch at offset {base}"))?;
        let share = |bytes: Option<&[u8]>| bytes.map(|bytes| plain.slice_ref(bytes));
        let header = |(name, value)| Header {
            name: String::from_utf8_lossy(name).into_owned(),
            value: share(value),
        };
        let (headers, rest) = record.map_headers(header).map_err(|error| error.to_string())?;
        if !rest.is_empty() {
            return Err(format!("{} trailing bytes in the record at offset {offset}", rest.len()));
        }
        let (key, value) = (share(record.key), share(record.value));
        let timestamp_ms = Some(self.timestamp(record.head.timestamp_delta));
        Ok((offset, Record { key, value, headers, timestamp_ms }))
    }

    fn timestamp(&self, delta: i64) -> i64 {
        if self.header.is_log_append_time() {
            self.header.max_timestamp
        } else {
            self.header.base_timestamp.wrapping_add(delta)
        }
    }
}
