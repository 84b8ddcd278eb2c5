//! Finds the inputs of a run: standard input, one file, or the files of a directory tree in the order of their paths.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};

use super::detect;
use super::input::{Columns, Options};

/// Bounds on a directory tree.
const FILES_MAX: usize = 1_000_000;
const DEPTH_MAX: usize = 64;

/// A file, or standard input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Input {
    /// `None` for standard input.
    pub path: Option<PathBuf>,
    pub(super) name: String,
    /// `None` for a pipe, which can be read only once.
    pub bytes: Option<u64>,
    pub(super) columns: Columns,
    /// Whether the command line names it, rather than its directory.
    pub(super) is_alone: bool,
}

/// The inputs that `file` stands for.
pub fn inputs(file: &str, options: &Options) -> anyhow::Result<Vec<Input>> {
    let columns = Columns::default();
    if file == "-" {
        let name = "standard input".to_owned();
        return Ok(vec![Input { path: None, name, bytes: None, columns, is_alone: true }]);
    }
    let path = Path::new(file);
    let metadata = path.metadata().with_context(|| cannot_open(path))?;
    if !metadata.is_dir() {
        let (path, bytes) = (Some(path.to_owned()), metadata.is_file().then_some(metadata.len()));
        return Ok(vec![Input { path, name: file.to_owned(), bytes, columns, is_alone: true }]);
    }
    let mut walk = Walk { options, inputs: Vec::new(), ancestors: Vec::new() };
    walk.directory(path, &columns)?;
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

/// Warns if the user may expect an entry to count although it is not [`is_data`].
pub(super) fn warn_of_skipped(name: &str, path: &str, options: &Options) {
    let warning = match name {
        "_delta_log" => "the Delta Lake log is not applied, so deleted rows are loaded too",
        "_offsets.json" => return,
        _ if name.starts_with('_') && detect::by_extension(name).is_some() => {
            "skipped, because its name begins with an underscore"
        }
        _ => return,
    };
    options.for_file(path.to_owned(), Columns::default()).warn(warning);
}

fn cannot_open(path: &Path) -> String {
    format!("cannot open {}", path.display())
}

struct Walk<'a> {
    options: &'a Options,
    inputs: Vec<Input>,
    /// The canonical paths of the open directories, which reveal a loop of symbolic links.
    ancestors: Vec<PathBuf>,
}

impl Walk<'_> {
    fn directory(&mut self, path: &Path, columns: &Columns) -> anyhow::Result<()> {
        let canonical = path.canonicalize().with_context(|| cannot_open(path))?;
        if self.ancestors.contains(&canonical) {
            self.warn(path, "skipped, because it links to a directory that contains it");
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
        entries.sort();
        self.ancestors.push(canonical);
        for entry in entries {
            self.entry(entry, columns)?;
        }
        self.ancestors.pop();
        Ok(())
    }

    fn entry(&mut self, path: PathBuf, columns: &Columns) -> anyhow::Result<()> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if !is_data(&name) {
            warn_of_skipped(&name, &path.display().to_string(), self.options);
            return Ok(());
        }
        match path.metadata() {
            Ok(metadata) if metadata.is_dir() => self.directory(&path, &columns.below(&name))?,
            Ok(metadata) if metadata.is_file() => self.inputs.push(Input {
                name: path.display().to_string(),
                bytes: Some(metadata.len()),
                columns: columns.clone(),
                is_alone: false,
                path: Some(path),
            }),
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(error).with_context(|| cannot_open(&path));
            }
            _ => self.warn(&path, "skipped, because it is not a regular file"),
        }
        Ok(())
    }

    fn warn(&self, path: &Path, text: &str) {
        self.options.for_file(path.display().to_string(), Columns::default()).warn(text);
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::{Columns, Options, inputs};

    #[test]
    fn a_tree_is_read_in_path_order_without_its_markers() {
        let (dir, options) = (TempDir::new().unwrap(), Options::for_test(&[]));
        let data = ["2026/b.jsonl", "a.jsonl", "y=1/m=2/c.csv"];
        let others =
            ["_offsets.json", "b.csv.offsets", "p.parquet.new", ".git/a", "~$a.xlsx", "_x.csv"];
        for name in others.into_iter().chain(data).rev() {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "x").unwrap();
        }
        std::os::unix::fs::symlink(dir.path(), dir.path().join("2026/loop")).unwrap();
        let found = inputs(dir.path().to_str().unwrap(), &options).unwrap();
        let paths: Vec<_> = found.iter().map(|input| input.path.clone().unwrap()).collect();
        assert_eq!(paths, data.map(|name| dir.path().join(name)));
        assert_eq!(found[2].columns, Columns::of(&[("y", Some("1")), ("m", Some("2"))]));
        let warnings = options.warnings();
        assert!(matches!(&warnings[..], [a, b] if a.contains("loop") && b.contains("_x.csv")));
    }

    #[test]
    fn an_empty_directory_is_an_error() {
        let dir = TempDir::new().unwrap();
        let error = inputs(dir.path().to_str().unwrap(), &Options::for_test(&[])).unwrap_err();
        assert!(error.to_string().contains("no input files in"));
    }
}
