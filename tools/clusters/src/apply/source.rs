//! Reads a cluster file, and reports what is wrong with it as `FILE:LINE: MESSAGE`.

use std::collections::BTreeSet;
use std::path::Path;

use jangbu_cli::apply::Kind;
use jangbu_terminal::explain::BadInput;
use jangbu_terminal::output::{counted, visible};

use super::document::Mistake;
use super::file::ClusterFile;
use crate::schema::text;

pub(super) const FILE_BYTES_MAX: usize = 64 << 20;
/// The mistakes or warnings that are printed without `--json`.
const SHOWN_MAX: usize = 50;

/// The outer error is that the file cannot be read.
pub(super) fn read(
    path: &Path,
    skip: &[Kind],
) -> anyhow::Result<Result<ClusterFile, Vec<Mistake>>> {
    Ok(ClusterFile::parse(&text::read(Some(path), FILE_BYTES_MAX)?, path, skip))
}

/// One line for each, in the file's order.
pub(super) fn lines(path: &Path, findings: &[Mistake]) -> Vec<String> {
    let (name, all) = (text::name(Some(path)), BTreeSet::from_iter(findings));
    let shown = all.iter().take(SHOWN_MAX).map(|Mistake { line, message }| match line {
        0 => visible(&format!("{name}: {message:.1000}")),
        _ => visible(&format!("{name}:{line}: {message:.1000}")),
    });
    let rest = (all.len() > SHOWN_MAX).then(|| format!("and {} more", all.len() - SHOWN_MAX));
    shown.chain(rest).collect()
}

pub(super) fn refusal(path: &Path, mistakes: &[Mistake]) -> anyhow::Error {
    let (count, lines) = (counted(mistakes.len(), "mistake"), lines(path, mistakes).join("\n"));
    BadInput(format!("nothing was applied because of {count}\n{lines}")).into()
}
