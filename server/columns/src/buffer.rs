//! The values of one column while rows are added.
//!
//! A buffer ends at its last value. The nulls after it are added when the next value comes, so a
//! column costs nothing in the rows that lack it.

use std::collections::HashSet;
use std::mem;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{
    ArrowPrimitiveType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int32Type, Int64Type,
    TimestampMicrosecondType,
};
use arrow_array::{
    Array, ArrayRef, BinaryArray, BooleanArray, ListArray, MapArray, PrimitiveArray, StringArray,
    StructArray,
};
use arrow_buffer::{BooleanBuffer, NullBuffer, OffsetBuffer};
use arrow_schema::{ArrowError, DataType, FieldRef};

use crate::field::Type;

#[derive(Debug)]
pub(crate) struct Buffer {
    /// For each row, whether it has a value.
    pub(crate) valid: Vec<bool>,
    pub(crate) values: Values,
    /// The slots of the columns directly below.
    pub(crate) children: Vec<usize>,
    /// For a list or a map, the bytes of an item without its text and its own items.
    pub(crate) item_bytes: usize,
    kind: DataType,
}

/// Offsets begin with 0, and have one more entry than there are rows.
#[derive(Debug)]
pub(crate) enum Values {
    Boolean(Vec<bool>),
    Int(Vec<i32>),
    Long(Vec<i64>),
    Float(Vec<f32>),
    Double(Vec<f64>),
    Decimal(Vec<i128>),
    Bytes(Vec<i32>, Vec<u8>),
    Items(Vec<i32>),
    Struct,
}

impl Buffer {
    pub(crate) fn new(kind: &Type) -> Self {
        let values = match kind {
            Type::Boolean => Values::Boolean(Vec::new()),
            Type::Int | Type::Date => Values::Int(Vec::new()),
            Type::Long | Type::Timestamp | Type::TimestampTz => Values::Long(Vec::new()),
            Type::Float => Values::Float(Vec::new()),
            Type::Double => Values::Double(Vec::new()),
            Type::Decimal { .. } => Values::Decimal(Vec::new()),
            Type::String | Type::Binary => Values::Bytes(vec![0], Vec::new()),
            Type::List(_) | Type::Map(..) => Values::Items(vec![0]),
            Type::Struct(_) => Values::Struct,
        };
        let kind = kind.to_arrow();
        Self { valid: Vec::new(), values, children: Vec::new(), item_bytes: 0, kind }
    }

    /// Makes `row` the last row and not null. The caller then pushes its value.
    #[inline]
    pub(crate) fn begin(&mut self, row: usize) -> &mut Values {
        if self.valid.len() != row {
            self.resize(row);
        }
        self.valid.push(true);
        &mut self.values
    }

    /// Drops the rows from `rows` on, or adds nulls up to there.
    pub(crate) fn resize(&mut self, rows: usize) {
        let repeat_last = |offsets: &mut Vec<i32>| {
            offsets.resize(rows + 1, offsets[offsets.len() - 1]);
            position(offsets[rows])
        };
        self.valid.resize(rows, false);
        match &mut self.values {
            Values::Boolean(values) => values.resize(rows, false),
            Values::Int(values) => values.resize(rows, 0),
            Values::Long(values) => values.resize(rows, 0),
            Values::Float(values) => values.resize(rows, 0.0),
            Values::Double(values) => values.resize(rows, 0.0),
            Values::Decimal(values) => values.resize(rows, 0),
            Values::Bytes(offsets, bytes) => bytes.truncate(repeat_last(offsets)),
            Values::Items(offsets) => _ = repeat_last(offsets),
            Values::Struct => {}
        }
    }

    /// The rows of the children that belong to the first `rows` of this buffer.
    pub(crate) fn child_rows(&self, rows: usize) -> usize {
        match &self.values {
            Values::Items(offsets) => position(offsets[rows.min(offsets.len() - 1)]),
            _ => rows,
        }
    }

    /// Takes the rows as an array.
    pub(crate) fn finish(&mut self, mut children: Vec<ArrayRef>) -> Result<ArrayRef, ArrowError> {
        let (valid, kind) = (mem::take(&mut self.valid), &self.kind);
        let nulls = valid.contains(&false).then(|| NullBuffer::new(pack(&valid)));
        let take =
            |offsets: &mut Vec<i32>| OffsetBuffer::new(mem::replace(offsets, vec![0]).into());
        Ok(match (&mut self.values, kind) {
            (Values::Boolean(values), _) => {
                Arc::new(BooleanArray::new(pack(&mem::take(values)), nulls))
            }
            (Values::Int(values), DataType::Date32) => primitive::<Date32Type>(values, nulls, kind),
            (Values::Int(values), _) => primitive::<Int32Type>(values, nulls, kind),
            (Values::Long(values), DataType::Int64) => primitive::<Int64Type>(values, nulls, kind),
            (Values::Long(values), _) => primitive::<TimestampMicrosecondType>(values, nulls, kind),
            (Values::Float(values), _) => primitive::<Float32Type>(values, nulls, kind),
            (Values::Double(values), _) => primitive::<Float64Type>(values, nulls, kind),
            (Values::Decimal(values), _) => primitive::<Decimal128Type>(values, nulls, kind),
            (Values::Bytes(offsets, bytes), DataType::Utf8) => {
                Arc::new(StringArray::try_new(take(offsets), mem::take(bytes).into(), nulls)?)
            }
            (Values::Bytes(offsets, bytes), _) => {
                Arc::new(BinaryArray::try_new(take(offsets), mem::take(bytes).into(), nulls)?)
            }
            (Values::Items(offsets), DataType::List(element)) => {
                let elements = children.remove(0);
                Arc::new(ListArray::try_new(element.clone(), take(offsets), elements, nulls)?)
            }
            (Values::Items(offsets), DataType::Map(entry, _)) => {
                let (offsets, children) = without_repeated_keys(take(offsets), children)?;
                map(entry, offsets, children, nulls)?
            }
            (_, DataType::Struct(fields)) => {
                let (fields, rows) = (fields.clone(), valid.len());
                Arc::new(StructArray::try_new_with_length(fields, children, nulls, rows)?)
            }
            _ => return Err(ArrowError::SchemaError(format!("{kind} has no buffer"))),
        })
    }
}

/// An offset, which is never negative, as an index.
#[inline]
pub(crate) fn position(offset: i32) -> usize {
    offset.cast_unsigned() as usize
}

fn pack(bits: &[bool]) -> BooleanBuffer {
    BooleanBuffer::collect_bool(bits.len(), |index| bits[index])
}

fn primitive<T: ArrowPrimitiveType>(
    values: &mut Vec<T::Native>,
    nulls: Option<NullBuffer>,
    kind: &DataType,
) -> ArrayRef {
    Arc::new(PrimitiveArray::<T>::new(mem::take(values).into(), nulls).with_data_type(kind.clone()))
}

/// A map of `pair`, its keys and its values.
pub(crate) fn map(
    entry: &FieldRef,
    offsets: OffsetBuffer<i32>,
    pair: Vec<ArrayRef>,
    nulls: Option<NullBuffer>,
) -> Result<ArrayRef, ArrowError> {
    let DataType::Struct(fields) = entry.data_type() else {
        return Err(ArrowError::SchemaError("the entries of a map are not structs".to_owned()));
    };
    let entries = StructArray::try_new(fields.clone(), pair, None)?;
    Ok(Arc::new(MapArray::try_new(entry.clone(), offsets, entries, nulls, false)?))
}

/// Keeps the last entry for each key of a map, as every decoder does. DuckDB refuses repeated keys.
fn without_repeated_keys(
    offsets: OffsetBuffer<i32>,
    pair: Vec<ArrayRef>,
) -> Result<(OffsetBuffer<i32>, Vec<ArrayRef>), ArrowError> {
    /// Up to this length, comparing all pairs is faster than hashing.
    const SHORT: usize = 8;
    let (texts, booleans) = (pair[0].as_string_opt::<i32>(), pair[0].as_boolean_opt());
    let (data, width) = (pair[0].to_data(), pair[0].data_type().primitive_width().unwrap_or(0));
    let key = |index: usize| -> &[u8] {
        match (texts, booleans) {
            (Some(texts), _) => texts.value(index).as_bytes(),
            (_, Some(booleans)) if booleans.value(index) => &[1],
            _ => &data.buffers()[0].as_slice()[index * width..][..width],
        }
    };
    let mut is_kept = vec![true; pair[0].len()];
    let ranges = || offsets.windows(2).map(|ends| position(ends[0])..position(ends[1]));
    for range in ranges() {
        let mut seen = HashSet::new();
        for index in range.clone().rev() {
            is_kept[index] = if range.len() <= SHORT {
                (index + 1..range.end).all(|later| key(later) != key(index))
            } else {
                seen.insert(key(index))
            };
        }
    }
    if !is_kept.contains(&false) {
        return Ok((offsets, pair));
    }
    let lengths = ranges().map(|range| is_kept[range].iter().filter(|&&kept| kept).count());
    let filter = BooleanArray::new(pack(&is_kept), None);
    let kept = pair.iter().map(|array| arrow_select::filter::filter(array, &filter));
    Ok((OffsetBuffer::from_lengths(lengths), kept.collect::<Result<_, _>>()?))
}
