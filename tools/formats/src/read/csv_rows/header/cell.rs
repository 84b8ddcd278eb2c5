//! What a trimmed cell looks like, and whether two cells look alike. Bytes outside ASCII count as lower-case letters.

use crate::read::csv_rows::layout::is_number;

/// Whether a cell is a number, time, boolean, `\N`, hash, UUID, email address or URL.
pub(super) fn is_typed(cell: &[u8]) -> bool {
    let is_hex = cell.len() >= 16 && cell.iter().all(|it| it.is_ascii_hexdigit() || *it == b'-');
    let domain = cell.iter().position(|byte| *byte == b'@').filter(|at| *at > 0);
    let is_address = domain.is_some_and(|at| cell[at..].contains(&b'.'))
        || cell.windows(3).any(|window| window == b"://");
    is_number(cell)
        || is_span(cell)
        || is_hex
        || is_address && !cell.contains(&b' ')
        || is_one_of(cell, "true false \\N")
}

pub(super) fn is_null(cell: &[u8]) -> bool {
    cell.is_empty() || is_one_of(cell, "- ? \\N na n/a nan none null unknown")
}

/// Words that commonly name a column and are rarely a value. Those before the `|` also end a name of several words.
const NAMES: &str = "address amount code count date desc description email id name number status text timestamp \
    title type url uuid | account action actor age answer area author body brand category city col color colour \
    column comment comments company content country currency customer day department diagnosis domain event field \
    file filename first firstname gender genre headers host hostname item key kind label lang language last lastname \
    level location message month msg nation note notes owner path payload phone price product quantity question \
    reason region remark role sentence sex sku source state street subject summary surname tag tags target team time \
    topic town username val value word year apellido ciudad nombre nom prénom ville nome cidade naam nachname ort \
    stadt vorname wert имя город 名前 名称 姓名 이름 주소";

/// Those of them that are also surnames, in that spelling.
const SURNAMES: [&[u8]; 8] =
    [b"Brand", b"Day", b"Field", b"Key", b"Kind", b"Lang", b"Price", b"Street"];

/// The words of a column's name; a longer cell is prose.
const NAME_WORDS_MAX: usize = 3;

/// Whether a cell is, or is built from, a usual name of a column: `E-mail`, `userId`, `Job Title`, but not `Mexico City`.
pub(super) fn is_common_name(cell: &[u8]) -> bool {
    if SURNAMES.contains(&cell) {
        return false;
    }
    let without_unit = cell.split(|byte| *byte == b'(').next().unwrap_or(cell).trim_ascii();
    let words: Vec<&[u8]> = without_unit
        .chunk_by(|a, b| {
            is_letter(a) && is_letter(b) && !(a.is_ascii_lowercase() && b.is_ascii_uppercase())
        })
        .filter(|run| starts_with_letter(run))
        .take(NAME_WORDS_MAX + 1)
        .collect();
    let Some(last) = words.last().filter(|_| words.len() <= NAME_WORDS_MAX) else { return false };
    let is_identifier = !without_unit.contains(&b' ');
    is_one_of(&words.concat(), NAMES)
        || is_one_of(last, NAMES.split('|').next().unwrap_or_default())
        || is_identifier && words.iter().all(|word| is_one_of(word, NAMES))
}

/// Whether a cell is a code, path, host or amount rather than words.
pub(super) fn is_code(cell: &[u8]) -> bool {
    let is_mark = |byte: &u8| byte.is_ascii_digit() || b"./\\:@#$%{[".contains(byte);
    // A final full stop ends a sentence or an abbreviation.
    let inner = cell.strip_suffix(b".").unwrap_or(cell);
    inner.first().is_some_and(is_mark) || !inner.contains(&b' ') && inner.iter().any(is_mark)
}

fn is_one_of(cell: &[u8], words: &str) -> bool {
    words.split(' ').any(|word| cell.eq_ignore_ascii_case(word.as_bytes()))
}

/// Whether a cell is a date, time or range, such as `1/22/20`, `2026-01-31T12:00:00Z`, `0-14` or `65+`.
pub(super) fn is_span(cell: &[u8]) -> bool {
    cell.first().is_some_and(u8::is_ascii_digit)
        && (cell.iter().any(|byte| b"-/:".contains(byte)) || cell.ends_with(b"+"))
        && cell.iter().all(|byte| byte.is_ascii_digit() || b"+-.:/ TZ".contains(byte))
}

pub(super) fn year(cell: &[u8]) -> Option<u16> {
    std::str::from_utf8(cell).ok()?.parse().ok().filter(|year| (1900..=2100).contains(year))
}

pub(super) fn is_period(cell: &[u8]) -> bool {
    is_span(cell) || year(cell).is_some()
}

pub(super) fn is_amount(cell: &[u8]) -> bool {
    is_number(cell) && !is_period(cell)
}

pub(super) fn has_digit(cell: &[u8]) -> bool {
    cell.iter().any(u8::is_ascii_digit)
}

pub(super) fn starts_with_letter(cell: &[u8]) -> bool {
    cell.first().is_some_and(is_letter)
}

fn is_letter(byte: &u8) -> bool {
    byte.is_ascii_alphabetic() || !byte.is_ascii()
}

/// Whether two cells are equal except for their numbers.
pub(super) fn differ_in_numbers(one: &[u8], other: &[u8]) -> bool {
    without_numbers(one).eq(without_numbers(other))
}

/// The bytes of a cell, with one `0` for each run of digits.
fn without_numbers(cell: &[u8]) -> impl Iterator<Item = u8> {
    let runs = cell.chunk_by(|a, b| a.is_ascii_digit() && b.is_ascii_digit());
    runs.map(|run| if run[0].is_ascii_digit() { b'0' } else { run[0] })
}

/// Whether `cell` has the shape of `name`: its first punctuation mark, or its mix of digits, letters and spaces.
///
/// Words have no shape, even if they are joined as in `event_type` or `first-name`.
pub(super) fn are_alike(name: &[u8], cell: &[u8]) -> bool {
    let mark = name.iter().find(|byte| byte.is_ascii_punctuation() && !b"_-,'".contains(*byte));
    let shares_mark = mark.is_some_and(|mark| {
        cell.contains(mark) && (name.first() == Some(mark)) == (cell.first() == Some(mark))
    });
    let mix = |text: &[u8]| {
        let has_lower = text.iter().any(|byte| byte.is_ascii_lowercase() || !byte.is_ascii());
        (has_digit(text), has_lower, text.iter().any(is_letter), text.contains(&b' '))
    };
    let start =
        |text: &[u8]| (text.first().is_some_and(u8::is_ascii_digit), starts_with_letter(text));
    // A hash or a random id begins with any of its characters.
    let is_random =
        || !name.contains(&b' ') && without_numbers(name).filter(|it| *it == b'0').count() > 1;
    shares_mark
        || has_digit(name) && mix(name) == mix(cell) && (start(name) == start(cell) || is_random())
}
