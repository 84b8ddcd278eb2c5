//! What a reader needs to know besides its input: the flags, the schemas, the limits and the file's name.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use jangbu_terminal::output;

use super::{BadRow, Columns, Counter};
use crate::read::encode::Encoder;
use crate::read::limits::SizeLimit;
use crate::read::{Flags, sink};

/// Distinct warnings that one run prints.
const WARNINGS_MAX: usize = 20;

/// The header of the first table of a run, with which those of the other files are compared.
#[derive(Debug)]
pub(in crate::read) struct FirstHeader {
    pub(in crate::read) file: String,
    /// In lower case.
    pub(in crate::read) names: HashSet<Vec<u8>>,
    /// Whether its own file shows that it is a header.
    pub(in crate::read) is_clear: bool,
}

/// The settings of a run, for one of its files.
#[derive(Debug, Clone)]
pub struct Options {
    /// The file, for messages.
    pub(in crate::read) name: String,
    /// The flags.
    pub args: Arc<Flags>,
    pub(in crate::read) encoder: Option<Arc<Encoder>>,
    /// The bound on the source text of one row, which escapes and white space make larger than its record.
    pub row_bytes_max: usize,
    /// The bound on a finished record.
    pub limit: SizeLimit,
    /// The delimiter that the file's extension implies.
    pub(in crate::read) delimiter_hint: Option<u8>,
    pub(in crate::read) columns: Columns,
    /// The partition that a sink connector has put into the file's name.
    pub(in crate::read) partition: Option<i32>,
    /// The bytes of input that have been read.
    pub counter: Counter,
    pub(in crate::read) first_header: Arc<OnceLock<FirstHeader>>,
    warned: Arc<Mutex<HashSet<String>>>,
}

impl Options {
    /// The options of a run, with the default size limit and no file yet.
    pub fn new(name: &str, args: Flags, encoder: Option<Encoder>) -> Self {
        let limit = SizeLimit::new(None, &args);
        Self {
            name: name.to_owned(),
            args: Arc::new(args),
            encoder: encoder.map(Arc::new),
            row_bytes_max: limit.source_bytes_max(),
            limit,
            delimiter_hint: None,
            columns: Columns::default(),
            partition: None,
            counter: Counter::default(),
            first_header: Arc::default(),
            warned: Arc::default(),
        }
    }

    /// The options of `jangbu produce t FLAGS` for an input named "file".
    #[cfg(test)]
    pub(in crate::read) fn for_test(flags: &[&str]) -> Self {
        Self::new("file", Flags::for_test(flags), None)
    }

    /// Adopts the size limit of the topic.
    pub fn set_limit(&mut self, limit: SizeLimit) {
        (self.limit, self.row_bytes_max) = (limit, limit.source_bytes_max());
    }

    /// The options for one file of this directory or archive.
    pub(in crate::read) fn for_file(&self, name: String, columns: Columns) -> Self {
        let partition = sink::partition(&name, &columns);
        let columns = if partition.is_some() { Columns::default() } else { columns };
        Self { name, columns, partition, ..self.clone() }
    }

    pub(in crate::read) fn key(&self) -> Option<&str> {
        self.args.key.as_deref()
    }

    /// Whether `--key` or a schema names this column.
    pub(in crate::read) fn names_column(&self, name: &str) -> bool {
        self.key() == Some(name) || self.encoder.as_deref().is_some_and(|it| it.has_field(name))
    }

    pub(in crate::read) fn has_value_schema(&self) -> bool {
        self.encoder.as_deref().is_some_and(Encoder::has_value_schema)
    }

    /// The reason for refusing a row that exceeds a bound.
    pub fn too_long(&self) -> String {
        self.limit.reason()
    }

    /// An error with exit code 4. Line 0 stands for the whole file.
    pub(in crate::read) fn bad(&self, line: u64, reason: impl Into<String>) -> anyhow::Error {
        BadRow::new(&self.name, line, reason).into()
    }

    /// Prints advice about the file, once per run. What is skipped or guessed is refused with [`Options::bad`] instead.
    pub(in crate::read) fn warn(&self, text: &str) {
        let warning = output::visible(&format!("warning: {}: {text}", self.name));
        let count = {
            let mut warned = self.warned.lock().unwrap_or_else(PoisonError::into_inner);
            if warned.len() > WARNINGS_MAX || !warned.insert(warning.clone()) {
                return;
            }
            warned.len()
        };
        output::note(if count > WARNINGS_MAX {
            "warning: further warnings about the input are omitted"
        } else {
            &warning
        });
    }

    /// The warnings so far, sorted.
    #[cfg(test)]
    pub(in crate::read) fn warnings(&self) -> Vec<String> {
        let mut warnings: Vec<_> = self.warned.lock().unwrap().iter().cloned().collect();
        warnings.sort();
        warnings
    }
}
