//! Turns an input into readers: unpacks it, detects its format, and opens the reader of that format.
//!
//! ```text
//! source.rs ──gzip, zstd, archive.rs──> detect.rs ──┬── decode.rs ──> lines, csv_rows, json
//!                                                   └── a seekable file ──> parquet, workbook
//! ```
//!
//! An archive has a reader for each member. Only one reader is open at a time.

use std::fs::File;
use std::io::{self, Seek};
use std::panic::{AssertUnwindSafe, catch_unwind};

use anyhow::Context;
use flate2::read::MultiGzDecoder;

use super::archive::Archive;
use super::detect::{self, Content};
use super::files::{self, Input};
use super::input::{Counter, Options, PANICKED, Reader, Text};
use super::source::{Counted, Source};
use super::{csv_rows, decode, json, lines, sink};
use crate::read::{InputEncoding, InputFormat};

/// Layers of compression and archives around a file.
const DEPTH_MAX: u8 = 4;

/// Takes each reader. An error ends the visit.
pub(super) type Visit<'a> = dyn FnMut(Box<dyn Reader>, &Options) -> anyhow::Result<()> + 'a;

/// Opens every input that can be read twice, so that a wrong header or flag is found before anything is written.
///
/// Returns whether one of them begins with a whole record, and so may have timestamps.
pub fn check(inputs: &[Input], options: &Options) -> anyhow::Result<bool> {
    let mut has_records = false;
    let mut options = options.clone();
    options.counter = Counter::default();
    for input in inputs {
        let format = detect::by_name(&input.name, true, &options);
        // Opening a workbook converts all of it. If it is the only input, that precedes the first record anyway.
        let is_only_workbook = input.is_alone && format == Some(InputFormat::Workbook);
        if input.bytes.is_some() && !is_only_workbook {
            visit(input, &options, &mut |mut reader, _| {
                // The load reports a bad row, after the files before it.
                has_records = has_records
                    || matches!(reader.next(), Ok(Some(row)) if row.record.timestamp_ms.is_some())
                    || reader.has_records();
                Ok(())
            })?;
        } else if let Some(format) = format {
            detect::check_built(format)?;
            detect::check_flags(format, &options.args)?;
        }
    }
    Ok(has_records)
}

/// Passes the readers of an input to `each`, in order.
pub(super) fn visit(input: &Input, options: &Options, each: &mut Visit<'_>) -> anyhow::Result<()> {
    let options = options.for_file(input.name.clone(), input.columns.clone());
    let counter = &options.counter;
    let source = match (&input.command, &input.path) {
        (Some(command), _) => Source::stream(Counted::new(command.start()?, counter), true),
        (None, Some(path)) => File::open(path).and_then(|file| Source::file(file, counter)),
        (None, None) if input.bytes.is_some() => files::stdin().and_then(|mut file| {
            file.rewind()?;
            Source::file(file, counter)
        }),
        (None, None) => Source::stream(Counted::new(io::stdin(), counter), true),
    };
    let layer = Layer { options, is_alone: input.is_alone, depth: 0 };
    let read = source.with_context(|| format!("cannot open {}", input.name)).and_then(|source| {
        catch_unwind(AssertUnwindSafe(|| layer.clone().open(source, each)))
            .unwrap_or_else(|_| Err(layer.options.bad(0, PANICKED)))
    });
    match &input.command {
        Some(command) => command.finish(read),
        None => read,
    }
}

/// An input, or something that was unpacked from it.
#[derive(Clone)]
struct Layer {
    options: Options,
    is_alone: bool,
    depth: u8,
}

impl Layer {
    fn open(mut self, source: Source, each: &mut Visit<'_>) -> anyhow::Result<()> {
        if self.depth > DEPTH_MAX {
            return Err(self.bad(format!("it is packed more than {DEPTH_MAX} times")));
        }
        self.depth += 1;
        let unpacked = match self.content(&source) {
            Content::Gzip => source.unpack("gzip", |from| Ok(MultiGzDecoder::new(from))),
            Content::Zstd => source.unpack("zstd", zstd::Decoder::new),
            Content::Zip => return self.open_zip(source, each),
            Content::Parquet => return self.open_binary(InputFormat::Parquet, source, each),
            Content::CompoundFile => return self.open_binary(InputFormat::Workbook, source, each),
            Content::Unsupported(what, advice) => {
                return Err(self.bad(format!("it is {what}, which is not supported; {advice}")));
            }
            Content::Other => return self.open_by_name(source, each),
        };
        let source = unpacked.map_err(|error| self.bad(error))?;
        self.open(source, each)
    }

    /// What the bytes are, unless the flags ask for them as they are.
    fn content(&self, source: &Source) -> Content {
        let (content, args) = (detect::content(&source.head), &self.options.args);
        match (args.format, args.encoding) {
            (_, Some(InputEncoding::Binary)) => Content::Other,
            (Some(InputFormat::Lines), None) if content != Content::Other => {
                self.options.warn(
                    "it is compressed or binary, and --format lines splits its bytes at each line end; to unpack it, \
                     omit --format or add --encoding utf-8",
                );
                Content::Other
            }
            _ => content,
        }
    }

    fn open_zip(mut self, source: Source, each: &mut Visit<'_>) -> anyhow::Result<()> {
        let file = source.into_file(&mut self.options)?;
        let mut archive = Archive::open(file.try_clone()?).map_err(|reason| self.bad(reason))?;
        if archive.is_workbook() {
            let source = Source::file(file, &self.options.counter)?;
            return self.open_binary(InputFormat::Workbook, source, each);
        }
        let members = archive.members().map_err(|reason| self.bad(reason))?;
        if members.is_empty() {
            return Err(self.bad("the zip archive has no input files"));
        }
        for member in &members {
            let name = format!("{}/{}", self.options.name, member.path.join("/"));
            let directories = member.path.iter().take(member.path.len().saturating_sub(1));
            let columns = directories.fold(self.options.columns.clone(), |all, it| all.below(it));
            let options = self.options.for_file(name, columns);
            let is_alone = self.is_alone && members.len() == 1;
            let layer = Self { options, is_alone, depth: self.depth };
            let source = member.open(&file, &self.options.counter).map_err(|it| layer.bad(it))?;
            layer.open(source, each)?;
        }
        Ok(())
    }

    /// Opens a format that its magic bytes prove, whatever the file's name.
    fn open_binary(
        self,
        format: InputFormat,
        source: Source,
        each: &mut Visit<'_>,
    ) -> anyhow::Result<()> {
        let is_workbook = format == InputFormat::Workbook;
        // A workbook gives the same records as its CSV.
        let agrees = |asked| asked == format || (is_workbook && asked == InputFormat::Csv);
        if !self.options.args.format.is_none_or(agrees) {
            let what = if is_workbook { "a workbook" } else { "a Parquet file" };
            return Err(
                self.bad(format!("it is {what}, which contradicts --format; omit the flag"))
            );
        }
        self.read(format, source, each)
    }

    fn open_by_name(self, source: Source, each: &mut Visit<'_>) -> anyhow::Result<()> {
        match detect::by_name(&self.options.name, self.is_alone, &self.options) {
            Some(InputFormat::Workbook) => {
                Err(self.bad("it is not a workbook; if it is delimited text, add --format csv"))
            }
            Some(InputFormat::Lines) => {
                let format = detect::of_lines(&source.head, &self.options);
                self.read(format, source, each)
            }
            Some(format) => self.read(format, source, each),
            None => Err(self.bad(
                "cannot infer the format from its extension; add --format, or move the file away",
            )),
        }
    }

    fn read(self, format: InputFormat, source: Source, each: &mut Visit<'_>) -> anyhow::Result<()> {
        if !self.is_alone
            && self.options.partition.is_some()
            && sink::is_companion(&self.options.name)
        {
            return Err(self.bad(
                "it holds the keys or headers of a sink's records, which cannot be joined with their values; move \
                 such files away to load only the values",
            ));
        }
        let mut options = self.options;
        detect::check_flags(format, &options.args)?;
        detect::check_unused(format, &options)?;
        options.delimiter_hint = detect::delimiter_hint(&options.name);
        let reader = match format {
            InputFormat::Lines => lines::open(decode::text(source, format, &options), &options),
            InputFormat::Csv => csv_rows::open(decode::text(source, format, &options), &options)?,
            InputFormat::Json => json::open(decode::text(source, format, &options), &options)?,
            // A document declares its own encoding.
            InputFormat::Xml => lines::open_xml(Text::new(source.from, source.is_live), &options),
            #[cfg(not(feature = "parquet"))]
            InputFormat::Parquet => anyhow::bail!(crate::NO_PARQUET),
            #[cfg(feature = "parquet")]
            InputFormat::Parquet => {
                super::parquet::open(source.into_file(&mut options)?, &options)?
            }
            #[cfg(not(feature = "spreadsheets"))]
            InputFormat::Workbook => anyhow::bail!(crate::NO_SPREADSHEETS),
            #[cfg(feature = "spreadsheets")]
            InputFormat::Workbook => {
                super::workbook::open(source.into_file(&mut options)?, &options)?
            }
        };
        each(reader, &options)
    }

    fn bad(&self, reason: impl std::fmt::Display) -> anyhow::Error {
        self.options.bad(0, reason.to_string())
    }
}

#[cfg(test)]
mod tests;
