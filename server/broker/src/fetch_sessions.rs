//! Incremental fetch sessions (KIP-227): the broker remembers a client's partitions, so that messages name only what changed.
//!
//! A fetch calls [`FetchSessions::begin`], reads the planned partitions, and calls [`FetchSessions::conclude`] once. No I/O and no clock.
//!
//! Invariants:
//! - A session's epoch moves in `begin`, so of two racing requests one gets the epoch error.
//! - A session belongs to the principal that opened it; to any other it does not exist.
//! - The cache's lock may be held when a session's lock is taken, never the other way round.
//!
//! Not here: topic ids and ACLs (the handler), the order inside (`session.rs`), who is evicted (`cache.rs`).

mod cache;
mod session;
#[cfg(test)]
mod tests;

use std::{collections::HashMap, sync::Arc};

use jangbu_panics::sync::Mutex;
use kafka_protocol::{
    ResponseError,
    messages::{
        FetchRequest, TopicName,
        fetch_request::{FetchPartition, FetchTopic},
    },
};
use uuid::Uuid;

use cache::Cache;
use jangbu_base::security::principal::Principal;
use session::Session;

/// The session id that names no session.
pub(crate) const NO_SESSION: i32 = 0;
/// The epoch of a full fetch that asks for a new session.
const EPOCH_INITIAL: i32 = 0;
/// The epoch of a full fetch without a session, which closes the one it names.
const EPOCH_FINAL: i32 = -1;
/// From this version on a fetch names topics by id (KIP-516).
const VERSION_TOPIC_IDS: i16 = 13;

/// How much the sessions of a node may hold.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Sessions at a time.
    pub(crate) sessions_max: usize,
    /// Partitions of all sessions together.
    pub(crate) partitions_max: usize,
    /// An unused session gives way to any other after this, and no session to a larger one before.
    pub(crate) eviction_ms: i64,
}

impl Default for Limits {
    /// Kafka's defaults, and 200,000 partitions (some 50 MB).
    fn default() -> Self {
        Self { sessions_max: 1_000, partitions_max: 200_000, eviction_ms: 120_000 }
    }
}

/// How many sessions there are now, and how many had to give way so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Stats {
    pub sessions: usize,
    pub partitions: usize,
    pub(crate) evictions: u64,
}

/// Why a fetch cannot go on with its session; the client starts over with a full fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// The session was closed or evicted, or has outgrown the limits.
    #[error("fetch session {0} not found")]
    NotFound(i32),
    /// Another request of the session came in between, or one was lost.
    #[error("invalid fetch session epoch {given}; expected {expected}")]
    Epoch { expected: i32, given: i32 },
    /// The session names topics by id and the request by name, or the other way round.
    #[error("the fetch session and the request disagree on the use of topic IDs")]
    TopicIds,
}

impl SessionError {
    /// The error code of the whole response, which then has no partitions and session id 0.
    pub fn code(self) -> i16 {
        match self {
            Self::NotFound(_) => ResponseError::FetchSessionIdNotFound,
            Self::Epoch { .. } => ResponseError::InvalidFetchSessionEpoch,
            Self::TopicIds => ResponseError::FetchSessionTopicIdError,
        }
        .code()
    }
}

/// A topic as the fetch names it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Topic {
    /// Before version 13.
    Name(TopicName),
    /// From version 13 on.
    Id(Uuid),
}

/// How requests of a version name topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Naming {
    ByName,
    ById,
}

impl Naming {
    fn of(version: i16) -> Self {
        if version >= VERSION_TOPIC_IDS { Self::ById } else { Self::ByName }
    }

    fn topic(self, name: &TopicName, id: Uuid) -> Topic {
        match self {
            Self::ByName => Topic::Name(name.clone()),
            Self::ById => Topic::Id(id),
        }
    }
}

/// What to fetch from one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionFetch {
    pub topic: Topic,
    pub partition: i32,
    pub fetch_offset: i64,
    pub partition_max_bytes: i32,
    /// The epoch the client believes in, -1 for none.
    pub current_leader_epoch: i32,
    /// The epoch of the last record it has, -1 for none.
    pub last_fetched_epoch: i32,
    pub log_start_offset: i64,
}

impl PartitionFetch {
    fn new(topic: Topic, wanted: &FetchPartition) -> Self {
        Self {
            topic,
            partition: wanted.partition,
            fetch_offset: wanted.fetch_offset,
            partition_max_bytes: wanted.partition_max_bytes,
            current_leader_epoch: wanted.current_leader_epoch,
            last_fetched_epoch: wanted.last_fetched_epoch,
            log_start_offset: wanted.log_start_offset,
        }
    }
}

/// What a fetch has found in one partition.
#[derive(Debug, Clone, Copy)]
pub struct Outcome<'a> {
    pub topic: &'a Topic,
    pub partition: i32,
    /// The high watermark, the last stable offset and the log start offset.
    pub offsets: [i64; 3],
    /// An error, or a diverging epoch.
    pub is_alarming: bool,
    /// Whether it names a preferred read replica.
    pub is_redirected: bool,
    pub has_records: bool,
}

/// What one fetch reads, and which kind of response it gets.
#[derive(Debug)]
pub struct Plan {
    partitions: Vec<PartitionFetch>,
    naming: Naming,
    kind: ResponseKind,
}

#[derive(Debug)]
enum ResponseKind {
    Sessionless,
    /// Full, and the beginning of a session if there is capacity.
    Opening(Principal),
    Incremental {
        id: i32,
        session: Arc<Mutex<Session>>,
        /// The session's epoch since this request.
        epoch: i32,
    },
}

impl Plan {
    /// The partitions to fetch. Those that come first get their share of the response first, and the
    /// response keeps this order.
    pub fn partitions(&self) -> &[PartitionFetch] {
        &self.partitions
    }

    #[cfg(test)]
    /// Whether the response may leave out what has not changed.
    pub(crate) fn is_incremental(&self) -> bool {
        matches!(self.kind, ResponseKind::Incremental { .. })
    }

    fn of_request(request: &FetchRequest, naming: Naming, kind: ResponseKind) -> Self {
        Self { partitions: listed(&request.topics, naming), naming, kind }
    }
}

/// The partitions of a request in its order; of one that is named twice the later values.
fn listed(topics: &[FetchTopic], naming: Naming) -> Vec<PartitionFetch> {
    let mut partitions: Vec<PartitionFetch> =
        Vec::with_capacity(topics.iter().map(|topic| topic.partitions.len()).sum());
    let is_distinct = is_distinct(topics, naming);
    let mut positions = HashMap::new();
    for topic in topics {
        let key = naming.topic(&topic.topic, topic.topic_id);
        for wanted in &topic.partitions {
            let fetch = PartitionFetch::new(key.clone(), wanted);
            let next = partitions.len();
            let position = match is_distinct {
                true => next,
                false => *positions.entry((key.clone(), wanted.partition)).or_insert(next),
            };
            match partitions.get_mut(position) {
                Some(earlier) => *earlier = fetch,
                None => partitions.push(fetch),
            }
        }
    }
    partitions
}

/// Whether a request names no partition twice. Sorting nearly sorted numbers is much cheaper than hashing each name.
fn is_distinct(topics: &[FetchTopic], naming: Naming) -> bool {
    let key = |topic: &FetchTopic| naming.topic(&topic.topic, topic.topic_id);
    let mut sorted: Vec<_> = topics.iter().map(|topic| (key(topic), &topic.partitions)).collect();
    sorted.sort_unstable_by(|one, other| one.0.cmp(&other.0));
    let mut indexes = Vec::new();
    sorted.chunk_by(|one, next| one.0 == next.0).all(|entries| {
        indexes.clear();
        for (_, partitions) in entries {
            indexes.extend(partitions.iter().map(|wanted| wanted.partition));
        }
        indexes.sort_unstable();
        indexes.is_sorted_by(|one, next| one < next)
    })
}

/// The epoch after `epoch`; 0 is never used again because it opens a session.
fn epoch_after(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

/// The fetch sessions of a node.
#[derive(Debug)]
pub struct FetchSessions {
    cache: Mutex<Cache>,
}

impl FetchSessions {
    /// No sessions yet, and capacity for as many as `limits` say.
    pub fn new(limits: Limits) -> Self {
        Self { cache: Mutex::new(Cache::new(limits)) }
    }

    /// What the node spends on sessions.
    pub fn stats(&self) -> Stats {
        self.cache.lock().stats()
    }

    /// Says what a fetch reads, and moves its session to the next epoch.
    ///
    /// # Errors
    /// When the fetch continues a session that is unknown, at another epoch, or naming topics in the
    /// other way.
    pub fn begin(
        &self,
        owner: &Principal,
        request: &FetchRequest,
        version: i16,
        now_ms: i64,
    ) -> Result<Plan, SessionError> {
        let naming = Naming::of(version);
        let kind = match request.session_epoch {
            EPOCH_INITIAL => ResponseKind::Opening(owner.clone()),
            EPOCH_FINAL => ResponseKind::Sessionless,
            _ => return self.resume(owner, request, naming, now_ms),
        };
        if request.session_id != NO_SESSION {
            self.cache.lock().close(request.session_id, owner);
        }
        Ok(Plan::of_request(request, naming, kind))
    }

    fn resume(
        &self,
        owner: &Principal,
        request: &FetchRequest,
        naming: Naming,
        now_ms: i64,
    ) -> Result<Plan, SessionError> {
        let id = request.session_id;
        let session = self.cache.lock().get(id, owner).ok_or(SessionError::NotFound(id))?;
        let mut locked = session.lock();
        locked.update(request, naming)?;
        if locked.is_empty() {
            drop(locked);
            self.cache.lock().remove_exactly(id, &session);
            return Ok(Plan::of_request(request, naming, ResponseKind::Sessionless));
        }
        let epoch = locked.advance();
        let partitions = locked.partitions();
        drop(locked);
        if !self.cache.lock().touch(id, &session, now_ms) {
            return Err(SessionError::NotFound(id));
        }
        Ok(Plan { partitions, naming, kind: ResponseKind::Incremental { id, session, epoch } })
    }

    /// Takes the outcomes of the partitions of `plan`, in its order. Returns the response's session id, and the positions of the
    /// outcomes that the client has to be told.
    ///
    /// # Errors
    /// When another request of the session came in between.
    pub fn conclude<'a>(
        &self,
        plan: &Plan,
        outcomes: impl ExactSizeIterator<Item = Outcome<'a>>,
        now_ms: i64,
    ) -> Result<(i32, Vec<usize>), SessionError> {
        let all = 0..outcomes.len();
        match &plan.kind {
            ResponseKind::Sessionless => Ok((NO_SESSION, all.collect())),
            ResponseKind::Opening(owner) => {
                let open = || Session::open(&plan.partitions, plan.naming, outcomes);
                let id =
                    self.cache.lock().create(owner.clone(), plan.partitions.len(), now_ms, open);
                Ok((id.unwrap_or(NO_SESSION), all.collect()))
            }
            ResponseKind::Incremental { id, session, epoch } => {
                Ok((*id, session.lock().news(*epoch, outcomes)?))
            }
        }
    }
}
