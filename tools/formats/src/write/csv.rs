//! CSV output that a spreadsheet can open without running a record's content as a formula.
//!
//! Null is an empty cell and an empty string is `""`, as PostgreSQL writes them.

use std::io::{self, Write};

use jangbu_base::protocol::bytes_in_json::base64;

/// Whether a spreadsheet may evaluate the text. A negative number is only a number.
pub(super) fn is_formula(text: &str) -> bool {
    // Spreadsheets may trim a cell first, and East Asian ones accept the full-width signs.
    const SIGNS: [char; 8] = ['=', '+', '-', '@', '\u{ff1d}', '\u{ff0b}', '\u{ff0d}', '\u{ff20}'];
    let is_blank =
        |letter: char| letter.is_whitespace() || letter.is_control() || letter == '\u{feff}';
    let is_number = || {
        text.starts_with('-')
            && text.ends_with(|letter: char| letter.is_ascii_digit())
            && text.parse::<f64>().is_ok()
    };
    text.starts_with(['\t', '\r'])
        || (text.trim_start_matches(is_blank).starts_with(SIGNS) && !is_number())
}

/// The cell of a key or value, in base64 if it is a formula or has a NUL, at which many readers stop.
pub(super) fn inert(cell: String) -> String {
    if is_formula(&cell) || cell.contains('\0') {
        format!("base64:{}", base64(cell.as_bytes()))
    } else {
        cell
    }
}

/// Writes one row.
pub(super) fn line<'a>(
    out: &mut impl Write,
    cells: impl Iterator<Item = Option<&'a str>>,
) -> io::Result<()> {
    let needs_quotes = |byte: u8| matches!(byte, b',' | b'"' | b'\r' | b'\n');
    for (index, cell) in cells.enumerate() {
        if index > 0 {
            out.write_all(b",")?;
        }
        match cell {
            None => {}
            Some(text) if text.is_empty() || text.bytes().any(needs_quotes) => {
                out.write_all(&quoted(text))?;
            }
            Some(text) => out.write_all(text.as_bytes())?,
        }
    }
    out.write_all(b"\n")
}

/// The text in quotes, with its own quotes doubled.
fn quoted(text: &str) -> Vec<u8> {
    // Every byte that is skipped stays a quote, so the loop needs no branch.
    let (mut cell, mut end) = (vec![b'"'; 2 * text.len() + 2], 1);
    for byte in text.bytes() {
        cell[end] = byte;
        end += 1 + usize::from(byte == b'"');
    }
    cell.truncate(end + 1);
    cell
}

#[cfg(test)]
mod tests {
    use super::{inert, is_formula, quoted};

    #[test]
    fn quotes_are_doubled() {
        for text in ["", "\"", "a\"\"é,\""] {
            assert_eq!(quoted(text), format!("\"{}\"", text.replace('"', "\"\"")).into_bytes());
        }
    }

    #[test]
    fn formulas_are_encoded_and_other_text_is_not() {
        for text in ["=1+1", "+1", "-1+2", "-inf", "@SUM(A1)", " \n=1", "\tx", "\rx", "\u{ff1d}1"] {
            assert!(is_formula(text), "{text:?}");
        }
        for text in ["", "a=b", "-5", "-0.25", "-1.5e-3", "1+1", "{\"a\":-1}", "base64:+w=="] {
            assert_eq!(inert(text.to_owned()), text);
        }
        assert_eq!(inert("=1+1".to_owned()), "base64:PTErMQ==");
        assert_eq!(inert("a\0".to_owned()), "base64:YQA=");
    }
}
