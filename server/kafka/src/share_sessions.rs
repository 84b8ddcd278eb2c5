//! Share sessions (KIP-932): the request epoch and the partitions of each group member at this broker.
//!
//! Invariants:
//! - A session ends with epoch -1 or with the connection that opened it. Either releases the member's records.
//! - As in Kafka, a session that replaces another keeps the member's records.
//! - No session is evicted: one that would exceed a bound is refused.
//!
//! Not here: the locks on records (`server/coordinator/src/share`).

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Weak};

use jangbu_panics::sync::Mutex;
use kafka_protocol::ResponseError;

use jangbu_base::protocol::extra_versions::share::{Failure, Request, TopicPartition};
use jangbu_coordinator::share::SharePartition;

pub(crate) const INITIAL_EPOCH: i32 = 0;
pub(crate) const FINAL_EPOCH: i32 = -1;
/// Partitions in one session or request.
pub(crate) const SESSION_PARTITIONS_MAX: usize = 20_000;
/// Partitions in all sessions, at about 40 bytes each.
const PARTITIONS_MAX: usize = 1_000_000;

/// Whose session it is.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Member {
    pub(crate) id: Arc<str>,
    pub(crate) group: Arc<str>,
}

/// What the client was last told about a partition of its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    New,
    Failed,
    Open,
}

/// The share sessions of a node.
#[derive(Debug, Default)]
pub(crate) struct ShareSessions(Arc<Mutex<Table>>);

#[derive(Debug, Default)]
struct Table {
    sessions: BTreeMap<Member, Session>,
    partitions: usize,
    /// Of sessions and leases.
    last_id: u64,
}

#[derive(Debug, Default)]
struct Session {
    id: u64,
    lease: u64,
    /// Of the next request.
    epoch: i32,
    partitions: BTreeMap<TopicPartition, Status>,
    /// The next fetch begins after this partition.
    cursor: TopicPartition,
    /// Where the member may hold records, including forgotten partitions. Bounded by the open share partitions.
    delivered: BTreeMap<TopicPartition, Weak<SharePartition>>,
}

/// Held by a connection. Dropping it closes the sessions that the connection opened.
#[derive(Debug)]
pub(crate) struct Lease {
    id: u64,
    table: Weak<Mutex<Table>>,
}

/// A removed session. Dropping it releases the member's records.
#[derive(Debug)]
pub(crate) struct Closed(Member, Session);

/// The partitions of one fetch, in the order in which they are served.
#[derive(Debug)]
pub(crate) struct Plan {
    session: u64,
    pub(crate) partitions: Vec<(TopicPartition, Status)>,
}

impl ShareSessions {
    pub(crate) fn lease(&self) -> Lease {
        Lease { id: self.0.lock().next_id(), table: Arc::downgrade(&self.0) }
    }

    /// Creates or replaces a session.
    ///
    /// # Errors
    /// SHARE_SESSION_LIMIT_REACHED.
    pub(crate) fn open(
        &self,
        member: &Member,
        request: &Request,
        lease: &Lease,
        sessions_max: usize,
    ) -> Result<Plan, Failure> {
        let mut table = self.0.lock();
        let delivered = match table.remove(member) {
            Some(replaced) => replaced.delivered,
            None if table.sessions.len() < sessions_max => BTreeMap::new(),
            None => {
                let text = format!(
                    "the broker has reached group.share.max.share.sessions ({sessions_max})"
                );
                return Err(Failure::new(ResponseError::ShareSessionLimitReached, text));
            }
        };
        let session =
            Session { id: table.next_id(), lease: lease.id, delivered, ..Session::default() };
        table.sessions.insert(member.clone(), session);
        table.update(member, request)
    }

    /// Counts a ShareFetch request, and applies its changes to the partitions.
    ///
    /// # Errors
    /// SHARE_SESSION_NOT_FOUND, INVALID_SHARE_SESSION_EPOCH, SHARE_SESSION_LIMIT_REACHED.
    pub(crate) fn update(&self, member: &Member, request: &Request) -> Result<Plan, Failure> {
        self.0.lock().update(member, request)
    }

    /// Counts a ShareAcknowledge request.
    ///
    /// # Errors
    /// SHARE_SESSION_NOT_FOUND, INVALID_SHARE_SESSION_EPOCH.
    pub(crate) fn advance(&self, member: &Member, epoch: i32) -> Result<(), Failure> {
        if epoch == INITIAL_EPOCH {
            let text = "only ShareFetch opens a share session";
            return Err(Failure::new(ResponseError::InvalidShareSessionEpoch, text));
        }
        self.0.lock().sessions.get_mut(member).ok_or_else(not_found)?.advance(epoch)
    }

    /// Removes a session.
    ///
    /// # Errors
    /// SHARE_SESSION_NOT_FOUND.
    pub(crate) fn close(&self, member: &Member) -> Result<Closed, Failure> {
        let session = self.0.lock().remove(member).ok_or_else(not_found)?;
        Ok(Closed(member.clone(), session))
    }

    /// Records which partitions of a fetch changed their status, and which deliver records, in the order of its plan.
    /// Returns false if the session has ended meanwhile, in which case nothing may be delivered.
    pub(crate) fn conclude<'a>(
        &self,
        member: &Member,
        plan: &Plan,
        changed: impl Iterator<Item = (TopicPartition, Status)>,
        delivering: impl Iterator<Item = (TopicPartition, &'a Arc<SharePartition>)>,
    ) -> bool {
        let mut table = self.0.lock();
        let session = table.sessions.get_mut(member).filter(|session| session.id == plan.session);
        let Some(session) = session else { return false };
        for (partition, status) in changed {
            session.partitions.entry(partition).and_modify(|known| *known = status);
        }
        let before = session.delivered.len();
        for (partition, share) in delivering {
            session.cursor = partition;
            session.delivered.insert(partition, Arc::downgrade(share));
        }
        if session.delivered.len() > before {
            session.delivered.retain(|_, share| share.strong_count() > 0);
        }
        true
    }
}

impl Table {
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    fn remove(&mut self, member: &Member) -> Option<Session> {
        let session = self.sessions.remove(member)?;
        self.partitions -= session.partitions.len();
        Some(session)
    }

    fn update(&mut self, member: &Member, request: &Request) -> Result<Plan, Failure> {
        let session = self.sessions.get_mut(member).ok_or_else(not_found)?;
        session.advance(request.epoch)?;
        self.partitions -= session.partitions.len();
        for (partition, _) in &request.partitions {
            session.partitions.entry(*partition).or_insert(Status::New);
        }
        for partition in request.forgotten.iter().filter(|_| request.epoch != INITIAL_EPOCH) {
            session.partitions.remove(partition);
        }
        if session.partitions.len() > SESSION_PARTITIONS_MAX.min(PARTITIONS_MAX - self.partitions) {
            // The client has to open it again, and keeps its records until then.
            session.partitions.clear();
            session.epoch = INITIAL_EPOCH;
            let text = format!(
                "a share session is limited to {SESSION_PARTITIONS_MAX} partitions, and all of a broker's to {PARTITIONS_MAX}"
            );
            return Err(Failure::new(ResponseError::ShareSessionLimitReached, text));
        }
        self.partitions += session.partitions.len();
        let after = session.partitions.range((Bound::Excluded(session.cursor), Bound::Unbounded));
        let rotated = after.chain(session.partitions.range(..=session.cursor));
        let partitions = rotated.map(|(partition, status)| (*partition, *status)).collect();
        Ok(Plan { session: session.id, partitions })
    }
}

impl Session {
    fn advance(&mut self, epoch: i32) -> Result<(), Failure> {
        if epoch != self.epoch {
            let text = format!("expected share session epoch {}, got {epoch}", self.epoch);
            return Err(Failure::new(ResponseError::InvalidShareSessionEpoch, text));
        }
        self.epoch = epoch.checked_add(1).unwrap_or(1);
        Ok(())
    }
}

fn not_found() -> Failure {
    Failure::new(ResponseError::ShareSessionNotFound, "the member has no share session here")
}

impl Drop for Lease {
    fn drop(&mut self) {
        let Some(shared) = self.table.upgrade() else { return };
        let mut table = shared.lock();
        let own = table.sessions.iter().filter(|(_, session)| session.lease == self.id);
        let members: Vec<Member> = own.map(|(member, _)| member.clone()).collect();
        // Released under the lock, so that no new session of the member acquires records first.
        for member in members {
            drop(table.remove(&member).map(|session| Closed(member, session)));
        }
    }
}

impl Drop for Closed {
    fn drop(&mut self) {
        let Self(member, session) = self;
        for share in session.delivered.values().filter_map(Weak::upgrade) {
            share.release_member(&member.id);
        }
    }
}
