//! Tables of cells: sorted, filtered, and printed as text or as JSON.

use std::cmp::Ordering;
use std::collections::VecDeque;

use jangbu_terminal::output;
use serde_json::{Map, Value, json};

/// What stands in a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Column {
    pub(super) title: &'static str,
    /// What JSON calls it.
    pub(super) name: &'static str,
    /// Sorted from the largest, and written at the right.
    pub(super) is_number: bool,
}

/// A column of words.
pub(super) const fn words(title: &'static str, name: &'static str) -> Column {
    Column { title, name, is_number: false }
}

/// A column of numbers.
pub(super) const fn numbers(title: &'static str, name: &'static str) -> Column {
    Column { title, name, is_number: true }
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Cell {
    Text(String),
    /// Brokers, the preferred leader first.
    Ids(Vec<i32>),
    Count(i64),
    Bytes(u64),
    /// So many a second.
    Rate(f64),
    /// Milliseconds that a share of something did not pass.
    Within(f64),
    /// The latest values, the newest last.
    History(VecDeque<f64>),
    Unknown,
}

impl Cell {
    pub(super) fn count(count: usize) -> Self {
        Self::Count(i64::try_from(count).unwrap_or(i64::MAX))
    }

    pub(super) fn rate(rate: Option<f64>) -> Self {
        rate.map_or(Self::Unknown, Self::Rate)
    }

    pub(super) fn to_text(&self) -> String {
        match self {
            Self::Text(text) => jangbu_terminal::output::visible(text),
            Self::Ids(ids) => ids.iter().map(i32::to_string).collect::<Vec<_>>().join(","),
            Self::Count(count) => match u64::try_from(*count) {
                Ok(count) => output::grouped(count),
                Err(_) => count.to_string(),
            },
            Self::Bytes(bytes) => output::human_bytes(*bytes),
            Self::Rate(rate) if *rate > 0.0 && *rate < 10.0 => format!("{rate:.1}"),
            #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "shown")]
            Self::Rate(rate) => output::grouped(rate.round() as u64),
            Self::Within(ms) if ms.is_infinite() => "+Inf".to_owned(),
            Self::Within(ms) => format!("{ms}"),
            Self::History(values) => bars(values),
            Self::Unknown => "-".to_owned(),
        }
    }

    fn to_json(&self) -> Value {
        match self {
            Self::Text(text) => json!(text),
            Self::Ids(ids) => json!(ids),
            Self::Count(count) => json!(count),
            Self::Bytes(bytes) => json!(bytes),
            // No JSON number is infinite: null, as where nothing is known.
            Self::Rate(number) | Self::Within(number) => json!(number),
            Self::History(values) => json!(values),
            Self::Unknown => Value::Null,
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "only compared")]
    fn number(&self) -> Option<f64> {
        match self {
            Self::Count(count) => Some(*count as f64),
            Self::Bytes(bytes) => Some(*bytes as f64),
            Self::Rate(number) | Self::Within(number) => Some(*number),
            Self::History(values) => values.back().copied(),
            Self::Text(_) | Self::Ids(_) | Self::Unknown => None,
        }
    }

    /// Numbers by size, else by text; what is not known comes before all.
    fn compare(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Text(a), Self::Text(b)) => a.cmp(b),
            (Self::Ids(a), Self::Ids(b)) => a.cmp(b),
            _ => self
                .number()
                .unwrap_or(f64::NEG_INFINITY)
                .total_cmp(&other.number().unwrap_or(f64::NEG_INFINITY)),
        }
    }
}

/// A bar for each value, as high as its share of the largest.
fn bars(values: &VecDeque<f64>) -> String {
    const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let largest = values.iter().copied().fold(0.0, f64::max);
    let bar = |value: &f64| {
        let share = if largest > 0.0 { value / largest } else { 0.0 };
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "from 0 to 7, and saturates"
        )]
        let height = (share * 7.0).round() as usize;
        BARS[height.min(7)]
    };
    values.iter().map(bar).collect()
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Row {
    /// What the row is of; the same at the next look.
    pub(super) key: String,
    pub(super) cells: Vec<Cell>,
}

impl Row {
    pub(super) fn texts(&self) -> Vec<String> {
        self.cells.iter().map(Cell::to_text).collect()
    }

    fn has(&self, letters: &str) -> bool {
        let has = |cell: &Cell| cell.to_text().to_lowercase().contains(letters);
        self.cells.iter().any(has)
    }
}

/// The column that rows are sorted by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Sort {
    pub(super) column: usize,
    pub(super) is_descending: bool,
}

impl Sort {
    /// By a column, words from a to z and numbers from the largest.
    pub(super) fn by(columns: &[Column], column: usize) -> Self {
        Self { column, is_descending: columns[column].is_number }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Table {
    pub(super) columns: &'static [Column],
    pub(super) rows: Vec<Row>,
}

impl Table {
    /// Sorts; rows that are equal stay in the order they were made in.
    pub(super) fn sort(&mut self, sort: Sort) {
        self.rows.sort_by(|a, b| {
            let order = a.cells[sort.column].compare(&b.cells[sort.column]);
            if sort.is_descending { order.reverse() } else { order }
        });
    }

    /// Leaves only rows with these letters in one of their cells, in capitals or not.
    pub(super) fn filter(&mut self, letters: &str) {
        let letters = letters.to_lowercase();
        self.rows.retain(|row| row.has(&letters));
    }

    pub(super) fn to_json(&self) -> Value {
        let object = |row: &Row| {
            let named = self.columns.iter().zip(&row.cells);
            let fields: Map<String, Value> =
                named.map(|(column, cell)| (column.name.to_owned(), cell.to_json())).collect();
            Value::Object(fields)
        };
        self.rows.iter().map(object).collect()
    }

    pub(super) fn print(&self) -> std::io::Result<()> {
        let header: Vec<_> = self.columns.iter().map(|column| column.title).collect();
        let rows: Vec<_> = self.rows.iter().map(Row::texts).collect();
        output::table(&header, &rows)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Cell, Column, Row, Sort, Table, numbers, words};

    const COLUMNS: &[Column] = &[words("NAME", "name"), numbers("RATE", "rate")];

    fn table() -> Table {
        let row = |name: &str, rate| Row {
            key: name.to_owned(),
            cells: vec![Cell::Text(name.to_owned()), Cell::rate(rate)],
        };
        let rows = vec![row("b", Some(2.0)), row("Ab", None), row("c", Some(1234.5))];
        Table { columns: COLUMNS, rows }
    }

    fn names(table: &Table) -> Vec<&str> {
        table.rows.iter().map(|row| row.key.as_str()).collect()
    }

    #[test]
    fn numbers_are_sorted_from_the_largest_and_words_from_a() {
        let mut table = table();
        table.sort(Sort::by(COLUMNS, 1));
        assert_eq!(names(&table), ["c", "b", "Ab"]);
        table.sort(Sort { is_descending: false, ..Sort::by(COLUMNS, 1) });
        assert_eq!(names(&table), ["Ab", "b", "c"]);
        table.sort(Sort::by(COLUMNS, 0));
        assert_eq!(names(&table), ["Ab", "b", "c"]);
    }

    #[test]
    fn a_filter_looks_into_all_cells() {
        let filtered = |letters| {
            let mut table = table();
            table.filter(letters);
            names(&table).join(" ")
        };
        assert_eq!([filtered("B"), filtered("1,23"), filtered("x")], ["b Ab", "c", ""]);
    }

    #[test]
    fn json_has_numbers_and_null_where_nothing_is_known() {
        let rows = json!([
            { "name": "b", "rate": 2.0 }, { "name": "Ab", "rate": null }, { "name": "c", "rate": 1234.5 }
        ]);
        assert_eq!(table().to_json(), rows);
    }

    #[test]
    fn cells_are_written_for_people() {
        let cases = [
            (Cell::Ids(vec![3, 1]), "3,1"),
            (Cell::Count(12_345), "12,345"),
            (Cell::Count(-3), "-3"),
            (Cell::Rate(0.0), "0"),
            (Cell::Rate(0.25), "0.2"),
            (Cell::Rate(1234.5), "1,235"),
            (Cell::Within(2.5), "2.5"),
            (Cell::Within(f64::INFINITY), "+Inf"),
            (Cell::History([0.0, 50.0, 100.0].into()), "▁▅█"),
            (Cell::History([0.0, 0.0].into()), "▁▁"),
            (Cell::Unknown, "-"),
        ];
        for (cell, text) in cases {
            assert_eq!(cell.to_text(), text);
        }
    }
}
