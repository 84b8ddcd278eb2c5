//! The records that this node has set aside, in the directory `conflicts`.
//!
//! ```text
//! ID.batches   record batches in Kafka's segment format, without transaction markers and aborted records
//! ID.info      a Conflict of health.proto; written last and removed first
//! ```
//! The id is a checksum of the name and the records. So a repeated attempt, or another replica with the same records, gets the same.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use jangbu_engine::batch::{HEADER_BYTES, Header};
use jangbu_engine::{Entry, Index, PartitionId, PartitionLog};
use jangbu_panics::sync::Mutex;
use prost::Message;

use jangbu_base::protocol::proto::health::Conflict;
use jangbu_base::resources::disk::{Disk, Priority};

/// Conflicts that a health report describes.
const REPORTED_MAX: usize = 1000;
/// A read ends with the batch that reaches this.
const READ_BYTES: usize = 1 << 20;
const PARTIAL: &str = "partial";

type Failure = Box<dyn std::error::Error>;

/// Only one task adds to it at a time.
#[derive(Debug)]
pub struct Store {
    dir: PathBuf,
    kept: Mutex<BTreeMap<String, Conflict>>,
    /// The logs whose records could not be written.
    blocked: Mutex<BTreeMap<PartitionId, Conflict>>,
}

impl Store {
    /// Lists what a data directory holds.
    pub fn open(data: &Path) -> Self {
        let dir = data.join("conflicts");
        let paths = fs::read_dir(&dir).into_iter().flatten().flatten().map(|file| file.path());
        let read = |path: PathBuf| {
            let id = path.file_name()?.to_str()?.strip_suffix(".info")?.to_owned();
            let info = fs::read(&path).ok().and_then(|bytes| Conflict::decode(&*bytes).ok());
            Some((id.clone(), Conflict { id, ..info.unwrap_or_default() }))
        };
        Self { kept: Mutex::new(paths.filter_map(read).collect()), dir, blocked: Mutex::default() }
    }

    fn path(&self, id: &str, extension: &str) -> PathBuf {
        self.dir.join(format!("{id}.{extension}"))
    }

    /// Keeps the records of `log` from the entry `first` on, if there are any. Blocks until they are durable.
    pub(super) fn add(
        &self,
        (topic, partition): (String, i32),
        log: &PartitionLog,
        first: Index,
        disk: &Disk,
    ) -> Result<(), String> {
        let (name, mut conflict) =
            (format!("{topic}-{partition}"), Conflict { topic, partition, ..Conflict::default() });
        if let Err(error) = self.write(&mut conflict, log, first, disk) {
            let _ = fs::remove_file(self.dir.join(PARTIAL));
            conflict.id.clear();
            if self.blocked.lock().insert(log.id(), conflict).is_none() {
                jangbu_log::error!(%error, partition = name, "cannot set conflicting records aside; the replica stays out of sync");
            }
            return Err(format!("cannot set the conflicting records of {name} aside: {error}"));
        }
        self.blocked.lock().remove(&log.id());
        let Conflict { id, start, end, bytes, .. } = conflict;
        if bytes > 0 {
            jangbu_log::error!(
                partition = name,
                start,
                end,
                conflict = id,
                "the leader's log has another history; set this replica's records aside for `jangbu cluster conflicts`"
            );
        }
        Ok(())
    }

    fn write(
        &self,
        conflict: &mut Conflict,
        log: &PartitionLog,
        first: Index,
        disk: &Disk,
    ) -> Result<(), Failure> {
        fs::create_dir_all(&self.dir)?;
        let (partial, free_bytes) = (self.dir.join(PARTIAL), disk.room(Priority::Cleaner));
        let (mut file, mut checksum) = (BufWriter::new(File::create(&partial)?), 0);
        log.each_batch(first, |batch| -> Result<(), Failure> {
            if !has_records(log, batch)? {
                return Ok(());
            }
            if conflict.bytes == 0 {
                conflict.start = batch.base_offset.0;
            }
            conflict.end = batch.next_offset().0;
            conflict.bytes += batch.payload.len() as u64;
            if conflict.bytes > free_bytes {
                return Err("the disk is nearly full".into());
            }
            checksum = crc32c::crc32c_append(checksum, &batch.payload);
            Ok(file.write_all(&batch.payload)?)
        })?;
        if conflict.bytes == 0 {
            return Ok(fs::remove_file(&partial)?);
        }
        file.into_inner()?.sync_all()?;
        conflict.id = format!("{:08x}{checksum:08x}", crc32c::crc32c(&conflict.encode_to_vec()));
        fs::rename(&partial, self.path(&conflict.id, "batches"))?;
        Ok(self.note(conflict.clone())?)
    }

    /// Lists a conflict. Blocks until that is durable.
    pub(super) fn note(&self, conflict: Conflict) -> io::Result<()> {
        fs::create_dir_all(&self.dir)?;
        let mut file = File::create(self.path(&conflict.id, "info"))?;
        file.write_all(&conflict.encode_to_vec())?;
        file.sync_all()?;
        self.dir.ancestors().take(2).try_for_each(|dir| File::open(dir)?.sync_all())?;
        self.kept.lock().insert(conflict.id.clone(), conflict);
        Ok(())
    }

    /// Whether the records of any log that is still `running` could not be written.
    pub(super) fn is_blocked(&self, running: impl Fn(PartitionId) -> bool) -> bool {
        let mut blocked = self.blocked.lock();
        blocked.retain(|id, _| running(*id));
        !blocked.is_empty()
    }

    pub fn get(&self, id: &str) -> Option<Conflict> {
        self.kept.lock().get(id).cloned()
    }

    pub fn count(&self) -> u64 {
        (self.kept.lock().len() + self.blocked.lock().len()) as u64
    }

    /// The value of `Vitals::conflicts`.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (kept, blocked) = (self.kept.lock(), self.blocked.lock());
        let all = blocked.values().chain(kept.values()).take(REPORTED_MAX);
        all.flat_map(Message::encode_length_delimited_to_vec).collect()
    }

    /// Whole batches from the one at byte `position` on. Blocks.
    ///
    /// # Errors
    /// If the file cannot be read, or has no intact batch there.
    pub fn read(&self, conflict: &Conflict, position: u64) -> io::Result<Vec<u8>> {
        let (mut batches, left) = (Vec::new(), conflict.bytes.saturating_sub(position));
        if left == 0 {
            return Ok(batches);
        }
        let mut file = File::open(self.path(&conflict.id, "batches"))?;
        file.seek(SeekFrom::Start(position))?;
        let mut file = io::BufReader::new(file);
        while batches.len() < READ_BYTES && (batches.len() as u64) < left {
            let start = batches.len();
            (&mut file).take(HEADER_BYTES as u64).read_to_end(&mut batches)?;
            let header = Header::parse_prefix(&batches[start..]).map_err(io::Error::other)?;
            let rest = header.batch_bytes.saturating_sub(HEADER_BYTES);
            (&mut file).take(rest as u64).read_to_end(&mut batches)?;
            jangbu_engine::at_rest::verify(&batches[start..]).map_err(io::Error::other)?;
        }
        Ok(batches)
    }

    /// Deletes the records. Blocks.
    ///
    /// # Errors
    /// If a file cannot be removed.
    pub fn discard(&self, conflict: &Conflict) -> io::Result<()> {
        for extension in ["info", "batches"] {
            match fs::remove_file(self.path(&conflict.id, extension)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        self.kept.lock().remove(&conflict.id);
        File::open(&self.dir)?.sync_all()
    }
}

/// Whether it has records that a consumer with `read_committed` could have read, or may yet have.
fn has_records(log: &PartitionLog, batch: &Entry) -> Result<bool, Failure> {
    let header = Header::parse_prefix(&batch.payload)?;
    if header.is_control() || header.record_count <= 0 {
        return Ok(false);
    }
    if !header.is_transactional() {
        return Ok(true);
    }
    let (start, end) = (batch.base_offset, batch.next_offset());
    Ok(!log.aborted(start, end)?.iter().any(|aborted| {
        aborted.producer_id == header.producer_id
            && (aborted.first..aborted.marker).contains(&start)
    }))
}
