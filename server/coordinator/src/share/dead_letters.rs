//! Writes rejected and exhausted records to their group's dead-letter topic (KIP-1191).
//!
//! Invariants:
//! - An offset is returned only once its letter is committed.
//! - A record that the topic refuses does not hold back the others.
//! - A node holds the letters of at most [`ATTEMPTS_MAX`] attempts.
//!
//! Not here: which records are dead letters (`window.rs`), reaching the topic's leader
//! (`server/http/src/v1/produce/dead_letters.rs`).

mod letter;
mod obstacle;
mod refused;
mod source;
mod target;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use jangbu_boxed::boxed;
use jangbu_panics::sync::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use uuid::Uuid;

use self::letter::{Origin, Wanted};
use self::obstacle::{Obstacle, Outcome};
use self::refused::Refused;
use self::target::Target;
use jangbu_base::protocol::proto::health::BlockedLetters;
use jangbu_base::protocol::proto::share::{Key, Range};
use jangbu_broker::Broker;
use jangbu_broker::topics::Refusal;
use jangbu_replication::partition::Partition;

const ATTEMPTS_MAX: usize = 16;
/// How long a write looks for a letter that the topic takes.
const SEARCH_TIME: Duration = Duration::from_secs(1);

/// The produce path, which is in a higher layer.
pub trait Writer: Debug + Send + Sync {
    /// Appends `batches` on the partition's leader with acks=all, and returns the result of each.
    fn append(
        &self,
        topic: Uuid,
        partition: i32,
        batches: Vec<Bytes>,
    ) -> BoxFuture<'_, Vec<Result<(), Refusal>>>;
}

/// The group, topic id and partition.
type Id = (String, Vec<u8>, i32);

fn id(key: &Key) -> Id {
    (key.group.clone(), key.topic_id.to_vec(), key.partition)
}

/// The dead letters of the share partitions that this node leads.
#[derive(Debug)]
pub struct DeadLetters {
    broker: Arc<Broker>,
    writer: OnceLock<Box<dyn Writer>>,
    attempts: Semaphore,
    /// Has an entry from the first write until [`Self::forget`], so that a late attempt leaves nothing behind.
    refused: Mutex<BTreeMap<Id, Refused>>,
}

impl DeadLetters {
    pub fn new(broker: Arc<Broker>) -> Self {
        let attempts = Semaphore::new(ATTEMPTS_MAX);
        Self { broker, writer: OnceLock::new(), attempts, refused: Mutex::default() }
    }

    /// Called once, while the node starts.
    pub fn set_writer(&self, writer: Box<dyn Writer>) {
        let _ = self.writer.set(writer);
    }

    /// Makes one bounded attempt at `letters`, which are all that wait in `source`. Returns the offsets that are written, or
    /// `None` if the group has no dead-letter topic any more.
    #[boxed]
    pub async fn write(
        &self,
        key: &Key,
        source: &Arc<Partition>,
        letters: &[Range],
    ) -> Option<Vec<RangeInclusive<i64>>> {
        let settings = self.broker.controller.image().share_settings(&key.group);
        let Some(name) = &settings.dead_letter_topic else {
            return (!self.has_no_topic(key).await).then(Vec::new);
        };
        let topic = Uuid::from_slice(&key.topic_id).ok().and_then(|id| self.broker.topic_by_id(id));
        let (Some(topic), Some(writer)) = (topic, self.writer.get()) else {
            return Some(Vec::new());
        };
        let origin = Origin::new(key, &topic.name, topic.id, settings.copy_record);
        let wanted: Vec<Wanted> = letters.iter().flat_map(Wanted::each).collect();
        let mut refused = std::mem::take(self.refused.lock().entry(id(key)).or_default());
        let (written, blocked) = match Target::find(&self.broker, &settings, name, &origin).await {
            Ok(target) => {
                let attempt = Attempt { writer: &**writer, source, origin: origin.into(), target };
                (self.advance(&attempt, &wanted, &mut refused).await, refused.summary())
            }
            Err(obstacle) => (Vec::new(), Some((wanted.len(), Arc::new(obstacle)))),
        };
        if let Some(entry) = self.refused.lock().get_mut(&id(key)) {
            *entry = refused;
            self.report(key, name, blocked);
        }
        Some(written.chunk_by(|a, b| a + 1 == *b).map(|run| run[0]..=run[run.len() - 1]).collect())
    }

    /// Drops what is known of a share partition that has no dead letters here any more.
    pub fn forget(&self, key: &Key) {
        let mut refused = self.refused.lock();
        if refused.remove(&id(key)).is_some() {
            self.broker.surveys.blocked_letters.clear(key);
        }
    }

    /// Whether the group has no dead-letter topic, and this node's metadata does not merely lag behind the config.
    async fn has_no_topic(&self, key: &Key) -> bool {
        let controller = &self.broker.controller;
        let is_unset = controller.linearize().await.is_ok()
            && controller.image().share_settings(&key.group).dead_letter_topic.is_none();
        if is_unset {
            jangbu_log::info!(group = ?key.group, "writing no dead letters: the group has no topic for them");
            self.forget(key);
        }
        is_unset
    }

    /// Returns the written offsets. Continues past letters that fail, because the caller pauses if there are none.
    async fn advance(
        &self,
        attempt: &Attempt<'_>,
        wanted: &[Wanted],
        refused: &mut Refused,
    ) -> Vec<i64> {
        let deadline = Instant::now() + SEARCH_TIME;
        loop {
            let fresh = self.attempt(attempt, refused.fresh(wanted)).await;
            let retried = self.attempt(attempt, refused.due(wanted, Instant::now())).await;
            let is_over = fresh.is_empty() || Instant::now() >= deadline;
            let written = refused.record(fresh, retried, Instant::now());
            if is_over || !written.is_empty() {
                return written;
            }
        }
    }

    /// The outcomes of the first of `wanted`.
    async fn attempt(&self, attempt: &Attempt<'_>, wanted: Vec<Wanted>) -> Vec<Outcome> {
        if wanted.is_empty() {
            return Vec::new();
        }
        let _turn = self.attempts.acquire().await;
        match source::read(&self.broker, attempt.source, &attempt.origin, &wanted).await {
            Ok(letters) => attempt.target.send(attempt.writer, &letters).await,
            Err(error) => {
                let obstacle = Arc::new(Obstacle::unreadable(&attempt.origin, &error));
                let run = wanted.chunk_by(|a, b| a.offset + 1 == b.offset).take(1).flatten();
                run.map(|one| (one.offset, Err(Arc::clone(&obstacle)))).collect()
            }
        }
    }

    fn report(&self, key: &Key, target: &str, blocked: Option<(usize, Arc<Obstacle>)>) {
        let health = &self.broker.surveys.blocked_letters;
        let Some((count, obstacle)) = blocked else { return health.clear(key) };
        let letters = BlockedLetters {
            group: format!("{:.249}", key.group),
            target: format!("{target:.249}"),
            count: count as u64,
            reason: obstacle.reason.clone(),
            remedy: obstacle.remedy.clone(),
        };
        if health.set(key, letters) {
            let (group, topic, reason) = (&key.group, target, &obstacle.reason);
            jangbu_log::warn!(?group, ?topic, ?reason, "cannot write dead letters; retrying");
        }
    }
}

/// Where letters come from and where they go.
struct Attempt<'a> {
    writer: &'a dyn Writer,
    source: &'a Partition,
    origin: Arc<Origin>,
    target: Target,
}
