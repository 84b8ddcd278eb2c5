//! Group 0's state machine: commands in, image out. Deterministic, no clock, no I/O.
//!
//! A retried command is applied once (`outcomes.rs`).
//!
//! Not here: brokers (`machine/brokers.rs`), client quotas (`machine/quotas.rs`), moving partitions (`machine/moves.rs`), stored state
//! (`machine/checkpoint.rs`), ACLs (`acls.rs`), users (`users.rs`).

mod brokers;
mod checkpoint;
#[cfg(test)]
mod deltas;
mod moves;
pub(super) mod quotas;
mod renewals;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::Bytes;
use jangbu_engine::{Offset, PartitionId, Term};
use prost::Message;
use uuid::Uuid;

use super::image::{Data, Holder, SharedImage, Topic, TopicPartition};
use super::{acls, outcomes, sessions, users};
use jangbu_base::config::kafka::{ExtraSettings, TopicSettings};
use jangbu_base::protocol::proto::metadata::{self as proto, command::Command, outcome};
use jangbu_base::protocol::version;
use jangbu_replication::consensus::{Committed, StateMachine};

/// Builds the image that it shares with the rest of the node.
#[derive(Debug)]
pub(crate) struct MetadataMachine {
    image: Arc<SharedImage>,
    holder: Holder,
}

impl MetadataMachine {
    pub(crate) fn new(image: Arc<SharedImage>, holder: Holder) -> Self {
        Self { image, holder }
    }
}

impl StateMachine for MetadataMachine {
    fn apply(&mut self, entry: &Committed) -> Bytes {
        let proto::Command { command, request } =
            proto::Command::decode(entry.payload).unwrap_or_default();
        let outcome = match command {
            Some(command) => self.image.update(|data| {
                let before = Counters::of(data);
                let outcome = outcomes::once(data, request, |data| apply(data, command));
                Counters::of(data).assert_follow(&before);
                outcome
            }),
            None => refuse(outcome::Error::Stale),
        };
        outcome.encode_to_vec().into()
    }

    fn contradicts(&self, snapshot: &[u8]) -> bool {
        let Ok(other) = checkpoint::decode(snapshot, &self.holder) else { return false };
        let own = self.image.read();
        let topic_of = |data: &Data, group| data.partition(group).map(|(topic, _)| topic.id);
        let is_reused =
            |group| topic_of(&other, group).is_some_and(|id| Some(id) != topic_of(&own, group));
        own.next_group > other.next_group || own.placements().any(|placed| is_reused(placed.group))
    }

    fn checkpoint(&self) -> Bytes {
        checkpoint::encode(&self.image.read()).into()
    }

    fn checkpoint_bytes(&self) -> u64 {
        self.image.read().checkpoint_bytes()
    }

    fn restore(&mut self, checkpoint: &[u8], _next_offset: Offset) -> Result<(), String> {
        let data = checkpoint::decode(checkpoint, &self.holder)?;
        self.image.update(|image| image.replace(data));
        Ok(())
    }
}

/// What no command may lower.
struct Counters {
    next_group: u32,
    next_producer_id: i64,
    last_term: Term,
    metadata_version: u32,
}

impl Counters {
    fn of(data: &Data) -> Self {
        Self {
            next_group: data.next_group,
            next_producer_id: data.next_producer_id,
            last_term: data.last_term,
            metadata_version: data.metadata_version,
        }
    }

    fn assert_follow(&self, before: &Self) {
        assert!(self.next_group >= before.next_group, "group ids are never reused");
        assert!(self.next_producer_id >= before.next_producer_id, "producer ids are never reused");
        assert!(self.last_term >= before.last_term, "the term floor of new groups never falls");
        assert!(
            self.metadata_version >= before.metadata_version,
            "the metadata version never falls"
        );
    }
}

fn refuse(error: outcome::Error) -> proto::Outcome {
    proto::Outcome { error: error.into(), ..proto::Outcome::default() }
}

/// Whether a command can change topics, placements, configs, or which topics a principal may see.
fn changes_layout(command: &Command) -> bool {
    !matches!(
        command,
        Command::SetLiveness(_)
            | Command::ReportLeaders(_)
            | Command::ReportInSync(_)
            | Command::ReportDamaged(_)
            | Command::ReportGaps(_)
            | Command::AllocateProducerIds(_)
            | Command::AlterQuotas(_)
            | Command::RestoreTopic(_)
            | Command::ClaimManifest(_)
            | Command::SetBackupPolicy(_)
            | Command::MergeSessions(_)
            | Command::SetSubscription(_)
            | Command::SetMetadataVersion(_)
    )
}

fn apply(data: &mut Data, command: Command) -> proto::Outcome {
    data.layout += u64::from(changes_layout(&command));
    let result = match command {
        Command::InitCluster(c) => {
            init_cluster(data, c);
            Ok(())
        }
        Command::SetMetadataVersion(c) => {
            data.metadata_version = data.metadata_version.max(c.version);
            Ok(())
        }
        Command::CreateTopic(c) => create_topic(data, c, None),
        Command::ChangeLink(c) => super::links::apply(data, c),
        Command::RestoreTopic(c) => super::restores::apply(data, c),
        Command::ClaimManifest(c) => super::backup::claim(data, c),
        Command::SetBackupPolicy(c) => super::backup::set_policy(data, c),
        Command::DeleteTopic(c) => delete_topic(data, &c),
        Command::CreatePartitions(c) => create_partitions(data, c),
        Command::SetTopicConfigs(c) => set_topic_configs(data, c),
        Command::SetBrokerConfigs(c) => set_broker_configs(data, c),
        Command::SetGroupConfigs(c) => set_group_configs(data, c),
        Command::SetSubscription(c) => super::subscriptions::apply(data, c),
        Command::AlterQuotas(c) => quotas::alter(data, c),
        Command::ChangeAccessRules(c) => super::access::apply(data, &c),
        Command::CreateAcls(c) => acls::create(data, &c),
        Command::DeleteAcls(c) => acls::delete(data, &c),
        Command::RestoreUser(c) => users::restore(data, c).map(|()| sessions::close_outdated(data)),
        Command::AlterCredentials(c) => {
            users::alter(data, c).map(|()| sessions::close_outdated(data))
        }
        Command::MergeSessions(c) => sessions::merge(data, c),
        Command::BootstrapUser(c) => users::bootstrap(data, c),
        Command::SetLiveness(c) => brokers::set_liveness(data, &c),
        Command::RemoveBroker(c) => brokers::remove(data, c.broker),
        Command::ReportLeaders(c) => moves::report_leaders(data, &c),
        Command::ReportInSync(c) => {
            moves::report_in_sync(data, &c);
            Ok(())
        }
        Command::ReportDamaged(c) => {
            moves::report_damaged(data, &c);
            Ok(())
        }
        Command::ReportGaps(c) => {
            super::gaps::apply(data, &c);
            Ok(())
        }
        Command::RenewBroker(c) => renewals::renew_broker(data, c),
        Command::RenewReplica(c) => renewals::renew_replica(data, &c),
        Command::FinishRenewal(c) => renewals::finish(data, &c),
        Command::Reassign(c) => moves::reassign(data, c),
        Command::FinishReassignment(c) => moves::finish(data, &c),
        Command::RegisterBroker(c) => {
            let registered = brokers::register(data, c.broker.unwrap_or_default());
            let outcome = |broker| proto::Outcome { broker, ..proto::Outcome::default() };
            return registered.map_or_else(refuse, outcome);
        }
        Command::AllocateProducerIds(c) => {
            return allocate_producer_ids(data, c.count);
        }
    };
    result.map_or_else(refuse, |()| proto::Outcome::default())
}

fn init_cluster(data: &mut Data, command: proto::InitCluster) {
    if data.cluster_id.is_empty() {
        data.cluster_id = command.cluster_id;
    }
    data.last_broker = data.last_broker.max(command.last_broker);
}

pub(super) fn create_topic(
    data: &mut Data,
    command: proto::CreateTopic,
    mirror: Option<Arc<proto::Mirror>>,
) -> Result<(), outcome::Error> {
    let id = Uuid::from_slice(&command.id).map_err(|_| outcome::Error::Stale)?;
    match data.topic(&command.name) {
        Some(same) if same.id == id => return Ok(()),
        Some(_) => return Err(outcome::Error::TopicExists),
        None if data.restores.reserves(&command.name) => return Err(outcome::Error::TopicExists),
        None => {}
    }
    let partitions = allocate_groups(data, command.partitions)?;
    data.insert(Topic {
        name: command.name,
        id,
        partitions,
        configs: command.configs,
        settings: TopicSettings::defaults(),
        extra: ExtraSettings::defaults(),
        retention_paused_until_ms: 0,
        mirror,
        traffic: Arc::default(),
    });
    Ok(())
}

fn delete_topic(data: &mut Data, command: &proto::DeleteTopic) -> Result<(), outcome::Error> {
    let id = Uuid::from_slice(&command.id).map_err(|_| outcome::Error::UnknownTopic)?;
    super::links::note_deletion(data, id);
    let removed = data.remove(id, Term(command.last_term));
    removed.then_some(()).ok_or(outcome::Error::UnknownTopic)
}

fn create_partitions(
    data: &mut Data,
    command: proto::CreatePartitions,
) -> Result<(), outcome::Error> {
    let id = Uuid::from_slice(&command.id).map_err(|_| outcome::Error::UnknownTopic)?;
    let topic = data.topic_by_id(id).ok_or(outcome::Error::UnknownTopic)?;
    if u32::try_from(topic.partitions.len()) != Ok(command.existing) {
        return Err(outcome::Error::Stale);
    }
    let mut topic = Topic::clone(topic);
    topic.partitions.extend(allocate_groups(data, command.partitions)?);
    data.insert(topic);
    Ok(())
}

fn set_topic_configs(
    data: &mut Data,
    command: proto::SetTopicConfigs,
) -> Result<(), outcome::Error> {
    let id = Uuid::from_slice(&command.id).map_err(|_| outcome::Error::UnknownTopic)?;
    let topic = data.topic_by_id(id).ok_or(outcome::Error::UnknownTopic)?;
    if topic.configs == command.configs {
        return Ok(());
    }
    if topic.configs != command.seen {
        return Err(outcome::Error::Stale);
    }
    let is_kept = |key: &str| topic.configs.get(key) == command.configs.get(key);
    let keeps_pause = is_kept("retention.ms")
        && (data.metadata_version < version::BACKUP_POLICY
            || ["min.compaction.lag.ms", "max.compaction.lag.ms"].into_iter().all(is_kept));
    let retention_paused_until_ms = if keeps_pause { topic.retention_paused_until_ms } else { 0 };
    let mut mirror = topic.mirror.clone();
    if !(is_kept("retention.ms") && is_kept("retention.bytes"))
        && let Some(mirror) = mirror.as_mut().filter(|it| it.hold.is_some() && !topic.is_mirror())
    {
        Arc::make_mut(mirror).hold = None;
    }
    let topic = Topic {
        configs: command.configs,
        retention_paused_until_ms,
        mirror,
        ..Topic::clone(topic)
    };
    data.insert(topic);
    Ok(())
}

fn set_broker_configs(
    data: &mut Data,
    command: proto::SetBrokerConfigs,
) -> Result<(), outcome::Error> {
    let set = data.set_on(command.broker);
    if set == command.configs {
        return Ok(());
    }
    if set != command.seen {
        return Err(outcome::Error::Stale);
    }
    data.set_broker_configs(command.broker, command.configs);
    Ok(())
}

fn set_group_configs(
    data: &mut Data,
    command: proto::SetGroupConfigs,
) -> Result<(), outcome::Error> {
    let set = data.set_for_group(&command.group);
    if set == command.configs {
        return Ok(());
    }
    if set != command.seen {
        return Err(outcome::Error::Stale);
    }
    data.set_group_configs(command.group, command.configs);
    Ok(())
}

/// Group ids are given out once and never again, so that no log can be mistaken for another.
pub(super) fn allocate_groups(
    data: &mut Data,
    partitions: Vec<proto::Replicas>,
) -> Result<Vec<TopicPartition>, outcome::Error> {
    let count = u32::try_from(partitions.len()).map_err(|_| outcome::Error::Exhausted)?;
    // 0 is the metadata group itself.
    let first = data.next_group.max(1);
    data.next_group = first.checked_add(count).ok_or(outcome::Error::Exhausted)?;
    let groups = (first..data.next_group).map(PartitionId);
    let with_brokers = groups.zip(partitions);
    Ok(with_brokers.map(|(group, r)| TopicPartition::new(group, r.brokers)).collect())
}

fn allocate_producer_ids(data: &mut Data, count: u32) -> proto::Outcome {
    let first = data.next_producer_id;
    match first.checked_add(i64::from(count)) {
        Some(next) => {
            data.next_producer_id = next;
            proto::Outcome { first_producer_id: first, ..proto::Outcome::default() }
        }
        None => refuse(outcome::Error::Exhausted),
    }
}

#[cfg(test)]
mod fuzz;
