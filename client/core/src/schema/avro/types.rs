//! Questions about a schema that writing, reading and resolution share.

use apache_avro::Schema;
use apache_avro::schema::{
    DecimalSchema, InnerDecimalSchema, NamesRef, RecordField, SchemaKind, UnionSchema, UuidSchema,
};

/// The definition of a named type, if `schema` only refers to it.
#[inline]
pub(super) fn defined<'a>(schema: &'a Schema, names: &NamesRef<'a>) -> &'a Schema {
    match schema {
        Schema::Ref { name } => names.get(name).copied().unwrap_or(schema),
        _ => schema,
    }
}

/// The type under a logical type.
pub(super) fn encoding(schema: &Schema) -> SchemaKind {
    match schema {
        Schema::Date | Schema::TimeMillis => SchemaKind::Int,
        Schema::TimeMicros
        | Schema::TimestampMillis
        | Schema::TimestampMicros
        | Schema::TimestampNanos
        | Schema::LocalTimestampMillis
        | Schema::LocalTimestampMicros
        | Schema::LocalTimestampNanos => SchemaKind::Long,
        Schema::Uuid(UuidSchema::String) => SchemaKind::String,
        Schema::Uuid(UuidSchema::Bytes)
        | Schema::BigDecimal
        | Schema::Decimal(DecimalSchema { inner: InnerDecimalSchema::Bytes, .. }) => {
            SchemaKind::Bytes
        }
        Schema::Uuid(_) | Schema::Decimal(_) | Schema::Duration(_) => SchemaKind::Fixed,
        other => other.into(),
    }
}

/// The size of a `fixed`, with or without a logical type.
pub(super) fn fixed_size(schema: &Schema) -> Option<usize> {
    match schema {
        Schema::Fixed(fixed)
        | Schema::Decimal(DecimalSchema { inner: InnerDecimalSchema::Fixed(fixed), .. })
        | Schema::Uuid(UuidSchema::Fixed(fixed))
        | Schema::Duration(fixed) => Some(fixed.size),
        _ => None,
    }
}

pub(super) fn is_binary(schema: &Schema) -> bool {
    matches!(encoding(schema), SchemaKind::Bytes | SchemaKind::Fixed)
}

/// Whether it has this name, in any namespace.
pub(super) fn is_named(schema: &Schema, name: &str) -> bool {
    schema.name().is_some_and(|own| own.name() == name)
}

/// The only field of a record that is named `name`, which is how `apache-avro` derives a newtype's schema.
pub(super) fn wrapped<'a>(schema: &'a Schema, name: &str) -> Option<&'a RecordField> {
    match schema {
        Schema::Record(record) if record.fields.len() == 1 && record.name.name() == name => {
            record.fields.first()
        }
        _ => None,
    }
}

/// The same for a newtype variant, whose record has a mark.
pub(super) fn wrapped_variant<'a>(schema: &'a Schema, variant: &str) -> Option<&'a RecordField> {
    let Schema::Record(record) = schema else { return None };
    let mark = record.attributes.get("org.apache.avro.rust.union_of_records");
    wrapped(schema, variant).filter(|_| mark.is_some_and(|mark| mark == true))
}

/// The index of the enum variant that stands for a branch. Inside an `Option`, `null` has no variant.
pub(super) fn position(union: &UnionSchema, branch: usize, is_optional: bool) -> usize {
    let mut earlier = union.variants().iter().take(branch);
    branch - usize::from(is_optional && earlier.any(|it| matches!(it, Schema::Null)))
}

/// Whether types that have both forms, such as `Uuid`, should use text and not bytes or tuples.
pub(super) fn prefers_text(schema: &Schema) -> bool {
    match schema {
        Schema::String | Schema::Uuid(UuidSchema::String) => true,
        Schema::Union(union) => {
            union.variants().iter().all(|it| matches!(it, Schema::Null) || prefers_text(it))
        }
        // The argument is only the default of the library's process-wide setting, which is returned.
        _ => {
            super::temporal::Temporal::of(schema).is_none()
                && apache_avro::util::set_serde_human_readable(false)
        }
    }
}

pub(super) fn describe(schema: &Schema) -> String {
    match (schema, schema.name()) {
        (Schema::Decimal(it), _) => format!("decimal({}, {})", it.precision, it.scale),
        (Schema::Fixed(it), _) => format!("{} of {} bytes", it.name, it.size),
        (Schema::Union(union), _) => {
            let branches: Vec<_> = union.variants().iter().map(describe).collect();
            format!("[{}]", branches.join(", "))
        }
        (_, Some(name)) => name.to_string(),
        (_, None) => {
            let kind = format!("{:?}", SchemaKind::from(schema));
            let words = kind.replace("Local", "local-").replace("Mi", "-mi").replace("Na", "-na");
            words.to_lowercase()
        }
    }
}
