//! Recognizes the files of sink connectors by their names, which hold the topic, the partition and the first offset.
//!
//! A sink writes values as they are. So its `name=value` directories are no columns, unlike those of Hive.

use super::input::Columns;

/// Confluent's and Lenses' sinks pad offsets to at least this width by default.
const OFFSET_DIGITS: usize = 10;

/// The partition of a file named `TOPIC+PARTITION+OFFSET`, `TOPIC-PARTITION-OFFSET` or `TOPIC(PARTITION_OFFSET)`.
///
/// Dates and counters are written alike. So the partition must also be that of a `partition=N` directory, or else the offset
/// must be padded and not follow a dash.
pub(super) fn partition(path: &str, columns: &Columns) -> Option<i32> {
    let name = path.rsplit('/').next()?;
    let mut stems = name.rmatch_indices('.').map(|(at, _)| &name[..at]).chain([name]);
    let directory = columns.get("partition").flatten().and_then(number);
    stems.find_map(|stem| {
        let (stem, separators) = match stem.strip_suffix(')') {
            Some(stem) => (stem, ['(', '_']),
            None if stem.contains('+') => (stem, ['+', '+']),
            None => (stem, ['-', '-']),
        };
        let (rest, offset) = stem.rsplit_once(separators[1])?;
        let partition = number(rest.rsplit_once(separators[0])?.1)?;
        let is_padded = offset.len() >= OFFSET_DIGITS && separators[0] != '-';
        (is_digits(offset) && (is_padded || directory == Some(partition))).then_some(partition)
    })
}

/// Whether a sink's file holds the keys or the headers of the values in another file.
pub(super) fn is_companion(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let extensions = name.rsplit('+').next().unwrap_or(name).split('.');
    name.contains('+') && extensions.skip(1).any(|part| matches!(part, "keys" | "headers"))
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn number(text: &str) -> Option<i32> {
    text.parse().ok().filter(|_| is_digits(text))
}

#[cfg(test)]
mod tests {
    use super::{Columns, is_companion, partition};

    #[test]
    fn only_a_sinks_name_has_a_partition() {
        let (none, own) = (Columns::default(), Columns::of(&[("partition", Some("1"))]));
        for name in ["a/shop.orders+1+0000000003.json.gz", "orders(1_000000000003).json"] {
            assert_eq!(partition(name, &none), Some(1), "{name}");
        }
        for name in ["orders+1+3.json", "my-orders-1-3.jsonl", "orders-1-3"] {
            assert_eq!([&own, &none].map(|it| partition(name, it)), [Some(1), None], "{name}");
        }
        for name in ["part-00001.json", "sales-2026-01.csv", "log-2-1769860800.json", "a+b.json"] {
            assert_eq!(partition(name, &own), None, "{name}");
        }
    }

    #[test]
    fn keys_and_headers_are_no_values() {
        assert!(is_companion("t+0+0000000000.keys.json") && is_companion("t+0+1.headers.json.gz"));
        assert!(!is_companion("api.keys.v1+0+0000000000.json"));
    }
}
