//! Compiles the regular expressions of a filter once, within a size limit.
//!
//! A search takes at worst the text's length times the pattern's states, and is charged that.

use cel::common::types::{CelBool, CelString};
use cel::common::value::CowVal;
use cel::{ExecutionError, FunctionContext};
use regex::{Regex, RegexBuilder};

use super::meter;

/// The limits that are tried in turn. The first that fits bounds the pattern's states.
const SIZES_BYTES: [usize; 4] = [4 << 10, 32 << 10, 256 << 10, 1 << 20];
/// Their sum for one filter.
const TOTAL_BYTES_MAX: usize = 2 << 20;
const PATTERNS_MAX: usize = 16;
/// The cache of one pattern on one thread.
const CACHE_BYTES_MAX: usize = 512 << 10;
/// The least that a state takes of the size limit.
const STATE_BYTES: usize = 24;

type Function = Box<
    dyn for<'a, 'v> Fn(&mut FunctionContext<'a, 'v>) -> Result<CowVal<'a, 'v>, ExecutionError>
        + Send
        + Sync,
>;

/// The patterns of one filter.
#[derive(Debug, Default)]
pub(super) struct Patterns {
    count: usize,
    bytes: usize,
}

impl Patterns {
    /// A new name, and a function that searches its argument for `pattern`.
    ///
    /// # Errors
    /// The rest of a sentence about the pattern.
    pub(super) fn compile(&mut self, pattern: &str) -> Result<(String, Function), String> {
        let (regex, bytes) = build(pattern)?;
        self.count += 1;
        self.bytes += bytes;
        if self.count > PATTERNS_MAX || self.bytes > TOTAL_BYTES_MAX {
            let size = TOTAL_BYTES_MAX >> 20;
            return Err(format!(
                "exceeds the limit of {PATTERNS_MAX} patterns or {size} MiB in all"
            ));
        }
        let states = expanded_length(pattern).min(bytes / STATE_BYTES);
        let function: Function = Box::new(move |call| {
            let argument = call.args.first().ok_or(ExecutionError::MissingArgumentOrTarget)?;
            let Some(text) = argument.downcast_ref::<CelString<'_>>() else {
                let types = vec![argument.get_type().name().to_owned(), "string".to_owned()];
                return Err(ExecutionError::no_such_member_overload("matches", types));
            };
            meter::charge(|| text.len().saturating_mul(states))?;
            Ok(CowVal::owned(CelBool::from(regex.is_match(text.inner()))))
        });
        Ok((format!("@matches{}", self.count), function))
    }
}

fn build(pattern: &str) -> Result<(Regex, usize), String> {
    for bytes in SIZES_BYTES {
        match RegexBuilder::new(pattern).size_limit(bytes).dfa_size_limit(CACHE_BYTES_MAX).build() {
            Ok(regex) => return Ok((regex, bytes)),
            Err(regex::Error::CompiledTooBig(_)) => {}
            Err(error) => {
                let text = error.to_string();
                let reason = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
                return Err(format!("is invalid: {reason}"));
            }
        }
    }
    Err("is too large; repeat less, or use an ASCII class such as [a-z0-9_] for \\w".to_owned())
}

/// An upper bound on the length of `pattern` with its counted repetitions written out.
fn expanded_length(pattern: &str) -> usize {
    let count = |rest: &str| {
        let bounds = rest.split('}').next().unwrap_or_default().split(',');
        // The parser allows white space and comments here, so every digit counts.
        let number = |bound: &str| bound.chars().filter(char::is_ascii_digit).collect::<String>();
        let largest = bounds.filter_map(|bound| number(bound).parse::<usize>().ok()).max();
        if rest.contains('#') { usize::MAX } else { largest.unwrap_or(1).max(1) }
    };
    pattern.split('{').skip(1).map(count).fold(pattern.len().max(1), usize::saturating_mul)
}
