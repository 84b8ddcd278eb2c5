//! TiKV's raft-engine with its defaults, but for compression. A log's entries within one write are added together.

use std::path::Path;

use anyhow::Result;
use protobuf::well_known_types::BytesValue;
use raft_engine::{Config, Engine, LogBatch, MessageExt, ReadableSize};

use super::{Entry, READ_BYTES, Subject};

struct Indexed;

impl MessageExt for Indexed {
    type Entry = BytesValue;

    fn index(entry: &BytesValue) -> u64 {
        entry.value.first_chunk().copied().map_or(0, u64::from_le_bytes)
    }
}

pub fn open(dir: &Path, _: u64) -> Result<Box<dyn Subject>> {
    let dir = dir.display().to_string();
    Ok(Box::new(Engine::open(Config {
        dir,
        batch_compression_threshold: ReadableSize(0),
        ..Config::default()
    })?))
}

impl Subject for Engine {
    fn write(&self, mut entries: Vec<Entry>) -> Result<()> {
        entries.sort_by_key(|entry| entry.log);
        let mut batch = LogBatch::default();
        for run in entries.chunk_by_mut(|a, b| a.log == b.log) {
            let message = |entry: &mut Entry| BytesValue {
                value: std::mem::take(&mut entry.value),
                ..BytesValue::default()
            };
            let messages: Vec<_> = run.iter_mut().map(message).collect();
            batch.add_entries::<Indexed>(run[0].log, &messages)?;
        }
        Ok(Engine::write(self, &mut batch, true).map(drop)?)
    }

    fn flush(&self) -> Result<()> {
        Ok(())
    }

    fn scan(&self, log: u64, count: u64, each: &mut dyn FnMut(&[u8])) -> Result<()> {
        let (mut next, mut entries) = (1, Vec::new());
        while next <= count {
            next += self.fetch_entries_to::<Indexed>(
                log,
                next,
                count + 1,
                Some(READ_BYTES),
                &mut entries,
            )? as u64;
            entries.drain(..).for_each(|entry| each(&entry.value));
        }
        Ok(())
    }
}
