//! Settings of a running replica that its broker changes and that its requests to other replicas depend on.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use jangbu_panics::sync::Mutex;
use tokio::time::Instant;

use super::api::ReplicaId;
use super::log::Log;
use super::retired::Retired;
use super::types::{LogId, Vote};
use crate::mutation::{self, Mutation};

/// Shared by a replica and its connections.
#[derive(Debug, Default)]
pub(crate) struct Flags {
    abdicated: AtomicBool,
    lacks_quorum: AtomicBool,
    heard: Mutex<Option<(Vote, Instant)>>,
    durability: Durability,
    inherited: Mutex<BTreeMap<ReplicaId, (Vote, LogId)>>,
    /// See [`crate::consensus::Group::set_topic`].
    topic: AtomicU32,
    /// The entry that the leader's latest probe names, and its fingerprint there.
    pub(crate) probed: Mutex<Option<(LogId, u32)>>,
    pub(crate) retired: Retired,
}

/// A config change reaches brokers at different times. A follower that still took the topic for relaxed would confirm an
/// unsynced batch that its leader acknowledges as strict, so it is relaxed only while both agree.
#[derive(Debug, Default)]
struct Durability {
    /// Held during a change. An append that finds `strict_on_leader` unchanged needs no lock.
    changing: Mutex<()>,
    relaxed_here: AtomicBool,
    strict_on_leader: AtomicBool,
}

impl Flags {
    pub(crate) fn topic(&self) -> u32 {
        self.topic.load(Ordering::Relaxed)
    }

    pub(crate) fn set_topic(&self, topic: u32) {
        self.topic.store(topic, Ordering::Relaxed);
    }

    /// Whether the replica neither acts as leader nor stands for election.
    pub(crate) fn has_abdicated(&self) -> bool {
        self.abdicated.load(Ordering::Acquire)
    }

    pub(crate) fn has_quorum(&self) -> bool {
        !self.lacks_quorum.load(Ordering::Acquire)
    }

    pub(crate) fn restrict(&self, has_quorum: bool, abdicated: bool) {
        self.lacks_quorum.store(!has_quorum, Ordering::Release);
        self.abdicated.store(abdicated, Ordering::Release);
    }

    /// Notes a request of the leader with this vote. False if a newer leader is known.
    pub(crate) fn hear(&self, vote: Vote, now: Instant) -> bool {
        let mut heard = self.heard.lock();
        let is_newest = heard.is_none_or(|(known, _)| vote >= known);
        if is_newest {
            *heard = Some((vote, heard.map_or(now, |(_, at)| at.max(now))));
        }
        is_newest
    }

    /// The newest leader that has sent a request since the replica started, and the time of its last one.
    pub(crate) fn heard(&self) -> Option<(Vote, Instant)> {
        *self.heard.lock()
    }

    /// Keeps what the followers of a quiesced leader have confirmed. Its new instance starts its search there.
    pub(crate) fn set_inherited(&self, vote: Vote, progress: BTreeMap<ReplicaId, Option<LogId>>) {
        let known = progress.into_iter().filter_map(|(id, matched)| Some((id, (vote, matched?))));
        *self.inherited.lock() = known.collect();
    }

    pub(crate) fn take_inherited(&self, vote: Vote, follower: ReplicaId) -> Option<LogId> {
        self.inherited.lock().remove(&follower).filter(|(of, _)| *of == vote).map(|(_, id)| id)
    }

    /// Whether the topic is relaxed according to this broker's metadata.
    pub(crate) fn is_relaxed(&self) -> bool {
        self.durability.relaxed_here.load(Ordering::Acquire)
    }

    /// Applies this broker's view of the topic's durability.
    pub(crate) fn set_relaxed(&self, log: &impl Log, relaxed: bool) {
        let _changing = self.durability.changing.lock();
        if self.is_relaxed() != relaxed {
            // Cleared first, so that a strict append from now on waits for the lock and makes the log strict again.
            self.durability.strict_on_leader.store(false, Ordering::SeqCst);
            log.set_relaxed(relaxed);
            self.durability.relaxed_here.store(relaxed, Ordering::Release);
        }
    }

    /// Applies the leader's view, before its entries are appended.
    pub(crate) fn follow_leader(&self, log: &impl Log, strict: bool) {
        let strict = strict && !mutation::is_on(Mutation::IgnoreLeaderDurability);
        let Durability { changing, strict_on_leader, .. } = &self.durability;
        if strict_on_leader.load(Ordering::SeqCst) != strict {
            let _changing = changing.lock();
            log.set_relaxed(self.is_relaxed() && !strict);
            strict_on_leader.store(strict, Ordering::SeqCst);
        }
    }
}
