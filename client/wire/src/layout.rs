//! Describes the fields of Kafka's messages, so that a [`Walker`] can check their bytes before they are decoded.
//!
//! How a kind is written depends on whether the request's version is flexible (KIP-482): lengths are
//! then variable-length integers, and every structure ends with tagged fields.
//!
//! Not here: the layouts themselves. The server has those of requests, and the client those of responses.

mod walker;

pub use walker::{ELEMENTS_MAX, Fault, Malformed, Message, TAGS_MAX, Walker, Width};

/// What stands in a field.
#[derive(Debug)]
pub enum Kind {
    /// So many bytes.
    Fixed(usize),
    /// A length and UTF-8 text.
    String,
    /// A string or null.
    NullableString,
    /// A length and that many bytes.
    Bytes,
    /// Records, too.
    NullableBytes,
    /// A count and that many elements.
    Array(&'static Kind),
    /// An array or null.
    NullableArray(&'static Kind),
    /// A nested structure.
    Struct(&'static Layout),
    /// A byte, 1 or -1, says whether the structure follows.
    NullableStruct(&'static Layout),
}

/// Kafka's `BOOLEAN`.
pub const BOOLEAN: Kind = Kind::Fixed(1);
/// Kafka's `INT8`.
pub const INT8: Kind = Kind::Fixed(1);
/// Kafka's `INT16`.
pub const INT16: Kind = Kind::Fixed(2);
/// Kafka's `INT32`.
pub const INT32: Kind = Kind::Fixed(4);
/// Kafka's `INT64`.
pub const INT64: Kind = Kind::Fixed(8);
/// Kafka's `UUID`.
pub const UUID: Kind = Kind::Fixed(16);

/// A field and the versions that have it.
#[derive(Debug)]
pub struct Field {
    /// Its name, for errors.
    pub name: &'static str,
    /// Its type.
    pub kind: Kind,
    first: i16,
    last: i16,
}

/// A tagged field of which kafka-protocol decodes the content.
#[derive(Debug)]
pub struct Tagged {
    /// Its number.
    pub tag: u32,
    /// Its content.
    pub field: Field,
}

/// A structure's fields, in the order in which they are written.
#[derive(Debug)]
pub struct Layout {
    /// The untagged fields.
    pub fields: &'static [Field],
    /// The tagged fields that kafka-protocol knows.
    pub tagged: &'static [Tagged],
}

impl Field {
    /// The field is there from this version on.
    pub const fn since(mut self, version: i16) -> Self {
        self.first = version;
        self
    }

    /// The field is there up to and with this version.
    pub const fn until(mut self, version: i16) -> Self {
        self.last = version;
        self
    }

    /// Whether this version has the field.
    #[inline]
    pub fn exists(&self, version: i16) -> bool {
        (self.first..=self.last).contains(&version)
    }
}

/// A field of every version.
pub const fn field(name: &'static str, kind: Kind) -> Field {
    Field { name, kind, first: 0, last: i16::MAX }
}

/// A structure of which no tagged field is known.
pub const fn layout(fields: &'static [Field]) -> Layout {
    Layout { fields, tagged: &[] }
}
