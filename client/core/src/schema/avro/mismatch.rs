//! The error of the serde mapping, with the path of the field that caused it.

use std::fmt::{self, Display};

use apache_avro::Schema;

use super::types::describe;

pub(super) type Result<T> = std::result::Result<T, Mismatch>;

/// Boxed, so that a result stays small on the path of a record.
#[derive(Debug)]
pub(super) struct Mismatch(Box<Details>);

#[derive(Debug)]
struct Details {
    /// Such as `.items[2].price`.
    path: String,
    reason: String,
}

impl Mismatch {
    #[cold]
    pub(super) fn new(reason: impl Display) -> Self {
        Self(Box::new(Details { path: String::new(), reason: reason.to_string() }))
    }

    #[cold]
    pub(super) fn unfit(value: impl Display, schema: &Schema) -> Self {
        Self::new(format_args!("{value} does not fit {}", describe(schema)))
    }

    #[cold]
    pub(super) fn in_field(mut self, name: &str) -> Self {
        self.0.path.insert_str(0, &format!(".{name}"));
        self
    }

    #[cold]
    pub(super) fn at(mut self, index: impl fmt::Debug) -> Self {
        self.0.path.insert_str(0, &format!("[{index:?}]"));
        self
    }

    /// Whether it arose inside a record or collection.
    pub(super) fn is_nested(&self) -> bool {
        !self.0.path.is_empty()
    }
}

impl Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_nested() {
            write!(f, "field {}: ", self.0.path.trim_start_matches('.'))?;
        }
        f.write_str(&self.0.reason)
    }
}

impl std::error::Error for Mismatch {}

impl serde::ser::Error for Mismatch {
    fn custom<T: Display>(reason: T) -> Self {
        Self::new(reason)
    }
}

impl serde::de::Error for Mismatch {
    fn custom<T: Display>(reason: T) -> Self {
        Self::new(reason)
    }
}
