//! Converts the rows of an older file to a table's current columns, by field id.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{
    Decimal128Type, Float32Type, Float64Type, Int32Type, Int64Type, TimestampMicrosecondType,
};
use arrow_array::{
    Array, ArrayRef, BinaryArray, ListArray, RecordBatch, RecordBatchOptions, StringArray,
    StructArray, new_null_array,
};
use arrow_buffer::OffsetBuffer;
use arrow_schema::{ArrowError, DataType, Fields, Schema, TimeUnit};

use crate::buffer;
use crate::field::{Field, ID_KEY, Type};

/// Converts `batch` to `fields`, matching by field id at every level. Missing columns are null,
/// promoted types are widened, and columns that `fields` lacks are left out.
///
/// # Errors
/// If a column has no id, or a type that cannot be promoted to its field's.
pub fn conform(batch: &RecordBatch, fields: &[Field]) -> Result<RecordBatch, String> {
    let rows = batch.num_rows();
    let schema = Schema::new(fields.iter().map(Field::to_arrow).collect::<Fields>());
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    by_id(batch.schema().fields(), batch.columns(), fields, rows)
        .and_then(|arrays| RecordBatch::try_new_with_options(Arc::new(schema), arrays, &options))
        .map_err(|error| match error {
            ArrowError::SchemaError(reason) => reason,
            other => other.to_string(),
        })
}

fn by_id(
    stored: &Fields,
    arrays: &[ArrayRef],
    fields: &[Field],
    rows: usize,
) -> Result<Vec<ArrayRef>, ArrowError> {
    let mut found = HashMap::new();
    for (field, array) in stored.iter().zip(arrays) {
        let id = field.metadata().get(ID_KEY).and_then(|id| id.parse::<i32>().ok());
        let no_id = || ArrowError::SchemaError(format!("column {:?} has no id", field.name()));
        found.insert(id.ok_or_else(no_id)?, array);
    }
    let convert = |field: &Field| match found.get(&field.id) {
        Some(array) => column(array, field),
        None => Ok(new_null_array(&field.kind.to_arrow(), rows)),
    };
    fields.iter().map(convert).collect()
}

fn column(array: &ArrayRef, field: &Field) -> Result<ArrayRef, ArrowError> {
    let (wanted, nulls) = (field.kind.to_arrow(), array.nulls().cloned());
    Ok(match (array.data_type(), &field.kind, &wanted) {
        (DataType::Struct(stored), Type::Struct(fields), DataType::Struct(named)) => {
            let arrays = by_id(stored, array.as_struct().columns(), fields, array.len())?;
            Arc::new(StructArray::try_new_with_length(named.clone(), arrays, nulls, array.len())?)
        }
        (DataType::List(_), Type::List(element), DataType::List(named)) => {
            let list = array.as_list::<i32>();
            let elements = column(list.values(), element)?;
            Arc::new(ListArray::try_new(named.clone(), list.offsets().clone(), elements, nulls)?)
        }
        (DataType::LargeList(_), Type::List(element), DataType::List(named)) => {
            let list = array.as_list::<i64>();
            let offsets = list.offsets().iter().map(|&offset| i32::try_from(offset));
            let offsets = offsets.collect::<Result<Vec<_>, _>>();
            let offsets =
                offsets.map_err(|_| ArrowError::OffsetOverflowError(list.values().len()))?;
            let (offsets, elements) = (OffsetBuffer::new(offsets.into()), list.values());
            Arc::new(ListArray::try_new(named.clone(), offsets, column(elements, element)?, nulls)?)
        }
        (DataType::Map(..), Type::Map(key, value), DataType::Map(entry, _)) => {
            let map = array.as_map();
            let pair = vec![column(map.keys(), key)?, column(map.values(), value)?];
            buffer::map(entry, map.offsets().clone(), pair, nulls)?
        }
        (stored, ..) => scalar(array, &wanted).ok_or_else(|| {
            let name = &field.name;
            ArrowError::SchemaError(format!("column {name:?} is {stored} in a file, not {wanted}"))
        })?,
    })
}

fn scalar(array: &ArrayRef, wanted: &DataType) -> Option<ArrayRef> {
    Some(match (array.data_type(), wanted) {
        (stored, _) if stored == wanted => Arc::clone(array),
        (DataType::Int32, DataType::Int64) => {
            Arc::new(array.as_primitive::<Int32Type>().unary::<_, Int64Type>(i64::from))
        }
        (DataType::Float32, DataType::Float64) => {
            Arc::new(array.as_primitive::<Float32Type>().unary::<_, Float64Type>(f64::from))
        }
        (DataType::Decimal128(precision, scale), DataType::Decimal128(wider, same))
            if precision <= wider && scale == same =>
        {
            Arc::new(array.as_primitive::<Decimal128Type>().clone().with_data_type(wanted.clone()))
        }
        // Writers spell UTC in several ways.
        (DataType::Timestamp(TimeUnit::Microsecond, _), DataType::Timestamp(..)) => {
            let times = array.as_primitive::<TimestampMicrosecondType>().clone();
            Arc::new(times.with_data_type(wanted.clone()))
        }
        (DataType::LargeUtf8, DataType::Utf8) => {
            Arc::new(array.as_string::<i64>().iter().collect::<StringArray>())
        }
        (DataType::Utf8View, DataType::Utf8) => {
            Arc::new(array.as_string_view().iter().collect::<StringArray>())
        }
        (DataType::LargeBinary, DataType::Binary) => {
            Arc::new(array.as_binary::<i64>().iter().collect::<BinaryArray>())
        }
        (DataType::BinaryView, DataType::Binary) => {
            Arc::new(array.as_binary_view().iter().collect::<BinaryArray>())
        }
        _ => return None,
    })
}
