//! A group of the consumer protocol: its members, its epoch, and who has which partition.
//!
//! Pure: what is to be stored is collected and taken by whoever called. A change holds at once; when it cannot be stored, the
//! whole group is stored again with the next change, so that the log comes to what holds here.
//!
//! Invariants:
//! - `owners` is what the members have, assigned or still to be given up. Only a standby task has several.
//! - A member that is known under an instance name is the only one under that name.
//!
//! Not here: heartbeats (`heartbeat.rs`), going (`leave.rs`), the target (`target.rs`).

use std::collections::{BTreeMap, BTreeSet, HashMap};

use kafka_protocol::ResponseError;
use uuid::Uuid;

use super::kind::{Consumer, Kind, Profile};
use super::member::{AWAY, Current, Member, Subscription};
use super::records::{EpochValue, Piece, TargetValue};
use super::stored::Stored;
use super::{Assignment, Catalog, ConsumerLimits};
use crate::groups::commit::Commit;
use crate::groups::effects::{Effects, Reply, Then};
use crate::groups::expiry::remains;
use crate::groups::records::Record;
use crate::groups::{Limits, Now, Token, table};

/// Bytes that are stored together, roughly: half of what a write may have.
const TOGETHER_BYTES: usize = 512 << 10;

/// Where a group stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    Empty,
    /// Its target is older than its epoch.
    Assigning,
    /// Some member is not at its target.
    Reconciling,
    Stable,
}

impl State {
    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
        }
    }
}

/// What a request works with.
pub struct Context<'a> {
    pub topics: &'a Catalog,
    pub now: Now,
    pub limits: &'a Limits,
}

impl Context<'_> {
    pub(super) fn limits(&self) -> &ConsumerLimits {
        &self.limits.consumer
    }

    /// How long a member of the group may be silent.
    pub(super) fn session_timeout_ms(&self, group: &str) -> i32 {
        self.limits().session_timeout_ms.of(self.topics.overrides(group).session_timeout_ms)
    }

    /// How often it shall be heard.
    pub(super) fn heartbeat_interval_ms(&self, group: &str) -> i32 {
        self.limits().heartbeat_interval_ms.of(self.topics.overrides(group).heartbeat_interval_ms)
    }

    /// How long the group keeps an assignment at least.
    pub(super) fn assignment_interval_ms(&self, group: &str) -> i32 {
        self.limits().assignment_interval_ms.of(self.topics.overrides(group).assignment_interval_ms)
    }
}

/// A consumer group or a streams group.
#[derive(Debug)]
pub struct Group<P: Kind = Consumer> {
    pub id: String,
    pub epoch: i32,
    pub(in crate::groups) metadata_hash: i64,
    pub members: BTreeMap<String, Member<P>>,
    /// The member ids of static members, by instance.
    pub(super) statics: BTreeMap<String, String>,
    pub target_epoch: i32,
    pub(super) target_made_ms: i64,
    pub targets: BTreeMap<String, Assignment<P::Key>>,
    pub(in crate::groups) sources: BTreeMap<String, P::Source>,
    pub(in crate::groups) own: P::Own,
    owners: HashMap<(P::Key, i32), Vec<String>>,
    /// When its epoch changed last, if that was here.
    pub(super) changed_at: Option<u64>,
    /// The layout of the topics of which the hash was last worked out.
    pub(in crate::groups) seen_layout: Option<u64>,
    /// Commits that are on their way into the log.
    pub(in crate::groups) committing: usize,
    /// What has changed and was not yet handed out to be stored.
    changes: Vec<Piece<P>>,
    /// Writes that were handed out and are not settled.
    in_flight: usize,
    /// How often something could not be stored.
    failures: u64,
    /// What is stored may lack something.
    torn: bool,
    /// It is on its way to a classic group.
    pub(super) turning: bool,
    /// The earliest time at which the group is sure to be looked at.
    pub(in crate::groups) looked_at: Option<u64>,
}

impl<P: Kind> Group<P> {
    /// A group without members.
    pub fn new(id: String) -> Self {
        Self {
            id,
            epoch: 0,
            metadata_hash: 0,
            members: BTreeMap::new(),
            statics: BTreeMap::new(),
            target_epoch: 0,
            target_made_ms: 0,
            targets: BTreeMap::new(),
            sources: BTreeMap::new(),
            own: P::Own::default(),
            owners: HashMap::new(),
            changed_at: None,
            seen_layout: None,
            committing: 0,
            changes: Vec::new(),
            in_flight: 0,
            failures: 0,
            torn: false,
            turning: false,
            looked_at: None,
        }
    }

    /// The group as it is stored. Its members have all of their session time-outs to be heard.
    pub(in crate::groups) fn load(id: &str, stored: &Stored<P>, context: &Context<'_>) -> Self {
        let mut group = Self::new(id.to_owned());
        if let Some(value) = stored.epoch {
            (group.epoch, group.metadata_hash) = (value.epoch, value.metadata_hash);
        }
        if let Some(value) = stored.target_epoch {
            (group.target_epoch, group.target_made_ms) = (value.epoch, value.made_ms);
        }
        group.sources.clone_from(&stored.sources);
        for (id, says) in &stored.members {
            let current = stored.currents.get(id).cloned().unwrap_or_default();
            let mut member = Member::new(id.clone(), says.clone(), current);
            member.heard(context.now.ms, P::session_timeout_ms(&group.id, context));
            group.watch_revocation(&mut member, context.now);
            group.insert(member);
            let target = stored.targets.get(id).cloned().unwrap_or_default();
            group.targets.insert(id.clone(), target);
        }
        // Remains of what could not be stored as a whole are cleared away.
        group.torn = stored.topics || !stored.tombstones(&group.stored()).is_empty();
        group
    }

    /// What is stored once everything is.
    fn stored(&self) -> Stored<P> {
        let members = self.members.values();
        let is_made = self.target_epoch > 0;
        Stored {
            epoch: Some(EpochValue { epoch: self.epoch, metadata_hash: self.metadata_hash }),
            topics: false,
            members: members.clone().map(|m| (m.id.clone(), m.says.clone())).collect(),
            target_epoch: is_made
                .then_some(TargetValue { epoch: self.target_epoch, made_ms: self.target_made_ms }),
            targets: self.targets.clone(),
            currents: members.map(|m| (m.id.clone(), m.current.clone())).collect(),
            sources: self.sources.clone(),
        }
    }

    /// Where the group stands.
    pub fn state(&self) -> State {
        if self.members.is_empty() {
            State::Empty
        } else if self.epoch > self.target_epoch {
            State::Assigning
        } else if self.members.values().any(|member| !member.current.is_at(self.target_epoch)) {
            State::Reconciling
        } else {
            State::Stable
        }
    }

    /// What is to be stored beside what holds already.
    pub(in crate::groups) fn change(&mut self, piece: Piece<P>) {
        self.changes.push(piece);
    }

    /// Hands out what has changed, so that `then` follows when all of it is stored. `stored` is what is stored now. Without
    /// changes there is still an order: `then` follows what was handed out before.
    pub(in crate::groups) fn hand_out(
        &mut self,
        stored: Option<&table::Stored>,
        then: Then,
        fx: &mut Effects,
    ) {
        let mut pieces = std::mem::take(&mut self.changes);
        let (mut records, mut bytes) = (Vec::new(), 0);
        let is_whole = std::mem::take(&mut self.torn);
        if is_whole {
            let whole = self.stored();
            // That comes last.
            pieces.retain(|piece| !matches!(piece, Piece::Epoch(_)));
            let own = stored.and_then(P::stored);
            pieces.extend(own.map(|stored| stored.tombstones(&whole)).unwrap_or_default());
            pieces.extend(whole.pieces());
        }
        for piece in pieces {
            bytes += P::weight(&piece) + self.id.len();
            if bytes > TOGETHER_BYTES && !records.is_empty() {
                bytes = P::weight(&piece);
                self.in_flight += 1;
                fx.write(std::mem::take(&mut records), Then::Kept { group: self.id.clone() });
            }
            records.push(P::record(self.id.clone(), piece));
        }
        if is_whole {
            // It may have been a classic group: it is one until all of this one is stored.
            records.push(Record::group(&self.id, None));
            records.extend(stored.into_iter().flat_map(|it| remains(&self.id, it, Some(P::NAME))));
        }
        self.in_flight += 1;
        fx.write(records, then);
    }

    /// Responds when everything is stored.
    pub(in crate::groups) fn tell(
        &mut self,
        token: Token,
        reply: Reply,
        stored: Option<&table::Stored>,
        fx: &mut Effects,
    ) {
        if self.is_level() {
            fx.reply(token, reply);
            return;
        }
        let (group, failures, reply) = (self.id.clone(), self.failures, Box::new(reply));
        self.hand_out(stored, Then::Told { group, failures, token, reply }, fx);
    }

    /// Has all of a group stored of which nothing is on its way, and that there is no classic one of its name: of that a record may
    /// be stored or on its way.
    pub(in crate::groups) fn store_whole(&mut self) {
        self.changes.clear();
        self.torn = true;
    }

    /// Whether something is to be stored.
    pub(in crate::groups) fn has_changes(&self) -> bool {
        !self.changes.is_empty() || self.torn
    }

    /// It is handed out as a classic group: what has changed is in that.
    pub(super) fn turn(&mut self) {
        self.changes.clear();
        self.torn = false;
        self.turning = true;
        self.in_flight += 1;
    }

    /// Whether everything is stored.
    pub(in crate::groups) fn is_level(&self) -> bool {
        self.changes.is_empty() && !self.torn && self.in_flight == 0
    }

    /// Takes note of what has become of something that was handed out. Returns how often something could not be stored.
    pub(in crate::groups) fn settled(&mut self, result: Result<(), ResponseError>) -> u64 {
        self.in_flight = self.in_flight.saturating_sub(1);
        if result.is_err() {
            self.torn = true;
            self.failures += 1;
        }
        self.failures
    }

    /// The records that delete all of the group.
    pub(in crate::groups) fn tombstones(&self, stored: Option<&table::Stored>) -> Vec<Record> {
        let mut all = Stored { topics: true, ..self.stored() };
        all.target_epoch.get_or_insert(TargetValue { epoch: 0, made_ms: 0 });
        if let Some(stored) = stored.and_then(P::stored) {
            all.members.extend(stored.members.clone());
            all.targets.extend(stored.targets.clone());
            all.currents.extend(stored.currents.clone());
            all.sources.extend(stored.sources.clone());
            all.topics = stored.topics;
        } else {
            all.topics = false;
        }
        let pieces = all.tombstones(&Stored::default());
        let record = |piece| P::record(self.id.clone(), piece);
        pieces.into_iter().map(record).collect()
    }

    /// The members that may use a partition.
    pub(in crate::groups) fn owners_of(&self, key: &P::Key, partition: i32) -> &[String] {
        self.owners.get(&(key.clone(), partition)).map_or(&[], Vec::as_slice)
    }

    fn forget_owned(&mut self, id: &str, current: &Current<P::Key>) {
        for partition in current.used() {
            let Some(owners) = self.owners.get_mut(&partition) else { continue };
            owners.retain(|owner| owner != id);
            if owners.is_empty() {
                self.owners.remove(&partition);
            }
        }
    }

    /// Adds a member or replaces the one with its id.
    pub(in crate::groups) fn insert(&mut self, member: Member<P>) {
        if let Some(before) = self.members.remove(&member.id) {
            self.forget_owned(&before.id, &before.current);
            let other = |name: &&str| Some(*name) != member.says.instance();
            if let Some(instance) = before.says.instance().filter(other) {
                self.statics.remove(instance);
            }
        }
        for partition in member.current.used() {
            self.owners.entry(partition).or_default().push(member.id.clone());
        }
        if let Some(instance) = member.says.instance() {
            self.statics.insert(instance.to_owned(), member.id.clone());
        }
        self.members.insert(member.id.clone(), member);
    }

    /// Takes a member out, with all that is stored of it.
    pub(in crate::groups) fn take_out(&mut self, id: &str) -> Option<Member<P>> {
        let member = self.members.remove(id)?;
        self.forget_owned(id, &member.current);
        if let Some(instance) = member.says.instance()
            && self.statics.get(instance).is_some_and(|known| known == id)
        {
            self.statics.remove(instance);
        }
        self.targets.remove(id);
        self.change(Piece::Current(id.to_owned(), None));
        self.change(Piece::Target(id.to_owned(), None));
        self.change(Piece::Member(id.to_owned(), None));
        Some(member)
    }

    /// The member under an instance name.
    pub(super) fn by_instance(&self, instance: &str) -> Option<&Member<P>> {
        self.statics.get(instance).and_then(|id| self.members.get(id))
    }

    /// Whether offsets may be committed by this caller.
    ///
    /// # Errors
    /// `UNKNOWN_MEMBER_ID`, `UNSUPPORTED_VERSION`, and `STALE_MEMBER_EPOCH` for another epoch than the member's, unless the
    /// member has had each of the partitions since then (KIP-1251); `ILLEGAL_GENERATION` for another one than that of a member
    /// that follows the classic protocol.
    pub(in crate::groups) fn may_commit(&self, commit: &Commit) -> Result<(), ResponseError> {
        let said = commit.caller.generation;
        if said < 0 && self.members.is_empty() {
            return Ok(());
        }
        let member = self.members.get(&commit.caller.member_id);
        let member = member.ok_or(ResponseError::UnknownMemberId)?;
        if !member.is_classic() && !commit.tells_epoch {
            return Err(ResponseError::UnsupportedVersion);
        }
        let had_since_then = commit.offsets.iter().all(|(topic, partition, value)| {
            let key = P::key_of(self, topic, value.topic_id);
            let since = key.and_then(|key| member.current.since(&key, *partition));
            since.is_some_and(|since| since <= said)
        });
        let is_late = !member.is_classic() && said < member.current.epoch;
        if said == member.current.epoch || (is_late && had_since_then) {
            return Ok(());
        }
        Err(stale(member))
    }

    /// Whether a member may see what is committed.
    ///
    /// # Errors
    /// `UNKNOWN_MEMBER_ID`, `STALE_MEMBER_EPOCH`.
    pub fn may_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), ResponseError> {
        if member.is_none() && epoch < 0 {
            return Ok(());
        }
        let known = member.and_then(|id| self.members.get(id));
        let known = known.ok_or(ResponseError::UnknownMemberId)?;
        if known.current.epoch == epoch { Ok(()) } else { Err(stale(known)) }
    }

    /// When the group has to be looked at next.
    pub(in crate::groups) fn next_deadline(&self) -> Option<u64> {
        if self.turning {
            return None;
        }
        let of = |member: &Member<P>| match member.rebalance_deadline {
            Some(at) => at.min(member.deadline),
            None => member.deadline,
        };
        self.members.values().map(of).min()
    }

    /// Whether a static member is away and may come back.
    pub(super) fn is_away(member: &Member<P>) -> bool {
        member.current.epoch == AWAY
    }
}

impl Group {
    /// The names that a member subscribes to, as far as they are known.
    pub(super) fn names_of<'a>(&'a self, says: &'a Subscription) -> impl Iterator<Item = &'a str> {
        let matched = says.regex.as_ref().and_then(|regex| self.sources.get(regex));
        let matched = matched.into_iter().flat_map(|value| &value.topics);
        says.topics.iter().chain(matched).map(String::as_str)
    }

    /// All names that somebody subscribes to.
    pub(super) fn names(&self) -> BTreeSet<&str> {
        // Most members subscribe alike, and comparing their names is much cheaper than sorting them all.
        let mut subscriptions: Vec<_> = self.members.values().map(|member| &member.says).collect();
        subscriptions.dedup_by(|one, other| one.topics == other.topics && one.regex == other.regex);
        subscriptions.into_iter().flat_map(|says| self.names_of(says)).collect()
    }

    /// Whether somebody subscribes to a topic.
    pub(crate) fn subscribes_to(&self, topic: &str) -> bool {
        self.members.values().any(|member| self.names_of(&member.says).any(|name| name == topic))
    }

    /// The assignor that most members ask for; of equals the first.
    pub(super) fn assignor(&self, limits: &ConsumerLimits) -> super::Assignor {
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for asked in self.members.values().filter_map(|m| m.says.assignor.as_deref()) {
            *votes.entry(asked).or_default() += 1;
        }
        let most = votes.iter().max_by_key(|(_, count)| **count).map(|(name, _)| *name);
        most.and_then(super::Assignor::find).unwrap_or(limits.assignor)
    }

    /// The name of the assignor in use.
    pub fn assignor_name(&self, limits: &ConsumerLimits) -> &'static str {
        self.assignor(limits).name()
    }

    /// Whether a partition is nobody's, or this member's.
    pub(super) fn is_free(&self, topic: &Uuid, partition: i32, member: &str) -> bool {
        self.owners_of(topic, partition).iter().all(|owner| owner == member)
    }
}

fn stale<P: Kind>(member: &Member<P>) -> ResponseError {
    match member.is_classic() {
        true => ResponseError::IllegalGeneration,
        false => ResponseError::StaleMemberEpoch,
    }
}
