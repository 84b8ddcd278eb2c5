//! Writes records to standard output, in one of the formats or by a template.

use std::io::{self, BufWriter, Stdout, Write};

use jangbu_cli::{ConsumeArgs, OutputFormat};
use jangbu_client::{Acquired, Received};
use jangbu_formats::write::decoded::Decoded;
use jangbu_formats::write::json::write_delivery;
use jangbu_formats::write::template::Template;
use jangbu_formats::write::terminal::{self, Escaping};
use jangbu_terminal::output;

/// Prints records, buffered.
pub(crate) struct Printer {
    out: Escaping<BufWriter<Stdout>>,
    how: How,
}

enum How {
    Format(OutputFormat),
    Template(Template),
}

impl Printer {
    /// A printer to standard output.
    pub(crate) fn new(args: &ConsumeArgs, json: bool) -> Self {
        let default = if json { OutputFormat::Json } else { OutputFormat::Value };
        let how = match args.template.as_ref().or(args.key_separator.as_ref()) {
            Some(template) => {
                warn_of_format_name(template, json);
                How::Template(template.clone())
            }
            None => How::Format(args.format.unwrap_or(default)),
        };
        Self { out: terminal::stdout(), how }
    }

    /// Prints one record.
    ///
    /// # Errors
    /// When standard output is closed.
    pub(crate) fn print(&mut self, received: &Received, decoded: &Decoded) -> io::Result<()> {
        self.print_with(received, decoded, None)
    }

    /// The same for a record of a share group, whose JSON has its delivery count.
    pub(super) fn print_acquired(
        &mut self,
        record: &Acquired,
        decoded: &Decoded,
    ) -> io::Result<()> {
        self.print_with(&record.received, decoded, Some(record.delivery_count))
    }

    fn print_with(
        &mut self,
        received: &Received,
        decoded: &Decoded,
        delivery_count: Option<u16>,
    ) -> io::Result<()> {
        let shown = decoded.apply(received);
        let record = &shown.record;
        let format = match &self.how {
            How::Template(template) => return template.write(&mut self.out, &shown),
            How::Format(format) => *format,
        };
        match format {
            OutputFormat::Value => {
                self.out.write_all(record.value.as_deref().unwrap_or_default())?
            }
            OutputFormat::Raw => {
                return self.out.raw().write_all(record.value.as_deref().unwrap_or_default());
            }
            OutputFormat::Hex => {
                hex(&mut self.out, record.key.as_deref())?;
                self.out.write_all(b"\t")?;
                hex(&mut self.out, record.value.as_deref())?;
            }
            OutputFormat::KeyValue => {
                self.out.write_all(record.key.as_deref().unwrap_or_default())?;
                self.out.write_all(b"\t")?;
                self.out.write_all(record.value.as_deref().unwrap_or_default())?;
            }
            OutputFormat::Json => write_delivery(&mut self.out, received, decoded, delivery_count)?,
        }
        self.out.write_all(b"\n")
    }

    /// Writes what is buffered.
    ///
    /// # Errors
    /// When standard output is closed.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// In rpk, `-f json` selects a format. Here it is a template without placeholders, as in kcat.
fn warn_of_format_name(template: &Template, json: bool) {
    let names = ["json", "value", "raw", "key-value", "hex"];
    if let Some(name) = names.iter().find(|name| name.parse().as_ref() == Ok(template)) {
        let warning = format!(
            "-f takes a template, so it prints the word \"{name}\" for each record; use --format {name}"
        );
        output::warning(&warning, json);
    }
}

fn hex(out: &mut impl Write, bytes: Option<&[u8]>) -> io::Result<()> {
    match bytes {
        Some(bytes) => bytes.iter().try_for_each(|byte| write!(out, "{byte:02x}")),
        None => out.write_all(b"-"),
    }
}
