//! Which files are read, in which order, and what each is.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};

use crate::cli::{InputFormat, ProduceArgs};

/// A file, or standard input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Input {
    /// None for standard input.
    pub(super) path: Option<PathBuf>,
    pub(super) name: String,
    pub(super) format: InputFormat,
    /// None where that is not known before the end.
    pub(super) bytes: Option<u64>,
}

/// The inputs that `file` stands for: standard input for `-`, all files of a directory, else a file.
pub(super) fn inputs(file: &str, format: Option<InputFormat>) -> anyhow::Result<Vec<Input>> {
    list(file, format, InputFormat::Lines, told_by)
}

/// As [`inputs`] for values that have a schema: text is JSON or XML by default.
pub(super) fn inputs_for_schema(args: &ProduceArgs, is_xml: bool) -> anyhow::Result<Vec<Input>> {
    let are_lines = is_xml || args.key_separator.is_some() || args.tombstones;
    let default = if are_lines { InputFormat::Lines } else { InputFormat::Json };
    let is_xml_file =
        |path: &Path| path.extension().is_some_and(|it| it.eq_ignore_ascii_case("xml"));
    list(&args.file, args.format, default, |path| match told_by(path) {
        Some(InputFormat::Lines) => Some(default),
        None if is_xml_file(path) && args.key_separator.is_none() => Some(InputFormat::Xml),
        told => told,
    })
}

fn list(
    file: &str,
    format: Option<InputFormat>,
    default: InputFormat,
    told_by: impl Fn(&Path) -> Option<InputFormat>,
) -> anyhow::Result<Vec<Input>> {
    if file == "-" {
        let (name, format) = ("standard input".to_owned(), format.unwrap_or(default));
        return Ok(vec![Input { path: None, name, format, bytes: None }]);
    }
    let path = Path::new(file);
    let cannot = || format!("cannot open {file}");
    if !path.metadata().with_context(cannot)?.is_dir() {
        let format = format.or_else(|| told_by(path)).unwrap_or(default);
        return Ok(vec![input(path, format)?]);
    }
    let mut paths = Vec::new();
    for entry in path.read_dir().with_context(cannot)? {
        let entry = entry.with_context(cannot)?;
        // Not data are .gitignore, _SUCCESS, _offsets.json, what `consume --to` keeps beside a file, and what it had not
        // finished when it was killed.
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_beside = name.ends_with(".offsets") || name.ends_with(".new");
        let is_data = !name.starts_with(['.', '_']) && !is_beside;
        if is_data && entry.path().is_file() {
            paths.push(entry.path());
        }
    }
    paths.sort();
    if paths.is_empty() {
        bail!("no input files in {file}");
    }
    let told = |path: &PathBuf| {
        let format = format.or_else(|| told_by(path)).with_context(|| {
            format!(
                "cannot infer the format of {} from its extension; add --format",
                path.display()
            )
        })?;
        input(path, format)
    };
    paths.iter().map(told).collect()
}

fn input(path: &Path, format: InputFormat) -> anyhow::Result<Input> {
    let name = path.display().to_string();
    let metadata = path.metadata().with_context(|| format!("cannot open {name}"))?;
    let bytes = metadata.is_file().then_some(metadata.len());
    Ok(Input { path: Some(path.to_owned()), name, format, bytes })
}

/// What a file's ending says.
fn told_by(path: &Path) -> Option<InputFormat> {
    let ending = path.extension()?.to_str()?.to_ascii_lowercase();
    Some(match ending.as_str() {
        "csv" => InputFormat::Csv,
        "json" | "jsonl" | "ndjson" => InputFormat::Json,
        "parquet" => InputFormat::Parquet,
        "txt" | "log" => InputFormat::Lines,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::inputs;
    use crate::cli::InputFormat;

    #[test]
    fn files_of_a_directory_come_in_the_order_of_their_names() {
        let dir = TempDir::new().unwrap();
        let others = ["_offsets.json", "b.csv.offsets", "part-00001.parquet.new", ".hidden"];
        for name in ["b.csv", "a.jsonl", "c.PARQUET"].into_iter().chain(others) {
            fs::write(dir.path().join(name), "x").unwrap();
        }
        fs::create_dir(dir.path().join("d.csv")).unwrap();
        let found = inputs(dir.path().to_str().unwrap(), None).unwrap();
        let formats: Vec<_> = found.iter().map(|input| (input.format, input.bytes)).collect();
        let one = Some(1);
        let expected =
            [(InputFormat::Json, one), (InputFormat::Csv, one), (InputFormat::Parquet, one)];
        assert_eq!(formats, expected);
    }

    #[test]
    fn a_directory_that_cannot_be_read_as_it_is_says_why() {
        let dir = TempDir::new().unwrap();
        let path = dir.path().to_str().unwrap();
        assert!(inputs(path, None).unwrap_err().to_string().contains("no input files in"));
        fs::write(dir.path().join("data.bin"), "x").unwrap();
        assert!(inputs(path, None).unwrap_err().to_string().contains("add --format"));
        let lines = inputs(path, Some(InputFormat::Lines)).unwrap();
        assert_eq!(lines[0].format, InputFormat::Lines);
    }

    #[test]
    fn a_file_without_an_ending_has_lines() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let found = inputs(file.path().to_str().unwrap(), None).unwrap();
        assert_eq!(found[0].format, InputFormat::Lines);
        assert_eq!(inputs("-", None).unwrap()[0].bytes, None);
    }
}
