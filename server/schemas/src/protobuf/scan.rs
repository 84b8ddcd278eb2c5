//! A flat pass over .proto text that bounds what the recursive parser will do with it.
//!
//! Comments are removed here, so the parser cannot disagree about where they end.

use super::options::Lists;
use super::relax::Reserved;
use crate::limits::SCHEMA_DEPTH_MAX;

/// The parser copies the options of an `extensions` statement for each of its ranges, and a list repeats its option's name.
const COPIED_OPTION_BYTES_MAX: usize = 1 << 20;

/// The text without comments and with lists expanded. Line numbers are kept.
pub(super) fn clean(text: &str) -> Result<String, String> {
    let mut clean = String::with_capacity(text.len());
    let mut depth = 0_usize;
    let mut copies = Copies::default();
    let mut reserved = Reserved::default();
    let mut lists = Lists::default();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let fail = |reason: &str| format!("line {}: {reason}", clean.matches('\n').count() + 1);
        let bytes = match first {
            '/' if rest.starts_with("//") => rest.find('\n').unwrap_or(rest.len()),
            '#' => rest.find('\n').unwrap_or(rest.len()),
            '/' if rest.starts_with("/*") => {
                rest[2..].find("*/").ok_or_else(|| fail("a comment is not closed"))? + 4
            }
            '"' | '\'' => string_bytes(rest).ok_or_else(|| fail("a string is not closed"))?,
            _ if is_word(first) => rest.find(|each| !is_word(each)).unwrap_or(rest.len()),
            _ => first.len_utf8(),
        };
        let (token, after) = rest.split_at(bytes);
        rest = after;
        depth = (depth + usize::from(first == '{')).saturating_sub(usize::from(first == '}'));
        if depth > SCHEMA_DEPTH_MAX {
            return Err(format!("the schema is nested deeper than {SCHEMA_DEPTH_MAX} levels"));
        }
        let replacement = lists.replace(token, &clean);
        if replacement.is_some_and(|text| copies.add(text) > COPIED_OPTION_BYTES_MAX) {
            return Err(fail("the lists in options are too long"));
        }
        if copies.after(token) > COPIED_OPTION_BYTES_MAX {
            return Err(fail("too many extension ranges share their options"));
        }
        if let Some(replacement) = replacement {
            clean.push_str(replacement);
        } else if first == '#' || (first == '/' && bytes > 1) {
            clean.push(' ');
            clean.extend(token.matches('\n'));
        } else if matches!(first, '"' | '\'') && !token.is_ascii() {
            reserved.push(&escape_unicode(token), &mut clean);
        } else {
            reserved.push(token, &mut clean);
        }
    }
    Ok(clean)
}

/// The nesting of an option's value in the text format; `None` if a string is not closed or
/// the text is not ASCII, which the parser's output always is.
pub(super) fn aggregate_depth(text: &str) -> Option<usize> {
    if !text.is_ascii() {
        return None;
    }
    let (mut depth, mut deepest) = (0_usize, 0);
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        match first {
            '{' | '<' => depth += 1,
            '}' | '>' => depth = depth.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(depth);
        rest = &rest[match first {
            '"' | '\'' => string_bytes(rest)?,
            '#' => rest.find('\n').unwrap_or(rest.len()),
            _ => first.len_utf8(),
        }..];
    }
    Some(deepest)
}

pub(super) fn is_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

/// In an unoptimised build, the lexer takes a stack frame for each character outside ASCII.
fn escape_unicode(literal: &str) -> String {
    let mut escaped = String::with_capacity(literal.len());
    let mut is_escape = false;
    for character in literal.chars() {
        if character.is_ascii() || is_escape {
            escaped.push(character);
        } else {
            escaped.push_str(&format!("\\U{:08x}", u32::from(character)));
        }
        is_escape = character == '\\' && !is_escape;
    }
    escaped
}

/// The length of the string literal that `text` begins with.
fn string_bytes(text: &str) -> Option<usize> {
    let mut bytes = text.bytes().enumerate();
    let (_, quote) = bytes.next()?;
    let mut is_escaped = false;
    for (index, byte) in bytes {
        match byte {
            b'\n' | 0 => return None,
            _ if byte == quote && !is_escaped => return Some(index + 1),
            _ => is_escaped = byte == b'\\' && !is_escaped,
        }
    }
    None
}

/// Counts the bytes that statements such as `extensions 1, 2, 3 [options];` expand to.
#[derive(Default)]
struct Copies {
    /// The commas since the word `extensions`, while only ranges have followed it.
    commas: Option<usize>,
    /// How often the current option list is copied, and its open brackets.
    list: Option<(usize, usize)>,
    bytes: usize,
}

impl Copies {
    /// Counts text that is not in the source.
    fn add(&mut self, text: &str) -> usize {
        let copies = 1 + self.list.map_or(0, |(copies, _)| copies);
        self.bytes = self.bytes.saturating_add(copies.saturating_mul(text.len()));
        self.bytes
    }

    fn after(&mut self, token: &str) -> usize {
        if let Some((copies, open)) = self.list {
            self.bytes = self.bytes.saturating_add(copies.saturating_mul(token.len()));
            let open = open + usize::from(token == "[") - usize::from(token == "]");
            self.list = (open > 0).then_some((copies, open));
        } else {
            match token {
                "extensions" => self.commas = Some(0),
                "," => self.commas = self.commas.map(|commas| commas + 1),
                ";" | "=" => self.commas = None,
                "[" => self.list = self.commas.take().map(|commas| (commas, 1)),
                _ => {}
            }
        }
        self.bytes
    }
}
