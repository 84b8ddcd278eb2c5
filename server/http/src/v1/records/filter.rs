//! The `where` parameter: a CEL expression that selects records.
//!
//! Invariants:
//! - An expression cannot overflow the stack: its depth is checked before it is evaluated (`compile.rs`).
//! - The work and memory for one record are bounded (`meter.rs`).
//! - Only the variables and fields that the expression names are converted (`variables.rs`).

mod coerce;
mod compile;
mod json;
mod meter;
mod pattern;
mod syntax;
#[cfg(test)]
mod tests;
mod variables;

use std::num::NonZeroUsize;
use std::sync::{Arc, LazyLock};

use cel::{ExecutionError, Value};
use jangbu_panics::contain;
use jangbu_panics::sync::Mutex;
use lru::LruCache;

use self::compile::Program;
pub(super) use self::meter::stop_at;
use self::variables::Sources;
use super::payload::{Decoder, RawRecord};
use crate::v1::error::ApiError;

/// The length of an expression.
const SOURCE_BYTES_MAX: usize = 4096;
/// The parser's own limit does not cover chains of operators, which the length bounds instead.
const PARSER_STACK_BYTES: usize = 64 << 20;
/// The characters of an evaluation error that are kept. It may quote the record.
const ERROR_CHARS_MAX: usize = 200;
const RECENT_MAX: NonZeroUsize = NonZeroUsize::new(16).expect("it is not zero");

/// Recent expressions, because each step of a search or tail brings its expression along.
static RECENT: LazyLock<Mutex<LruCache<String, Filter>>> =
    LazyLock::new(|| Mutex::new(LruCache::new(RECENT_MAX)));

/// A checked expression.
#[derive(Debug, Clone)]
pub(super) struct Filter(Arc<Program>);

/// Evaluates a filter during one step of a scan.
#[derive(Debug)]
pub(super) struct Matcher {
    program: Arc<Program>,
    /// Each panic is logged, so one step has at most one.
    has_panicked: bool,
    /// The program's paths that every record has lacked; `None` before the first record.
    missing: Option<Vec<usize>>,
}

impl Filter {
    /// Compiles `source`, which takes up to tens of milliseconds unless it was used recently.
    ///
    /// # Errors
    /// `invalid_request` with the reason and its position.
    pub(super) fn parse(source: &str) -> Result<Self, ApiError> {
        let invalid = |reason: String| ApiError::invalid(format!("invalid filter: {reason}"));
        if source.len() > SOURCE_BYTES_MAX {
            return Err(invalid(format!("it is longer than {SOURCE_BYTES_MAX} bytes")));
        }
        if let Some(filter) = RECENT.lock().get(source) {
            return Ok(filter.clone());
        }
        let compiled = std::thread::scope(|scope| {
            let parser = std::thread::Builder::new().name("filter".to_owned());
            let parser = parser.stack_size(PARSER_STACK_BYTES);
            let compile = || contain(|| Program::compile(source));
            parser.spawn_scoped(scope, compile).map(|parser| parser.join().flatten())
        });
        let program = compiled
            .map_err(|error| ApiError::busy(format!("cannot compile the filter now: {error}")))?
            .unwrap_or_else(|_| Err("it cannot be parsed".to_owned()))
            .map_err(invalid)?;
        let filter = Self(Arc::new(program));
        RECENT.lock().put(source.to_owned(), filter.clone());
        Ok(filter)
    }

    /// Whether it reads keys or values, whose schemas must then be resolved before a record is matched.
    pub(super) fn needs_schemas(&self) -> bool {
        self.0.uses.has_payloads()
    }

    pub(super) fn matcher(&self) -> Matcher {
        Matcher { program: Arc::clone(&self.0), has_panicked: false, missing: None }
    }
}

impl Matcher {
    /// Whether the expression is true for `record`. It is not if it needs a field that is missing or null.
    ///
    /// # Errors
    /// Why it could not be evaluated for this record.
    pub(super) fn matches(
        &mut self,
        record: &RawRecord<'_>,
        decoder: &Decoder,
    ) -> Result<bool, String> {
        if !self.has_panicked {
            match contain(|| evaluate(&self.program, record, decoder, &mut self.missing)) {
                Ok(result) => return result,
                Err(_) => self.has_panicked = true,
            }
        }
        Err("the CEL interpreter failed on this expression".to_owned())
    }

    /// The fields that the expression names and that none of the records had; `None` before the first record.
    pub(super) fn missing_fields(&self) -> Option<Vec<String>> {
        let name = |index: &usize| syntax::field_name(&self.program.paths[*index]);
        Some(self.missing.as_ref()?.iter().map(name).collect())
    }
}

fn evaluate(
    program: &Program,
    record: &RawRecord<'_>,
    decoder: &Decoder,
    missing: &mut Option<Vec<usize>>,
) -> Result<bool, String> {
    let sources = Sources::new(&program.uses, record, decoder);
    let variables = sources.bind()?;
    let missing = missing.get_or_insert_with(|| (0..program.paths.len()).collect());
    missing.retain(|index| !variables.has(&program.paths[*index]));
    coerce::IS_TYPED.set(sources.is_typed());
    let root: &cel::Context<'_, '_> = &program.context;
    let mut scope = root.new_inner_scope();
    scope.set_variable_resolver(&variables);
    match meter::run(|| scope.resolve(&program.expression))? {
        Ok(Value::Bool(is_match)) => Ok(is_match),
        Ok(Value::Null) => Ok(false),
        Ok(other) => Err(format!("the result has type {}, not bool", other.type_of())),
        Err(error) if is_absence(&error) => Ok(false),
        Err(error) => Err(describe(&error)),
    }
}

/// Whether `error` only says that the record lacks something, as tombstones and records of other types do.
fn is_absence(error: &ExecutionError) -> bool {
    match error {
        ExecutionError::NoSuchKey(_) | ExecutionError::IndexOutOfBounds(_) => true,
        ExecutionError::NoSuchOverload(overload) => {
            matches!(overload.function(), "_._" | "_[_]")
                || overload.argument_types().iter().any(|name| name == "null_type")
        }
        ExecutionError::UnsupportedBinaryOperator(_, left, right) => {
            matches!(left, Value::Null) || matches!(right, Value::Null)
        }
        ExecutionError::UnexpectedType { got, .. } => got == "null_type",
        _ => false,
    }
}

fn describe(error: &ExecutionError) -> String {
    match error {
        ExecutionError::UnsupportedBinaryOperator(operator, left, right) => format!(
            "cannot apply '{operator}' to {} and {}; convert one with int(), double() or string()",
            left.type_of(),
            right.type_of()
        ),
        _ => error.to_string().chars().take(ERROR_CHARS_MAX).collect(),
    }
}
