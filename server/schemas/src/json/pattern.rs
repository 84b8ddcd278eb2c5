//! Chooses the engine for each pattern: the library's linear one where it suffices, or else backtracking.
//!
//! `fancy-regex` only parses. Its own matcher limits one match instead of a record, and does not count the text that
//! a look-around scans.

mod program;
mod search;
mod spelling;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use jsonschema::json::{Json as Representation, SerdeJson};
use jsonschema::{Draft, Keyword, PatternOptions, Retrieve, ValidationError, ValidationOptions};
use serde_json::{Value, json};

use self::program::Program;
use super::excerpt;
use super::graph::Graph;
use crate::format::InvalidSchema;

/// The compiled size of one pattern.
const PATTERN_BYTES_MAX: usize = 16 << 20;
/// A linear pattern is charged the first of these sizes that it compiles within.
const PATTERN_SIZES: [usize; 4] = [32 << 10, 256 << 10, 2 << 20, PATTERN_BYTES_MAX];
/// The charges for all distinct patterns of a schema.
const PATTERNS_BYTES_MAX: usize = 64 << 20;
/// The states that matching one pattern caches.
const PATTERN_CACHE_BYTES_MAX: usize = 256 << 10;
/// Replaces `pattern` in the library's document.
const KEYWORD: &str = "backtrackingPattern";

/// The library's options for validating the representation `R`.
pub(super) type Options<R> = ValidationOptions<'static, Arc<dyn Retrieve>, R>;

/// The patterns of a schema that the library does not take as they are written.
#[derive(Debug)]
pub(super) struct Patterns {
    replaced: Arc<HashMap<String, Replacement>>,
    /// Whether one is in `patternProperties`, where the library cannot use a replacement.
    pub(super) needs_walk: bool,
}

#[derive(Debug)]
enum Replacement {
    Linear(String),
    Backtracking(Backtracking),
}

#[derive(Debug, Clone)]
struct Backtracking {
    excerpt: Arc<str>,
    program: Arc<Program>,
}

impl Patterns {
    /// Checks that every pattern is valid, and that together they fit in memory.
    pub(super) fn new(graph: &Graph) -> Result<Self, InvalidSchema> {
        let patterns = graph.nodes.iter().filter_map(|node| node.assertion("pattern")?.as_str());
        let (mut replaced, mut total_bytes) = (HashMap::new(), 0);
        for pattern in patterns.collect::<BTreeSet<_>>() {
            let (bytes, replacement) = choose(pattern).map_err(|reason| {
                InvalidSchema(format!("the pattern \"{}\" {}", excerpt(pattern), excerpt(reason)))
            })?;
            replaced.extend(replacement.map(|replacement| (pattern.to_owned(), replacement)));
            total_bytes += bytes;
            if total_bytes > PATTERNS_BYTES_MAX {
                return Err(InvalidSchema(format!(
                    "the schema's patterns compile to more than {PATTERNS_BYTES_MAX} bytes"
                )));
            }
        }
        let mut names = graph.nodes.iter().flat_map(|node| &node.patterns);
        let needs_walk = names.any(|each| replaced.contains_key(&each.text));
        Ok(Self { replaced: Arc::new(replaced), needs_walk })
    }

    /// Replaces the `pattern` of one schema object.
    pub(super) fn apply(&self, mut schema: Value) -> Value {
        match schema["pattern"].as_str().and_then(|pattern| self.replaced.get(pattern)) {
            Some(Replacement::Linear(text)) => schema["pattern"] = text.as_str().into(),
            Some(Replacement::Backtracking(_)) => {
                let pattern = schema.as_object_mut().and_then(|all| all.remove("pattern"));
                schema[KEYWORD] = pattern.into();
            }
            None => {}
        }
        schema
    }

    /// Whether the library matches every pattern by itself, so that none uses the step budget.
    pub(super) fn is_linear(&self) -> bool {
        !self.needs_walk
            && self.replaced.values().all(|each| matches!(each, Replacement::Linear(_)))
    }

    /// The library's options for a document made with [`Self::apply`].
    pub(super) fn options(&self) -> Options<SerdeJson> {
        let (options, replaced) = (linear_options::<SerdeJson>(), Arc::clone(&self.replaced));
        if replaced.is_empty() {
            return options;
        }
        options.with_keyword(KEYWORD, move |_, pattern, _| {
            match pattern.as_str().and_then(|pattern| replaced.get(pattern)) {
                Some(Replacement::Backtracking(keyword)) => Ok(Box::new(keyword.clone())),
                _ => Err(ValidationError::custom("a pattern was not compiled")),
            }
        })
    }
}

/// The library's options if [`Patterns::is_linear`].
pub(super) fn linear_options<R: Representation>() -> Options<R> {
    linear(PATTERN_BYTES_MAX)
}

fn linear<R: Representation>(bytes_max: usize) -> Options<R> {
    let patterns =
        PatternOptions::regex().size_limit(bytes_max).dfa_size_limit(PATTERN_CACHE_BYTES_MAX);
    jsonschema::options_for::<R>()
        .with_draft(Draft::Draft202012)
        .offline()
        .with_pattern_options(patterns)
}

fn linear_bytes(pattern: &str) -> Option<usize> {
    let schema = json!({ "pattern": pattern });
    PATTERN_SIZES.into_iter().find(|size| linear::<SerdeJson>(*size).build(&schema).is_ok())
}

/// The pattern's charge in bytes, and its replacement if it needs one.
fn choose(pattern: &str) -> Result<(usize, Option<Replacement>), String> {
    if let Some(bytes) = linear_bytes(pattern) {
        return Ok((bytes, None));
    }
    let strict = spelling::strict(pattern);
    if strict != pattern
        && let Some(bytes) = linear_bytes(&strict)
    {
        return Ok((bytes, Some(Replacement::Linear(strict))));
    }
    let program = Arc::new(Program::new(&strict)?);
    // Finding that a regular pattern is too large for the linear engine took as long as compiling the largest.
    let is_regular = regex_syntax::ast::parse::Parser::new().parse(&strict).is_ok();
    let bytes = if is_regular { PATTERN_BYTES_MAX } else { program.bytes.max(PATTERN_SIZES[0]) };
    let keyword = Backtracking { excerpt: excerpt(pattern).into(), program };
    Ok((bytes, Some(Replacement::Backtracking(keyword))))
}

impl<'i> Keyword<'i> for Backtracking {
    fn validate(&self, value: &'i Value) -> Result<(), ValidationError<'i>> {
        if self.is_valid(value) {
            return Ok(());
        }
        Err(ValidationError::custom(format!("the value does not match \"{}\"", self.excerpt)))
    }

    fn is_valid(&self, value: &'i Value) -> bool {
        value.as_str().is_none_or(|text| search::is_match(&self.program, text) == Some(true))
    }
}
