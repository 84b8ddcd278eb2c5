//! What a reader needs to know besides its input: the flags, the schemas, the limits and the file's name.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, PoisonError};

use super::{BadRow, Columns, Counter};
use crate::cli::ProduceArgs;
use crate::output;
use crate::produce::encode::Encoder;
use crate::produce::limits::SizeLimit;

/// Distinct warnings that one run prints.
const WARNINGS_MAX: usize = 20;

#[derive(Clone)]
pub(in crate::produce) struct Options {
    /// The file, for messages.
    pub(in crate::produce) name: String,
    pub(in crate::produce) args: Arc<ProduceArgs>,
    pub(in crate::produce) encoder: Option<Arc<Encoder>>,
    /// The bound on the source text of one row, which escapes and white space make larger than its record.
    pub(in crate::produce) row_bytes_max: usize,
    /// The bound on a finished record.
    pub(in crate::produce) limit: SizeLimit,
    /// The delimiter that the file's extension implies.
    pub(in crate::produce) delimiter_hint: Option<u8>,
    pub(in crate::produce) columns: Columns,
    pub(in crate::produce) counter: Counter,
    warned: Arc<Mutex<HashSet<String>>>,
}

impl Options {
    /// The options of a run, with the default size limit and no file yet.
    pub(in crate::produce) fn new(args: &ProduceArgs, encoder: Option<Encoder>) -> Self {
        let limit = SizeLimit::new(None, args);
        Self {
            name: args.file.clone(),
            args: Arc::new(args.clone()),
            encoder: encoder.map(Arc::new),
            row_bytes_max: limit.source_bytes_max(),
            limit,
            delimiter_hint: None,
            columns: Columns::default(),
            counter: Counter::default(),
            warned: Arc::default(),
        }
    }

    /// The options of `jangbu produce t FLAGS` for an input named "file".
    #[cfg(test)]
    pub(in crate::produce) fn for_test(flags: &[&str]) -> Self {
        use clap::Parser;

        use crate::cli::{Cli, Command};

        let cli = Cli::try_parse_from([&["jangbu", "produce", "t"], flags].concat()).unwrap();
        let Command::Produce(args) = &cli.command else { panic!("not a produce command") };
        Self { name: "file".to_owned(), ..Self::new(args, None) }
    }

    pub(in crate::produce) fn set_limit(&mut self, limit: SizeLimit) {
        (self.limit, self.row_bytes_max) = (limit, limit.source_bytes_max());
    }

    /// The options for one file of this directory or archive.
    pub(in crate::produce) fn for_file(&self, name: String, columns: Columns) -> Self {
        Self { name, columns, ..self.clone() }
    }

    pub(in crate::produce) fn key(&self) -> Option<&str> {
        self.args.key.as_deref()
    }

    pub(in crate::produce) fn has_value_schema(&self) -> bool {
        self.encoder.as_deref().is_some_and(Encoder::has_value_schema)
    }

    /// The reason for refusing a row that exceeds a bound.
    pub(in crate::produce) fn too_long(&self) -> String {
        self.limit.reason()
    }

    /// An error with exit code 4. Line 0 stands for the whole file.
    pub(in crate::produce) fn bad(&self, line: u64, reason: impl Into<String>) -> anyhow::Error {
        BadRow::new(&self.name, line, reason).into()
    }

    /// Prints a warning about the file, once per run.
    pub(in crate::produce) fn warn(&self, text: &str) {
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
    pub(in crate::produce) fn warnings(&self) -> Vec<String> {
        let mut warnings: Vec<_> = self.warned.lock().unwrap().iter().cloned().collect();
        warnings.sort();
        warnings
    }
}
