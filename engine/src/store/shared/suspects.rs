//! Shared SST files that a read, a compaction or the scrub could not read, until they have been verified.
//!
//! RocksDB names the file only in the text of its error. An error that names none makes all files suspect.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use jangbu_panics::sync::Mutex;
use rocksdb::LiveFile;

/// With more than this many suspects, all files are verified.
const FILES_MAX: usize = 256;

/// A set of SST files.
#[derive(Debug, Default)]
pub(crate) struct Files {
    numbers: BTreeSet<u64>,
    is_all: bool,
}

impl Files {
    pub(crate) fn is_empty(&self) -> bool {
        !self.is_all && self.numbers.is_empty()
    }

    pub(crate) fn contains(&self, file: &LiveFile) -> bool {
        self.is_all || named(&file.name).is_some_and(|number| self.numbers.contains(&number))
    }
}

/// The number of the SST file that `text` names.
pub(crate) fn named(text: &str) -> Option<u64> {
    text.rsplit_once(".sst")?.0.rsplit('/').next()?.parse().ok()
}

#[derive(Default)]
pub(crate) struct Suspects {
    files: Mutex<Files>,
    pub(crate) wake: OnceLock<Arc<dyn Fn() + Send + Sync>>,
}

impl Suspects {
    /// Adds the file that `text` names.
    pub(crate) fn add(&self, text: &str) {
        let mut files = self.files.lock();
        match named(text).filter(|_| files.numbers.len() < FILES_MAX) {
            Some(number) => _ = files.numbers.insert(number),
            None => files.is_all = true,
        }
        drop(files);
        if let Some(wake) = self.wake.get() {
            wake();
        }
    }

    pub(crate) fn take(&self) -> Files {
        std::mem::take(&mut self.files.lock())
    }

    pub(crate) fn put_back(&self, taken: Files) {
        let mut files = self.files.lock();
        files.is_all |= taken.is_all;
        files.numbers.extend(taken.numbers);
    }
}
