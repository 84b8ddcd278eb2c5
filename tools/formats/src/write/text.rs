//! Records as CSV or as JSON lines.

use std::fs::File;
use std::io::{self, BufWriter, Seek, SeekFrom, Write};

use jangbu_base::protocol::bytes_in_json::{base64, text_or_base64};
use jangbu_client::Received;
use serde_json::Value;

use super::csv;
use super::decoded::Decoded;
use super::json::write_json;

const HEADER: [&str; 6] = ["partition", "offset", "timestamp", "key", "value", "headers"];

/// The format of a text file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Style {
    /// CSV with a header.
    Csv,
    /// One JSON object per line.
    Json,
}

/// A text file that is being written.
#[derive(Debug)]
pub struct Text {
    out: BufWriter<File>,
    style: Style,
}

impl Text {
    /// Goes on behind so many bytes; what comes after them is cut off.
    pub fn open(mut file: File, style: Style, end: u64) -> io::Result<Self> {
        if file.metadata()?.len() < end {
            let reason =
                format!("the file is shorter than the {end} bytes recorded in its checkpoint");
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
        file.set_len(end)?;
        file.seek(SeekFrom::End(0))?;
        Ok(Self { out: BufWriter::with_capacity(1 << 20, file), style })
    }

    /// Begins an empty file of stored records.
    pub fn write_header(&mut self) -> io::Result<()> {
        match self.style {
            Style::Csv => writeln!(self.out, "{}", HEADER.join(",")),
            Style::Json => Ok(()),
        }
    }

    /// The end of the file, for rows in another layout.
    pub(super) fn out(&mut self) -> &mut impl Write {
        &mut self.out
    }

    /// Appends a record.
    pub fn write(&mut self, received: &Received, decoded: &Decoded) -> io::Result<()> {
        match self.style {
            Style::Json => {
                write_json(&mut self.out, received, decoded)?;
                self.out.write_all(b"\n")
            }
            Style::Csv => csv::line(&mut self.out, cells(received).iter().map(Option::as_deref)),
        }
    }

    /// Syncs, and tells how many bytes there are.
    pub fn sync(&mut self) -> io::Result<u64> {
        self.out.flush()?;
        self.out.get_ref().sync_all()?;
        Ok(self.out.get_ref().metadata()?.len())
    }
}

fn cells(received: &Received) -> [Option<String>; 6] {
    let record = &received.record;
    let content = |bytes: &bytes::Bytes| csv::inert(cell(Some(bytes)));
    [
        Some(received.partition.to_string()),
        Some(received.offset.to_string()),
        record.timestamp_ms.map(|ms| ms.to_string()),
        record.key.as_ref().map(content),
        record.value.as_ref().map(content),
        (!record.headers.is_empty()).then(|| headers(received).to_string()),
    ]
}

/// The length of a CSV export of stored records that has only its header.
pub fn header_bytes() -> u64 {
    HEADER.iter().map(|name| name.len() as u64 + 1).sum()
}

/// Headers as pairs of name and value.
pub(super) fn headers(received: &Received) -> Value {
    let headers = received.record.headers.iter();
    headers
        .map(|header| {
            Value::from(vec![Value::from(&*header.name), text_or_base64(header.value.as_ref())])
        })
        .collect()
}

/// Text as it is, and nothing where there is nothing. Other bytes are base64, as is text that looks like one of these.
pub(super) fn cell(bytes: Option<&bytes::Bytes>) -> String {
    let Some(bytes) = bytes else { return String::new() };
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.is_empty() && !text.starts_with("base64:") => text.to_owned(),
        _ => format!("base64:{}", base64(bytes)),
    }
}
