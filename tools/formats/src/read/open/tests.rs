//! Packed, nested and damaged inputs, from their files to their values.

use std::io::{Cursor, Write};

use flate2::write::GzEncoder;
use proptest::prelude::{any, proptest};
use proptest::sample::Index;
use tempfile::TempDir;
use zip::write::SimpleFileOptions;

use super::{Options, check, visit};
use crate::read::input::BadRow;
use crate::read::{Command, files};

const CSV: &[u8] = b"id,city\n1,Seoul\n2,Busan\n";
const ROWS: [&str; 2] = [r#"{"id":"1","city":"Seoul"}"#, r#"{"id":"2","city":"Busan"}"#];

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn zstd(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = zstd::Encoder::new(Vec::new(), 1).unwrap();
    encoder.include_checksum(true).unwrap();
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn zip(members: &[(&str, &[u8])]) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, bytes) in members {
        archive.start_file(*name, SimpleFileOptions::default()).unwrap();
        archive.write_all(bytes).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

fn values(name: &str, bytes: &[u8], options: &Options) -> anyhow::Result<Vec<String>> {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join(name);
    std::fs::write(&path, bytes).unwrap();
    let inputs = files::inputs(path.to_str().unwrap())?;
    check(&inputs, options)?;
    let mut values = Vec::new();
    visit(&inputs[0], options, &mut |mut reader, options| {
        while let Some(row) = reader.next().map_err(|(line, why)| options.bad(line, why))? {
            values.push(String::from_utf8_lossy(&row.record.value.unwrap()).into_owned());
        }
        Ok(())
    })?;
    Ok(values)
}

fn refusal(name: &str, bytes: &[u8]) -> String {
    let error = values(name, bytes, &Options::for_test(&[])).unwrap_err();
    assert!(error.is::<BadRow>(), "{error:#}");
    error.to_string()
}

#[test]
fn a_packed_file_gives_the_rows_of_the_plain_one() {
    let (first, second) = CSV.split_at(11);
    let utf16 = utf16("\u{feff}id\tcity\r\n1\tSeoul\r\n2\tBusan\r\n");
    for (name, bytes) in [
        ("a.csv.gz", gzip(CSV)),
        ("misnamed.csv", gzip(CSV)),
        ("plain.csv.gz", CSV.to_vec()),
        ("members.csv.gz", [gzip(first), gzip(second)].concat()),
        ("frames.CSV.zst", [zstd(first), zstd(second)].concat()),
        ("a.tsv.gz", gzip(&utf16)),
        ("a.zip", zip(&[("__MACOSX/._a.csv", b"\0"), ("x/a.csv.gz", &gzip(CSV))])),
        ("two.zip", zip(&[("b.jsonl", ROWS[1].as_bytes()), ("a.csv", &CSV[..16])])),
        ("parts.zip", zip(&[("10.jsonl", ROWS[1].as_bytes()), ("9.jsonl", ROWS[0].as_bytes())])),
        ("hive.zip", zip(&[("city=Seoul/a.csv", b"id\n1\n"), ("x/city=Busan/a.csv", b"id\n2\n")])),
    ] {
        assert_eq!(values(name, &bytes, &Options::for_test(&[])).unwrap(), ROWS, "{name}");
    }
}

#[test]
fn the_lines_format_unpacks_only_what_is_declared_as_text() {
    let read = |flags: &[&str]| values("a.gz", &gzip(b"a\n"), &Options::for_test(flags)).unwrap();
    assert_eq!(read(&[]), ["a"]);
    assert_eq!(read(&["--format", "lines", "--encoding", "utf-8"]), ["a"]);
    assert!(read(&["--format", "lines"])[0].starts_with('\x1f'));
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn a_mark_or_the_flag_selects_the_encoding() {
    for (bytes, flags) in [
        (utf16("\u{feff}Zoë\r\n"), &[][..]),
        (utf16("\u{feff}Zoë\r\n"), &["--format", "lines"]),
        (utf16("Zoë\r\n"), &["--encoding", "utf-16"]),
        (b"Zo\xeb".to_vec(), &["--encoding", "latin1"]),
        ("\u{feff}Zoë".into(), &["--encoding", "cp949"]),
    ] {
        assert_eq!(values("a", &bytes, &Options::for_test(flags)).unwrap(), ["Zoë"], "{flags:?}");
    }
}

#[test]
fn what_is_not_text_is_refused_with_its_line() {
    for (name, line) in [("a.txt", "ë"), ("a.csv", "prénom"), ("a.json", r#"{"ë":1}"#)] {
        for end in ["\n", "\r\n", "\r"] {
            let line = format!("{line}{end}");
            let latin1 = line.chars().map(|letter| u8::try_from(letter).unwrap()).collect();
            for third in [utf16(&line), latin1] {
                let refusal = refusal(name, &[line.repeat(2).into_bytes(), third].concat());
                assert!(refusal.contains(&format!("{name}:3: ")), "{end:?}: {refusal}");
                assert!(refusal.contains("with --encoding"), "{refusal}");
            }
        }
        assert!(refusal(name, &utf16("id,city\n1,Seoul\n")).contains(":1: the text has a NUL"));
    }
}

#[test]
fn bytes_are_kept_if_a_flag_asks_for_them() {
    for (bytes, flags, value) in [
        (&b"\0\xe4\n"[..], ["--format", "lines"], "\0\u{fffd}"),
        (b"\xff\xfe\0\n", ["--encoding", "binary"], "\u{fffd}\u{fffd}\0"),
        (b"key\0value\n", ["--key-separator", "\0"], "value"),
    ] {
        assert_eq!(values("a", bytes, &Options::for_test(&flags)).unwrap(), [value]);
    }
}

#[test]
fn what_cannot_be_read_is_refused_with_its_cause() {
    let deep = (0..5).fold(CSV.to_vec(), |bytes, _| gzip(&bytes));
    let tar = [&[0; 257][..], b"ustar\0"].concat();
    for (name, bytes, cause) in [
        ("a.csv.gz", gzip(CSV)[..20].to_vec(), "gzip data is truncated"),
        ("a.csv.zst", zstd(CSV)[..20].to_vec(), "zstd data is truncated"),
        ("a.zip", zip(&[("a.csv", CSV)])[..40].to_vec(), "zip archive is truncated"),
        ("a.zip", zip(&[]), "no input files"),
        ("a.zip", zip(&[("a.csv", CSV), ("README.md", b"x")]), "README.md: cannot infer"),
        ("a.zip", zip(&[("a.csv", CSV), ("_b.csv", CSV)]), "_b.csv: a name that begins"),
        ("a.zip", zip(&[("day=1/a.log", b"x")]), "partition columns"),
        ("a.csv.gz", deep, "packed more than 4 times"),
        ("a.tgz", gzip(&tar), "a tar archive"),
        ("a.csv.xz", b"\xfd7zXZ\0\0".to_vec(), "xz data"),
        ("a.xls", CSV.to_vec(), "--format csv"),
    ] {
        let refusal = refusal(name, &bytes);
        assert!(refusal.contains(cause), "{name}: {refusal}");
    }
}

#[test]
fn a_damaged_archive_never_gives_other_rows() {
    let options = Options::for_test(&["--format", "csv"]);
    let archives = [gzip(CSV), zstd(CSV), zip(&[("a.csv", CSV)])];
    proptest!(|(which in 0..3_usize, at in any::<Index>(), bit in 0..8_u8)| {
        let mut bytes = archives[which].clone();
        // Without its magic bytes it is no archive.
        let at = 4 + at.index(bytes.len() - 4);
        bytes[at] ^= 1 << bit;
        for bytes in [&bytes[..], &archives[which][..at]] {
            if let Ok(values) = values("a", bytes, &options) {
                assert_eq!(values, ROWS);
            }
        }
    });
}

#[test]
fn the_output_of_a_command_is_whole_only_if_it_exits_with_0() {
    let read = |script: &str| {
        let command = Command::new(&["sh".into(), "-c".into(), script.into()]).unwrap();
        let (input, mut rows) = (files::Input::of_command(&command), 0);
        let read = visit(&input, &Options::for_test(&[]), &mut |mut reader, options| {
            while reader.next().map_err(|(line, why)| options.bad(line, why))?.is_some() {
                rows += 1;
            }
            Ok(())
        });
        (rows, read.err().map(|error| error.to_string()).unwrap_or_default())
    };
    assert_eq!(read("printf 'a\\nb'"), (2, String::new()));
    for (script, whole) in [("printf 'a\\nb'; exit 3", 1), ("exit 3", 0), ("echo a; kill -9 $$", 1)]
    {
        let (rows, error) = read(script);
        assert!(rows == whole && error.starts_with("`sh` failed"), "{script}: {rows}, {error}");
    }
}

const EXPORTED: &str = r#"{"topic":"t","partition":1,"value":"v","headers":[]}"#;

#[test]
fn keep_partitions_reads_only_an_export_as_json() {
    let options = Options::for_test(&["--keep-partitions"]);
    for text in ["a\nb", "[12:00] up\n[12:01] down", "{\"a\":1}\nplain", "{a} b", "[1]"] {
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(values("a.log", text.as_bytes(), &options).unwrap(), lines);
    }
    for bytes in [
        EXPORTED.into(),
        EXPORTED.replace('{', "{\n  ").into_bytes(),
        format!("[\n{EXPORTED}]").into_bytes(),
        utf16(&format!("\u{feff}{EXPORTED}\r\n")),
    ] {
        assert_eq!(values("a.txt", &bytes, &options).unwrap(), ["v"]);
    }
}

#[test]
fn an_export_that_is_read_as_lines_gets_a_warning_unless_that_was_asked_for() {
    for (flags, count) in [(&[][..], 1), (&["--format", "lines"], 0)] {
        let options = Options::for_test(flags);
        assert_eq!(values("a", EXPORTED.as_bytes(), &options).unwrap(), [EXPORTED]);
        assert_eq!(options.warnings().len(), count);
    }
}
