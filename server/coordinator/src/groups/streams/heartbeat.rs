//! A member joins, stays in or leaves a streams group, and is brought towards its target.

use std::sync::Arc;

use jangbu_replication::mutation::{self, Mutation};
use jangbu_wire::messages::{
    self, StreamsGroupHeartbeatRequest as Request, StreamsGroupHeartbeatResponse as Response,
    StreamsGroupMemberMetadataValue as Metadata, TaskOffset, TopicInfo,
};
use kafka_protocol::ResponseError;

use super::assignor::{self, Candidate};
use super::derive::Derived;
use super::tasks::{self, Tasks};
use super::{Group, Member, Role, Status, TOPOLOGY, TaskKey, topology};
use crate::groups::Now;
use crate::groups::consumer::Refusal;
use crate::groups::consumer::group::Context;
use crate::groups::consumer::member::{Current, Progress};
use crate::groups::consumer::membership::Sender;
use crate::groups::consumer::reconcile::Step;
use crate::groups::consumer::records::Piece;

/// Clients know [`Status::MissingClientTags`] from this version on.
const VERSION_MISSING_TAGS: i16 = 1;
/// Entries that are kept of each list of task offsets, and the longest subtopology id among them.
const OFFSETS_MAX: usize = 1024;
const OFFSET_ID_BYTES_MAX: usize = 64;

/// A heartbeat.
#[derive(Debug, Clone, Default)]
pub struct StreamsBeat {
    pub request: Request,
    pub version: i16,
    pub client_id: String,
    pub client_host: String,
}

/// The result of a heartbeat.
#[derive(Debug, Clone, Default)]
pub struct StreamsHeard {
    pub response: Response,
    /// The internal topics to create.
    pub missing: Arc<[TopicInfo]>,
}

impl StreamsBeat {
    fn sender<'a>(&'a self, owned: Option<&'a Tasks>) -> Sender<'a, TaskKey> {
        let Request { member_id, instance_id, member_epoch, .. } = &self.request;
        Sender { member_id, instance: instance_id.as_deref(), epoch: *member_epoch, owned }
    }

    /// The member's metadata after this heartbeat.
    fn says(&self, before: &Metadata) -> Metadata {
        let (request, before) = (&self.request, before.clone());
        let timeout_ms = Some(request.rebalance_timeout_ms).filter(|ms| *ms != -1);
        let endpoint = before.user_endpoint.filter(|_| request.member_epoch != 0);
        Metadata {
            instance_id: request.instance_id.clone().or(before.instance_id),
            rack_id: request.rack_id.clone().or(before.rack_id),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: timeout_ms.unwrap_or(before.rebalance_timeout_ms),
            topology_epoch: request.topology.as_ref().map_or(before.topology_epoch, |it| it.epoch),
            process_id: request.process_id.clone().unwrap_or(before.process_id),
            user_endpoint: request.user_endpoint.clone().or(endpoint),
            client_tags: request.client_tags.clone().unwrap_or(before.client_tags),
        }
    }
}

impl Group {
    /// Handles a valid heartbeat. The result counts once the changes are stored.
    pub(super) fn beat(
        &mut self,
        beat: &StreamsBeat,
        context: &Context<'_>,
    ) -> Result<StreamsHeard, Refusal> {
        let (request, id) = (&beat.request, beat.request.member_id.as_str());
        if request.member_epoch < 0 {
            return self.leave_with(beat, context.now);
        }
        let (settings, owned) =
            (context.topics.streams_settings(&self.id), tasks::reported(request));
        if request.member_epoch == 0 {
            self.check_capacity(id, request.instance_id.as_deref(), settings.members_max)?;
        }
        let replaced = self.check(&beat.sender(owned.as_ref()))?;
        self.adopt_topology(request)?;
        self.follow_topics(context);
        self.check_tasks(id, owned.as_ref())?;

        if self.members.is_empty() {
            self.own.delayed_until = context.now.ms + u64::from(settings.initial_delay_ms);
        }
        if let Some(old) = replaced {
            self.own.offsets.remove(&old);
            self.replace(&old, id);
        }
        let needs_assignment = self.update_member(beat, context);
        let hash = self.own.hash.unwrap_or_default();
        if needs_assignment || hash != self.metadata_hash {
            self.next_epoch(hash, context.now);
        }
        if request.shutdown_application {
            self.own.shutdown.get_or_insert_with(|| id.to_owned());
        }
        let delay = self.assign_if_due(context);
        let has_moved = self.reconcile(id, owned.as_ref(), context.now);
        self.respond(beat, owned.as_ref(), has_moved, delay, context)
    }

    fn leave_with(&mut self, beat: &StreamsBeat, now: Now) -> Result<StreamsHeard, Refusal> {
        let Request { member_id, member_epoch, shutdown_application, .. } = &beat.request;
        let gone = self.depart(&beat.sender(None))?;
        if *shutdown_application {
            self.own.shutdown.get_or_insert_with(|| member_id.clone());
        }
        self.remove_members(gone.as_slice(), now);
        let (member_id, member_epoch, status) =
            (member_id.clone(), *member_epoch, Some(Vec::new()));
        let response = Response { member_id, member_epoch, status, ..Response::default() };
        Ok(StreamsHeard { response, missing: Arc::default() })
    }

    pub(in crate::groups) fn remove_members(&mut self, ids: &[String], now: Now) {
        if ids.is_empty() {
            return;
        }
        for id in ids {
            self.own.offsets.remove(id);
            if self.take_out(id).is_some_and(|member| member.says.user_endpoint.is_some()) {
                self.endpoints_changed();
            }
        }
        self.next_epoch(self.metadata_hash, now);
        if self.members.is_empty() {
            self.own.shutdown = None;
            self.target_is_made(0);
        }
    }

    /// Stores the first topology, and compares later ones with it.
    fn adopt_topology(&mut self, request: &Request) -> Result<(), Refusal> {
        match (&request.topology, self.topology()) {
            (Some(given), None) => {
                let given = Arc::new(given.clone());
                self.change(Piece::Source(TOPOLOGY.to_owned(), Some(Arc::clone(&given))));
                self.sources.insert(TOPOLOGY.to_owned(), given);
                (self.seen_layout, self.own.hash) = (None, None);
                Ok(())
            }
            (Some(given), Some(known)) if given.epoch >= known.epoch && *given != **known => {
                let text = "the topology differs from the group's; to change it, stop the application \
                            and delete the group, or use another application.id";
                Err(Refusal::new(ResponseError::InvalidRequest, text))
            }
            _ => Ok(()),
        }
    }

    /// Derives the tasks again if a topic of the topology or a config of the assignment has changed.
    pub(in crate::groups) fn follow_topics(&mut self, Context { topics, .. }: &Context<'_>) {
        let is_seen = self.seen_layout.replace(topics.layout) == Some(topics.layout);
        let Some(topology) = self.topology().filter(|_| !is_seen).cloned() else { return };
        let settings = topics.streams_settings(&self.id);
        let configs = format!("{} {}", settings.standby_replicas, settings.rack_tags.join(","));
        let hash = topics.hash(topology::topics(&topology).into_iter())
            ^ i64::from(crc32c::crc32c(configs.as_bytes()));
        if self.own.hash.replace(hash) != Some(hash) {
            self.own.derived = Derived::new(&topology, topics);
            self.endpoints_changed();
        }
    }

    /// A task that the member must give up may be outside the topology, after a topic was created again.
    fn check_tasks(&self, id: &str, owned: Option<&Tasks>) -> Result<(), Refusal> {
        let derived = &self.own.derived;
        let is_held = |key, partition| self.owners_of(key, partition).iter().any(|it| it == id);
        for (key, partitions) in owned.into_iter().flatten().filter(|_| derived.problem.is_none()) {
            let is_known = |it: &i32| derived.has_task(&key.subtopology, *it) || is_held(key, *it);
            if let Some(partition) = partitions.iter().find(|it| !is_known(it)) {
                let text =
                    format!("task {:.100}_{partition} is not in the topology", key.subtopology);
                return Err(Refusal::new(ResponseError::InvalidRequest, text));
            }
        }
        Ok(())
    }

    /// Renews the member's session and stores its metadata. Returns whether the assignment depends on what has changed.
    fn update_member(&mut self, beat: &StreamsBeat, context: &Context<'_>) -> bool {
        let (request, id) = (&beat.request, &beat.request.member_id);
        let (known, default) = (self.members.get(id), Metadata::default());
        let before = known.map_or(&default, |member| &member.says);
        let says = beat.says(before);
        let has_moved = known.is_some() && says.process_id != before.process_id;
        let matters = known.is_none()
            || has_moved
            || (&says.rack_id, &says.client_tags) != (&before.rack_id, &before.client_tags)
            || says.topology_epoch != before.topology_epoch;
        if known.is_none() || says != *before {
            let has_new_endpoint = says.user_endpoint != before.user_endpoint;
            let new = || Member::new(id.clone(), default.clone(), Current::default());
            let mut member = known.cloned().unwrap_or_else(new);
            member.says = says;
            self.change(Piece::Member(id.clone(), Some(member.says.clone())));
            self.insert(member);
            if has_new_endpoint {
                self.endpoints_changed();
            }
        }
        if has_moved && request.member_epoch == 0 {
            self.drop_conflicts(id, context.now);
        }
        let timeout_ms = context.topics.streams_settings(&self.id).session_timeout_ms;
        self.members.entry(id.clone()).and_modify(|it| it.heard(context.now.ms, timeout_ms));
        if let Some(reported) = &request.task_offsets {
            self.own.offsets.entry(id.clone()).or_default().current = bounded(reported);
        }
        if let Some(reported) = &request.task_end_offsets {
            self.own.offsets.entry(id.clone()).or_default().end = bounded(reported);
        }
        matters
    }

    /// A member that returns in another process loses the tasks of which that process already has a copy.
    fn drop_conflicts(&mut self, id: &str, now: Now) {
        let Some(member) = self.members.get(id) else { return };
        let mut current = Current { progress: Progress::Unreleased, ..member.current.clone() };
        for (key, partitions) in &mut current.assigned {
            partitions.retain(|partition, _| self.is_free_for(member, key, *partition));
        }
        self.set_current(id, current, now);
        self.endpoints_changed();
    }

    /// An active task waits for its previous owner, and any copy for the other members of the process, which share its files.
    fn is_free_for(&self, member: &Member, key: &TaskKey, partition: i32) -> bool {
        let is_free_of = |role| {
            let others = self.owners_of(&key.with(role), partition).iter();
            others.filter(|id| **id != member.id).filter_map(|id| self.members.get(id)).all(
                |other| {
                    (role, key.role) != (Role::Active, Role::Active)
                        && other.says.process_id != member.says.process_id
                },
            )
        };
        is_free_of(Role::Active) && is_free_of(Role::Standby)
            || mutation::is_on(Mutation::EagerTasks)
    }

    /// Computes the targets if the epoch has risen. Returns the config that delays this, if one does.
    fn assign_if_due(&mut self, context: &Context<'_>) -> Option<&'static str> {
        let (settings, now) = (context.topics.streams_settings(&self.id), context.now);
        if self.epoch <= self.target_epoch {
            return None;
        } else if now.ms < self.own.delayed_until {
            return Some("initial rebalance delay");
        } else if self.is_too_early(settings.assignment_interval_ms, now) {
            return Some("assignment interval");
        }
        let candidates = self.members.values().map(|member| {
            let tag = |name: &String| member.says.client_tags.iter().find(|tag| tag.key == *name);
            Candidate {
                process: &member.says.process_id,
                racks: settings.rack_tags.iter().map(tag).collect(),
                before: self.targets.get(&member.id),
                offsets: self.own.offsets.get(&member.id).map_or(&[], |it| &it.current),
            }
        });
        let (derived, standbys) = (&self.own.derived, settings.standby_replicas as usize);
        let targets = assignor::assign(&derived.shapes, &Vec::from_iter(candidates), standbys);
        // An assignment without tasks must not delay the first real one.
        let made_ms = if derived.problem.is_some() { 0 } else { now.wall_ms };
        self.set_targets(self.members.keys().cloned().zip(targets).collect(), made_ms);
        None
    }

    /// Takes one step towards the member's target. Returns whether its tasks have changed.
    fn reconcile(&mut self, id: &str, owned: Option<&Tasks>, now: Now) -> bool {
        let member = self.members.get(id).filter(|it| !it.current.is_at(self.target_epoch));
        let Some(member) = member else { return false };
        let is_free = &|key: &TaskKey, partition| self.is_free_for(member, key, partition);
        let next = Step { is_free, ..self.step(member, owned) }.take();
        let has_moved = next.assigned != member.current.assigned;
        if has_moved && member.says.user_endpoint.is_some() {
            self.endpoints_changed();
        }
        self.set_current(id, next, now);
        has_moved
    }

    fn respond(
        &mut self,
        beat: &StreamsBeat,
        owned: Option<&Tasks>,
        has_moved: bool,
        delay: Option<&str>,
        context: &Context<'_>,
    ) -> Result<StreamsHeard, Refusal> {
        let (request, settings) = (&beat.request, context.topics.streams_settings(&self.id));
        let (epoch, endpoints) =
            self.endpoints_since(request.endpoint_information_epoch, context.now);
        let member = self.members.get(&request.member_id).ok_or(ResponseError::UnknownMemberId)?;
        let calm_ms = settings.heartbeat_interval_ms;
        let heartbeat_interval_ms = match self.own.derived.problem {
            // Clients wait two intervals for a source topic.
            Some((Status::MissingSourceTopics, _)) => calm_ms,
            _ => self.interval_ms(member.current.progress, calm_ms, context.now),
        };
        // After a lost response, a client reports its tasks again.
        let is_due = has_moved || request.member_epoch == 0;
        let assigned = (is_due || owned.is_some()).then(|| member.assignment());
        let assigned = assigned.filter(|assigned| is_due || Some(assigned) != owned);
        let list = |role| assigned.as_ref().map(|assigned| tasks::list(assigned, role));
        let required = settings.rack_tags.iter().filter(|_| beat.version >= VERSION_MISSING_TAGS);
        let response = Response {
            member_id: member.id.clone(),
            member_epoch: member.current.epoch,
            heartbeat_interval_ms,
            task_offset_interval_ms: settings.task_offset_interval_ms,
            acceptable_recovery_lag: settings.acceptable_recovery_lag,
            status: Some(self.statuses(member, delay, required)),
            active_tasks: list(Role::Active),
            standby_tasks: list(Role::Standby),
            warmup_tasks: assigned.as_ref().map(|_| Vec::new()),
            endpoint_information_epoch: epoch,
            partitions_by_user_endpoint: endpoints,
            ..Response::default()
        };
        Ok(StreamsHeard { response, missing: Arc::clone(&self.own.derived.missing) })
    }

    fn statuses<'a>(
        &self,
        Member { says, .. }: &Member,
        delay: Option<&str>,
        required_tags: impl Iterator<Item = &'a String>,
    ) -> Vec<messages::Status> {
        let mut all = Vec::new();
        if let Some(topology) = self.topology().filter(|it| says.topology_epoch < it.epoch) {
            let (own, newest) = (says.topology_epoch, topology.epoch);
            let text = format!("the member has topology epoch {own}, and the group has {newest}");
            all.push((Status::StaleTopology, text));
        }
        let delayed = |config| format!("the assignment waits for the {config}");
        all.extend(delay.map(|config| (Status::AssignmentDelayed, delayed(config))));
        all.extend(self.own.derived.problem.clone());
        if let Some(member) = &self.own.shutdown {
            let text = format!("member {member} requested a shutdown of the application");
            all.push((Status::ShutdownApplication, text));
        }
        let lacks = |name: &&String| says.client_tags.iter().all(|tag| tag.key != **name);
        let lacking: Vec<_> =
            required_tags.filter(lacks).map(|it| format!("client.tag.{it}")).collect();
        if !lacking.is_empty() {
            let text = format!("rack-aware assignment needs {}", lacking.join(", "));
            all.push((Status::MissingClientTags, text));
        }
        let status =
            |(code, status_detail)| messages::Status { status_code: code as i8, status_detail };
        all.into_iter().map(status).collect()
    }
}

fn bounded(reported: &[TaskOffset]) -> Vec<TaskOffset> {
    let plausible = reported.iter().filter(|it| it.subtopology_id.len() <= OFFSET_ID_BYTES_MAX);
    plausible.take(OFFSETS_MAX).cloned().collect()
}
