//! One pass over the files and logs of this node, from a stored position on.
//!
//! Invariant: a pass ends however fast the node is written to; what arrives behind its position waits for the next.

use std::sync::Arc;
use std::time::Duration;

use jangbu_engine::rules::scrub::{Position, SAVE_EVERY, cost};
use jangbu_engine::{FileDamage, Index, Offset, PartitionId, SstFile};
use tokio::time::Instant;

use super::compare::{compare, is_left_to_leader};
use super::pace;
use super::progress::Progress;
use super::replica::{Replica, corrupt_index};
use crate::state::scrub::Subject;
use crate::{Broker, now_ms};
use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::peer::Sum;
use jangbu_controller::METADATA;
use jangbu_replication::consensus::stored_checkpoint;

/// Runs blocking work and measures it; `None` if the runtime is stopping.
pub(super) async fn timed<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<(T, Duration)> {
    let measured = spawn_blocking(move || {
        let started = std::time::Instant::now();
        (work(), started.elapsed())
    });
    measured.await.ok()
}

pub(super) struct Pass<'a> {
    broker: &'a Arc<Broker>,
    pub(super) progress: Progress,
    /// Where this pass began; everything before it is skipped.
    resumed: Option<Position>,
    saved_at: Instant,
    /// Whether the data directory holds a position or findings, which the end of the pass must replace.
    is_stored: bool,
}

impl<'a> Pass<'a> {
    pub(super) fn new(broker: &'a Arc<Broker>, progress: Progress) -> Self {
        let is_stored = progress.position.is_some() || progress.has_findings;
        Self { broker, progress, resumed: None, saved_at: Instant::now(), is_stored }
    }

    pub(super) async fn run(&mut self) {
        (self.resumed, self.saved_at) = (self.progress.position, Instant::now());
        if self.resumed.is_none() {
            (self.progress.cost_bytes, self.progress.has_findings) = (0, false);
        }
        self.metadata_checkpoint().await;
        self.files().await;
        for bucket in self.broker.engine.bucket_numbers() {
            self.bucket(bucket).await;
        }
        for replica in self.replicas(|replica| replica.log.settled().is_some()).await {
            self.compacted(&replica).await;
        }
        self.broker.scrub.finish_pass();
        (self.progress.position, self.progress.last_pass_ms) = (None, Some(now_ms()));
        if self.is_stored {
            self.save().await;
            self.is_stored = false;
        }
        jangbu_log::debug!(cost_bytes = self.progress.cost_bytes, "scrub: completed a pass");
    }

    pub(super) async fn save(&mut self) {
        self.progress.has_findings |= self.broker.scrub.has_findings();
        self.progress.save(&self.broker.engine).await;
        (self.saved_at, self.is_stored) = (Instant::now(), true);
    }

    /// Records a step that ended before `next`, and waits for the rate limit, at least `pause`.
    async fn stepped(&mut self, next: Position, (bytes, took): (u64, Duration), pause: Duration) {
        self.progress.position = Some(next);
        self.progress.cost_bytes = self.progress.cost_bytes.saturating_add(cost(bytes));
        let (now, charged) = (Instant::now(), pace::settings(self.broker));
        let pause = pause.max(pace::charge(self.broker, bytes, took));
        if self.saved_at.elapsed() + pause >= SAVE_EVERY {
            self.save().await;
        }
        let delay = |settings| if Some(settings) == charged { pause } else { Duration::ZERO };
        pace::wait(self.broker, now, delay).await;
    }

    /// The running replicas that are `wanted`, ordered by group.
    async fn replicas(&self, wanted: impl Fn(&Replica) -> bool + Send + 'static) -> Vec<Replica> {
        let broker = Arc::clone(self.broker);
        let listed = timed(move || {
            let groups = broker.engine.partitions().into_iter();
            groups
                .filter_map(|group| Replica::find(&broker, group))
                .filter(wanted)
                .collect::<Vec<_>>()
        });
        listed.await.unwrap_or_default().0
    }

    async fn metadata_checkpoint(&self) {
        let broker = Arc::clone(self.broker);
        timed(move || {
            let Some(replica) = Replica::find(&broker, METADATA) else { return };
            let error = match replica.log.checkpoint() {
                Ok(Some(stored)) if stored_checkpoint(&stored).is_none() => {
                    replica.log.mark_damaged(Index(0), "checkpoint".to_owned())
                }
                Ok(_) => return,
                Err(error) => error,
            };
            replica.failed(&broker, &error);
        })
        .await;
    }

    async fn files(&mut self) {
        // RocksDB's own threads decide which files there are, so a simulation could not repeat this.
        if jangbu_base::platform::is_simulated() {
            return;
        }
        let engine = self.broker.engine.clone();
        let Some((Ok(files), _)) = timed(move || engine.sst_files()).await else { return };
        for file in files {
            if let Some(offset) = Position::in_file(self.resumed, file.number()) {
                self.file(file, offset).await;
            }
        }
    }

    async fn file(&mut self, mut file: SstFile, mut offset: u64) {
        let number = file.number();
        loop {
            let broker = Arc::clone(self.broker);
            let stepping = timed(move || {
                let step = broker.engine.scrub_file(&mut file, offset);
                if let Some(damage) = step.as_ref().ok().and_then(|step| step.damage.as_ref()) {
                    report_file(&broker, number, damage);
                }
                (file, step)
            });
            let Some(((returned, step), took)) = stepping.await else { return };
            let step = step.unwrap_or_else(|error| {
                jangbu_log::warn!(%error, number, "scrub: skipped an SST file");
                Default::default()
            });
            let next = match step.next {
                Some(offset) => Position::File { number, offset },
                None => Position::File { number: number + 1, offset: 0 },
            };
            self.stepped(next, (step.bytes, took), Duration::ZERO).await;
            let Some(next) = step.next else { return };
            (file, offset) = (returned, next);
        }
    }

    async fn bucket(&mut self, bucket: u64) {
        if Position::in_bucket(self.resumed, bucket, u32::MAX).is_none() {
            return;
        }
        let is_in =
            move |replica: &Replica| replica.log.entries_in_bucket(bucket, Index(0)).is_some();
        for replica in self.replicas(is_in).await {
            if let Some(from) = Position::in_bucket(self.resumed, bucket, replica.log.id().0) {
                self.entries(&replica, bucket, Index(from)).await;
            }
        }
    }

    async fn entries(&mut self, replica: &Replica, bucket: u64, mut from: Index) {
        let mut failed_at = None;
        while let Some(run) = replica.log.entries_in_bucket(bucket, from) {
            let (log, start, end) =
                (replica.log.clone(), run.start, run.end.min(replica.committed_end));
            if start >= end || is_left_to_leader(self.broker, replica) {
                return;
            }
            let (readable, end) = replica.log.readable(start, end);
            if readable > start {
                replica.report(self.broker, &format!("entries {start} to {}", readable.0 - 1));
                from = readable;
                continue;
            }
            let Some((checksum, took)) = timed(move || log.checksum(start, end)).await else {
                return;
            };
            let (bytes, pause) = match checksum {
                Ok(Some(checksum)) => {
                    let own = Sum { end: checksum.end.0, crc: checksum.crc };
                    let compared = compare(self.broker, replica, start, own).await;
                    from = compared.next;
                    (checksum.bytes, compared.pause)
                }
                // Retention has purged it meanwhile.
                Ok(None) => {
                    from = Index(start.0 + 1);
                    (0, Duration::ZERO)
                }
                Err(error) => {
                    replica.failed(self.broker, &error);
                    let Some(index) = corrupt_index(&error) else { return };
                    // The range is read again, without the fault unless it is repaired by then.
                    if failed_at.replace(index) == Some(index) {
                        from = Index(index.max(start).0 + 1);
                    }
                    (0, Duration::ZERO)
                }
            };
            let next = Position::Entries { bucket, group: replica.log.id().0, index: from.0 };
            self.stepped(next, (bytes, took), pause).await;
        }
    }

    async fn compacted(&mut self, replica: &Replica) {
        let group = replica.log.id().0;
        let Some(mut offset) = Position::in_compacted(self.resumed, group) else { return };
        let end = replica.log.settled().map_or(0, |compacted| compacted.next_offset.0);
        while offset < end {
            let log = replica.log.clone();
            let (bytes, next, took) =
                match timed(move || log.verify_compacted(Offset(offset))).await {
                    Some((Ok((bytes, next)), took)) => (bytes, next, took),
                    Some((Err(error), _)) => return replica.failed(self.broker, &error),
                    None => return,
                };
            offset = next.map_or(i64::MAX, |next| next.0);
            self.stepped(Position::Compacted { group, offset }, (bytes, took), Duration::ZERO)
                .await;
        }
    }
}

/// Records the damage that the engine found in a file. May block.
fn report_file(broker: &Broker, number: u64, damage: &FileDamage) {
    let FileDamage { reason, logs, is_permanent, .. } = damage;
    let find = |group: &PartitionId| Replica::find(broker, *group);
    logs.iter().filter_map(find).for_each(|replica| replica.report(broker, reason));
    if *is_permanent {
        let text = format!(
            "{reason}; the file holds metadata and has no intact copy: a broker without peers must \
             be stopped and repaired with `jangbu inspect repair`"
        );
        if broker.scrub.found(Subject::File(number), text.clone(), true) {
            jangbu_log::error!("scrub: {text}");
        }
    } else if logs.is_empty() {
        broker.scrub.count(|totals| totals.errors += 1);
        jangbu_log::error!("scrub: {reason}; the file is repaired from local data");
    }
}
