//! jangbu's replication API as a broker uses it, without compression. Each entry is a record batch and an append of its own.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};

use anyhow::Result;
use jangbu_engine::batch::{HEADER_BYTES, Header};
use jangbu_engine::{
    Engine, EntryKind, Index, NewEntry, Offset, Options, PartitionId, PartitionLog, RetentionClass,
    Term, plug,
};

use super::{Entry, READ_BYTES, Subject};

struct Partitions(Engine, Vec<PartitionLog>);

pub fn open(dir: &Path, logs: u64) -> Result<Box<dyn Subject>> {
    let engine = Engine::open(dir, Options::default(), Arc::new(|error| eprintln!("{error}")))?;
    let log = |id| engine.log(PartitionId(id), RetentionClass::from_retention_ms(-1));
    let logs = (0..u32::try_from(logs)?).map(log).collect::<Result<_, _>>()?;
    Ok(Box::new(Partitions(engine, logs)))
}

impl Subject for Partitions {
    fn write(&self, entries: Vec<Entry>) -> Result<()> {
        let (sender, receiver) = mpsc::channel();
        let shared = Arc::new((AtomicUsize::new(entries.len()), sender));
        let append = |Entry { log, index, value }| {
            let payload = [&Header::new(1, 0).seal(&value), &value[..]].concat().into();
            let entry =
                NewEntry { index: Index(index), term: Term(1), kind: EntryKind::Batch, payload };
            let shared = Arc::clone(&shared);
            let done = move |result: jangbu_engine::Result<()>| {
                if shared.0.fetch_sub(1, Ordering::AcqRel) == 1 || result.is_err() {
                    drop(shared.1.send(result));
                }
            };
            self.1[log as usize].append(vec![entry], Box::new(done))
        };
        plug::hold(|| entries.into_iter().try_for_each(append))?;
        Ok(receiver.recv()??)
    }

    fn flush(&self) -> Result<()> {
        Ok(self.0.flush()?)
    }

    fn scan(&self, log: u64, count: u64, each: &mut dyn FnMut(&[u8])) -> Result<()> {
        let (mut from, end) = (Offset(0), Offset(i64::try_from(count)?));
        while from < end {
            for batch in self.1[log as usize].read(from, end, READ_BYTES)? {
                each(&batch.payload[HEADER_BYTES..]);
                from = batch.next_offset();
            }
        }
        Ok(())
    }
}
