//! Corrupt files and oversized rows are refused by row, after all earlier rows.

use parquet::basic::{Compression, ZstdLevel};
use parquet::data_type::{ByteArrayType, Int32Type, Int64Type};
use parquet::file::properties::WriterProperties;
use proptest::prelude::{any, proptest};
use proptest::sample::Index;

use super::{column, file, file_with, open, read, texts};
use crate::read::input::{BadRow, Options};

fn assert_refused(bytes: &[u8], options: &Options, number: u64, reason: &str) {
    let (rows, bad) = read(bytes, options);
    let bad = bad.unwrap();
    assert_eq!((rows.len() as u64 + 1, bad.0), (number, number));
    assert!(bad.1.contains(reason), "{}", bad.1);
}

#[test]
fn a_value_without_a_json_form_is_refused_with_its_row_and_column() {
    let options = Options::for_test(&[]);
    let bytes = file("REQUIRED INT64 until (TIMESTAMP_MICROS);", |group| {
        column::<Int64Type>(group, &[0, i64::MAX, 0], None);
    });
    assert_refused(&bytes, &options, 2, "column \"until\": date or time");
    let bytes = file("REQUIRED BYTE_ARRAY name (UTF8);", |group| {
        column::<ByteArrayType>(group, &["a".into(), vec![0xff].into()], None);
    });
    assert_refused(&bytes, &options, 2, "column \"name\": invalid UTF-8");
    let map = "REQUIRED GROUP m (MAP) { REPEATED GROUP key_value { REQUIRED INT32 key; REQUIRED INT32 value; } }";
    let bytes = file(map, |group| {
        column::<Int32Type>(group, &[1, 1], Some([&[1, 1], &[0, 1]]));
        column::<Int32Type>(group, &[2, 3], Some([&[1, 1], &[0, 1]]));
    });
    assert_refused(&bytes, &options, 1, "duplicate map key 1");
}

#[test]
fn a_flipped_bit_in_a_page_with_a_checksum_is_refused() {
    // The crate writes no checksums. This is pyarrow's file of one required column with the value 0x41414141.
    let mut bytes = crate::read::records::from_base64(concat!(
        "UEFSMRUGFQgVCBWd3JfPDEwVAhUAFQIVABUAFQASHAAAAEFBQUEVBBksNQAYBnNjaGVtYRUCABUCJQAYAW4A",
        "FgIZHBkcJgAcFQIZJQYAGRgBbhUAFgIWRBZEJghJHBUAFQAVAgAAABZEFgImCBZEACggcGFycXVldC1jcHAt",
        "YXJyb3cgdmVyc2lvbiAyNy4wLjAZHBwAAAByAAAAUEFSMQ==",
    ))
    .unwrap()
    .to_vec();
    assert_eq!(texts(&bytes, &Options::for_test(&[])), [r#"{"n":1094795585}"#]);
    let value = bytes.windows(4).position(|window| window == b"AAAA").unwrap();
    bytes[value] ^= 1;
    assert_refused(&bytes, &Options::for_test(&[]), 1, "fails its checksum");
}

#[test]
fn oversized_rows_are_refused_as_early_as_the_file_shows_them() {
    let mut options = Options::for_test(&[]);
    options.row_bytes_max = 100;
    let strings = |lengths: &[usize]| {
        let values: Vec<_> = lengths.iter().map(|length| vec![b'x'; *length].into()).collect();
        let codec = Compression::ZSTD(ZstdLevel::default());
        let properties = WriterProperties::builder().set_compression(codec).build();
        file_with("REQUIRED BYTE_ARRAY s (UTF8);", properties, 1, |group| {
            column::<ByteArrayType>(group, &values, None);
        })
    };
    assert_refused(&strings(&[50, 200]), &options, 2, &options.too_long());
    assert_refused(&strings(&[33 << 20]), &options, 1, "holds a row that is too large");
    let list = |items: usize| {
        let repetitions: Vec<_> = (0..items).map(|item| i16::from(item > 0)).collect();
        file("REPEATED INT32 n;", |group| {
            column::<Int32Type>(group, &vec![0; items], Some([&vec![1; items], &repetitions]));
        })
    };
    assert_refused(&list(90), &options, 1, &options.too_long());
    assert_refused(&list(101), &options, 1, "has a list that is too large");
}

#[test]
fn a_page_is_not_decompressed_beyond_its_declared_size() {
    for codec in [Compression::GZIP(Default::default()), Compression::BROTLI(Default::default())] {
        let properties = WriterProperties::builder().set_compression(codec).build();
        let mut bytes = file_with("REQUIRED BYTE_ARRAY s;", properties, 1, |group| {
            column::<ByteArrayType>(group, &[vec![0; 100_000].into()], None);
        });
        // The last byte of the first page's uncompressed size.
        bytes[9] = 1;
        assert_refused(&bytes, &Options::for_test(&[]), 1, "decompresses to more than");
    }
}

#[test]
fn a_footer_beyond_a_limit_is_refused_before_it_is_parsed() {
    // Lists of 2^28 - 1 structs, as the schema and as the row groups.
    let [schema, groups] = [0x29_u8, 0x49].map(|field| vec![field, 0xfc, 0xff, 0xff, 0xff, 0x7f]);
    for (footer, reason) in [
        (vec![0; (64 << 20) + 1], "64 MiB"),
        ([schema.clone(), [0x55, 2, 0].repeat(200)].concat(), "128 levels"),
        ([schema, vec![0; 100_001]].concat(), "100000 fields"),
        ([groups.clone(), vec![0; 1_000_001]].concat(), "1000000 row groups"),
        (groups, "malformed"),
        (vec![0x29, 0x1c, 0x55, 0xfe, 0xff, 0xff, 0x7f, 0, 0], "malformed"),
    ] {
        let length = u32::try_from(footer.len()).unwrap().to_le_bytes();
        let bytes = [&b"PAR1"[..], &footer, &length, b"PAR1"].concat();
        let error = open(&bytes, &Options::for_test(&[])).err().unwrap();
        assert!(error.to_string().contains(reason), "{error}");
    }
}

fn nested() -> Vec<u8> {
    let fields = "OPTIONAL BYTE_ARRAY s (UTF8); REQUIRED INT64 t (TIMESTAMP_MICROS);
        OPTIONAL GROUP l (LIST) { REPEATED GROUP list { OPTIONAL INT32 element (DECIMAL(5, 2)); } }";
    file(fields, |group| {
        column::<ByteArrayType>(group, &["a".into()], Some([&[1, 0], &[0, 0]]));
        column::<Int64Type>(group, &[1, 2], None);
        column::<Int32Type>(group, &[1, 2], Some([&[3, 3, 0], &[0, 1, 0]]));
    })
}

#[test]
fn a_truncated_file_is_refused_on_opening() {
    let bytes = nested();
    for length in 0..bytes.len() {
        let error = open(&bytes[..length], &Options::for_test(&[])).err().unwrap();
        assert!(error.to_string().contains("truncated"), "{error}");
        assert!(error.is::<BadRow>());
    }
}

proptest! {
    #[test]
    fn a_damaged_byte_never_panics_or_drops_a_row_silently(place in any::<Index>(), byte: u8) {
        let (mut bytes, options) = (nested(), Options::for_test(&[]));
        *place.get_mut(&mut bytes) = byte;
        if open(&bytes, &options).is_ok() {
            let (rows, bad) = read(&bytes, &options);
            assert!(bad.is_some() || rows.len() == 2, "{} rows", rows.len());
        }
    }
}
