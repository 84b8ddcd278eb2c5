//! Records of an internal topic as record batches, and back.
//!
//! Batches are written uncompressed; those of an existing topic are read in every codec.

use bytes::{BufMut, Bytes, BytesMut};
use jangbu_wire::batch::{self, HEADER_BYTES, Header, TRANSACTIONAL};
use jangbu_wire::records::{Head, NO_HEADERS, NewRecord, Record, codec};

/// A key, and a value unless it is a tombstone.
pub type Pair = (Bytes, Option<Bytes>);

/// One batch of these records, none of which has more than 2^31 bytes. With a producer id and epoch, the batch is
/// transactional. It has no sequence number, because the runtime never appends a batch twice.
pub(crate) fn encode(pairs: &[&Pair], producer: Option<(i64, i16)>, now_ms: i64) -> Bytes {
    let (producer_id, producer_epoch) = producer.unwrap_or((-1, -1));
    let count = i32::try_from(pairs.len()).unwrap_or(i32::MAX);
    let mut to = BytesMut::with_capacity(HEADER_BYTES + 128 * pairs.len());
    to.put_slice(&Header { producer_id, producer_epoch, ..Header::new(count, now_ms) }.encode());
    for (offset_delta, (key, value)) in (0..).zip(pairs) {
        let head = Head { timestamp_delta: 0, offset_delta };
        NewRecord { head, key: Some(key), value: value.as_deref() }
            .put_encoded(&mut to, NO_HEADERS);
    }
    batch::rewrite(&mut to, if producer.is_some() { TRANSACTIONAL } else { 0 }, now_ms);
    to.freeze()
}

/// Shows the key and the value of each record of a stored batch, of which cleaning may have left some.
///
/// # Errors
/// What is wrong with it.
pub(crate) fn decode(
    batch: &[u8],
    mut show: impl FnMut(&[u8], Option<&[u8]>),
) -> Result<(), String> {
    let header = Header::parse_stored(batch).map_err(|error| error.to_string())?;
    if header.is_control() {
        return Ok(());
    }
    let body = codec::decompress(header.codec(), batch.get(HEADER_BYTES..).unwrap_or_default())?;
    let mut rest: &[u8] = &body;
    for index in 0..header.record_count {
        let (Record { key, value, .. }, next) =
            Record::first(rest).map_err(|_| format!("record {index} is malformed"))?;
        rest = next;
        // A record without a key is not one of ours.
        if let Some(key) = key {
            show(key, value);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_batch_is_sound_and_holds_its_records() {
        let pairs: Vec<Pair> = (0..300_u16)
            .map(|i| {
                let key = Bytes::from(format!("key {i}"));
                (key, (i % 3 > 0).then(|| Bytes::from(vec![7; usize::from(i)])))
            })
            .collect();
        let batch = encode(&pairs.iter().collect::<Vec<_>>(), None, 1_700_000_000_000);
        let header = jangbu_engine::batch::verify(&batch).unwrap();
        assert_eq!((header.record_count, header.last_offset_delta), (300, 299));
        let mut read = Vec::new();
        let show = |key: &[u8], value: Option<&[u8]>| {
            read.push((Bytes::copy_from_slice(key), value.map(Bytes::copy_from_slice)));
        };
        decode(&batch, show).unwrap();
        assert_eq!(read, pairs);
    }

    #[test]
    fn a_transactional_batch_names_its_producer() {
        let batch = encode(&[&(Bytes::from_static(b"k"), None)], Some((7, 3)), 1);
        let header = jangbu_engine::batch::verify(&batch).unwrap();
        assert!(header.is_transactional());
        assert_eq!((header.producer_id, header.producer_epoch, header.base_sequence), (7, 3, -1));
    }

    #[test]
    fn what_cleaning_has_left_of_a_batch_is_read() {
        let pairs = [(Bytes::from_static(b"k"), None), (Bytes::from_static(b"l"), None)];
        let mut batch = encode(&pairs.each_ref(), None, 1).to_vec();
        // Its last offset delta: four more records were there.
        batch[23..27].copy_from_slice(&5_i32.to_be_bytes());
        let mut read = 0;
        decode(&batch, |_, _| read += 1).unwrap();
        assert_eq!(read, 2);
    }

    proptest! {
        #[test]
        fn a_torn_batch_is_refused_and_a_changed_one_never_panics(cut in 0_usize..100, at in 0_usize..100, with in any::<u8>()) {
            let whole = encode(&[&(Bytes::from_static(b"k"), Some(Bytes::from_static(b"v")))], None, 1);
            let mut bytes = whole[..cut.min(whole.len())].to_vec();
            prop_assert_eq!(decode(&bytes, |_, _| {}).is_ok(), bytes == whole);
            if let Some(byte) = bytes.get_mut(at) {
                *byte = with;
            }
            let _ = decode(&bytes, |_, _| {});
        }
    }
}
