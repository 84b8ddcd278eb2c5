//! Damage to the files of a node, the loss and return of its disk, and copies of it.
//!
//! A copy can be taken at any time, but files change only between two processes. RocksDB's threads decide how `meta` and the MANIFEST are laid out, so these are damaged
//! at their start and in every file, which has the same effect in every run.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, BufRead};
use std::path::{Path, PathBuf};

use crate::client::records::{LARGE_MARK, Value};

const SECTOR_BYTES: usize = 4096;
/// Replaces the [`LARGE_MARK`] of a damaged record.
const DAMAGED_MARK: &[u8; 8] = b"~broken~";

#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    Payload,
    Bucket,
    Wal,
    Manifest,
    /// Together with its local copies, whose timing no seed decides.
    Meta,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Harm {
    Flip,
    Zero,
    Truncate,
    Remove,
}

#[derive(Clone, Debug)]
pub(super) enum Damage {
    /// The number selects the file and the position.
    File(Target, Harm, usize),
    /// To these large records.
    Records(BTreeSet<Value>),
    /// An empty disk replaces the current one.
    Loss,
    /// The disk that was lost last replaces the current one, for one start.
    Return,
    /// The last snapshot replaces the disk.
    OldCopy,
}

pub(super) struct Disk {
    data: PathBuf,
    /// Takes effect before the next start.
    pub pending: Vec<Damage>,
    /// Whether the node has served from this disk since it was last damaged, so that the cluster knows it.
    pub has_served: bool,
    /// Whether this is a lost disk that has returned.
    pub is_stale: bool,
}

impl Disk {
    pub(super) fn new(data: PathBuf) -> Self {
        Self { data, pending: Vec::new(), has_served: false, is_stale: false }
    }

    /// Whether the cluster knows that this disk has replaced a lost one.
    pub(super) fn can_return(&self) -> bool {
        self.has_served && self.data.with_extension("lost").exists()
    }

    pub(super) fn snapshot(&self) -> io::Result<()> {
        copy(&self.data, &self.data.with_extension("snapshot"))
    }

    /// Applies the pending damage.
    pub(super) fn prepare(&mut self) -> io::Result<()> {
        let (lost, spare) = (self.data.with_extension("lost"), self.data.with_extension("spare"));
        if std::mem::take(&mut self.is_stale) {
            fs::rename(&self.data, &lost)?;
            fs::rename(&spare, &self.data)?;
        }
        let mut returns = false;
        for damage in std::mem::take(&mut self.pending) {
            fs::create_dir_all(&self.data)?;
            match damage {
                Damage::File(target, harm, number) => {
                    self.has_served = false;
                    self.damage_files(target, harm, number)?;
                }
                Damage::Records(values) => self.damage_records(&values)?,
                Damage::Loss if std::mem::take(&mut self.has_served) => {
                    if lost.exists() {
                        fs::remove_dir_all(&lost)?;
                    }
                    fs::rename(&self.data, &lost)?;
                }
                Damage::Loss => fs::remove_dir_all(&self.data)?,
                Damage::Return => returns = true,
                Damage::OldCopy => copy(&self.data.with_extension("snapshot"), &self.data)?,
            }
        }
        if returns && self.can_return() {
            tracing::info!("the lost disk of {} is back", self.data.display());
            fs::rename(&self.data, &spare)?;
            fs::rename(&lost, &self.data)?;
            self.is_stale = true;
        }
        Ok(())
    }

    fn damage_files(&self, target: Target, harm: Harm, number: usize) -> io::Result<()> {
        let mut found = files(&self.data)?;
        found.retain(|(path, bytes)| !bytes.is_empty() && target.matches(path, bytes));
        if found.is_empty() {
            return Ok(());
        }
        let copies = self.data.join("store/copies");
        if matches!(target, Target::Meta) && copies.exists() {
            fs::remove_dir_all(copies)?;
        }
        let count = found.len();
        let chosen = match target {
            Target::Manifest | Target::Meta => 0..count,
            Target::Wal => count - 1..count,
            Target::Payload | Target::Bucket => number % count..number % count + 1,
        };
        for (path, bytes) in found.drain(chosen) {
            let span = match target {
                Target::Manifest | Target::Meta => bytes.len().min(16),
                Target::Payload | Target::Bucket | Target::Wal => bytes.len(),
            };
            tracing::debug!(
                "{harm:?} {} at byte {} of {}",
                path.display(),
                number % span,
                bytes.len()
            );
            harm.apply(&path, bytes, number % span)?;
        }
        Ok(())
    }

    fn damage_records(&self, values: &BTreeSet<Value>) -> io::Result<()> {
        let mut left = values.clone();
        for (path, mut bytes) in files(&self.data)? {
            for (at, value) in marked(&bytes, LARGE_MARK) {
                if values.contains(&value) {
                    bytes[at..][..DAMAGED_MARK.len()].copy_from_slice(DAMAGED_MARK);
                    left.remove(&value);
                }
            }
            fs::write(path, bytes)?;
        }
        assert!(left.is_empty(), "every replica has stored the records before they are damaged");
        Ok(())
    }
}

impl Target {
    fn matches(self, path: &Path, bytes: &[u8]) -> bool {
        let name = path.to_string_lossy();
        let has_extension = |wanted| path.extension().is_some_and(|found| found == wanted);
        // The end of the table property `rocksdb.column.family.name`, and its value.
        let has_property = |text| has_extension("sst") && !positions(bytes, text).is_empty();
        match self {
            Self::Payload => name.contains("payloads/bucket-"),
            Self::Bucket => has_property(b"namebucket-"),
            Self::Wal => has_extension("log"),
            Self::Manifest => name.contains("MANIFEST-"),
            Self::Meta => has_property(b"namemeta"),
        }
    }
}

impl Harm {
    fn apply(self, path: &Path, mut bytes: Vec<u8>, at: usize) -> io::Result<()> {
        match self {
            Self::Flip => bytes[at] ^= 1 << (at % 8),
            Self::Zero => {
                let start = at - at % SECTOR_BYTES;
                let end = bytes.len().min(start + SECTOR_BYTES);
                bytes[start..end].fill(0);
            }
            Self::Truncate => bytes.truncate(at),
            Self::Remove => return fs::remove_file(path),
        }
        fs::write(path, bytes)
    }
}

/// The large records in the files of a node.
#[derive(Default)]
pub(crate) struct Copies {
    pub intact: BTreeSet<Value>,
    pub damaged: BTreeSet<Value>,
}

pub(crate) fn copies(node: i32) -> Copies {
    let mut copies = Copies::default();
    for (_, bytes) in files(&directory(node)).expect("the data directory is readable") {
        let values = |mark| marked(&bytes, mark).into_iter().map(|(_, value)| value);
        copies.intact.extend(values(LARGE_MARK));
        copies.damaged.extend(values(DAMAGED_MARK));
    }
    copies
}

/// The large records that a node has set aside after a conflict.
pub(crate) fn set_aside(node: i32) -> BTreeSet<Value> {
    let files = fs::read_dir(directory(node).join("conflicts")).into_iter().flatten().flatten();
    let contents = files.flat_map(|file| fs::read(file.path()));
    contents.flat_map(|bytes| marked(&bytes, LARGE_MARK)).map(|(_, value)| value).collect()
}

/// Replaces `to` by the state of `from` at one instant. It starts over if RocksDB's threads change a file meanwhile.
pub(super) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    loop {
        let Ok(before) = listing(from) else { continue };
        // The directory keeps its inode, as when a disk is rolled back to a snapshot.
        for entry in fs::read_dir(to).into_iter().flatten() {
            let path = entry?.path();
            if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }?;
        }
        let copied = before.iter().try_for_each(|(path, _)| {
            let target = to.join(path.strip_prefix(from).map_err(io::Error::other)?);
            target.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::copy(path, target).map(drop)
        });
        if listing(from).is_ok_and(|after| after == before) {
            return copied;
        }
    }
}

/// The files below `folder`, with their sizes.
fn listing(folder: &Path) -> io::Result<BTreeSet<(PathBuf, u64)>> {
    let mut found = BTreeSet::new();
    for entry in fs::read_dir(folder)? {
        let (path, metadata) = entry.and_then(|it| Ok((it.path(), it.metadata()?)))?;
        if metadata.is_dir() {
            found.extend(listing(&path)?);
        } else {
            found.insert((path, metadata.len()));
        }
    }
    Ok(found)
}

/// Relative, so that logs and responses are the same in every run.
pub(super) fn directory(node: i32) -> PathBuf {
    format!("node-{node}").into()
}

/// The files of the store and the payload files, by name.
fn files(data: &Path) -> io::Result<Vec<(PathBuf, Vec<u8>)>> {
    let mut found = Vec::new();
    for folder in [data.join("store"), data.join("payloads")].iter().filter(|path| path.exists()) {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            // Skips folders, and files that RocksDB has just deleted.
            found.extend(fs::read(&path).map(|bytes| (path, bytes)));
        }
    }
    found.sort();
    Ok(found)
}

fn marked(bytes: &[u8], mark: &[u8; 8]) -> Vec<(usize, Value)> {
    let value = |at: usize| Some((at, Value::from_id(*bytes[at + mark.len()..].first_chunk()?)));
    positions(bytes, mark).into_iter().filter_map(value).collect()
}

/// Uses `skip_until`, which is fast even in an unoptimised build.
fn positions(bytes: &[u8], needle: &[u8]) -> Vec<usize> {
    let (mut rest, mut found) = (bytes, Vec::new());
    while rest.skip_until(needle[0]).is_ok_and(|skipped| skipped > 0) {
        if rest.starts_with(&needle[1..]) {
            found.push(bytes.len() - rest.len() - 1);
        }
    }
    found
}
