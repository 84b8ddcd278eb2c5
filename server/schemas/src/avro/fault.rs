//! An error in a value. It collects its path while the walk unwinds, so success costs nothing.

use std::borrow::Cow;

use crate::format::Violation;
use crate::limits::PAYLOAD_DEPTH_MAX;

/// The characters of a name or a value that a message quotes.
const QUOTED_CHARS_MAX: usize = 100;

/// Boxed, so that a `Result` fits in registers.
#[derive(Debug)]
pub(super) struct Fault(Box<Details>);

#[derive(Debug)]
struct Details {
    reason: String,
    /// Innermost first.
    segments: Vec<String>,
}

impl Fault {
    #[cold]
    pub(super) fn new(reason: impl Into<String>) -> Self {
        Self(Box::new(Details { reason: reason.into(), segments: Vec::new() }))
    }

    #[cold]
    pub(super) fn too_deep() -> Self {
        Self::new(format!("the value is nested deeper than {PAYLOAD_DEPTH_MAX} levels"))
    }

    #[cold]
    pub(super) fn in_field(mut self, name: &str) -> Self {
        self.0.segments.push(format!(".{}", clip(name).escape_debug()));
        self
    }

    #[cold]
    pub(super) fn in_item(mut self, index: u64) -> Self {
        self.0.segments.push(format!("[{index}]"));
        self
    }

    #[cold]
    pub(super) fn in_entry(mut self, key: &str) -> Self {
        self.0.segments.push(format!("[{:?}]", clip(key)));
        self
    }

    /// The length of its path.
    pub(super) fn depth(&self) -> usize {
        self.0.segments.len()
    }
}

impl From<Fault> for Violation {
    fn from(fault: Fault) -> Self {
        let Details { reason, segments } = *fault.0;
        let inner: String = segments.into_iter().rev().collect();
        Self { path: format!("${}", clip_to(&inner, 4 * QUOTED_CHARS_MAX)), reason }
    }
}

/// A name or a value, shortened for a message.
pub(super) fn clip(text: &str) -> Cow<'_, str> {
    clip_to(text, QUOTED_CHARS_MAX)
}

pub(super) fn clip_to(text: &str, chars_max: usize) -> Cow<'_, str> {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => Cow::Owned(format!("{}...", &text[..end])),
        None => Cow::Borrowed(text),
    }
}
