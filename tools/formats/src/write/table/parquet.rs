//! Rows of a table as one Parquet file with typed columns.

use std::sync::Arc;

use jangbu_schemas::ColumnType;
use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::data_type::{
    BoolType, ByteArray, ByteArrayType, DoubleType, FixedLenByteArray, FixedLenByteArrayType,
    FloatType, Int32Type, Int64Type,
};
use parquet::schema::types::{Type, TypePtr};

use super::cell::{self, Cell};
use super::{COLUMNS, Extras, Field, LEADING, Layout, Row};
use crate::write::parquet::{Group, Parts, column};

/// The types of [`COLUMNS`].
const KINDS: [ColumnType; COLUMNS.len()] = [
    ColumnType::Int32,
    ColumnType::Int64,
    ColumnType::TimestampMillis,
    ColumnType::String,
    ColumnType::String,
    ColumnType::String,
    ColumnType::Json,
    ColumnType::String,
    ColumnType::Json,
];

/// The values of a column. Only the vector of its physical type is used.
#[derive(Default)]
struct Values {
    /// 1 for each row that has a value, otherwise 0.
    levels: Vec<i16>,
    booleans: Vec<bool>,
    ints: Vec<i32>,
    longs: Vec<i64>,
    floats: Vec<f32>,
    doubles: Vec<f64>,
    /// Byte arrays, one after the other, and where each ends.
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Values {
    fn push(&mut self, cell: Option<Cell>) {
        self.levels.push(i16::from(cell.is_some()));
        match cell {
            None => {}
            Some(Cell::Boolean(value)) => self.booleans.push(value),
            Some(Cell::Int32(value)) => self.ints.push(value),
            Some(Cell::Int64(value)) => self.longs.push(value),
            Some(Cell::Float(value)) => self.floats.push(value),
            Some(Cell::Double(value)) => self.doubles.push(value),
            Some(Cell::Bytes(value)) => {
                self.bytes.extend_from_slice(&value);
                self.ends.push(self.bytes.len());
            }
        }
    }

    fn write(self, group: &mut Group<'_>, physical: Physical) -> anyhow::Result<()> {
        let (levels, bytes) = (Some(&*self.levels), bytes::Bytes::from(self.bytes));
        let starts = [0].into_iter().chain(self.ends.iter().copied());
        let arrays =
            starts.zip(&self.ends).map(|(from, to)| ByteArray::from(bytes.slice(from..*to)));
        match physical {
            Physical::BOOLEAN => column::<BoolType>(group, &self.booleans, levels),
            Physical::INT32 => column::<Int32Type>(group, &self.ints, levels),
            Physical::INT64 => column::<Int64Type>(group, &self.longs, levels),
            Physical::FLOAT => column::<FloatType>(group, &self.floats, levels),
            Physical::DOUBLE => column::<DoubleType>(group, &self.doubles, levels),
            Physical::FIXED_LEN_BYTE_ARRAY => {
                let arrays: Vec<_> = arrays.map(FixedLenByteArray::from).collect();
                column::<FixedLenByteArrayType>(group, &arrays, levels)
            }
            _ => column::<ByteArrayType>(group, &arrays.collect::<Vec<_>>(), levels),
        }
    }
}

/// Writes the next file, and returns how many there are.
pub(super) fn write(
    parts: &mut Parts,
    fields: &[Field],
    rows: &[Row],
    extras: &mut Extras,
) -> anyhow::Result<u64> {
    let mut columns: Vec<_> = COLUMNS.into_iter().zip(KINDS).collect();
    columns.splice(LEADING..LEADING, fields.iter().map(|field| (&*field.name, field.kind)));
    let types = columns.into_iter().map(|(name, kind)| column_type(name, kind));
    let types = types.collect::<anyhow::Result<Vec<_>>>()?;
    let mut values: Vec<_> = types.iter().map(|_| Values::default()).collect();
    let layout = Layout::new(fields);
    for row in rows {
        for (values, cell) in values.iter_mut().zip(cells(row, fields, &layout, extras)?) {
            values.push(cell);
        }
    }
    let schema = Type::group_type_builder("records").with_fields(types.clone()).build()?;
    parts.write_part(Arc::new(schema), |group| {
        let mut columns = values.into_iter().zip(&types);
        columns.try_for_each(|(values, kind)| values.write(group, kind.get_physical_type()))
    })
}

fn cells(
    row: &Row,
    fields: &[Field],
    layout: &Layout<'_>,
    extras: &mut Extras,
) -> anyhow::Result<Vec<Option<Cell>>> {
    let text = |text: &Option<String>| text.clone().map(|text| Cell::Bytes(text.into_bytes()));
    let mut cells = Vec::with_capacity(COLUMNS.len() + fields.len());
    cells.extend([Some(Cell::Int32(row.partition)), Some(Cell::Int64(row.offset))]);
    cells.extend([row.timestamp_ms.map(Cell::Int64), text(&row.key)]);
    let (values, mut members) = layout.split(row)?;
    for (field, value) in fields.iter().zip(values) {
        cells.push(value.and_then(|json| {
            let converted = cell::convert(json, field.kind);
            if !matches!(converted, Some((_, true))) {
                members.insert(field.name.clone(), json);
            }
            converted.map(|(cell, _)| cell)
        }));
    }
    let extra = extras.cell(&members)?;
    cells.extend([&row.key_schema_id, &row.schema_id, &row.headers, &row.value, &extra].map(text));
    Ok(cells)
}

fn column_type(name: &str, kind: ColumnType) -> anyhow::Result<TypePtr> {
    let of = |physical, logical| {
        let builder = Type::primitive_type_builder(name, physical).with_logical_type(logical);
        builder.with_repetition(Repetition::OPTIONAL)
    };
    let timestamp = |unit| of(Physical::INT64, Some(LogicalType::timestamp(true, unit)));
    let builder = match kind {
        ColumnType::Boolean => of(Physical::BOOLEAN, None),
        ColumnType::Int32 => of(Physical::INT32, None),
        ColumnType::Int64 => of(Physical::INT64, None),
        ColumnType::UInt64 => of(Physical::INT64, Some(LogicalType::integer(64, false))),
        ColumnType::Float => of(Physical::FLOAT, None),
        ColumnType::Double => of(Physical::DOUBLE, None),
        ColumnType::String => of(Physical::BYTE_ARRAY, Some(LogicalType::String)),
        ColumnType::Bytes => of(Physical::BYTE_ARRAY, None),
        ColumnType::Json => of(Physical::BYTE_ARRAY, Some(LogicalType::Json)),
        ColumnType::Date => of(Physical::INT32, Some(LogicalType::Date)),
        ColumnType::TimestampMillis => timestamp(TimeUnit::MILLIS),
        ColumnType::TimestampMicros => timestamp(TimeUnit::MICROS),
        ColumnType::Decimal { precision, scale } => {
            let (precision, scale) = (i32::try_from(precision)?, i32::try_from(scale)?);
            of(Physical::FIXED_LEN_BYTE_ARRAY, Some(LogicalType::decimal(scale, precision)))
                .with_length(16)
                .with_precision(precision)
                .with_scale(scale)
        }
    };
    Ok(Arc::new(builder.build()?))
}
