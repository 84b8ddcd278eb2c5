//! Files of group offsets, in the CSV of `kafka-consumer-groups --reset-offsets` with `--export` and `--from-file`.
//!
//! One group has lines of `TOPIC,PARTITION,OFFSET`, and several have `GROUP,TOPIC,PARTITION,OFFSET`. There is no header.

use std::collections::BTreeMap;

use csv::{ReaderBuilder, StringRecord, Writer};
use jangbu_wire::text::without_mark;

/// The largest file that a command reads.
pub const FILE_BYTES_MAX: u64 = 64 << 20;
const EXPECTED: &str = "expected TOPIC,PARTITION,OFFSET or GROUP,TOPIC,PARTITION,OFFSET";

/// The offsets of one group, by topic and partition.
pub type Offsets = BTreeMap<(String, i32), i64>;

/// The contents of a file, which has at least one offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Positions {
    /// For whichever group it is loaded into.
    One(Offsets),
    ByGroup(BTreeMap<String, Offsets>),
}

/// Why a file cannot be loaded.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{reason}", if *line > 0 { format!("line {line}: ") } else { String::new() })]
pub struct Invalid {
    /// 0 if it concerns the whole file.
    pub line: u64,
    pub reason: String,
}

impl Positions {
    /// Also accepts what editors and spreadsheets add: a byte-order mark, a header, blank rows and columns, semicolons and tabs.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        let whole = |reason: &str| Invalid { line: 0, reason: reason.to_owned() };
        if text.contains('\0') {
            return Err(whole("the file is binary or UTF-16; save it as CSV in UTF-8"));
        }
        let text = without_mark(text);
        // Every line ends with an offset, so its last separator is the file's.
        let first = text.lines().find(|line| !line.trim().is_empty()).unwrap_or_default();
        let delimiter = first.bytes().rfind(|byte| b",;\t".contains(byte)).unwrap_or(b',');
        let mut reader = ReaderBuilder::new();
        reader.has_headers(false).flexible(true).delimiter(delimiter);
        let (mut groups, mut width) = (BTreeMap::<String, Offsets>::new(), None);
        for row in reader.from_reader(text.as_bytes()).into_records() {
            let mut row = row.map_err(|error| whole(&error.to_string()))?;
            row.truncate(
                row.len() - row.iter().rev().take_while(|it| it.trim().is_empty()).count(),
            );
            if row.is_empty() || width.is_none() && is_header(&row) {
                continue;
            }
            let columns = *width.get_or_insert(row.len());
            add(&mut groups, &row, columns).map_err(|reason| {
                let start = row.position().map_or(0, csv::Position::byte);
                Invalid { line: line_at(text, start), reason }
            })?;
        }
        match width {
            None => Err(whole(&format!("the file has no offsets; {EXPECTED}"))),
            Some(3) => Ok(Self::One(groups.into_values().next().unwrap_or_default())),
            Some(_) => Ok(Self::ByGroup(groups)),
        }
    }

    /// The offsets that apply to `group`.
    pub fn of_group(self, group: &str) -> Result<Offsets, Invalid> {
        match self {
            Self::One(offsets) => Ok(offsets),
            Self::ByGroup(mut groups) => groups.remove(group).ok_or_else(|| {
                let names: Vec<_> = groups.keys().take(5).map(|it| format!("{it:.64}")).collect();
                let more = if groups.len() > names.len() { " and others" } else { "" };
                let names = names.join(", ");
                let reason =
                    format!("the file has no offsets of group {group:.249}, only of {names}{more}");
                Invalid { line: 0, reason }
            }),
        }
    }

    /// The text of the file.
    pub fn to_csv(&self) -> String {
        let groups: Vec<(Option<&String>, &Offsets)> = match self {
            Self::One(offsets) => vec![(None, offsets)],
            Self::ByGroup(groups) => {
                groups.iter().map(|(id, offsets)| (Some(id), offsets)).collect()
            }
        };
        let mut out = Writer::from_writer(Vec::new());
        for (group, offsets) in groups {
            for ((topic, partition), offset) in offsets {
                let numbers = [partition.to_string(), offset.to_string()];
                let cells = group.into_iter().chain([topic]).chain(&numbers);
                out.write_record(cells).expect("a vector takes rows of one width");
            }
        }
        let bytes = out.into_inner().expect("a vector takes every write");
        String::from_utf8(bytes).expect("the cells are text")
    }
}

/// The line of the row that begins at `start`, or after the line ends there.
fn line_at(text: &str, start: u64) -> u64 {
    let rest = usize::try_from(start).ok().and_then(|start| text.get(start..)).unwrap_or_default();
    let before = text.len() - rest.trim_start_matches(['\r', '\n']).len();
    jangbu_wire::text::line_ends(&text.as_bytes()[..before]) + 1
}

fn is_header(row: &StringRecord) -> bool {
    let names = row.iter().rev().zip(["offset", "partition", "topic", "group"]);
    row.len() >= 3 && names.into_iter().all(|(cell, name)| cell.trim().eq_ignore_ascii_case(name))
}

fn add(
    groups: &mut BTreeMap<String, Offsets>,
    row: &StringRecord,
    columns: usize,
) -> Result<(), String> {
    let (group, topic, partition, offset) = match row.iter().collect::<Vec<_>>()[..] {
        _ if row.len() != columns => {
            return Err(format!("it has {} columns, but the first line has {columns}", row.len()));
        }
        [topic, partition, offset] => ("", topic.trim(), partition, offset),
        [group, topic, partition, offset] if !group.is_empty() => {
            (group, topic.trim(), partition, offset)
        }
        _ => return Err(EXPECTED.to_owned()),
    };
    if topic.is_empty() {
        return Err(format!("the topic is missing; {EXPECTED}"));
    }
    let partition =
        i32::try_from(number("partition", partition)?).map_err(|_| "the partition is too large")?;
    let offset = number("offset", offset)?;
    match groups.entry(group.to_owned()).or_default().insert((topic.to_owned(), partition), offset)
    {
        Some(earlier) if earlier != offset => Err(format!(
            "an earlier line gives {topic:.249}-{partition} the offset {earlier}; keep one of them"
        )),
        _ => Ok(()),
    }
}

fn number(name: &str, cell: &str) -> Result<i64, String> {
    let cell = cell.trim();
    cell.parse().ok().filter(|number| *number >= 0).ok_or_else(|| {
        let hint = if cell.contains("E+") {
            "; a spreadsheet has rounded it, so save the offsets again"
        } else {
            ""
        };
        format!("the {name} `{cell:.40}` is not a whole number of at least 0{hint}")
    })
}

#[cfg(test)]
mod tests {
    use super::{Offsets, Positions};

    fn offsets() -> Offsets {
        [(("t".to_owned(), 0), 5), (("t".to_owned(), 10), 1 << 40)].into()
    }

    #[test]
    fn both_layouts_are_written_as_kafka_does_and_read_back() {
        let one = Positions::One(offsets());
        assert_eq!(one.to_csv(), "t,0,5\nt,10,1099511627776\n");
        let several = Positions::ByGroup([("a,\"b;".to_owned(), offsets())].into());
        assert!(several.to_csv().starts_with("\"a,\"\"b;\",t,0,5\n"));
        for positions in [one, several] {
            assert_eq!(Positions::parse(&positions.to_csv()), Ok(positions));
        }
    }

    #[test]
    fn a_file_that_an_editor_has_saved_gives_the_same_offsets() {
        for text in [
            "\u{feff}t,0,5\r\nt,10,1099511627776\r\n\r\n",
            "Topic;Partition;Offset\r\"t\";\"0\";\"5\"\rt;10;1099511627776\r;;",
            "topic,partition,offset,\nt,0,5, ,\nt,10,1099511627776",
            "\nt\t10\t1099511627776\nt\t0\t 5 \nt\t0\t5",
            "GROUP,TOPIC,PARTITION,OFFSET\ng,t,0,5\nother,t,0,6\ng,t,10,1099511627776",
        ] {
            assert_eq!(
                Positions::parse(text).and_then(|it| it.of_group("g")),
                Ok(offsets()),
                "{text}"
            );
        }
    }

    #[test]
    fn a_wrong_file_is_refused_with_its_line() {
        for (text, expected) in [
            ("\n", "the file has no offsets"),
            ("t\0,\0", "UTF-16"),
            ("t,0", "line 1: expected TOPIC"),
            ("t,0,5\r\n\r\ng,t,1,5", "line 3: it has 4 columns"),
            ("t,0,5\nt,0,6", "line 2: an earlier line"),
            ("t,0,-1", "`-1` is not"),
            ("t,0,2.74878E+11", "spreadsheet"),
            ("t,4294967296,1", "too large"),
            ("other,t,0,1", "only of other"),
        ] {
            let error = Positions::parse(text).and_then(|it| it.of_group("g")).unwrap_err();
            assert!(error.to_string().contains(expected), "{text}: {error}");
        }
    }
}
