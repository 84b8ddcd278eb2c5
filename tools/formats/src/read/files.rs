//! Finds the inputs of a run: standard input, a command, one file, or the files of a directory tree.
//!
//! Invariants:
//! - A tree is read in the order of its paths, in which numbers compare by value.
//! - An entry that may hold data is read or refused, unless it is hidden.

use std::fs::{File, Metadata};
use std::io::{self, Seek};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};

use super::input::{BadRow, Columns};
use super::{Command, detect};

/// Bounds on a directory tree.
const FILES_MAX: usize = 1_000_000;
const DEPTH_MAX: usize = 64;

/// Names that begin with an underscore and are known to hold no rows, although they look as if they might.
const METADATA: [&str; 7] = [
    "_offsets.json",
    "_metadata.json",
    "_manifest.json",
    "_temporary",
    "_spark_metadata",
    "_logs",
    "__MACOSX",
];

/// A file, standard input, or the output of a command.
#[derive(Debug, Clone)]
pub struct Input {
    /// `None` for standard input and a command.
    pub path: Option<PathBuf>,
    pub(super) command: Option<Command>,
    pub(super) name: String,
    /// `None` for a stream, which can be read only once.
    pub bytes: Option<u64>,
    /// Whether it is a pipe or a socket, which ends in the same way whether its writer has finished or failed.
    pub is_pipe: bool,
    pub(super) columns: Columns,
    /// Whether the command line names it, rather than its directory.
    pub(super) is_alone: bool,
}

impl Input {
    /// The output of a command, which starts when it is read.
    pub fn of_command(command: &Command) -> Self {
        let name = format!("the output of {}", command.name());
        Self { command: Some(command.clone()), ..Self::stream(name) }
    }

    fn stream(name: String) -> Self {
        let columns = Columns::default();
        Self {
            path: None,
            command: None,
            name,
            bytes: None,
            is_pipe: false,
            columns,
            is_alone: true,
        }
    }

    fn of_file(name: String, path: Option<PathBuf>, metadata: &Metadata) -> Self {
        let (kind, bytes) = (metadata.file_type(), metadata.is_file().then_some(metadata.len()));
        Self { path, bytes, is_pipe: kind.is_fifo() || kind.is_socket(), ..Self::stream(name) }
    }
}

/// Standard input as a file, which shares its position.
pub(super) fn stdin() -> io::Result<File> {
    Ok(io::stdin().as_fd().try_clone_to_owned()?.into())
}

pub(super) fn standard_input() -> io::Result<Input> {
    let mut file = stdin()?;
    let mut input = Input::of_file("standard input".to_owned(), None, &file.metadata()?);
    // The rest of a file that another command has begun to read is a stream.
    if input.bytes.is_some() && file.stream_position()? > 0 {
        input.bytes = None;
    }
    Ok(input)
}

/// The inputs that `file` stands for.
pub fn inputs(file: &str) -> anyhow::Result<Vec<Input>> {
    if file == "-" {
        return Ok(vec![standard_input().context("cannot open standard input")?]);
    }
    let path = Path::new(file);
    let metadata = path.metadata().with_context(|| cannot_open(path))?;
    if !metadata.is_dir() {
        return Ok(vec![Input::of_file(file.to_owned(), Some(path.to_owned()), &metadata)]);
    }
    let mut walk = Walk { inputs: Vec::new(), ancestors: Vec::new() };
    walk.directory(path, &Columns::default())?;
    if walk.inputs.is_empty() {
        bail!("no input files in {file}");
    }
    Ok(walk.inputs)
}

/// Whether a file or directory of this name may hold data. Hidden files, markers such as `_SUCCESS`, the checkpoints and
/// unfinished files of `consume --to`, and what desktops leave behind do not.
pub(super) fn is_data(name: &str) -> bool {
    let is_marker = name.starts_with('_') && !name.contains('=');
    let is_beside_export = name.ends_with(".offsets") || name.ends_with(".new");
    let is_desktop = name.starts_with("~$") || matches!(name, "Thumbs.db" | "desktop.ini");
    !(name.starts_with('.') || is_marker || is_beside_export || is_desktop)
}

/// Refuses an entry that is not [`is_data`], if the load would be wrong or incomplete without it.
pub(super) fn check_skipped(name: &str, is_directory: bool) -> Result<(), &'static str> {
    let may_have_rows = is_directory || detect::by_extension(name).is_some();
    match name {
        "_delta_log" | ".hoodie" => Err(
            "the log of a Delta Lake or Hudi table cannot be applied, so deleted rows would be loaded too; \
             export the table to plain files first",
        ),
        _ if name.starts_with('_') && may_have_rows && !METADATA.contains(&name) => Err(
            "a name that begins with an underscore marks metadata, but this may be data; rename it to \
             load it, or move it away",
        ),
        _ => Ok(()),
    }
}

/// Orders names by their bytes, but runs of digits by their value: `part-9` precedes `part-10`.
pub(super) fn sort_key(name: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let mut key = Vec::with_capacity(name.len());
    for mut run in name.chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()) {
        if run[0].is_ascii_digit() {
            while let [b'0', rest @ ..] = run {
                run = rest;
            }
            key.push(b'0');
            key.extend(u16::try_from(run.len()).unwrap_or(u16::MAX).to_be_bytes());
        }
        key.extend_from_slice(run);
    }
    (key, name.to_vec())
}

fn cannot_open(path: &Path) -> String {
    format!("cannot open {}", path.display())
}

struct Walk {
    inputs: Vec<Input>,
    /// The canonical paths of the open directories, which reveal a loop of symbolic links.
    ancestors: Vec<PathBuf>,
}

impl Walk {
    fn directory(&mut self, path: &Path, columns: &Columns) -> anyhow::Result<()> {
        let canonical = path.canonicalize().with_context(|| cannot_open(path))?;
        // A link to a directory that is being read adds no file.
        if self.ancestors.contains(&canonical) {
            return Ok(());
        }
        if self.ancestors.len() == DEPTH_MAX {
            bail!("{} is more than {DEPTH_MAX} directories deep", path.display());
        }
        let entries = path.read_dir().and_then(|entries| {
            let paths = entries.take(FILES_MAX + 1).map(|entry| entry.map(|entry| entry.path()));
            paths.collect::<Result<Vec<_>, _>>()
        });
        let mut entries = entries.with_context(|| cannot_open(path))?;
        if self.inputs.len() + entries.len() > FILES_MAX {
            bail!("the input has more than {FILES_MAX} files; load its directories one by one");
        }
        entries
            .sort_by_cached_key(|path| sort_key(path.file_name().unwrap_or_default().as_bytes()));
        self.ancestors.push(canonical);
        for entry in entries {
            self.entry(entry, columns)?;
        }
        self.ancestors.pop();
        Ok(())
    }

    fn entry(&mut self, path: PathBuf, columns: &Columns) -> anyhow::Result<()> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let shown = path.display().to_string();
        if !is_data(&name) {
            return check_skipped(&name, path.is_dir())
                .map_err(|why| BadRow::new(&shown, 0, why).into());
        }
        let metadata = path.metadata().with_context(|| cannot_open(&path))?;
        if metadata.is_dir() {
            return self.directory(&path, &columns.below(&name));
        }
        if !metadata.is_file() {
            bail!(BadRow::new(&shown, 0, "it is not a regular file; move it away"));
        }
        let input = Input::of_file(shown, Some(path), &metadata);
        self.inputs.push(Input { columns: columns.clone(), is_alone: false, ..input });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::{Columns, inputs, sort_key};

    fn tree(names: &[&str]) -> TempDir {
        let dir = TempDir::new().unwrap();
        for name in names {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "x").unwrap();
        }
        dir
    }

    #[test]
    fn a_tree_is_read_in_path_order_without_its_markers() {
        let data = ["2026/b.jsonl", "a-9.jsonl", "a-10.jsonl", "y=1/m=2/c.csv", "y=1/m=10/c.csv"];
        let others =
            ["_offsets.json", "b.csv.offsets", "p.parquet.new", ".git/a", "~$a.xlsx", "_SUCCESS"];
        let dir = tree(&[&others[..], &data[..]].concat());
        std::os::unix::fs::symlink(dir.path(), dir.path().join("2026/loop")).unwrap();
        let found = inputs(dir.path().to_str().unwrap()).unwrap();
        let paths: Vec<_> = found.iter().map(|input| input.path.clone().unwrap()).collect();
        assert_eq!(paths, data.map(|name| dir.path().join(name)));
        assert_eq!(found[3].columns, Columns::of(&[("y", Some("1")), ("m", Some("2"))]));
    }

    #[test]
    fn numbers_of_any_length_sort_by_value() {
        let names = [
            "a",
            "a-0",
            "a-02",
            "a-2",
            "a-2-9",
            "a-2-10",
            "a-010",
            "a-99999999999999999999999",
            "a-b",
        ];
        assert!(names.is_sorted_by_key(|name| sort_key(name.as_bytes())));
    }

    #[test]
    fn an_entry_that_may_hold_data_is_not_skipped() {
        for (name, cause) in
            [("_x.csv", "underscore"), ("_old/x.csv", "underscore"), ("_delta_log/0.json", "Delta")]
        {
            let dir = tree(&["a.csv", name]);
            let error = inputs(dir.path().to_str().unwrap()).unwrap_err();
            assert!(error.to_string().contains(cause), "{error}");
        }
        let dir = tree(&["a.csv"]);
        std::os::unix::fs::symlink("gone", dir.path().join("b.csv")).unwrap();
        assert!(inputs(dir.path().to_str().unwrap()).unwrap_err().to_string().contains("b.csv"));
    }

    #[test]
    fn an_empty_directory_is_an_error() {
        let error = inputs(tree(&[]).path().to_str().unwrap()).unwrap_err();
        assert!(error.to_string().contains("no input files in"));
    }
}
