//! Where the row of each key is, in a table of latest rows. It is rebuilt from the table's key columns.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::Int32Type;
use arrow_array::{Array, RecordBatch};
use foldhash::fast::FixedState;
use sha2::{Digest, Sha256};

use crate::head::Head;
use crate::layout::{self, CHECKSUM, KEY, KEY_BYTES, PARTITION};
use crate::{Error, Result, Settings};

/// The memory of a key of any length, when the map has just grown.
const BYTES_PER_KEY: usize = 64;
/// Each grows alone, so growing takes little memory.
const SHARDS: usize = 64;

/// The columns that [`Keys::insert_batch`] reads.
pub(crate) const COLUMNS: [i32; 4] = [PARTITION, KEY, KEY_BYTES, CHECKSUM];

/// Of SHA-256, so that a producer cannot make up a key that replaces another's row.
type Hash = [u8; 16];

#[derive(Clone, Copy)]
struct Place {
    file: u32,
    row: u32,
    checksum: i32,
}

pub(crate) struct Keys {
    shards: Vec<std::collections::HashMap<Hash, Place, FixedState>>,
    files: BTreeMap<u32, Arc<str>>,
    /// The file that [`Self::insert`] adds rows of.
    file: u32,
    count: usize,
    count_max: usize,
    /// The sum of the rows' checksums.
    pub(crate) digest: i32,
}

impl Keys {
    pub(crate) fn new(settings: &Settings) -> Self {
        let shards = vec![std::collections::HashMap::default(); SHARDS];
        let count_max = settings.share(2) / BYTES_PER_KEY;
        Self { shards, files: BTreeMap::new(), file: 0, count: 0, count_max, digest: 0 }
    }

    pub(crate) async fn load(head: &Head, settings: &Settings) -> Result<Self> {
        let mut keys = Self::new(settings);
        let files: Vec<_> = head.data().collect();
        for file in files {
            keys.begin(Arc::clone(&file.path));
            let deleted = head.deletes.get(&file.path);
            let (mut scan, mut first) = (head.scan(file, &layout::select(&COLUMNS)).await?, 0);
            while let Some(batch) = scan.next().await? {
                keys.insert_batch(&batch, first, |row| deleted.is_none_or(|it| !it.contains(row)))?;
                first += batch.num_rows();
            }
        }
        Ok(keys)
    }

    /// The rows that are inserted next are in this file.
    pub(crate) fn begin(&mut self, path: Arc<str>) {
        self.file = self.file.wrapping_add(1);
        self.files.insert(self.file, path);
    }

    /// Forgets the files that no row is in any more.
    pub(crate) fn retain_files(&mut self, keep: impl Fn(&Arc<str>) -> bool) {
        self.files.retain(|_, path| keep(path));
    }

    /// `batch` has the [`COLUMNS`], and begins at row `first` of its file.
    pub(crate) fn insert_batch(
        &mut self,
        batch: &RecordBatch,
        first: usize,
        is_live: impl Fn(usize) -> bool,
    ) -> Result<()> {
        let numbers = |at| batch.column(at).as_primitive::<Int32Type>();
        let (partitions, checksums) = (numbers(0), numbers(3));
        let (texts, bytes) =
            (batch.column(1).as_string::<i32>(), batch.column(2).as_binary::<i32>());
        for at in (0..batch.num_rows()).filter(|at| is_live(first + at)) {
            let key = match (texts.is_valid(at), bytes.is_valid(at)) {
                (true, _) => texts.value(at).as_bytes(),
                (_, true) => bytes.value(at),
                _ => continue,
            };
            self.insert(partitions.value(at), key, first + at, checksums.value(at))?;
        }
        Ok(())
    }

    /// Returns the file and the row that the key had.
    pub(crate) fn insert(
        &mut self,
        partition: i32,
        key: &[u8],
        row: usize,
        checksum: i32,
    ) -> Result<Option<(Arc<str>, usize)>> {
        let hash = hash(partition, key);
        let place =
            Place { file: self.file, row: row.try_into().map_err(Error::unwritable)?, checksum };
        let old = self.shards[usize::from(hash[0]) % SHARDS].insert(hash, place);
        self.count += 1;
        self.digest = self.digest.wrapping_add(checksum);
        let old = old.map(|old| self.release(old)).transpose()?;
        if self.count > self.count_max {
            return Err(Error::Invalid(format!(
                "the topic has more than {} keys, the most that fit into the table's memory; each million needs {} MB more",
                self.count_max,
                2 * BYTES_PER_KEY
            )));
        }
        Ok(old)
    }

    /// Returns the file and the row that the key had.
    pub(crate) fn remove(
        &mut self,
        partition: i32,
        key: &[u8],
    ) -> Result<Option<(Arc<str>, usize)>> {
        let hash = hash(partition, key);
        let old = self.shards[usize::from(hash[0]) % SHARDS].remove(&hash);
        old.map(|old| self.release(old)).transpose()
    }

    fn release(&mut self, place: Place) -> Result<(Arc<str>, usize)> {
        self.count -= 1;
        self.digest = self.digest.wrapping_sub(place.checksum);
        let lost = || Error::Unavailable("the key index names a file that the table lacks".into());
        Ok((Arc::clone(self.files.get(&place.file).ok_or_else(lost)?), place.row as usize))
    }
}

fn hash(partition: i32, key: &[u8]) -> Hash {
    let digest = Sha256::new().chain_update(partition.to_le_bytes()).chain_update(key).finalize();
    std::array::from_fn(|at| digest[at])
}
