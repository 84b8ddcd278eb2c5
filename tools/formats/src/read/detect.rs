//! Decides what an input is: by its magic bytes, by `--format`, then by its extension.
//!
//! Text is never classified by its content, because any text is valid as lines. Only `--keep-partitions` looks for an export.

use anyhow::bail;
use jangbu_terminal::explain::BadUsage;
use jangbu_wire::text::UTF_8;

use super::dumps::Intent;
use super::input::Options;
use super::json;
use crate::read::{Flags, InputEncoding, InputFormat, Rows};

/// What the first bytes of an input show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    Gzip,
    Zstd,
    /// An archive or a workbook.
    Zip,
    Parquet,
    /// The container of `.xls` and of encrypted workbooks.
    CompoundFile,
    /// A format that is not supported: what it is, and what to do.
    Unsupported(&'static str, &'static str),
    Other,
}

pub(super) fn content(head: &[u8]) -> Content {
    let packed = |what| Content::Unsupported(what, "unpack it first");
    let foreign = |what| Content::Unsupported(what, "convert it to CSV, JSON or Parquet");
    let has = |at: usize, magic: &[u8]| head.get(at..).is_some_and(|it| it.starts_with(magic));
    match head {
        [0x1f, 0x8b, 8, ..] => Content::Gzip,
        // pzstd begins with a skippable frame.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Content::Zstd,
        [b'P', b'K', 3, 4, ..] | [b'P', b'K', 5, 6, ..] => Content::Zip,
        // Text may begin with the same letters, but not with a Thrift field header after them.
        [b'P', b'A', b'R', b'1', 0..=8 | 0x0e..=0x1f, ..] => Content::Parquet,
        [0xd0, 0xcf, 0x11, 0xe0, 0xa1, 0xb1, 0x1a, 0xe1, ..] => Content::CompoundFile,
        [0x04, 0x22, 0x4d, 0x18, ..] => packed("LZ4 data"),
        [0x1f, 0x9d, 0x80..=0x90, ..] => packed("compress (.Z) data"),
        _ if has(0, b"\xfd7zXZ\0") => packed("xz data"),
        _ if has(0, b"BZh") && has(4, b"1AY&SY") => packed("bzip2 data"),
        _ if has(0, b"\xff\x06\0\0sNaPpY") || has(0, b"\x82SNAPPY\0") => packed("Snappy data"),
        _ if has(0, b"7z\xbc\xaf\x27\x1c") => packed("a 7z archive"),
        _ if has(0, b"Rar!\x1a\x07") => packed("a RAR archive"),
        _ if has(257, b"ustar\0") || has(257, b"ustar  \0") => packed("a tar archive"),
        _ if has(0, b"Obj\x01") => foreign("an Avro container file"),
        _ if has(0, b"ARROW1\0\0") => foreign("an Arrow IPC file"),
        _ if has(0, b"SQLite format 3\0") => foreign("an SQLite database"),
        _ if has(0, b"ORC") && head.contains(&0) => foreign("an ORC file"),
        _ if has(0, b"%PDF-") => foreign("a PDF document"),
        _ => Content::Other,
    }
}

/// The lower-case extension of a file's name, before those of compression.
fn extension(name: &str) -> Option<String> {
    let name = name.rsplit('/').next()?.to_ascii_lowercase();
    let (_, extensions) = name.split_once('.')?;
    let is_packing = |part: &&str| matches!(*part, "gz" | "gzip" | "zst" | "zstd" | "zip");
    extensions.rsplit('.').find(|part| !is_packing(part)).map(str::to_owned)
}

/// The format that a file's extension stands for.
pub(super) fn by_extension(name: &str) -> Option<InputFormat> {
    Some(match extension(name)?.as_str() {
        "csv" | "tsv" | "tab" | "psv" => InputFormat::Csv,
        "json" | "jsonl" | "ndjson" => InputFormat::Json,
        "parquet" => InputFormat::Parquet,
        "xlsx" | "xlsm" | "xlsb" | "xls" | "ods" => InputFormat::Workbook,
        "txt" | "log" => InputFormat::Lines,
        _ => return None,
    })
}

pub(super) fn delimiter_hint(name: &str) -> Option<u8> {
    match extension(name)?.as_str() {
        "tsv" | "tab" => Some(b'\t'),
        "psv" => Some(b'|'),
        _ => None,
    }
}

/// The format of text whose name says nothing more.
fn plain_format(options: &Options) -> InputFormat {
    let args = &options.args;
    let is_xml = options.encoder.as_ref().is_some_and(|encoder| encoder.is_xml());
    if args.key_separator.is_some() {
        InputFormat::Lines
    } else if args.delimiter.is_some() || !args.columns.is_empty() || args.has_header {
        InputFormat::Csv
    } else if args.rows.is_some() || options.has_value_schema() && !is_xml && !args.tombstones {
        InputFormat::Json
    } else {
        InputFormat::Lines
    }
}

/// The format by the flags and the name. An unknown extension means plain text only for an input that `is_alone`: in a
/// directory, it may be a README.
pub(super) fn by_name(name: &str, is_alone: bool, options: &Options) -> Option<InputFormat> {
    let has_separator = options.args.key_separator.is_some();
    let is_xml = options.has_value_schema() && extension(name).is_some_and(|it| it == "xml");
    // `key<TAB>value` lines are often saved as .tsv.
    let has_keyed_lines = has_separator && delimiter_hint(name).is_some();
    options.args.format.or_else(|| match by_extension(name) {
        Some(InputFormat::Lines) => Some(plain_format(options)),
        Some(_) if has_keyed_lines => Some(InputFormat::Lines),
        None if is_xml && !has_separator => Some(InputFormat::Xml),
        None => is_alone.then(|| plain_format(options)),
        known => known,
    })
}

/// The format of text that [`by_name`] takes for lines. `head` is its beginning.
pub(super) fn of_lines(head: &[u8], options: &Options) -> InputFormat {
    let args = &options.args;
    if args.format.is_some() || args.key_separator.is_some() {
        return InputFormat::Lines;
    }
    let encoding = match args.encoding {
        Some(InputEncoding::Named(encoding)) => encoding,
        _ => UTF_8,
    };
    // The head may end within a character, and the reader reports invalid text.
    let (text, ..) = encoding.decode(head);
    let text = text.bytes().skip_while(|byte| !byte.is_ascii_graphic());
    let line: Vec<u8> = text.take_while(|byte| *byte != b'\n').collect();
    if args.keep_partitions && may_begin_export(line.trim_ascii_end()) {
        return InputFormat::Json;
    }
    if options.encoder.is_none() && json::is_exported(&line, Intent::default()) {
        options.warn(
            "its lines look like exported records, and are sent as text; add --format json to load the \
             records, or --format lines to keep the text",
        );
    }
    InputFormat::Lines
}

/// Whether a first line, which may be cut short, begins indented JSON or a record with a partition.
fn may_begin_export(line: &[u8]) -> bool {
    const FIELD: &[u8] = br#""partition""#;
    let object = line.strip_prefix(b"[").unwrap_or(line).trim_ascii_start();
    match object {
        [] => !line.is_empty(),
        [b'{', .., b'}'] => object.windows(FIELD.len()).any(|window| window == FIELD),
        [b'{', rest @ ..] => matches!(rest.trim_ascii_start(), [] | [b'"', ..]),
        _ => false,
    }
}

/// Refuses a format that this build lacks.
pub(super) fn check_built(format: InputFormat) -> anyhow::Result<()> {
    match format {
        InputFormat::Parquet if !cfg!(feature = "parquet") => bail!(crate::NO_PARQUET),
        InputFormat::Workbook if !cfg!(feature = "spreadsheets") => bail!(crate::NO_SPREADSHEETS),
        _ => Ok(()),
    }
}

/// Refuses flags that contradict the format.
pub(super) fn check_flags(format: InputFormat, args: &Flags) -> anyhow::Result<()> {
    if args.key_separator.is_some() && format != InputFormat::Lines {
        bail!(BadUsage(
            "--key-separator applies only to the lines format; for other formats use --key COLUMN"
        ));
    }
    if args.key.is_some() && matches!(format, InputFormat::Lines | InputFormat::Xml) {
        bail!(BadUsage(
            "--key applies only to csv, workbook, json and parquet; for lines use --key-separator, or add --format"
        ));
    }
    if args.rows == Some(Rows::Records) && matches!(format, InputFormat::Lines | InputFormat::Xml) {
        bail!(BadUsage("--rows records applies only to csv, workbook, json and parquet"));
    }
    if args.key_separator.as_deref() == Some("") {
        bail!(BadUsage("--key-separator must not be empty"));
    }
    Ok(())
}

/// Warns of flags without effect on this format, because a directory may mix formats. Refuses to drop partition columns unasked.
pub(super) fn check_unused(format: InputFormat, options: &Options) -> anyhow::Result<()> {
    use InputFormat::{Csv, Lines, Workbook, Xml};

    let args = &options.args;
    let flags = [
        ("--delimiter", args.delimiter.is_some() && format != Csv),
        ("--columns", !args.columns.is_empty() && !matches!(format, Csv | Workbook)),
        ("--sheet", args.sheet.is_some() && format != Workbook),
        ("--skip-lines", args.skip_lines.is_some() && !matches!(format, Lines | Csv | Workbook)),
    ];
    for (flag, _) in flags.iter().filter(|(_, is_unused)| *is_unused) {
        options.warn(&format!("{flag} does not apply to its format and is ignored"));
    }
    if !options.columns.is_empty() && matches!(format, Lines | Xml) && args.format.is_none() {
        let reason = "the partition columns in its path cannot be added to lines or XML; to load it \
                      without them, add --format lines or --format xml";
        return Err(options.bad(0, reason));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::proptest;

    use super::InputFormat::{Csv, Json, Lines, Workbook};
    use super::{Content, Options, by_name, check_flags, content};

    #[test]
    fn the_format_comes_from_the_flag_or_else_the_extension() {
        let format = |name, flags: &[&str]| by_name(name, true, &Options::for_test(flags));
        assert_eq!(format("a.b/Orders.TSV.gz", &[]), Some(Csv));
        assert_eq!(format("a.xlsx", &[]), Some(Workbook));
        assert_eq!(format("a.csv", &["--format", "json"]), Some(Json));
        assert_eq!(format("a.csv/json", &[]), Some(Lines));
        assert_eq!(format("a.txt", &["--delimiter", ";"]), Some(Csv));
        assert_eq!(format("a.tsv", &["--key-separator", "\t"]), Some(Lines));
        assert_eq!(by_name("README.md", false, &Options::for_test(&[])), None);
    }

    #[test]
    fn flags_that_contradict_the_format_are_refused() {
        let fits = |format, flags: &[&str]| check_flags(format, &Options::for_test(flags).args);
        assert!(fits(Csv, &["--key-separator", ":"]).is_err());
        assert!(fits(Lines, &["--key", "k"]).is_err());
        assert!(fits(Workbook, &["--key", "k"]).is_ok());
    }

    proptest! {
        #[test]
        fn text_is_not_taken_for_a_binary_format(
            text in "(PK|PAR1|BZh9|ORC|Obj|ARROW1|Rar!)[ -~\t\r\n]{0,300}"
        ) {
            assert_eq!(content(text.as_bytes()), Content::Other);
        }
    }
}
