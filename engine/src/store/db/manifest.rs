//! Reads and amends the MANIFEST of a stopped store, for which RocksDB has no API. Source: `db/version_edit.cc`.
//!
//! Invariant: files are replaced atomically, and intact records are copied unchanged.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::log_file::{self, prefixed, varint};
use crate::store::format::replace;

const COMPARATOR: u64 = 1;
const LOG_NUMBER: u64 = 2;
const NEXT_FILE: u64 = 3;
const LAST_SEQUENCE: u64 = 4;
const DELETED_FILE: u64 = 6;
const PREVIOUS_LOG: u64 = 9;
const OLDEST_LOG: u64 = 10;
const NEW_FILE: u64 = 103;
const FAMILY: u64 = 200;
const ADD_FAMILY: u64 = 201;
const DROP_FAMILY: u64 = 202;
const MAX_FAMILY: u64 = 203;
const STORE_ID: u64 = 8193;
const WAL_DELETION: u64 = 8197;
const WAL_ADDITION: u64 = 8199;
/// A tag within a WAL addition.
const SYNCED_SIZE: u64 = 2;
/// The tag behind the optional fields of a new file.
const END_OF_FILE: u64 = 1;

/// The MANIFEST that `CURRENT` names.
#[derive(Debug, Default)]
pub(crate) struct Manifest {
    pub(crate) path: PathBuf,
    /// The highest sequence number that was flushed.
    pub(crate) last_sequence: u64,
    /// WAL files with a lower number are obsolete.
    pub(crate) oldest_log: u64,
    /// The synced size of WAL files that have a successor, by number.
    pub(super) wal_sizes: BTreeMap<u64, u64>,
    /// Column family names by id.
    pub(crate) families: BTreeMap<u64, String>,
    /// The highest sequence number that was flushed, by column family id.
    pub(crate) flushed: BTreeMap<u64, u64>,
    next_file: u64,
    contents: Vec<u8>,
}

impl Manifest {
    pub(crate) fn read(store: &Path) -> io::Result<Self> {
        let path = store.join(fs::read_to_string(store.join("CURRENT"))?.trim_end());
        let mut manifest = Self { families: [(0, "default".to_owned())].into(), ..Self::default() };
        log_file::read(&path, |edit| manifest.push(edit))?;
        Ok(Self { path, ..manifest })
    }

    fn push(&mut self, edit: &[u8]) {
        let (mut family, mut flushed) = (0, 0);
        self.decode(edit, &mut family, &mut flushed);
        let known = self.flushed.entry(family).or_default();
        *known = flushed.max(*known);
        log_file::append(&mut self.contents, None, edit);
    }

    /// Stops at the first deleted file of an edit. The sequence number precedes it, and edits of families have none.
    fn decode(&mut self, mut edit: &[u8], family: &mut u64, flushed: &mut u64) -> Option<()> {
        let rest = &mut edit;
        loop {
            match varint(rest)? {
                COMPARATOR | STORE_ID => _ = prefixed(rest)?,
                NEXT_FILE => self.next_file = self.next_file.max(varint(rest)?),
                LOG_NUMBER | PREVIOUS_LOG | MAX_FAMILY => _ = varint(rest)?,
                LAST_SEQUENCE => self.last_sequence = self.last_sequence.max(varint(rest)?),
                OLDEST_LOG => self.oldest_log = self.oldest_log.max(varint(rest)?),
                WAL_ADDITION => {
                    let addition = &mut prefixed(rest)?;
                    if let (number, SYNCED_SIZE) = (varint(addition)?, varint(addition)?) {
                        let size = self.wal_sizes.entry(number).or_default();
                        *size = varint(addition)?.max(*size);
                    }
                }
                WAL_DELETION => self.wal_sizes = self.wal_sizes.split_off(&varint(rest)?),
                NEW_FILE => *flushed = last_sequence_of_file(rest)?.max(*flushed),
                FAMILY => *family = varint(rest)?,
                ADD_FAMILY => {
                    self.families.insert(*family, String::from_utf8_lossy(prefixed(rest)?).into());
                }
                DROP_FAMILY => _ = self.families.remove(family),
                _ => return Some(()),
            }
        }
    }

    fn edit(&mut self, numbers: &[u64], text: &str) {
        let mut edit = Vec::new();
        for number in numbers {
            jangbu_wire::varint::put_varint(&mut edit, *number);
        }
        edit.extend(text.bytes());
        self.push(&edit);
    }

    fn family(&self, name: &str) -> Option<u64> {
        self.families.iter().find(|(_, known)| *known == name).map(|(id, _)| *id)
    }

    /// Adds an empty column family that every WAL file is replayed into, unless its id or name is taken.
    pub(crate) fn add_family(&mut self, id: u64, name: &str) {
        if !self.families.contains_key(&id) && self.family(name).is_none() {
            self.edit(&[LOG_NUMBER, 0, FAMILY, id, ADD_FAMILY, name.len() as u64], name);
        }
    }

    /// Keeps the WAL files below `number` from being replayed into a column family.
    pub(crate) fn set_first_log(&mut self, family: u64, number: u64) {
        self.edit(&[LOG_NUMBER, number, FAMILY, family], "");
    }

    pub(crate) fn remove_table(&mut self, table: &rocksdb::LiveFile) -> io::Result<()> {
        let number = table.name.trim_start_matches('/').trim_end_matches(".sst");
        let number = number.parse().map_err(io::Error::other)?;
        let family = self.family(&table.column_family_name).ok_or(io::ErrorKind::InvalidData)?;
        self.edit(&[DELETED_FILE, table.level.unsigned_abs().into(), number, FAMILY, family], "");
        Ok(())
    }

    /// Whether a live WAL file is missing or shorter than it was.
    pub(crate) fn has_short_wal(&self) -> bool {
        self.wal_sizes.range(self.oldest_log..).any(|(number, size)| {
            let path = log_file::wal_path(&self.path.with_file_name(""), *number);
            !path.metadata().is_ok_and(|found| found.len() >= *size)
        })
    }

    /// Lets RocksDB open although WAL files are missing or shorter than they were.
    pub(crate) fn forget_wal_sizes(&mut self) {
        self.edit(&[WAL_DELETION, self.next_file], "");
    }

    pub(crate) fn set_store_id(&mut self, id: &str) {
        self.edit(&[STORE_ID, id.len() as u64], id);
    }

    /// Durable on return.
    pub(crate) fn write(&self) -> io::Result<()> {
        replace(&self.path, &self.contents)
    }
}

/// Consumes the description of a new file.
fn last_sequence_of_file(rest: &mut &[u8]) -> Option<u64> {
    let (_level, _number, _size) = (varint(rest)?, varint(rest)?, varint(rest)?);
    let (_first_key, _last_key) = (prefixed(rest)?, prefixed(rest)?);
    let (_first, last) = (varint(rest)?, varint(rest)?);
    while varint(rest)? != END_OF_FILE {
        prefixed(rest)?;
    }
    Some(last)
}

/// Makes `CURRENT` name the newest MANIFEST; false if it does already, or there is none.
pub(crate) fn select_newest(store: &Path) -> io::Result<bool> {
    let names = fs::read_dir(store)?.flatten().map(|file| file.file_name());
    let numbers = names.filter_map(|name| name.to_str()?.strip_prefix("MANIFEST-")?.parse().ok());
    let Some::<u64>(newest) = numbers.max() else { return Ok(false) };
    let (current, text) = (store.join("CURRENT"), format!("MANIFEST-{newest:06}\n"));
    if fs::read(&current).is_ok_and(|found| found == text.as_bytes()) {
        return Ok(false);
    }
    replace(&current, text.as_bytes()).map(|()| true)
}
