//! A first pass over the regular files, which finds before the load what they need of the topic and what it would lose.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

use jangbu_formats::read::batches;
use jangbu_formats::read::files::Input;
use jangbu_formats::read::input::{Counter, Options, Row};
use jangbu_terminal::progress::{Progress, Unit};
use jangbu_wire::loss::{Load, Loss};
use serde::Deserialize;

use super::limits;
use super::placement::Placement;

/// The part of a checkpoint file that is read.
const CHECKPOINT_BYTES_MAX: u64 = 16 << 20;

/// Its counts of partitions are 0 if they are unknown.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Source {
    /// What the rows of the regular files need.
    pub(super) needed: i32,
    /// What the checkpoints of `consume --to` list, which includes empty partitions.
    pub(super) listed: i32,
    /// The earliest timestamp of a row.
    pub(super) oldest_ms: Option<i64>,
    /// What the topic's retention would delete.
    pub(super) loss: Option<Loss>,
}

impl Source {
    /// Reads the files once, up to the first bad row. The load reports that row, after writing those before it.
    pub(super) async fn survey(
        files: &[Input],
        options: &Options,
        placement: &mut Placement<'_>,
        mut load: Option<Load>,
    ) -> anyhow::Result<Self> {
        let (mut this, mut options) = (Self::default(), options.clone());
        let (read, keeps_partitions) = (Counter::default(), options.args.keep_partitions);
        options.counter = read.clone();
        let total = files.iter().filter_map(|it| it.bytes).sum();
        let mut progress = Progress::new(total, Unit::Stored);
        let mut batches = batches::read(files.to_vec(), options)?;
        while let Some(Ok(batch)) = batches.recv().await {
            placement.check(&batch).await.inspect_err(|_| progress.finish())?;
            if keeps_partitions {
                this.needed = this.needed.max(needed(&batch.rows));
            }
            this.oldest_ms = limits::oldest_ms(this.oldest_ms, &batch.rows);
            if let Some(load) = &mut load {
                for row in &batch.rows {
                    load.add(row.record.timestamp_ms);
                }
            }
            if progress.is_due() {
                progress.show(read.get(), 0);
            }
        }
        progress.finish();
        if keeps_partitions {
            let mut checkpoints: Vec<_> =
                files.iter().filter_map(|it| it.path.as_deref()).map(checkpoint).collect();
            checkpoints.dedup();
            this.listed = checkpoints.iter().filter_map(|it| listed(it)).max().unwrap_or(0);
        }
        this.loss = load.and_then(|load| load.loss());
        Ok(this)
    }
}

/// The partitions that a topic needs for these rows.
pub(super) fn needed(rows: &[Row]) -> i32 {
    rows.iter().filter_map(|row| row.partition).fold(0, |count, at| count.max(at.saturating_add(1)))
}

/// Where `consume --to` keeps the checkpoint of a file, which may have been compressed since.
fn checkpoint(file: &Path) -> PathBuf {
    match file.extension().and_then(|it| it.to_str()) {
        Some("parquet") => file.with_file_name("_offsets.json"),
        Some("gz" | "zst" | "zip") => file.with_extension("offsets"),
        _ => file.with_added_extension("offsets"),
    }
}

/// `None` if the file is no checkpoint, or the export is evidently of only some partitions.
fn listed(checkpoint: &Path) -> Option<i32> {
    #[derive(Deserialize)]
    struct Checkpoint {
        next: BTreeMap<i32, i64>,
    }

    let file = checkpoint.is_file().then(|| File::open(checkpoint))?.ok()?;
    let Checkpoint { next } =
        serde_json::from_reader(BufReader::new(file.take(CHECKPOINT_BYTES_MAX))).ok()?;
    let count = i32::try_from(next.len()).ok()?;
    next.into_keys().eq(0..count).then_some(count)
}
