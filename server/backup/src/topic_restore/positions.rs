//! How far the groups and queues had come in one topic of a restore point, and their positions in the restored topic.
//!
//! Invariant: no position lies after a record that its group has not read.

use std::collections::{BTreeMap, BTreeSet};

use jangbu_base::protocol::proto::admin::{BackupRequest, Outcome, Position};
use jangbu_base::protocol::proto::metadata::Topic;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_boxed::boxed;
use jangbu_broker::Broker;
use jangbu_broker::access::Access;
use jangbu_broker::topics::{OFFSETS_TOPIC, Refusal};
use jangbu_controller::restores::TopicRestore;
use jangbu_coordinator::groups::Resumed;
use jangbu_coordinator::restore::Positions;
use jangbu_coordinator::runtime::partition_of;
use jangbu_remote::catalog::Key;
use jangbu_remote::points::{self, PointId};
use jangbu_remote::{Error, Store};
use kafka_protocol::ResponseError;
use uuid::Uuid;

use super::{source, store_failed};
use crate::positions::{Groups, last_with};
use crate::seed::gaps;

/// Keeps the response below about 16 MiB.
const POSITIONS_MAX: usize = 50_000;

/// By partition, for each group and whether it is a share group.
pub(super) type ByGroup = BTreeMap<(String, bool), BTreeMap<i32, Resumed>>;

/// The positions of the groups that the caller may describe, in the point that the same request would restore.
/// The caller can set only offsets, so a queue's position is at its first parked record.
#[boxed]
pub(crate) async fn positions(
    broker: &Broker,
    store: &Store,
    access: &Access,
    BackupRequest { topic: name, new_name, time_ms, .. }: &BackupRequest,
) -> Result<Outcome, Refusal> {
    let found = source::only(source::find(store, name, *time_ms).await?)?;
    if !new_name.is_empty() {
        check_restored(broker, new_name, &found.topic)?;
    }
    let groups = Groups::load(store, found.last).await.map_err(store_failed)?;
    let (id, mut positions) = (Uuid::from_slice(&found.topic.id).unwrap_or_default(), Vec::new());
    for shard in groups.shards() {
        let replayed = groups.replay(shard).await.map_err(store_failed)?;
        let mut all = within(&replayed, (&groups, id));
        for one in all.iter_mut().filter(|one| one.is_queue) {
            let chain = groups.catalog.chain(Key { topic_id: id, partition: one.partition });
            let parked = replayed.first_parked(
                &one.group,
                (id, one.partition),
                chain.map_or(0, |it| it.start),
            );
            one.offset = parked.map_or(one.offset, |first| first.min(one.offset));
        }
        let is_visible =
            |one: &Position| access.check(Operation::Describe, Resource::Group(&one.group)).is_ok();
        positions.extend(all.into_iter().filter(is_visible));
        if positions.len() > POSITIONS_MAX {
            return Err(store_failed(format!(
                "the topic has more than {POSITIONS_MAX} positions; use `jangbu restore`"
            )));
        }
    }
    positions.sort_by(|a, b| (&a.group, a.partition).cmp(&(&b.group, b.partition)));
    let (point, shards) = (&groups.point, groups.shards());
    let lacking = point.lacking.iter().filter(|one| {
        one.partition.as_ref().and_then(Key::parse).is_some_and(|key| shards.contains(&key))
    });
    let gaps = gaps::summary(lacking.map(|one| gaps::describe_end(OFFSETS_TOPIC, one)))
        .unwrap_or_default();
    Ok(Outcome {
        times_ms: vec![point.time_ms],
        ids: vec![point.manifest],
        positions,
        gaps,
        ..Outcome::default()
    })
}

/// The positions in `restore` for the groups of `shards`, of `count`: from its point, or else from the last point that has its
/// topic. Those that neither knows start at the log start: the groups of the last topic of its name, and the `readers`.
#[boxed]
pub(super) async fn for_restore(
    store: &Store,
    restore: &TopicRestore,
    (shards, count): (&BTreeSet<i32>, usize),
    readers: Vec<(String, bool)>,
) -> Result<ByGroup, Error> {
    let id = Uuid::from_slice(&restore.source_id).unwrap_or_default();
    let point = PointId { manifest: restore.manifest, time_ms: restore.time_ms };
    let (restored, mut found) = (Groups::load(store, point).await?, ByGroup::new());
    let wanted = Wanted { restored: &restored, id, shards, count };
    wanted.add(&restored, &mut found).await?;
    let mut later = points::list(store).await?;
    later.retain(|other| other.manifest > point.manifest);
    let last = last_with(store, &later, id).await?.map(|at| later[at]);
    let name = restored.metadata.topic_by_id(id).map_or("", |topic| &topic.name);
    let successor = source::last_named(store, &later, name).await?.filter(|it| Some(*it) != last);
    for point in last.into_iter().chain(successor) {
        let added = async { wanted.add(&Groups::load(store, point).await?, &mut found).await };
        // Damage is a reason to restore an older point.
        added.await.or_else(|error| if error.is_damage() { Ok(()) } else { Err(error) })?;
    }
    let partitions = restore.topic.as_ref().map_or(0, |topic| topic.partitions.len());
    for group in readers {
        for partition in (0..).take(partitions) {
            wanted.add_start(group.clone(), partition, &mut found);
        }
    }
    Ok(found)
}

/// The groups of `shards`, of `count`, in the topic `id` of the point `restored`.
struct Wanted<'a> {
    restored: &'a Groups,
    id: Uuid,
    shards: &'a BTreeSet<i32>,
    count: usize,
}

impl Wanted<'_> {
    fn includes(&self, group: &str) -> bool {
        i32::try_from(partition_of(group, self.count)).is_ok_and(|it| self.shards.contains(&it))
    }

    /// Adds the positions of a point that `found` lacks.
    async fn add(&self, groups: &Groups, found: &mut ByGroup) -> Result<(), Error> {
        let mut shards = groups.shards();
        if shards.len() == self.count {
            shards.retain(|shard| self.shards.contains(&shard.partition));
        }
        for shard in shards {
            let positions = groups.replay(shard).await?;
            for one in within(&positions, (self.restored, self.id)) {
                if self.includes(&one.group) {
                    let parked = positions.parked(&one.group, (self.id, one.partition));
                    let own = found.entry((one.group, one.is_queue)).or_default();
                    own.entry(one.partition).or_insert(Resumed { offset: one.offset, parked });
                }
            }
            // Offsets in another topic of its name may be those of other records.
            let name = self.restored.metadata.topic_by_id(self.id).map(|topic| &topic.name);
            for reader in positions.readers(&groups.metadata, &self.restored.metadata) {
                if Some(&reader.topic) == name {
                    self.add_start((reader.group, reader.is_share), reader.partition, found);
                }
            }
        }
        Ok(())
    }

    /// Puts a group at the log start, unless it has a position.
    fn add_start(&self, group: (String, bool), partition: i32, found: &mut ByGroup) {
        if self.includes(&group.0) {
            let chain = self.restored.catalog.chain(Key { topic_id: self.id, partition });
            let start = Resumed { offset: chain.map_or(0, |it| it.start), ..Resumed::default() };
            found.entry(group).or_default().entry(partition).or_insert(start);
        }
    }
}

/// The positions in a topic, within its logs as they are in the point `restored`.
fn within(positions: &Positions, (restored, id): (&Groups, Uuid)) -> Vec<Position> {
    let Some(topic) = restored.metadata.topic_by_id(id) else { return Vec::new() };
    let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let mut positions = positions.of(&topic.name, id, partitions);
    positions.retain(|one| one.partition < partitions);
    for Position { partition, offset, .. } in &mut positions {
        // A point may lack the end of a partition, or hold an offset that retention has passed.
        let chain = restored.catalog.chain(Key { topic_id: id, partition: *partition });
        *offset = chain.map_or(0, |chain| (*offset).min(chain.end).max(chain.start));
    }
    positions
}

/// The positions would skip records of any other topic. A restored one is known by its pause of retention, or by its gaps.
fn check_restored(broker: &Broker, name: &str, source: &Topic) -> Result<(), Refusal> {
    let unknown = || {
        Refusal::new(
            ResponseError::UnknownTopicOrPartition,
            format!("topic '{name}' does not exist; restore it with its positions (--positions)"),
        )
    };
    let topic = broker.topic(name).ok_or_else(unknown)?;
    let is_restored = topic.retention_paused_until_ms != 0
        || topic.partitions.iter().all(|placed| !broker.gaps(placed).is_empty());
    if is_restored && source.id != topic.id.as_bytes() {
        return Ok(());
    }
    let text = format!(
        "topic '{name}' was not restored from this point, so its records are others; use `jangbu group reset`"
    );
    Err(Refusal::new(ResponseError::InvalidRequest, text))
}
