//! Writes the cells of a sheet to a file as CSV, with every value quoted and an empty line for each empty row.

use std::fs::File;
use std::io::{self, BufWriter, Seek, Write};

use anyhow::{anyhow, ensure};

use super::{Position, cell};

/// Shared strings let a small workbook stand for any amount of text.
const BYTES_MAX: u64 = 4 << 30;

/// The largest sheets of LibreOffice; Excel's are smaller.
const ROWS_MAX: u32 = 1 << 24;
const COLUMNS_MAX: u32 = 1 << 14;

pub(super) struct Spool {
    to: BufWriter<File>,
    /// The position of the latest cell.
    last: Option<Position>,
    bytes: u64,
}

impl Spool {
    pub(super) fn new(file: File) -> Self {
        Self { to: BufWriter::with_capacity(1 << 16, file), last: None, bytes: 0 }
    }

    /// Appends a cell, which must come after the previous one in reading order.
    pub(super) fn push(&mut self, position: Position, text: &str) -> anyhow::Result<()> {
        let (row, column) = position;
        ensure!(
            row < ROWS_MAX && column < COLUMNS_MAX && self.last < Some(position),
            "the workbook is damaged: cell {} is out of order or outside the sheet",
            cell::name(position)
        );
        let (last_row, last_column) = self.last.replace(position).unwrap_or_default();
        let lines = u64::from(row - last_row);
        let commas = u64::from(if lines == 0 { column - last_column } else { column });
        self.bytes += lines + commas + text.len() as u64 + 2;
        ensure!(self.bytes <= BYTES_MAX, "the sheet holds more than {BYTES_MAX} bytes of text");
        self.write(lines, commas, text).map_err(write_failed)
    }

    fn write(&mut self, lines: u64, commas: u64, text: &str) -> io::Result<()> {
        for (count, byte) in [(lines, b"\n"), (commas, b",")] {
            (0..count).try_for_each(|_| self.to.write_all(byte))?;
        }
        // A quote inside the value ends one part and begins the next, which doubles it.
        for part in text.split('"') {
            self.to.write_all(b"\"")?;
            self.to.write_all(part.as_bytes())?;
            self.to.write_all(b"\"")?;
        }
        Ok(())
    }

    /// Returns the file, positioned at its start.
    pub(super) fn finish(self) -> anyhow::Result<File> {
        let mut file = self.to.into_inner().map_err(|error| write_failed(error.into_error()))?;
        file.rewind()?;
        Ok(file)
    }
}

fn write_failed(error: io::Error) -> anyhow::Error {
    anyhow!("cannot write the sheet to a temporary file: {error}; set TMPDIR to another directory")
}
