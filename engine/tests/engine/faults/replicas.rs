//! Three replicas with random damage repair each other: no entry with an intact copy is lost, and no wrong byte is read.
//!
//! `JANGBU_FAULT_SEEDS=N` runs more seeds.

use std::collections::BTreeSet;
use std::fs::{self, File};

use jangbu_engine::{Entry, Error, Index, Offset, PartitionLog, at_rest};

use super::{Node, copies, options, overwrite};
use crate::fixture::{append, append_lazily, batch_entry, blank_entry, log, plain_and_stored};
use crate::scrub::scrub;

const LOGS: u32 = 5;

struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound.max(1)
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[usize::try_from(self.below(items.len() as u64)).unwrap()].clone()
    }
}

/// Each term overwrites the end of the one before, in a new SST file.
fn filled(mut random: Random) -> Node {
    let node = Node::new(options());
    for term in 1..=3 {
        for id in 1..=LOGS {
            let log = log(&node.engine, id);
            let next = log.state().last.map_or(240, |last| last.index.0 - random.below(3));
            log.truncate_after(Some(Index(next - 1))).unwrap();
            append_lazily(&log, vec![blank_entry(next, term)]);
            let sizes = if id <= 2 { [100, 5_000, 30_000] } else { [10, 100, 700] };
            let entries = (next + 1..next + 5 + random.below(25)).map(|index| {
                let entry = batch_entry(index, term, random.pick(&[1, 2, 9]), random.pick(&sizes));
                if random.below(5) == 0 { plain_and_stored(entry).1 } else { entry }
            });
            append(&log, entries.collect());
        }
        node.engine.flush().unwrap();
    }
    node
}

/// Returns whether the store still opens without an offline repair.
fn damage(node: &Node, random: &mut Random) -> bool {
    let (mut opens, files) = (true, node.files());
    for _ in 0..=random.below(4) {
        let path = random.pick(&files);
        let Some(bytes) = fs::read(&path).ok().filter(|bytes| !bytes.is_empty()) else { continue };
        let (size, kind) = (bytes.len() as u64, random.below(8));
        let at = random.below(size);
        match kind {
            0 => fs::remove_file(&path).unwrap(),
            1 => File::options().write(true).open(&path).unwrap().set_len(at).unwrap(),
            2 => overwrite(&path, size - 1 - at % 1500, &[0xa5]),
            3..6 => overwrite(&path, at.min(size.saturating_sub(4096)), &[0; 4096]),
            _ => overwrite(&path, at, &[bytes[usize::try_from(at).unwrap()] ^ 4]),
        }
        opens &= kind > 2 && at + 8192 < size;
    }
    opens
}

/// Checks that a batch is served, unchanged, unless it is in a fault.
fn check_reads(log: &PartitionLog, original: &[Entry]) {
    for entry in original.iter().filter(|entry| entry.record_count > 0) {
        match log.read(entry.base_offset, Offset(i64::MAX), 1) {
            Ok(read) => assert_eq!(read[0].payload, at_rest::expand(&entry.payload).unwrap()),
            Err(Error::Corrupt { .. }) => {
                assert!(log.faults().entries.iter().any(|at| at.entries.contains(&entry.index)));
            }
            Err(error) => panic!("{error}"),
        }
    }
}

/// Repairs one log on all nodes, gives up what none of them has, and returns how many entries were restored.
fn heal(logs: &[PartitionLog; 3], original: &[Entry], random: &mut Random) -> u64 {
    let intact: BTreeSet<_> = logs.iter().flat_map(copies).map(|entry| entry.index).collect();
    let mut restored = 0;
    for is_partial in [true, false, false] {
        for (at, log) in logs.iter().enumerate() {
            let mut donated = copies(&logs[(at + 1) % 3]);
            donated.retain(|_| !is_partial || random.below(4) > 0);
            let done = log.restore(donated).unwrap();
            assert_eq!(done.rejected, 0);
            restored += done.entries + log.repair_locally().unwrap().entries;
        }
    }
    for (log, donor) in logs.iter().flat_map(|log| logs.iter().map(move |donor| (log, donor))) {
        log.restore(copies(donor)).unwrap();
    }
    let lost = logs[0].faults();
    for log in logs {
        assert_eq!(log.faults(), lost);
        assert!(lost.entries.iter().all(|fault| log.give_up(fault).unwrap()));
        let healed = copies(log);
        assert_eq!(healed.len(), original.len());
        assert!(
            healed
                .iter()
                .zip(original)
                .all(|(now, then)| now == then || !intact.contains(&then.index))
        );
    }
    restored
}

fn trial(seed: u64) -> u64 {
    let (mut nodes, mut random) = ([(); 3].map(|()| filled(Random(seed))), Random(!seed));
    let all = |node: &Node| Vec::from_iter((1..=LOGS).map(|id| copies(&log(&node.engine, id))));
    let originals = all(&filled(Random(seed)));
    for node in &mut nodes {
        // Now and then, replicas have the same damage.
        let mut own = Random(seed * 7 + random.below(3));
        if damage(node, &mut own) && random.below(2) == 0 {
            node.reopen();
        }
        if random.below(2) == 0 {
            scrub(&node.engine);
            node.reclaim();
        }
        for (id, original) in (1..).zip(&originals) {
            check_reads(&log(&node.engine, id), original);
        }
        scrub(&node.engine);
    }
    let mut restored = 0;
    for (id, original) in (1..).zip(&originals) {
        restored +=
            heal(&nodes.each_ref().map(|node| log(&node.engine, id)), original, &mut random);
    }
    let healed = all(&nodes[0]);
    for node in &mut nodes {
        assert!(scrub(&node.engine).0.is_empty(), "repaired damage is not reported again");
        node.assert_healed();
        assert!(all(node) == healed);
    }
    restored
}

#[test]
fn every_entry_with_an_intact_copy_is_restored_on_all_replicas() {
    let seeds = std::env::var("JANGBU_FAULT_SEEDS").map_or(6, |seeds| seeds.parse().unwrap());
    let run =
        |seed| std::panic::catch_unwind(|| trial(seed)).unwrap_or_else(|_| panic!("seed {seed}"));
    let restored: u64 = (0..seeds).map(run).sum();
    assert!(restored > 50, "{restored} restored entries prove nothing");
}
