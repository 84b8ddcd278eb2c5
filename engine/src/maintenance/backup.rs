//! Copies a running engine as a crash between two write groups would leave it, so that the usual recovery opens the copy.
//!
//! After a checkpoint, writers pause only while the journal starts a new segment and the MANIFEST is read. The copy has the earlier segments, the SST files
//! of that MANIFEST, and the payload files up to their sizes then.
//!
//! Invariants:
//! - None of these changes or is deleted during the copy: reclamation, checkpoints and RocksDB's deletions are held back.
//! - The files that make a directory a store are written last.
//!
//! RocksDB's own checkpoint does not do: it knows neither the journal nor the payload files, and flushes are not atomic.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};

use rustix::fs::{SeekFrom, seek};

use crate::encoding::keys::BucketId;
use crate::error::Error;
use crate::log::logs::Engine;
use crate::store::db::manifest::Manifest;
use crate::store::db::{Db, failed};
use crate::store::payload::{self, Payloads};
use crate::store::{format, watermark};
use crate::write::checkpoint::{self, Purpose};

/// What is copied between two checks for an interruption.
const CHUNK_BYTES: u64 = 8 << 20;

/// Why a backup has failed.
#[derive(Debug)]
pub(crate) enum Failure {
    Engine(Error),
    /// A file could not be read or written.
    Copy(io::Error),
    /// The destination has less space than the copy of this size needs.
    NoSpace {
        bytes: u64,
    },
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Engine(error)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Copy(error)
    }
}

/// What describes the store at the cut.
struct Moment {
    manifest_path: PathBuf,
    /// It may end within a record, as after a crash.
    manifest: Vec<u8>,
    payloads: BTreeMap<BucketId, u64>,
}

impl Moment {
    fn of(db: &Db) -> io::Result<Self> {
        let manifest_path = Manifest::current(db.raw().path())?;
        Ok(Self {
            manifest: fs::read(&manifest_path)?,
            manifest_path,
            payloads: db.payloads.sizes(),
        })
    }
}

/// Keeps RocksDB from deleting files while it lives. RocksDB counts such requests.
struct KeptFiles<'a>(&'a Db);

impl<'a> KeptFiles<'a> {
    fn of(db: &'a Db) -> Result<Self, Error> {
        db.raw().disable_file_deletions().map_err(failed("suspending the deletion of files"))?;
        Ok(Self(db))
    }
}

impl Drop for KeptFiles<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.0.raw().enable_file_deletions() {
            tracing::warn!(%error, "cannot resume the deletion of obsolete files");
        }
    }
}

impl Engine {
    /// Copies the store into the existing directory `to`, with all that was durable before the call; durable on return. It takes at
    /// most `bytes_max` there, and ends early once `is_closing`. Blocks.
    pub(crate) fn back_up(
        &self,
        to: &Path,
        bytes_max: u64,
        is_closing: &dyn Fn() -> bool,
    ) -> Result<(), Failure> {
        let core = &self.handle.core;
        let _reclamation = core.reclamation.lock();
        // Leaves little to copy and to replay, and releases the segment that the last backup has started.
        checkpoint::take(core, Purpose::NewFiles)?;
        let (checkpoints, db) = (core.checkpoints.suspend(), core.read()?);
        let _kept = KeptFiles::of(&db)?;
        let (boundary, moment) = checkpoint::cut(core, &db, || Moment::of(&db))?;
        let (from, moment) = (db.payloads.data_dir(), moment?);
        let check = || match (is_closing() || core.is_closed(), core.is_pausing()) {
            (true, _) => Err(Error::Closed.into()),
            (_, true) => Err(io::Error::other("the store must be reopened first; retry").into()),
            _ => Ok(()),
        };
        let copier = Copier { to, check: &check };
        let files = copier.begin(&moment)?;
        let (segments, mut bytes) = (segments(from, boundary.number())?, 0);
        for (path, size) in segments.iter().chain(&files) {
            bytes += allocated(&from.join(path))?.min(*size);
        }
        if bytes > bytes_max {
            return Err(Failure::NoSpace { bytes });
        }
        segments.iter().try_for_each(|(path, size)| copier.copy(from, path, *size))?;
        drop(checkpoints);
        files.iter().try_for_each(|(path, size)| copier.copy(from, path, *size))?;
        let identity = db.raw().get_db_identity().map_err(failed("reading the store ID"))?;
        copier.finish(from, &identity, boundary.last())
    }
}

/// Paths relative to the data directory, each with the size to copy.
type Files = Vec<(PathBuf, u64)>;

fn in_store(file: &Path) -> PathBuf {
    format::store(Path::new("")).join(file.file_name().unwrap_or_default())
}

/// The journal's segments below the number `end`.
fn segments(dir: &Path, end: u64) -> Result<Files, Failure> {
    let mut segments = Vec::new();
    for path in format::files(dir, "log")? {
        let number = path.file_stem().and_then(|stem| stem.to_str()?.parse::<u64>().ok());
        if number.is_some_and(|number| number < end) {
            segments.push((in_store(&path), path.metadata()?.len()));
        }
    }
    Ok(segments)
}

fn allocated(file: &Path) -> io::Result<u64> {
    Ok(std::os::unix::fs::MetadataExt::blocks(&file.metadata()?) * 512)
}

fn write_synced(path: &Path, contents: &[u8]) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    file.write_all(contents)?;
    file.sync_all()
}

struct Copier<'a> {
    to: &'a Path,
    /// Fails if the copy must end early.
    check: &'a dyn Fn() -> Result<(), Failure>,
}

impl Copier<'_> {
    /// Writes the MANIFEST, and lists the SST files and payload files.
    fn begin(&self, moment: &Moment) -> io::Result<Files> {
        let (store, manifest) = (format::store(self.to), in_store(&moment.manifest_path));
        fs::create_dir(&store)?;
        fs::create_dir(self.to.join(payload::DIRECTORY))?;
        write_synced(&self.to.join(&manifest), &moment.manifest)?;
        let name = manifest.file_name().unwrap_or_default().display();
        write_synced(&store.join("CURRENT"), format!("{name}\n").as_bytes())?;
        let manifest = Manifest::read(&store)?;
        let sst_files = manifest.sst_sizes().map(|(path, bytes)| (in_store(&path), bytes));
        let payloads =
            moment.payloads.iter().map(|(id, bytes)| (Payloads::name(*id).into(), *bytes));
        Ok(sst_files.chain(payloads).collect())
    }

    /// Copies the first `bytes` of a file. Holes stay holes.
    fn copy(&self, from: &Path, path: &Path, bytes: u64) -> Result<(), Failure> {
        fail::fail_point!(
            "engine-backup-before-file",
            |_| Err(io::Error::other("injected").into())
        );
        let (mut source, mut copy) =
            (File::open(from.join(path))?, File::create_new(self.to.join(path))?);
        if source.metadata()?.len() < bytes {
            return Err(io::Error::other(format!("{} is truncated", path.display())).into());
        }
        let mut at = 0;
        while at < bytes {
            (self.check)()?;
            let start = match seek(&source, SeekFrom::Data(at)) {
                Err(rustix::io::Errno::NXIO) => break,
                data => data.unwrap_or(at).min(bytes),
            };
            let hole = seek(&source, SeekFrom::Hole(start)).ok().filter(|hole| *hole > start);
            at = hole.unwrap_or(bytes).min(bytes).min(start + CHUNK_BYTES);
            source.seek(io::SeekFrom::Start(start))?;
            copy.seek(io::SeekFrom::Start(start))?;
            if io::copy(&mut (&source).take(at - start), &mut copy)? < at - start {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
        copy.set_len(bytes)?;
        Ok(copy.sync_all()?)
    }

    /// Makes the copy a store that ends with the sequence number `last`.
    fn finish(&self, from: &Path, identity: &[u8], last: u64) -> Result<(), Failure> {
        let store = format::store(self.to);
        write_synced(&store.join("IDENTITY"), identity)?;
        for directory in [store, self.to.join(payload::DIRECTORY)] {
            File::open(directory)?.sync_all()?;
        }
        watermark::write_first(self.to, identity, last)?;
        for name in [format::GAPS, format::EMBEDDED, format::FILE] {
            match from.join(name).metadata() {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                found => self.copy(from, Path::new(name), found?.len())?,
            }
        }
        (self.check)()?;
        Ok(File::open(self.to)?.sync_all()?)
    }
}
