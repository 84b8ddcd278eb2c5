//! Everything that is printed: results on standard output, errors and logs on standard error.
//!
//! Invariant: only [`document`] and [`clear`] print a character that a terminal would obey, besides line ends and tabs.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

use serde_json::{Value, json};

use crate::journal;

thread_local! {
    static IS_QUIET: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work` while this thread prints no notes and no progress.
pub fn quietly<T>(work: impl FnOnce() -> T) -> T {
    let was_quiet = IS_QUIET.replace(true);
    let result = work();
    IS_QUIET.set(was_quiet);
    result
}

pub(crate) fn is_quiet() -> bool {
    IS_QUIET.get()
}

/// Prints a line.
///
/// # Errors
/// When standard output is closed.
pub fn line(text: &str) -> io::Result<()> {
    raw_line(&escaped(text))
}

/// Prints the text of a file, which is escaped only on a terminal.
///
/// # Errors
/// When standard output is closed.
pub fn document(text: &str) -> io::Result<()> {
    if io::stdout().is_terminal() { line(text) } else { raw_line(text) }
}

fn raw_line(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "{text}")?;
    out.flush()
}

/// Begins a new page: clears a terminal, and leaves a line free elsewhere.
///
/// # Errors
/// When standard output is closed.
pub fn clear() -> io::Result<()> {
    match io::stdout().is_terminal() {
        true => raw_line("\x1b[2J\x1b[H"),
        false => line(""),
    }
}

/// Prints a JSON value on a line of its own.
///
/// # Errors
/// When standard output is closed.
pub fn json_line(value: &Value) -> io::Result<()> {
    line(&value.to_string())
}

/// Whether a terminal would obey the character, or reorder the text around it.
pub fn is_hidden(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Replaces the hidden characters other than line ends and tabs by JSON's escapes, so JSON keeps its meaning.
pub fn escaped(text: &str) -> Cow<'_, str> {
    let is_unsafe = |letter| is_hidden(letter) && !matches!(letter, '\n' | '\t');
    if !text.contains(is_unsafe) {
        return text.into();
    }
    let escape = |letter: char| match is_unsafe(letter) {
        true => format!("\\u{:04x}", u32::from(letter)),
        false => letter.to_string(),
    };
    text.chars().map(escape).collect()
}

/// Text that others chose, with control characters as `\n` or `\u{1b}`: a terminal would obey them.
pub fn visible(text: &str) -> String {
    let mut visible = String::with_capacity(text.len());
    for letter in text.chars() {
        match is_hidden(letter) {
            true => visible.extend(letter.escape_default()),
            false => visible.push(letter),
        }
    }
    visible
}

/// Prints rows in columns as wide as their widest cell.
///
/// # Errors
/// When standard output is closed.
pub fn table(header: &[&str], rows: &[Vec<String>]) -> io::Result<()> {
    let rows: Vec<Vec<String>> =
        rows.iter().map(|row| row.iter().map(|cell| visible(cell)).collect()).collect();
    let mut widths: Vec<usize> = header.iter().map(|cell| cell.len()).collect();
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().max(*width);
        }
    }
    let print = |cells: &mut dyn Iterator<Item = &str>| {
        let padded = cells.zip(&widths).map(|(cell, width)| format!("{cell:<width$}"));
        line(padded.collect::<Vec<_>>().join("  ").trim_end())
    };
    print(&mut header.iter().copied())?;
    rows.iter().try_for_each(|row| print(&mut row.iter().map(String::as_str)))
}

/// Prints something worth knowing on standard error.
pub fn note(text: &str) {
    if !is_quiet() {
        // Nobody is left to tell if standard error is closed.
        let _ = writeln!(io::stderr(), "{}", escaped(text));
    }
}

/// Prints an error and what to do about it on standard error.
pub fn error(text: &str, hint: Option<&str>, as_json: bool) {
    let text = match (as_json, hint) {
        (true, _) => json!({ "error": text, "hint": hint }).to_string(),
        (false, Some(hint)) => format!("error: {text}\n  hint: {hint}"),
        (false, None) => format!("error: {text}"),
    };
    note(&journal::prioritized(journal::ERROR, &text));
}

/// A number with commas between thousands.
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Bytes as a person reads them.
pub fn human_bytes(bytes: u64) -> String {
    indicatif::DecimalBytes(bytes).to_string()
}

/// Prints the result of a command as text or as JSON.
pub fn say(as_json: bool, text: &str, value: Value) -> anyhow::Result<()> {
    if as_json {
        json_line(&value)?
    } else {
        line(text)?
    }
    Ok(())
}

/// A count with its noun, such as "1 version" or "1,200 versions".
pub fn counted(count: usize, noun: &str) -> String {
    plural(grouped(count as u64), noun)
}

/// A count as it is written, with its noun in the singular or the regular plural: "1 entry", "1200 batches".
pub fn plural(count: impl Display, noun: &str) -> String {
    let count = count.to_string();
    match noun.strip_suffix('y') {
        _ if count == "1" => format!("1 {noun}"),
        Some(stem) if !stem.ends_with(['a', 'e', 'o', 'u']) => format!("{count} {stem}ies"),
        _ if noun.ends_with("ch") => format!("{count} {noun}es"),
        _ => format!("{count} {noun}s"),
    }
}

/// Prints advice on standard error. The result must be whole: report a skipped, guessed or unchecked part with
/// [`crate::incomplete::report`] instead. `warnings.txt` lists every use, with its reason.
pub fn warning(text: &str, as_json: bool) {
    labelled("warning", text, as_json);
}

/// Prints a note, a hint or a status on standard error.
pub fn labelled(level: &str, text: &str, as_json: bool) {
    note(&match as_json {
        true => json!({ level: text }).to_string(),
        false => format!("{level}: {text}"),
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_json_has_the_same_value() {
        let value = json!({ "a\u{202e}": "\x1b[2J\u{9b}\u{7f}\u{2066}\n" });
        let printed = escaped(&value.to_string()).into_owned();
        assert!(!printed.contains(is_hidden), "{printed:?}");
        assert_eq!(serde_json::from_str::<Value>(&printed).unwrap(), value);
    }

    #[test]
    fn a_noun_agrees_with_its_count() {
        let texts = [plural(1, "entry"), plural(0, "entry"), plural(2, "key"), plural(11, "batch")];
        assert_eq!(texts, ["1 entry", "0 entries", "2 keys", "11 batches"]);
        assert_eq!(counted(1001, "record"), "1,001 records");
    }

    #[test]
    fn thousands_are_separated() {
        let cases = [(0, "0"), (999, "999"), (1000, "1,000"), (1_234_567, "1,234,567")];
        for (number, text) in cases {
            assert_eq!(grouped(number), text);
        }
    }
}
