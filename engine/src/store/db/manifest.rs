//! Reads and amends the MANIFEST of a stopped store, for which RocksDB has no API. Source: `db/version_edit.cc`.
//!
//! Invariants:
//! - Files are replaced atomically, and intact records are copied unchanged.
//! - Every edit is decoded to its end. An unknown tag is an error, even one that RocksDB may ignore.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::log_file::{self, prefixed, varint};
use crate::store::format::{replace, unknown};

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
/// The form without a length, which RocksDB reads but no longer writes.
const BARE_WAL_DELETION: u64 = 8197;
const WAL_ADDITION: u64 = 8199;
const WAL_DELETION: u64 = 8200;
const PERSISTS_TIMESTAMPS: u64 = 8201;
const COMPACTED_SIZE: u64 = 8203;
/// A tag within a WAL addition.
const SYNCED_SIZE: u64 = 2;
/// The tag that ends a WAL addition, and the optional fields of a new file.
const END_OF_FIELDS: u64 = 1;
/// The last of those optional fields. None of them matters here.
const FILE_FIELD_MAX: u64 = 17;

/// A live SST file.
#[derive(Debug, Clone, Copy)]
pub(super) struct SstEntry {
    pub(super) family: u64,
    pub(super) bytes: u64,
    /// The highest sequence number in it.
    pub(super) last_sequence: u64,
}

/// What an edit says about SST files. Their column family follows them.
#[derive(Default)]
struct Edit {
    family: u64,
    added: Vec<(u64, SstEntry)>,
    last_sequence: u64,
}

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
    /// The live SST files by number.
    pub(super) sst_files: BTreeMap<u64, SstEntry>,
    /// Whether a record was skipped for a single wrong bit. If that is in its length, RocksDB silently drops the later ones too.
    pub(super) has_flipped_bit: bool,
    next_file: u64,
    contents: Vec<u8>,
}

impl Manifest {
    /// The path of its file.
    pub(crate) fn current(store: &Path) -> io::Result<PathBuf> {
        Ok(store.join(fs::read_to_string(store.join("CURRENT"))?.trim_end()))
    }

    pub(crate) fn read(store: &Path) -> io::Result<Self> {
        let path = Self::current(store)?;
        let mut manifest = Self { families: [(0, "default".to_owned())].into(), ..Self::default() };
        let mut decoded = Ok(());
        log_file::scan(&path, |record| {
            if record.is_whole && !record.corrections.is_empty() {
                manifest.has_flipped_bit = true;
            } else if record.is_whole && decoded.is_ok() {
                decoded = manifest.push(&record.bytes);
            }
        })?;
        decoded.map(|()| Self { path, ..manifest })
    }

    fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (mut edit, mut rest) = (Edit::default(), bytes);
        while !rest.is_empty() {
            let tag = varint(&mut rest).unwrap_or_default();
            let decoded = self.decode(tag, &mut rest, &mut edit);
            decoded.ok_or_else(|| unknown(format_args!("MANIFEST tag or field (tag {tag})")))?;
        }
        let Edit { family, added, last_sequence } = edit;
        self.sst_files
            .extend(added.into_iter().map(|(at, sst_file)| (at, SstEntry { family, ..sst_file })));
        let flushed = self.flushed.entry(family).or_default();
        *flushed = last_sequence.max(*flushed);
        log_file::append(&mut self.contents, None, bytes);
        Ok(())
    }

    /// Consumes the value of one tag; `None` if the tag or the form of its value is unknown.
    fn decode(&mut self, tag: u64, rest: &mut &[u8], edit: &mut Edit) -> Option<()> {
        match tag {
            COMPARATOR | STORE_ID | PERSISTS_TIMESTAMPS | COMPACTED_SIZE => _ = prefixed(rest)?,
            NEXT_FILE => self.next_file = self.next_file.max(varint(rest)?),
            LOG_NUMBER | PREVIOUS_LOG | MAX_FAMILY => _ = varint(rest)?,
            LAST_SEQUENCE => self.last_sequence = self.last_sequence.max(varint(rest)?),
            OLDEST_LOG => self.oldest_log = self.oldest_log.max(varint(rest)?),
            WAL_ADDITION => self.add_wal(prefixed(rest)?)?,
            WAL_DELETION => {
                self.wal_sizes = self.wal_sizes.split_off(&varint(&mut prefixed(rest)?)?);
            }
            BARE_WAL_DELETION => self.wal_sizes = self.wal_sizes.split_off(&varint(rest)?),
            DELETED_FILE => {
                let (_level, number) = (varint(rest)?, varint(rest)?);
                self.sst_files.remove(&number);
            }
            NEW_FILE => edit.add_file(rest)?,
            FAMILY => edit.family = varint(rest)?,
            ADD_FAMILY => {
                self.families.insert(edit.family, String::from_utf8_lossy(prefixed(rest)?).into());
            }
            DROP_FAMILY => {
                self.families.remove(&edit.family);
                self.sst_files.retain(|_, sst_file| sst_file.family != edit.family);
            }
            _ => return None,
        }
        Some(())
    }

    fn add_wal(&mut self, mut addition: &[u8]) -> Option<()> {
        let number = varint(&mut addition)?;
        loop {
            match varint(&mut addition)? {
                SYNCED_SIZE => {
                    let size = self.wal_sizes.entry(number).or_default();
                    *size = varint(&mut addition)?.max(*size);
                }
                END_OF_FIELDS => return Some(()),
                _ => return None,
            }
        }
    }

    /// The paths and sizes of the live SST files.
    pub(crate) fn sst_sizes(&self) -> impl Iterator<Item = (PathBuf, u64)> {
        self.sst_files.iter().map(|(number, sst_file)| (self.sst_path(*number), sst_file.bytes))
    }

    pub(super) fn sst_path(&self, number: u64) -> PathBuf {
        self.path.with_file_name(format!("{number:06}.sst"))
    }

    fn edit(&mut self, numbers: &[u64], text: &str) {
        let mut edit = Vec::new();
        for number in numbers {
            jangbu_wire::varint::put_varint(&mut edit, *number);
        }
        edit.extend(text.bytes());
        self.push(&edit).expect("it has only known tags");
    }

    pub(super) fn family(&self, name: &str) -> Option<u64> {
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

    pub(crate) fn remove_sst(&mut self, sst_file: &rocksdb::LiveFile) -> io::Result<()> {
        let number = sst_file.name.trim_start_matches('/').trim_end_matches(".sst");
        let number = number.parse().map_err(io::Error::other)?;
        let family = self.family(&sst_file.column_family_name).ok_or(io::ErrorKind::InvalidData)?;
        self.edit(
            &[DELETED_FILE, sst_file.level.unsigned_abs().into(), number, FAMILY, family],
            "",
        );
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
        self.edit(&[BARE_WAL_DELETION, self.next_file], "");
    }

    pub(crate) fn set_store_id(&mut self, id: &str) {
        self.edit(&[STORE_ID, id.len() as u64], id);
    }

    /// Durable on return.
    pub(crate) fn write(&self) -> io::Result<()> {
        replace(&self.path, &self.contents)
    }
}

impl Edit {
    /// Consumes the description of a new file.
    fn add_file(&mut self, rest: &mut &[u8]) -> Option<()> {
        let (_level, number, bytes) = (varint(rest)?, varint(rest)?, varint(rest)?);
        let (_first_key, _last_key) = (prefixed(rest)?, prefixed(rest)?);
        let (_first, last) = (varint(rest)?, varint(rest)?);
        self.added.push((number, SstEntry { family: 0, bytes, last_sequence: last }));
        self.last_sequence = self.last_sequence.max(last);
        loop {
            match varint(rest)? {
                END_OF_FIELDS => return Some(()),
                2..=FILE_FIELD_MAX => _ = prefixed(rest)?,
                _ => return None,
            }
        }
    }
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
