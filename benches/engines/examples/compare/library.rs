//! jangbu's embedded store with its defaults, but for compression. Each entry is an append of its own.

use std::path::Path;

use anyhow::Result;
use jangbu_engine::embedded::{Log, LogOptions, Store};

use super::{Entry, Subject};

struct Jangbu(Store, Vec<Log>);

pub fn open(dir: &Path, logs: u64) -> Result<Box<dyn Subject>> {
    let store = Store::open(dir)?;
    let log =
        |number: u64| store.log_with(&number.to_string(), LogOptions::new().compressed(false));
    let logs = (0..logs).map(log).collect::<Result<_, _>>()?;
    Ok(Box::new(Jangbu(store, logs)))
}

impl Subject for Jangbu {
    fn write(&self, entries: Vec<Entry>) -> Result<()> {
        let append = |entry: Entry| self.1[entry.log as usize].append_async([entry.value]);
        let appends: Vec<_> = entries.into_iter().map(append).collect();
        // The last first, so that this thread sleeps once.
        Ok(appends.into_iter().rev().try_for_each(|append| append.wait().map(drop))?)
    }

    fn flush(&self) -> Result<()> {
        Ok(self.0.flush()?)
    }

    fn scan(&self, log: u64, _: u64, each: &mut dyn FnMut(&[u8])) -> Result<()> {
        Ok(self.1[log as usize].read(0).try_for_each(|record| record.map(|it| each(it.value())))?)
    }
}
