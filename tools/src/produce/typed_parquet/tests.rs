//! Files with the types that the library's own conversion gets wrong.

use std::fs::File;
use std::sync::Arc;

use parquet::data_type::{
    ByteArrayType, DataType, DoubleType, Int32Type, Int64Type, Int96, Int96Type,
};
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::parser::parse_message_type;
use serde_json::{Value, json};

type Group<'a> = SerializedRowGroupWriter<'a, File>;

/// Writes the next column. `levels` are its definition and repetition levels, if it has any.
fn column<T: DataType>(group: &mut Group<'_>, values: &[T::T], levels: Option<[&[i16]; 2]>) {
    let mut column = group.next_column().unwrap().unwrap();
    let [definition, repetition] = levels.map_or([None; 2], |levels| levels.map(Some));
    column.typed::<T>().write_batch(values, definition, repetition).unwrap();
    column.close().unwrap();
}

fn first_row(fields: &str, write: impl FnOnce(&mut Group<'_>)) -> Value {
    let root = Arc::new(parse_message_type(&format!("message m {{ {fields} }}")).unwrap());
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut writer =
        SerializedFileWriter::new(file.reopen().unwrap(), root.clone(), Arc::default()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    write(&mut group);
    group.close().unwrap();
    writer.close().unwrap();
    let group = super::open(file.path(), &root).unwrap().next().unwrap().unwrap();
    super::row(&group, &root, None, |name| name == "text", 1).unwrap().1.value
}

#[test]
fn times_decimals_and_special_floats_are_exact() {
    let fields = "
        REQUIRED INT96 spark; REQUIRED INT64 nanos (TIMESTAMP(NANOS, true));
        REQUIRED INT64 local (TIMESTAMP(MILLIS, false)); REQUIRED INT64 clock (TIME(MICROS, false));
        REQUIRED INT32 day (DATE); REQUIRED INT32 rate (DECIMAL(4, 4));
        REQUIRED INT64 big (INTEGER(64, false)); REQUIRED DOUBLE ratio; REQUIRED BYTE_ARRAY raw;
        REQUIRED BYTE_ARRAY text;";
    let row = first_row(fields, |group| {
        column::<Int96Type>(group, &[Int96::from(vec![1_001, 0, 2_440_589])], None);
        for value in [-1, 1_500, 3_600_000_001] {
            column::<Int64Type>(group, &[value], None);
        }
        column::<Int32Type>(group, &[-1], None);
        column::<Int32Type>(group, &[-125], None);
        column::<Int64Type>(group, &[-1], None);
        column::<DoubleType>(group, &[f64::NAN], None);
        column::<ByteArrayType>(group, &[vec![0xff].into()], None);
        column::<ByteArrayType>(group, &["é".into()], None);
    });
    let expected = json!({
        "spark": "1970-01-02T00:00:00.000001001Z", "nanos": "1969-12-31T23:59:59.999999999Z",
        "local": "1970-01-01T00:00:01.500", "clock": "01:00:00.000001", "day": "1969-12-31",
        "rate": "-0.0125", "big": u64::MAX, "ratio": "NaN", "raw": "/w==", "text": "é",
    });
    assert_eq!(row, expected);
}

#[test]
fn lists_of_both_layouts_and_maps_keep_their_structure() {
    let fields = "
        REQUIRED GROUP days (LIST) { REPEATED GROUP list { OPTIONAL INT32 element (DATE); } }
        REQUIRED GROUP legacy (LIST) { REPEATED INT32 array; }
        REQUIRED GROUP empty (LIST) { REPEATED GROUP list { REQUIRED INT32 element; } }
        REQUIRED GROUP seats (MAP) {
            REPEATED GROUP key_value { REQUIRED BYTE_ARRAY key (UTF8); REQUIRED INT32 value; }
        }";
    let row = first_row(fields, |group| {
        column::<Int32Type>(group, &[1], Some([&[2, 1], &[0, 1]]));
        column::<Int32Type>(group, &[1, 2], Some([&[1, 1], &[0, 1]]));
        column::<Int32Type>(group, &[], Some([&[0], &[0]]));
        column::<ByteArrayType>(group, &["a".into()], Some([&[1], &[0]]));
        column::<Int32Type>(group, &[7], Some([&[1], &[0]]));
    });
    let expected =
        json!({"days": ["1970-01-02", null], "legacy": [1, 2], "empty": [], "seats": {"a": 7}});
    assert_eq!(row, expected);
}
