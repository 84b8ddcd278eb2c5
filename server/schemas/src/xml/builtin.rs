//! The built-in types of XML Schema 1.0 and their hierarchy (Part 2, section 3).

/// The root of all types.
pub(super) const ANY_TYPE: &str = "anyType";
/// The root of the simple types.
pub(super) const ANY_SIMPLE_TYPE: &str = "anySimpleType";

/// The type that a built-in type is derived from; `None` for `anyType` and unknown names.
pub(super) fn base(name: &str) -> Option<&'static str> {
    Some(match name {
        ANY_SIMPLE_TYPE => ANY_TYPE,
        "string" | "boolean" | "decimal" | "float" | "double" | "duration" | "dateTime"
        | "time" | "date" | "gYearMonth" | "gYear" | "gMonthDay" | "gDay" | "gMonth"
        | "hexBinary" | "base64Binary" | "anyURI" | "QName" | "NOTATION" | "NMTOKENS"
        | "IDREFS" | "ENTITIES" => ANY_SIMPLE_TYPE,
        "normalizedString" => "string",
        "token" => "normalizedString",
        "language" | "NMTOKEN" | "Name" => "token",
        "NCName" => "Name",
        "ID" | "IDREF" | "ENTITY" => "NCName",
        "integer" => "decimal",
        "nonPositiveInteger" | "long" | "nonNegativeInteger" => "integer",
        "negativeInteger" => "nonPositiveInteger",
        "int" => "long",
        "short" => "int",
        "byte" => "short",
        "unsignedLong" | "positiveInteger" => "nonNegativeInteger",
        "unsignedInt" => "unsignedLong",
        "unsignedShort" => "unsignedInt",
        "unsignedByte" => "unsignedShort",
        _ => return None,
    })
}

/// A type and those that it is derived from.
pub(super) fn ancestry(name: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(name), |name| base(name))
}

/// Whether `name` is `ancestor` or is derived from it.
pub(super) fn is_a(name: &str, ancestor: &str) -> bool {
    ancestry(name).any(|each| each == ancestor)
}

/// The primitive type that holds the values of a type.
pub(super) fn primitive(name: &str) -> &str {
    ancestry(name).find(|each| base(each) == Some(ANY_SIMPLE_TYPE)).unwrap_or(name)
}

/// The item type of a built-in list.
pub(super) fn item(name: &str) -> Option<&'static str> {
    match name {
        "NMTOKENS" => Some("NMTOKEN"),
        "IDREFS" => Some("IDREF"),
        "ENTITIES" => Some("ENTITY"),
        _ => None,
    }
}

/// The inclusive bounds of an integer type.
pub(super) fn bounds(name: &str) -> (Option<i128>, Option<i128>) {
    let signed = |bits: u32| (Some(-(1 << (bits - 1))), Some((1 << (bits - 1)) - 1));
    let unsigned = |bits: u32| (Some(0), Some((1 << bits) - 1));
    match name {
        "long" => signed(64),
        "int" => signed(32),
        "short" => signed(16),
        "byte" => signed(8),
        "unsignedLong" => unsigned(64),
        "unsignedInt" => unsigned(32),
        "unsignedShort" => unsigned(16),
        "unsignedByte" => unsigned(8),
        "nonNegativeInteger" => (Some(0), None),
        "positiveInteger" => (Some(1), None),
        "nonPositiveInteger" => (None, Some(0)),
        "negativeInteger" => (None, Some(-1)),
        _ => (None, None),
    }
}
