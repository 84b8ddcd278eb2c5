//! A scan sees the same records in every codec and framing, wherever the chunks end.

use std::io::{BufReader, Write};

use proptest::prelude::*;

use super::*;
use crate::records::codec::{self, Compression};

/// One record with a header, a key if `offset_delta` is even, and `offset_delta` as its timestamp delta.
fn record(offset_delta: usize, value: &[u8]) -> Vec<u8> {
    let mut inside = vec![0];
    put_length(&mut inside, offset_delta);
    put_length(&mut inside, offset_delta);
    inside.extend(if offset_delta.is_multiple_of(2) { &[2, b'k'][..] } else { &[1] });
    put_length(&mut inside, value.len());
    inside.extend(value);
    inside.extend([2, 2, b'h', 1]);
    let mut out = Vec::new();
    put_length(&mut out, inside.len());
    out.extend(inside);
    out
}

/// 300 records, of which some are larger than a chunk and do not compress.
fn body() -> Vec<u8> {
    let mut state = 1_u32;
    let mut noise = || {
        state = state.wrapping_mul(1_103_515_245).wrapping_add(12_345);
        state.to_le_bytes()[2]
    };
    let mut one = |i: usize| match i % 150 {
        7 => record(i, &(0..200_000).map(|_| noise()).collect::<Vec<_>>()),
        _ => record(i, &vec![b'v'; i * 7]),
    };
    (0..300).flat_map(&mut one).collect()
}

/// `plain` in each framing that clients write.
fn framings(plain: &[u8]) -> Vec<(&'static str, u8, Vec<u8>)> {
    let packed = |to, plain: &[u8]| {
        let mut out = Vec::new();
        codec::compress(to, plain, &mut out).unwrap();
        out
    };
    let (gzip, zstd) = (Compression::Gzip { level: 1 }, Compression::Zstd { level: 1 });
    let (first, second) = plain.split_at(plain.len() / 2);
    let mut lz4 = lz4::EncoderBuilder::new();
    let mut lz4 = lz4.block_size(lz4::BlockSize::Max4MB).build(Vec::new()).unwrap();
    lz4.write_all(plain).unwrap();
    vec![
        ("gzip", 1, packed(gzip, plain)),
        ("two gzip members", 1, [packed(gzip, first), packed(gzip, second)].concat()),
        ("snappy-java", 2, packed(Compression::Snappy, plain)),
        ("raw snappy", 2, snap::raw::Encoder::new().compress_vec(plain).unwrap()),
        ("lz4", 3, packed(Compression::Lz4 { level: 1 }, plain)),
        ("lz4 with checksums", 3, lz4.finish().0),
        ("zstd", 4, packed(zstd, plain)),
        ("zstd without a size", 4, zstd::stream::encode_all(plain, 1).unwrap()),
        ("two zstd frames", 4, [packed(zstd, first), packed(zstd, second)].concat()),
    ]
}

fn outlines(codec: u8, body: &[u8], count: i32, limit: u64) -> Result<Vec<Outline>, ScanError> {
    let mut seen = Vec::new();
    let visit = |_, outline| {
        seen.push(outline);
        ControlFlow::Continue(())
    };
    scan(codec, body, count, limit, visit).map(|()| seen)
}

fn is_malformed(result: Result<Vec<Outline>, ScanError>) -> bool {
    matches!(result, Err(ScanError::Malformed(_)))
}

#[test]
fn every_framing_yields_the_same_records() {
    let plain = body();
    let mut rest = &plain[..];
    let outline = |i| {
        let (record, after) = crate::records::nullable(rest).unwrap();
        rest = after;
        let head = Head { timestamp_delta: i, offset_delta: i };
        Outline { head, has_key: i % 2 == 0, bytes: record.unwrap().len() as u64 }
    };
    let expected = Ok((0..300).map(outline).collect::<Vec<_>>());
    assert_eq!(outlines(0, &plain, 300, 0), expected);
    for (name, codec, packed) in framings(&plain) {
        assert_eq!(outlines(codec, &packed, 300, SCANNED_BYTES_MAX), expected, "{name}");
    }
}

#[test]
fn a_wrong_count_a_truncated_stream_and_trailing_bytes_are_malformed() {
    for (name, codec, packed) in framings(&body()) {
        let scanned = |body: &[u8], count| outlines(codec, body, count, SCANNED_BYTES_MAX);
        for count in [0, 299, 301, i32::MAX] {
            assert!(is_malformed(scanned(&packed, count)), "{name}: {count} records");
        }
        for end in [0, 5, packed.len() / 2, packed.len() - 4, packed.len() - 1] {
            assert!(is_malformed(scanned(&packed[..end], 300)), "{name}: cut at {end}");
        }
        assert!(is_malformed(scanned(&[&packed[..], b"xy"].concat(), 300)), "{name}");
        assert!(scanned(&packed, 300).is_ok(), "{name}: a pooled context works after an error");
    }
}

#[test]
fn the_limit_on_decompressed_bytes_is_exact() {
    let plain = body();
    let bytes = plain.len() as u64;
    for (name, codec, packed) in framings(&plain) {
        assert!(outlines(codec, &packed, 300, bytes).is_ok(), "{name}");
        let refused = outlines(codec, &packed, 300, bytes - 1);
        assert_eq!(refused, Err(ScanError::TooLarge(bytes - 1)), "{name}");
    }
}

#[test]
fn a_snappy_block_that_overstates_its_size_is_refused_before_allocating() {
    let refused = outlines(2, &[0xff, 0xff, 0xff, 0x1f, 0], 1, SCANNED_BYTES_MAX).unwrap_err();
    assert!(refused.to_string().contains("impossible uncompressed size"), "{refused}");
}

#[test]
fn renumbering_changes_only_the_offset_deltas() {
    let plain = body();
    assert!(renumber(&plain).unwrap() == plain);
    let fixed = renumber(&record(100_000, b"value").repeat(200)).unwrap();
    for (i, seen) in (0..).zip(outlines(0, &fixed, 200, 0).unwrap()) {
        assert_eq!(seen.head, Head { timestamp_delta: 100_000, offset_delta: i });
    }
    let mut records = crate::records::each(&fixed, 200);
    assert!(records.all(|record| record.unwrap().value == Some(b"value")));
    assert_eq!(renumber(&plain[..plain.len() - 1]), None);
}

proptest! {
    #[test]
    fn records_that_span_chunks_are_judged_like_contiguous_ones(
        damage in proptest::collection::vec((0_usize..1000, prop_oneof![0_u8..6, any::<u8>()]), 0..3),
        chunk_bytes in 1_usize..20,
    ) {
        let mut plain: Vec<u8> = (0..3).flat_map(|i| record(i, b"ab")).collect();
        let length = plain.len();
        for (at, byte) in damage {
            plain[at % length] = byte;
        }
        let (mut rest, mut expected, mut seen) = (&plain[..], Vec::new(), Vec::new());
        while expected.len() < 3 && let Some((outline, after)) = contiguous(rest) {
            expected.push(outline);
            rest = after;
        }
        let walked = walk(BufReader::with_capacity(chunk_bytes, &plain[..]), 3, |_, outline| {
            seen.push(outline);
            ControlFlow::Continue(())
        });
        prop_assert_eq!(walked.is_ok(), expected.len() == 3 && rest.is_empty());
        prop_assert_eq!(seen, expected);
    }

    #[test]
    fn damaged_streams_never_panic(
        damage in proptest::collection::vec((0_usize..1000, any::<u8>()), 1..4),
    ) {
        for (_, codec, mut packed) in framings(&record(0, &[7; 300])) {
            let length = packed.len();
            for (at, byte) in &damage {
                packed[at % length] = *byte;
            }
            let _ = outlines(codec, &packed, 1, 1 << 20);
            let _ = renumber(&packed);
        }
    }
}
