//! Rewrites the loose syntax of JavaScript (ECMA-262, Annex B) and Java into what the Rust parsers read the same way.

/// `pattern` with literal hyphens, brackets and braces escaped, and needless escapes removed.
pub(super) fn strict(pattern: &str) -> String {
    let mut out = String::with_capacity(pattern.len());
    let (mut rest, mut is_in_class, mut follows_set) = (pattern, false, false);
    while let Some(first) = rest.chars().next() {
        let (bytes, replacement) = match first {
            '\\' => escape(rest, is_in_class),
            '-' if is_in_class && (follows_set || is_set(&rest[1..])) => (1, Some(r"\-".into())),
            '[' if is_in_class => (1, Some(r"\[".into())),
            '[' if rest.starts_with("[^]") => (3, Some(r"[\s\S]".into())),
            '[' if rest.starts_with("[]") => (2, Some(r"[^\s\S]".into())),
            '{' if !is_in_class && let Some(bytes) = count_bytes(rest) => (bytes, None),
            '{' | '}' | ']' if !is_in_class => (1, Some(format!("\\{first}"))),
            '[' | ']' => {
                is_in_class = first == '[';
                (1, None)
            }
            _ => (first.len_utf8(), None),
        };
        out.push_str(replacement.as_deref().unwrap_or(&rest[..bytes]));
        follows_set = is_set(rest);
        rest = &rest[bytes..];
    }
    out
}

/// Whether `text` begins with an escape for several characters, which cannot be the end of a range.
fn is_set(text: &str) -> bool {
    matches!(text.as_bytes(), [b'\\', letter, ..] if b"dDsSwWpP".contains(letter))
}

/// The length of the `{2}`, `{2,}` or `{2,5}` that `text` begins with.
fn count_bytes(text: &str) -> Option<usize> {
    let is_digit = |each: char| each.is_ascii_digit();
    let rest = text[1..].strip_prefix(is_digit)?.trim_start_matches(is_digit);
    let rest = rest.strip_prefix(',').unwrap_or(rest).trim_start_matches(is_digit);
    Some(text.len() - rest.strip_prefix('}')?.len())
}

/// The length of the escape that `text` begins with, and its replacement.
fn escape(text: &str, is_in_class: bool) -> (usize, Option<String>) {
    let Some(letter) = text[1..].chars().next() else { return (1, None) };
    let bytes = 1 + letter.len_utf8();
    let code = |code: u8| Some(format!("\\x{code:02x}"));
    match (letter, text.as_bytes().get(bytes)) {
        ('p' | 'P' | 'u' | 'x', Some(b'{')) => {
            (text.find('}').map_or(text.len(), |at| at + 1), None)
        }
        ('u', _) if let Some(pair) = surrogate_pair(text) => (12, Some(pair.into())),
        ('c', Some(next)) if next.is_ascii_alphabetic() => (3, code(next % 32)),
        ('0', next) if !next.is_some_and(u8::is_ascii_digit) => (2, code(0)),
        ('b', _) if is_in_class => (2, code(8)),
        ('-', _) if is_in_class => (2, None),
        _ if letter.is_ascii_alphanumeric() || r"^$\.*+?()[]{}|".contains(letter) => (2, None),
        _ => (bytes, Some(letter.into())),
    }
}

fn surrogate_pair(text: &str) -> Option<char> {
    let unit = |at: usize| u16::from_str_radix(text.get(at..at + 6)?.strip_prefix(r"\u")?, 16).ok();
    char::decode_utf16([unit(0)?, unit(6)?]).next()?.ok().filter(|pair| pair.len_utf16() == 2)
}
