//! The syntax of `.properties` files, as `java.util.Properties::load` defines it.

use std::fs::File;
use std::io;
use std::path::Path;

use jangbu_wire::text;
use java_properties::{LineContent, PropertiesIter};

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
    // java-properties drops a last line that ends with a backslash, unless a line end follows.
    let mut lines: Vec<_> = text.split('\n').map(|line| joined_pairs(trimmed(line))).collect();
    lines.push(String::new());
    let is_comment =
        |number: usize| lines[number - 1].trim_start_matches(BLANKS).starts_with(['#', '!']);
    let text = lines.join("\n");
    let parsed = PropertiesIter::new_with_encoding(text.as_bytes(), text::UTF_8);
    let pairs = parsed.filter_map(|line| match line {
        Ok(line) => match (line.line_number(), line.consume_content()) {
            (number, LineContent::KVPair(name, value)) => Some((number, Some((name, value)))),
            (_, LineContent::Comment(_)) => None,
        },
        // Unlike Java, it checks the escapes of comments, such as `# C:\users`.
        Err(error) => {
            let number = error.line_number().expect("only I/O errors lack a line");
            (!is_comment(number)).then_some((number, None))
        }
    });
    pairs.collect()
}

/// Without unescaped blanks at the end.
fn trimmed(line: &str) -> &str {
    let bare = line.trim_end_matches(BLANKS);
    let escaped_bytes = (bare.len() - bare.trim_end_matches('\\').len()) % 2;
    line.get(..bare.len() + escaped_bytes).unwrap_or(line)
}

/// Replaces each surrogate pair of `\u` escapes, which Java writes and java-properties refuses, with its character.
fn joined_pairs(mut rest: &str) -> String {
    let mut line = String::new();
    while let Some(at) = rest.find('\\') {
        let unit = |at| u16::from_str_radix(rest.get(at..at + 6)?.strip_prefix("\\u")?, 16).ok();
        let pair = unit(at).zip(unit(at + 6)).map(<[u16; 2]>::from);
        let letter = pair.and_then(|pair| char::decode_utf16(pair).next()?.ok());
        if let Some(letter) = letter.filter(|letter| letter.len_utf16() == 2) {
            line.push_str(&rest[..at]);
            line.push(letter);
            rest = &rest[at + 12..];
        } else {
            let end = at + 1 + usize::from(rest[at + 1..].starts_with('\\'));
            line.push_str(&rest[..end]);
            rest = &rest[end..];
        }
    }
    line + rest
}

#[cfg(test)]
mod tests {
    use proptest::proptest;

    use super::parse;

    #[test]
    fn javas_syntax_is_understood() {
        let text = "\u{feff}a=1 \t\n  # comment \\\n! C:\\users\n\nb : x=y\nc  two words\nd=one,\\\n   #two\\\\\n\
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
    fn text_is_unicode_and_an_escaped_backslash_begins_no_escape() {
        assert_eq!(parse("a=ä장😀").unwrap()[0].value, "ä장😀");
        assert_eq!(parse(r"a=\\ud83d\\ude00\u0041\u0042").unwrap()[0].value, r"\ud83d\ude00AB");
    }

    #[test]
    fn a_name_that_is_not_what_it_seems_is_reported_by_its_line() {
        for line in ["a\0=\x001\0", "\u{a0}a=1", "a\u{200b}=1", "\x1aa=1", "a\u{ff1d}1"] {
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
