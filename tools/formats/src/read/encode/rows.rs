//! Applies the schemas to the rows of a text format, several at a time.
//!
//! Invariants:
//! - Rows and errors come in the order of the input.
//! - No row waits for the writer of a pipe.

use std::sync::Arc;

use super::Encoder;
use crate::parallel::{self, Ahead, ITEMS_MAX};
use crate::read::input::{Bad, Options, Reader, Row, catching, held_bytes};
use crate::read::limits::record_bytes;

/// The bytes after which no further row is read ahead.
const BYTES_MAX: usize = 1 << 20;

/// How a row is encoded.
pub(in crate::read) type Step = fn(&Encoder, Row) -> Result<Row, String>;

/// A reader whose rows still lack their schemas.
pub(in crate::read) trait Unencoded: Reader {
    /// How the latest row is encoded.
    fn step(&self) -> Step;
}

/// A reader of finished rows.
pub(in crate::read) fn encoded(
    from: impl Unencoded + 'static,
    options: &Options,
) -> Box<dyn Reader> {
    let Some(encoder) = options.encoder.clone() else { return Box::new(from) };
    Box::new(Encoded { from, encoder, rows: Ahead::default(), at_once: 1, line: 0, end: None })
}

struct Encoded<R> {
    from: R,
    encoder: Arc<Encoder>,
    rows: Ahead<(Row, Step), Result<Row, Bad>>,
    /// Grows from 1, because the check of a file needs only its first row.
    at_once: usize,
    /// Of the last row that was read.
    line: u64,
    /// How the input ended, after `rows`.
    end: Option<Result<(), Bad>>,
}

fn encode(encoder: &Encoder, (row, step): (Row, Step)) -> Result<Row, Bad> {
    let line = row.line;
    catching(line, || step(encoder, row).map_err(|reason| (line, reason)))
}

impl<R: Unencoded> Encoded<R> {
    fn read_ahead(&mut self) {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while self.end.is_none() {
            match catching(self.line + 1, || self.from.next()) {
                Ok(Some(row)) => {
                    self.line = row.line;
                    bytes += record_bytes(&row.record);
                    rows.push((row, self.from.step()));
                }
                end => self.end = Some(end.map(drop)),
            }
            if rows.len() >= self.at_once || bytes >= BYTES_MAX || !self.from.is_at_hand() {
                break;
            }
        }
        self.at_once = ITEMS_MAX.min(4 * self.at_once);
        let encoder = &*self.encoder;
        self.rows = parallel::ahead(rows, |row| encode(encoder, row), held_bytes);
    }
}

impl<R: Unencoded> Reader for Encoded<R> {
    fn next(&mut self) -> Result<Option<Row>, Bad> {
        if self.rows.as_slice().is_empty() {
            self.read_ahead();
        }
        match self.rows.next() {
            Some(row) => row.unwrap_or_else(|row| encode(&self.encoder, row)).map(Some),
            None => self.end.clone().unwrap_or(Ok(())).map(|()| None),
        }
    }

    fn is_at_hand(&self) -> bool {
        !self.rows.as_slice().is_empty() || self.end.is_some() || self.from.is_at_hand()
    }

    fn has_records(&self) -> bool {
        self.from.has_records()
    }
}

#[cfg(test)]
mod tests {
    use jangbu_client::Record;

    use super::{Bad, Encoder, Options, Reader, Row, Step, Unencoded, encoded};
    use crate::read::Flags;
    use crate::read::input::PANICKED;

    /// The schema refuses row 900, and row 1000 has a syntax error. The encoder panics at row 1100, the reader at row 1200.
    struct Numbers {
        line: u64,
        is_live: bool,
    }

    impl Reader for Numbers {
        fn next(&mut self) -> Result<Option<Row>, Bad> {
            self.line += 1;
            let row = Row { record: Record::default(), partition: None, line: self.line };
            match row.line {
                1000 => Err((row.line, "syntax".to_owned())),
                1200 => panic!("a reader has a bug"),
                _ => Ok(Some(row)),
            }
        }

        fn is_at_hand(&self) -> bool {
            !self.is_live
        }
    }

    impl Unencoded for Numbers {
        fn step(&self) -> Step {
            |_, row| match row.line {
                900 => Err("schema".to_owned()),
                1100 => panic!("an encoder has a bug"),
                _ => Ok(row),
            }
        }
    }

    fn open(line: u64, is_live: bool) -> Box<dyn Reader> {
        let flags = Flags::for_test(&[]);
        let encoder = Encoder::new(None, None, &flags).unwrap();
        encoded(Numbers { line, is_live }, &Options::new("file", flags, Some(encoder)))
    }

    #[test]
    fn the_first_error_comes_after_all_rows_before_it() {
        let panics = [(1000, 1100, PANICKED), (1100, 1200, PANICKED)];
        for (start, end, reason) in [[(0, 900, "schema"), (900, 1000, "syntax")], panics].concat() {
            let mut rows = open(start, false);
            for line in start + 1..end {
                assert_eq!(rows.next().unwrap().unwrap().line, line);
            }
            assert_eq!(rows.next(), Err((end, reason.to_owned())));
        }
    }

    #[test]
    fn a_pipe_is_not_read_ahead() {
        let mut rows = open(0, true);
        for _ in 0..10 {
            rows.next().unwrap();
            assert!(!rows.is_at_hand());
        }
    }
}
