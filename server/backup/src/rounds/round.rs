//! One round on the controller.
//!
//! Invariants:
//! - While a node has another store or none, the others upload only if they are a majority, so no log is split between stores.
//! - Only confirmed leaders upload, so a deposed one never shortens a chain.
//! - A point that lacks a partition's end says so, and its manifest marks it.
//! - A point's time is taken after everything that the point reflects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use jangbu_base::protocol::proto::backup::request::Kind;
use jangbu_base::protocol::proto::backup::response::Kind as Reply;
use jangbu_base::protocol::proto::backup::{
    Begin, Damage, Outcome, Publish, Status, Target, Upload,
};
use jangbu_base::protocol::proto::metadata::State;
use jangbu_broker::now_ms;
use jangbu_broker::topics::TRANSACTIONS_TOPIC;
use jangbu_controller::{Topic, TopicPartition};
use jangbu_remote::catalog::{self, Catalog, Key, Update};
use jangbu_remote::proto::{Chain, Lacking, Point};
use jangbu_remote::{names, points};
use prost::Message;
use uuid::Uuid;

use super::cut::{Cut, End};
use super::fence::Writer;
use super::session::Session;
use super::{Failure, STEP_TIMEOUT, STORE_WAIT, transfer};
use crate::peer::unexpected;
use crate::seed::gaps;
use crate::{Backups, Completed};

/// A point that is further ahead came from a wrong clock, and must not misdate the later ones.
const SKEW_MS_MAX: i64 = 10_000;

pub(super) struct Round<'a> {
    backups: &'a Backups,
    id: u64,
    /// Whether the manifest must depend on no earlier one.
    pub(super) is_requested: bool,
    /// Whether lost records that no broker has are given up.
    pub(super) accepts_loss: bool,
    /// Whether partitions have been without a leader for so long that the point is written without their ends.
    pub(super) may_lack: bool,
    /// What it lacks then.
    pub(super) lacking: Option<String>,
    /// The groups whose chains each node has, or why it cannot upload.
    nodes: BTreeMap<i32, Result<BTreeSet<u32>, Failure>>,
    parts: BTreeMap<u32, Part>,
    /// What each node is told about the commit.
    results: BTreeMap<i32, Publish>,
    /// The records that are left to upload; `None` unless the round has committed.
    pub(super) backlog: Option<u64>,
    /// Whether the transaction log moved during the cut.
    pub(super) was_pause_short: bool,
}

/// One partition in a round.
struct Part {
    topic: Arc<Topic>,
    key: Key,
    leader: Option<i32>,
    end: i64,
    /// `None` if it is unchanged.
    chain: Option<Chain>,
    /// Whether its chain is known to reach every object that it uses.
    is_checked: bool,
    /// Why it prevents a point.
    failure: Option<Failure>,
}

impl<'a> Round<'a> {
    pub(super) fn new(backups: &'a Backups) -> Self {
        let (nodes, parts, results) = Default::default();
        let id = names::new_id(0).nonce;
        let (is_requested, accepts_loss, was_pause_short) = Default::default();
        Self {
            backups,
            id,
            is_requested,
            accepts_loss,
            may_lack: false,
            lacking: None,
            nodes,
            parts,
            results,
            backlog: None,
            was_pause_short,
        }
    }

    pub(super) async fn run(
        &mut self,
        session: &mut Session,
        writer: &mut Writer,
        pause: Duration,
    ) -> Result<Completed, Failure> {
        let broker = &self.backups.broker;
        let (objects, gives_up) = (session.upkeep.losses.report(), self.accepts_loss);
        if gives_up || !objects.is_empty() {
            self.backups.report_damage(Damage { objects, gives_up }).await;
        }
        let nodes = self.begin(session).await?;
        let known: BTreeSet<_> = broker.controller.image().topics().map(|topic| topic.id).collect();
        let mut cut = Cut::take(self.backups, self.id, nodes, pause).await;
        self.backups.linearize().await?;
        let (metadata, topics, is_restoring) = {
            let image = broker.controller.image();
            let topics: Vec<_> = image.topics().cloned().collect();
            (image.encode(), topics, !image.restores.pending.is_empty())
        };
        let mut point = Point { metadata, time_ms: now_ms(), ..Point::default() };
        let seems_empty = |topic: &Arc<Topic>| {
            topic.partitions.iter().any(|placed| cut.end(&topic.name, false, placed) == End::Empty)
        };
        if topics.iter().filter(|topic| !known.contains(&topic.id)).any(seems_empty) {
            cut.confirm_empty(self.backups, self.id).await;
        }
        let targets = self.plan(&cut, &topics, &session.catalog);
        let floor = self.upload(targets, &session.catalog).await;
        self.omit_deleted(&mut point).await?;
        let may_collect = !is_restoring && self.parts.values().all(|part| part.is_checked);
        self.commit(session, writer, may_collect.then_some(floor)).await?;
        self.check_complete()?;
        (point.lacking, self.lacking) = self.lacks(&session.catalog);
        session.upkeep.losses.set_complete(session.catalog.sequence(), point.lacking.is_empty());
        Box::pin(self.check_objects(session, writer)).await?;
        point.time_ms = point_time(point.time_ms, session.newest.map(|newest| newest.time_ms));
        (point.manifest, point.committing) = (session.catalog.sequence(), cut.committing);
        session.newest = Some(points::write(session.catalog.store(), &point).await?);
        Ok(Completed { time_ms: point.time_ms, manifest: point.manifest })
    }

    /// Lost objects delay the point until the nodes have replaced what they can. Its manifest then lists the rest.
    async fn check_objects(
        &self,
        session: &mut Session,
        writer: &mut Writer,
    ) -> Result<(), Failure> {
        if session.upkeep.check(&session.catalog).await? {
            return Err(Failure::Behind("lost objects are being uploaded again".to_owned()));
        }
        if self.accepts_loss {
            session.upkeep.losses.accept(session.catalog.sequence());
        }
        if !session.upkeep.losses.is_stored(&session.catalog) {
            session.commit(self.backups, writer, Update::default()).await?;
        }
        Ok(())
    }

    /// Returns the nodes that take part in the cut.
    async fn begin(&mut self, session: &Session) -> Result<Vec<i32>, Failure> {
        let begin = Begin {
            manifest: session.catalog.sequence(),
            fingerprint: session.fingerprint.clone(),
        };
        let (all, mut responding, mut mismatch) = (self.backups.nodes(), Vec::new(), None);
        let replies =
            self.backups.call_all(self.id, &all, Kind::Begin(begin), STORE_WAIT + STEP_TIMEOUT);
        for (node, reply) in replies.await {
            let cached = match reply {
                Ok(Reply::Begun(begun)) => {
                    responding.push(node);
                    match (begun.mismatch, begun.store_error) {
                        (Some(reason), _) => Err(mismatch.insert(Failure::Lasting(reason)).clone()),
                        (_, Some(error)) => Err(Failure::Lasting(error)),
                        _ if session.round == Some(begun.cached_round) => {
                            Ok(begun.cached.into_iter().collect())
                        }
                        _ => Ok(BTreeSet::new()),
                    }
                }
                Ok(_) => Err(Failure::Transient(unexpected(node))),
                Err(error) => Err(Failure::Transient(error)),
            };
            self.nodes.insert(node, cached);
        }
        let sharing = self.nodes.values().flatten().count();
        match mismatch {
            Some(failure) if 2 * sharing <= all.len() => Err(failure),
            _ => Ok(responding),
        }
    }

    /// Lists the partitions, and returns what each node is to upload.
    fn plan(
        &mut self,
        cut: &Cut,
        topics: &[Arc<Topic>],
        catalog: &Catalog,
    ) -> BTreeMap<i32, Vec<Target>> {
        self.nodes.extend(
            cut.errors.iter().map(|(node, error)| (*node, Err(Failure::Transient(error.clone())))),
        );
        let mut targets: BTreeMap<i32, Vec<Target>> = BTreeMap::new();
        for topic in topics {
            for (partition, placed) in (0..).zip(&topic.partitions) {
                let (group, mut part) = (placed.group.0, Part::new(topic, partition));
                let chain = catalog.chain(part.key);
                match cut.end(&topic.name, topic.retention_paused_until_ms != 0, placed) {
                    End::Led(node, position) => {
                        (part.leader, part.end) = (Some(node), position.end);
                        self.was_pause_short |=
                            topic.name == TRANSACTIONS_TOPIC && !cut.stood_still(position);
                        if let Some(Ok(cached)) = self.nodes.get(&node) {
                            // A topic that a link has set aside keeps its Raft groups, but has a new chain.
                            let is_cached = chain.is_some() && cached.contains(&group);
                            let chain = chain.filter(|_| !is_cached).cloned();
                            let (end, stable) = (position.end, position.stable);
                            targets.entry(node).or_default().push(Target {
                                group,
                                end,
                                stable,
                                chain,
                                is_cached,
                            });
                        }
                    }
                    End::Empty if chain.is_none_or(|chain| chain.end == 0) => {
                        (part.chain, part.is_checked) = (Some(Chain::default()), true);
                    }
                    End::Empty | End::Unknown => part.failure = Some(self.leaderless(placed)),
                }
                self.parts.insert(group, part);
            }
        }
        targets
    }

    fn leaderless(&self, placed: &TopicPartition) -> Failure {
        let cause = placed.brokers.iter().find_map(|node| self.nodes.get(node)?.as_ref().err());
        let cause = cause.map(|cause| format!(" ({cause})")).unwrap_or_default();
        Failure::Transient(format!("it has no leader with a majority{cause}"))
    }

    /// Returns the birth of the oldest unfinished upload.
    async fn upload(&mut self, targets: BTreeMap<i32, Vec<Target>>, catalog: &Catalog) -> u64 {
        let (backups, id) = (self.backups, self.id);
        // What was uploaded before the store lost manifests may be lost too.
        let floor = catalog.floor().max(catalog.head().abandoned_end);
        let upload = Upload { birth: catalog.sequence(), floor };
        let uploads = targets.into_iter().map(|(node, targets)| async move {
            (node, transfer::upload(backups, id, node, targets, upload).await)
        });
        let (mut floor, mut outcomes) = (upload.birth, BTreeMap::new());
        for (node, uploaded) in join_all(uploads).await {
            match uploaded {
                Ok(uploaded) => {
                    floor = floor.min(uploaded.oldest_birth.unwrap_or(floor));
                    outcomes.extend(uploaded.outcomes.into_iter().map(|one| (one.group, one)));
                }
                Err(error) => drop(self.nodes.insert(node, Err(Failure::Transient(error)))),
            }
        }
        for (group, part) in &mut self.parts {
            let Some(node) = part.leader else { continue };
            part.failure = match (outcomes.remove(group), self.nodes.get(&node)) {
                (Some(outcome), _) => part.apply(node, outcome, catalog).err(),
                (None, Some(Err(failure))) => Some(failure.clone()),
                (None, _) => Some(Failure::Transient(unexpected(node))),
            };
        }
        floor
    }

    /// Leaves out the topics that were deleted before they were uploaded, so that churn cannot
    /// prevent points. The point then counts as taken after their deletion. A restore drops their group offsets.
    async fn omit_deleted(&mut self, point: &mut Point) -> Result<(), Failure> {
        let failed = self.parts.values().filter(|part| part.failure.is_some());
        let mut deleted: BTreeSet<Uuid> = failed.map(|part| part.topic.id).collect();
        if !deleted.is_empty() {
            self.backups.linearize().await?;
        }
        deleted.retain(|id| self.backups.broker.topic_by_id(*id).is_none());
        if deleted.is_empty() {
            return Ok(());
        }
        self.parts.retain(|_, part| !deleted.contains(&part.topic.id));
        let mut state = State::decode(&point.metadata[..]).expect("this node has encoded it");
        state
            .topics
            .retain(|topic| !Uuid::from_slice(&topic.id).is_ok_and(|id| deleted.contains(&id)));
        (point.metadata, point.time_ms) = (state.encode_to_vec(), now_ms());
        Ok(())
    }

    async fn commit(
        &mut self,
        session: &mut Session,
        writer: &mut Writer,
        floor: Option<u64>,
    ) -> Result<(), Failure> {
        let keys: BTreeSet<Key> = self.parts.values().map(|part| part.key).collect();
        let removed =
            session.catalog.chains().keys().filter(|key| !keys.contains(key)).copied().collect();
        let chains = self
            .parts
            .values_mut()
            .filter_map(|part| Some((part.key, part.chain.take()?)))
            .collect();
        let update =
            Update { chains, removed, floor, full: self.is_requested, ..Update::default() };
        let refused = session.commit(self.backups, writer, update).await?;
        session.round = Some(self.id);
        let mut refused: BTreeMap<_, _> =
            refused.into_iter().map(|one| (one.key, one.reason)).collect();
        let (image, mut backlog) = (self.backups.broker.controller.image(), 0_u64);
        for (group, part) in &mut self.parts {
            let end = session.catalog.chain(part.key).map_or(0, |chain| chain.end);
            let placed = image.placement(jangbu_engine::PartitionId(*group));
            let records = placed.map_or(part.end - end, |it| it.gaps.count(end..part.end));
            backlog = backlog.saturating_add(u64::try_from(records).unwrap_or(0));
            if let Some(reason) = refused.remove(&part.key) {
                part.failure = Some(Failure::Transient(reason));
            } else if let Some(leader) = part.leader.filter(|_| part.is_checked)
                && !session.catalog.has_copied(part.key)
            {
                self.results.entry(leader).or_default().accepted.push(*group);
            }
            for (node, _) in placed.into_iter().flat_map(TopicPartition::members) {
                self.results.entry(node).or_default().uploaded.insert(*group, end);
            }
        }
        self.backlog = Some(backlog);
        Ok(())
    }

    /// Whether some partition had no leader; `None` if the round has not come that far.
    pub(super) fn has_offline(&self) -> Option<bool> {
        (!self.parts.is_empty()).then(|| self.parts.values().any(Part::is_offline))
    }

    /// The ends that the point lacks, and their description.
    fn lacks(&self, catalog: &Catalog) -> (Vec<Lacking>, Option<String>) {
        let lacking = |part: &Part| Lacking {
            partition: Some(part.key.into()),
            end: catalog.chain(part.key).map_or(0, |chain| chain.end),
        };
        let offline = self.parts.values().filter(|part| part.is_offline());
        let described =
            offline.clone().map(|part| gaps::describe_end(&part.topic.name, &lacking(part)));
        (offline.map(lacking).collect(), gaps::summary(described))
    }

    /// Names the partition with the most serious failure.
    fn check_complete(&self) -> Result<(), Failure> {
        let needed = self.parts.values().filter(|part| !(self.may_lack && part.is_offline()));
        let failed = needed.filter_map(|part| Some((part.failure.as_ref()?, part)));
        if let Some((failure, part)) = failed.clone().min_by_key(|(failure, _)| *failure) {
            let others = match failed.count() - 1 {
                0 => String::new(),
                count => format!(" and {count} more"),
            };
            let name = format!("partition {}-{}{others}", part.topic.name, part.key.partition);
            return Err(failure.clone().of(&name));
        }
        if self.was_pause_short {
            let reason = "the transaction coordinator did not stay paused during the cut";
            return Err(Failure::Transient(reason.to_owned()));
        }
        Ok(())
    }

    /// Ends the round on every node. One that misses this is sent its chains again.
    pub(super) async fn publish(mut self, status: Status) {
        let (backups, id, is_committed) = (self.backups, self.id, self.backlog.is_some());
        let calls = backups.nodes().into_iter().map(|node| {
            let result = self.results.remove(&node).unwrap_or_default();
            let publish = Publish { status: Some(status.clone()), is_committed, ..result };
            backups.call_in(id, node, Kind::Publish(publish), STEP_TIMEOUT)
        });
        join_all(calls).await;
    }
}

/// Rounds up, since the point may include what happened in the millisecond of its cut.
fn point_time(cut_ms: i64, previous_ms: Option<i64>) -> i64 {
    let previous_ms = previous_ms.filter(|ms| ms.saturating_sub(cut_ms) <= SKEW_MS_MAX);
    cut_ms.max(previous_ms.unwrap_or(cut_ms)).saturating_add(1)
}

impl Part {
    fn new(topic: &Arc<Topic>, partition: i32) -> Self {
        let (key, topic) = (Key { topic_id: topic.id, partition }, Arc::clone(topic));
        Self { topic, key, leader: None, end: 0, chain: None, is_checked: false, failure: None }
    }

    fn is_offline(&self) -> bool {
        self.leader.is_none() && self.failure.is_some()
    }

    /// Takes the leader's new chain. Fails unless that is valid for a point.
    fn apply(&mut self, node: i32, outcome: Outcome, catalog: &Catalog) -> Result<(), Failure> {
        let old = catalog.chain(self.key);
        if let Some(change) = outcome.change {
            self.chain = Some(
                catalog::apply(old, change).ok_or_else(|| Failure::Transient(unexpected(node)))?,
            );
        }
        self.is_checked = outcome.is_checked;
        let end = self.chain.as_ref().or(old).map_or(0, |chain| chain.end);
        match outcome.error {
            _ if outcome.is_exact && end == self.end => Ok(()),
            Some(error) => Err(Failure::Transient(format!("node {node}: {error}"))),
            None => Err(Failure::Behind(format!("node {node} is still uploading"))),
        }
    }
}
