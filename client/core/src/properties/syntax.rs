//! The syntax of `.properties` files, as `java.util.Properties::load` defines it.

use std::fs::File;
use std::io;
use std::path::Path;

use jangbu_wire::text;

use super::problem::Fault;
use super::{Entry, PropertiesError};

const FILE_BYTES_MAX: u64 = 1 << 20;
const BLANKS: [char; 3] = [' ', '\t', '\x0c'];

pub(super) fn read(path: &Path) -> io::Result<String> {
    Ok(text::decode_latin1_file(&text::read_bytes(File::open(path)?, FILE_BYTES_MAX)?)?)
}

pub(super) fn parse(text: &str) -> Result<Vec<Entry>, PropertiesError> {
    let (mut entries, mut problems) = (Vec::new(), Vec::new());
    let mut refuse = |line: u64, reason: &str| {
        problems.push(Fault::invalid(reason).of(format!("(line {line})")));
    };
    let text = text::decode_file(text.as_bytes()).unwrap_or_else(|error| {
        refuse(error.line, &format!("{}; save the whole file as UTF-8", error.cause));
        String::new()
    });
    for (line, pair) in pairs(&text) {
        match pair {
            None => refuse(line as u64, "invalid \\u escape; write a backslash as \\\\"),
            Some((name, _)) if name.contains(is_deceptive) => refuse(
                line as u64,
                "the name has an invisible character or a symbol that is not ASCII; retype it",
            ),
            Some((name, value)) => entries.push(Entry { name, value, line: Some(line) }),
        }
    }
    PropertiesError::check(problems).map(|()| entries)
}

/// Such a character makes a known name an unknown one, which a reader may ignore.
fn is_deceptive(letter: char) -> bool {
    !(letter == ' ' || letter.is_ascii_graphic() || letter.is_alphanumeric())
}

/// Each property's first line, with its name and value unless an escape is invalid.
fn pairs(text: &str) -> Vec<(usize, Option<(String, String)>)> {
    let pair = |(number, line): (usize, String)| {
        let (name, value) = split(&line);
        (number, unescape(name).zip(unescape(value)))
    };
    logical_lines(text).into_iter().map(pair).collect()
}

/// Joins continued lines and drops comments. Each result has the number of its first line.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let mut lines = text.split('\n').map(|line| line.trim_start_matches(BLANKS)).zip(1..);
    let mut all = Vec::new();
    while let Some((mut line, number)) = lines.next() {
        if line.starts_with(['#', '!']) {
            continue;
        }
        let mut joined = String::new();
        while (line.len() - line.trim_end_matches('\\').len()) % 2 == 1 {
            joined.push_str(&line[..line.len() - 1]);
            line = lines.next().map_or("", |(next, _)| next);
        }
        joined.push_str(line);
        if !joined.is_empty() {
            all.push((number, joined));
        }
    }
    all
}

/// The name ends at the first unescaped `=`, `:` or blank.
fn split(line: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let end = line.find(|letter: char| {
        let is_end = !is_escaped && (matches!(letter, '=' | ':') || BLANKS.contains(&letter));
        is_escaped = !is_escaped && letter == '\\';
        is_end
    });
    let (name, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(BLANKS);
    (name, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(BLANKS))
}

/// Also drops unescaped blanks at the end. `\u` escapes are UTF-16 code units, so two may make one character.
fn unescape(text: &str) -> Option<String> {
    let (mut units, mut kept, mut letters) = (Vec::new(), 0, text.chars());
    while let Some(letter) = letters.next() {
        match (letter, if letter == '\\' { letters.next() } else { None }) {
            (_, Some('u')) => {
                let unit =
                    (0..4).try_fold(0, |unit, _| Some(unit * 16 + letters.next()?.to_digit(16)?));
                units.push(u16::try_from(unit?).ok()?);
            }
            (_, Some('t')) => units.push(0x09),
            (_, Some('n')) => units.push(0x0a),
            (_, Some('f')) => units.push(0x0c),
            (_, Some('r')) => units.push(0x0d),
            (_, Some(plain)) | (plain, None) => {
                units.extend_from_slice(plain.encode_utf16(&mut [0; 2]))
            }
        }
        if !BLANKS.contains(&letter) {
            kept = units.len();
        }
    }
    String::from_utf16(&units[..kept]).ok()
}

#[cfg(test)]
mod tests {
    use proptest::proptest;

    use super::parse;

    #[test]
    fn javas_syntax_is_understood() {
        let text = "\u{feff}a=1 \t\n  # comment \\\n!too\n\nb : x=y\nc  two words\nd=one,\\\n   #two\\\\\n\
            e\\ \\:f=\\t\\u00e4\\ud83d\\ude00\\q\\  \nbare\ng==\nh=last\\";
        let expected = [
            ("a", "1"),
            ("b", "x=y"),
            ("c", "two words"),
            ("d", "one,#two\\"),
            ("e :f", "\tä😀q "),
            ("bare", ""),
            ("g", "="),
            ("h", "last"),
        ];
        for end in ["\n", "\r\n", "\r"] {
            let entries = parse(&text.replace('\n', end)).unwrap();
            let pairs: Vec<_> = entries.iter().map(|it| (&*it.name, &*it.value)).collect();
            assert_eq!(pairs, expected);
            assert_eq!(entries[4].line, Some(9));
        }
    }

    #[test]
    fn a_name_that_is_not_what_it_seems_is_reported_by_its_line() {
        for line in ["a\0=\01\0", "\u{a0}a=1", "a\u{200b}=1", "\x1aa=1", "a\u{ff1d}1"] {
            let error = parse(&format!("größe=1\n{line}")).err().unwrap();
            assert_eq!(error.problems()[0].name(), "(line 2)", "{line:?}");
        }
        assert_eq!(parse("a=1\n\u{feff}b=2\n\x1a").unwrap()[1].name, "b");
    }

    #[test]
    fn a_bad_escape_is_reported_by_its_line() {
        let error = parse("a=C:\\users\nb=1\nc=\\ud83d\nd=\\u12").err().unwrap();
        let names: Vec<_> = error.problems().iter().map(|problem| problem.name()).collect();
        assert_eq!(names, ["(line 1)", "(line 3)", "(line 4)"]);
    }

    proptest! {
        #[test]
        fn no_text_swallows_a_line_after_a_blank_one(text in r"([\\\r\n\x0c #!:=u]|.){0,40}") {
            if let Ok(entries) = parse(&format!("{text}\r\n\r\nlast=1")) {
                assert_eq!(entries.last().unwrap().name, "last");
            }
        }
    }
}
