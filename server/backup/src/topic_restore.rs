//! Restores one topic from a point into the running cluster.
//!
//! The metadata holds the restore (`server/controller/src/restores.rs`), so it outlives its
//! caller, restarts and leader changes.
//!
//! Not here: choosing the point (`topic_restore/source.rs`), listing topics (`topic_restore/inventory.rs`), each broker's work (`topic_restore/worker.rs`),
//! the groups' positions (`topic_restore/positions.rs`).

mod inventory;
mod positions;
mod source;
mod worker;

use kafka_protocol::ResponseError;
use uuid::Uuid;

pub(crate) use self::inventory::inventory;
pub use self::inventory::{Inventory, Restorable};
pub(crate) use self::positions::positions;
pub use self::worker::run;
use crate::Backups;
use crate::seed::gaps::{self, Gaps};
use jangbu_base::config::kafka::is_table_config;
use jangbu_base::protocol::proto::metadata as proto;
use jangbu_base::protocol::version;
use jangbu_base::security::acl::AclSet;
use jangbu_boxed::boxed;
use jangbu_broker::access::Access;
use jangbu_broker::copies::{self, TopicCopy};
use jangbu_broker::topics::{self, Refusal};
use jangbu_broker::{Broker, now_ms};
use jangbu_controller::Data;
use jangbu_controller::restores::{self, PENDING_MAX, Step, TopicRestore};
use jangbu_coordinator::groups;
use jangbu_engine::Term;
use jangbu_engine::rules::succession;
use jangbu_remote::catalog::{Catalog, Key};
use jangbu_remote::points::{self, PointId};
use jangbu_remote::proto::Gap;
use jangbu_remote::{PATIENCE, Store, rebuild};

/// The gaps that the metadata holds for one restore.
const GAPS_MAX: usize = 4096;

#[derive(Clone, Debug)]
pub struct Request {
    pub name: String,
    pub new_name: Option<String>,
    /// Without it, the newest point that has the topic, if only one had its name.
    pub to_ms: Option<i64>,
    pub pause_retention_ms: u64,
    /// Restores it without the records whose objects are lost.
    pub allows_gaps: bool,
    /// Leaves the groups without their positions, as under a new name.
    pub skips_positions: bool,
    pub shown: Shown,
}

/// What the caller expects the request to select. A point can expire, and a name can pass to another topic.
#[derive(Clone, Copy, Debug, Default)]
pub struct Shown {
    pub point_id: Option<u64>,
    pub topic_id: Option<Uuid>,
}

impl Shown {
    fn check(self, point: PointId, topic: &proto::Topic) -> Result<(), Refusal> {
        let (time, name) = (point.time(), &topic.name);
        let what = if self.point_id.is_some_and(|id| id != point.manifest) {
            format!("the request now selects another restore point, that of {time}")
        } else if self.topic_id.is_some_and(|id| topic.id != id.as_bytes()) {
            format!("in the restore point of {time}, '{name}' is another topic of that name")
        } else {
            return Ok(());
        };
        Err(Refusal::new(ResponseError::InvalidUpdateVersion, what + "; choose the topic again"))
    }
}

#[derive(Clone, Debug)]
pub struct Started {
    /// Of the new topic.
    pub id: Uuid,
    /// Of the point.
    pub time_ms: i64,
    pub point_id: u64,
    pub partitions: usize,
    /// The offsets that it lacks.
    pub gaps: Vec<String>,
    /// Whether the groups get their positions before the topic appears.
    pub has_positions: bool,
}

impl Started {
    fn of(restore: &TopicRestore) -> Self {
        let topic = restore.topic.clone().unwrap_or_default();
        Self {
            id: restores::id_of(restore),
            time_ms: restore.time_ms,
            point_id: restore.manifest,
            partitions: topic.partitions.len(),
            gaps: restore.gaps.iter().map(|gap| gaps::describe(&topic.name, gap)).collect(),
            has_positions: restore.has_positions,
        }
    }
}

/// Begins a restore, or finds the pending one that the same request began. `progress` gets the bytes of the search for gaps.
#[boxed]
pub async fn start(
    backups: &Backups,
    access: &Access,
    request: Request,
    progress: &(dyn Fn(u64, u64) + Sync),
) -> Result<Started, Refusal> {
    let (broker, name) = (&*backups.broker, request.new_name.as_ref().unwrap_or(&request.name));
    let store = &broker.store.as_ref().map(|store| store.patient(PATIENCE)).ok_or_else(|| {
        Refusal::new(ResponseError::InvalidConfig, "the broker has no object store")
    })?;
    if topics::is_internal(&request.name) || topics::is_internal(&name.replace('.', "_")) {
        let text = "internal topics are restored only with the whole cluster; use jangbu restore";
        return Err(Refusal::new(ResponseError::InvalidTopicException, text));
    }
    topics::catch_up(broker).await;
    let pending = broker.controller.image().restores.pending.get(name).cloned();
    if pending.is_none() {
        check_name(broker, name)?;
    }
    let found = source::find(store, &request.name, request.to_ms).await?;
    found.last().map_or(Ok(()), |one| request.shown.check(one.last, &one.topic))?;
    let is_its_source = |pending: &TopicRestore, one: &source::Incarnation| {
        pending.source_id == one.topic.id
            && (request.to_ms.is_none() || pending.manifest == one.last.manifest)
    };
    if let Some(same) =
        pending.filter(|pending| found.iter().any(|one| is_its_source(pending, one)))
    {
        return Ok(Started::of(&same));
    }
    check_name(broker, name)?;
    let source::Incarnation { last: point, topic: source, .. } = source::only(found)?;
    let (ends, metadata) = read_point(store, &request, (point, &source)).await?;
    let gaps = find_gaps(backups, store, &request, (point, &source), progress).await?;
    let id = Uuid::new_v4();
    let (started_ms, is_current) =
        (now_ms(), broker.controller.image().metadata_version >= version::CURRENT);
    let has_positions = is_current && *name == request.name && !request.skips_positions;
    let unpositioned = if has_positions { shards(broker, &metadata).await? } else { Vec::new() };
    let term = first_term(broker, &source, started_ms);
    // A copy under another name gets a table only from a caller who may read it.
    let mut configs = source.configs.clone();
    configs.retain(|config, _| *name == request.name || !is_table_config(config));
    let restore = TopicRestore {
        topic: Some(proto::CreateTopic {
            name: name.clone(),
            id: id.as_bytes().to_vec(),
            partitions: place(broker, &source)?,
            configs,
        }),
        manifest: point.manifest,
        time_ms: point.time_ms,
        source_id: source.id,
        retention_paused_until_ms: started_ms.saturating_add_unsigned(request.pause_retention_ms),
        term,
        gaps,
        keeps_producers: *name == request.name,
        started_ms: is_current.then_some(started_ms),
        unpositioned,
        has_positions,
        ..TopicRestore::default()
    };
    let mut started = Started::of(&restore);
    started.gaps.extend(ends);
    let is_tiered = broker.controller.image().restored_topic(&restore).extra.tiering.enabled;
    if is_tiered && broker.backup.status().is_some_and(|status| status.is_fenced) {
        return Err(store_failed(
            "a tiered topic is restored into the object store, which another cluster writes to; see `jangbu backup status`",
        ));
    }
    protect(broker, access, &request, &restore.source_id, &metadata.acls).await?;
    broker.controller.restore_topic(id, Step::Begin(restore)).await?;
    Ok(started)
}

/// Keeps the restored topic from being more readable than its source. The point's `acls` count too if the source has been deleted.
async fn protect(
    broker: &Broker,
    access: &Access,
    request: &Request,
    source_id: &[u8],
    acls: &AclSet,
) -> Result<(), Refusal> {
    // The search for gaps can take long.
    topics::catch_up(broker).await;
    let (original, name) = (&request.name, request.new_name.as_ref().unwrap_or(&request.name));
    topics::check_name(broker, name)?;
    let exists = broker.topic(original).is_some_and(|it| it.id.as_bytes()[..] == *source_id);
    let copy = TopicCopy { original, name, former_acls: (!exists).then_some(acls) };
    copies::protect(broker, access, copy).await.map(drop)
}

/// The leader epoch with which a restored copy of `source` begins.
fn first_term(broker: &Broker, source: &proto::Topic, now_ms: i64) -> u64 {
    let terms = source.partitions.iter().map(|partition| partition.leader_term);
    let last = terms.fold(broker.controller.image().last_term.0, u64::max);
    succession::term_after(Term(last), succession::UNREPORTED_TERMS, now_ms).0
}

/// The partitions of the groups' topic, unless neither this cluster nor the `point` has had a group.
async fn shards(broker: &Broker, point: &Data) -> Result<Vec<i32>, Refusal> {
    if broker.topic(topics::OFFSETS_TOPIC).is_none() && point.topic(topics::OFFSETS_TOPIC).is_none()
    {
        return Ok(Vec::new());
    }
    let unavailable = |code| Refusal::new(code, "cannot create the groups' topic; retry");
    let topic = groups::find_or_create(broker).await.map_err(unavailable)?;
    Ok((0..).take(topic.partitions.len()).collect())
}

/// Describes the ends that the point lacks of the topic, and of the log that decides its transactions. Also returns its metadata.
async fn read_point(
    store: &Store,
    request: &Request,
    (id, source): (PointId, &proto::Topic),
) -> Result<(Vec<String>, Data), Refusal> {
    let point = points::load(store, id).await.map_err(store_failed)?;
    let metadata = Data::decode(&point.metadata).map_err(store_failed)?;
    let described = point.lacking.iter().filter_map(|one| {
        let topic = metadata.topic_by_id(Key::parse(one.partition.as_ref()?)?.topic_id)?;
        (source.id == topic.id.as_bytes() || topic.name == topics::TRANSACTIONS_TOPIC)
            .then(|| gaps::describe_end(&topic.name, one))
    });
    let described: Vec<_> = described.collect();
    match gaps::summary(described.iter().cloned()).filter(|_| !request.allows_gaps) {
        Some(ends) => Err(store_failed(
            gaps::advice_for_ends(store, id.manifest, &ends).await.map_err(store_failed)?,
        )),
        None => Ok((described, metadata)),
    }
}

async fn find_gaps(
    backups: &Backups,
    store: &Store,
    request: &Request,
    (point, source): (PointId, &proto::Topic),
    progress: &(dyn Fn(u64, u64) + Sync),
) -> Result<Vec<Gap>, Refusal> {
    let catalog = Catalog::load_at(store, point.manifest).await.map_err(store_failed)?;
    let is_own = |key: Key| source.id == key.topic_id.as_bytes();
    let catalog = rebuild::catalog(catalog, &is_own).await.map_err(store_failed)?;
    let chains = catalog.chains().iter().filter(|(key, _)| is_own(**key));
    let chains = chains.map(|(key, chain)| (*key, &**chain)).collect();
    let found = match request.allows_gaps {
        true => Gaps::read(store, chains, progress).await,
        false => Gaps::look_for(store, chains).await,
    };
    let Gaps { ranges, error } = found.map_err(store_failed)?;
    if let Some(error) = &error {
        backups.report_unreadable(store, error).await;
    }
    let ranges: Vec<_> = ranges.into_values().flatten().collect();
    let described = gaps::summary(ranges.iter().map(|gap| gaps::describe(&request.name, gap)));
    match error.zip(described) {
        None => Ok(ranges),
        Some((error, lost)) if !request.allows_gaps => {
            Err(store_failed(gaps::advice(&error, Some(lost))))
        }
        Some(_) if ranges.len() > GAPS_MAX => Err(store_failed(format!(
            "the topic has more than {GAPS_MAX} gaps; use `jangbu restore`"
        ))),
        Some(_) => Ok(ranges),
    }
}

fn store_failed(error: impl ToString) -> Refusal {
    Refusal::new(ResponseError::KafkaStorageError, error.to_string())
}

fn check_name(broker: &Broker, name: &str) -> Result<(), Refusal> {
    topics::check_name(broker, name).map_err(|mut refusal| {
        if broker.topic(name).is_some() {
            refusal.message += " Delete it first, or restore under another name (--as). If clients \
                have created it again, stop them first, or set auto_create_topics to false.";
        }
        refusal
    })?;
    if broker.controller.image().restores.pending.len() >= PENDING_MAX {
        let text = format!("{PENDING_MAX} topics are being restored; wait until one is done");
        return Err(Refusal::new(ResponseError::PolicyViolation, text));
    }
    Ok(())
}

/// Keeps the replication factor, unless the cluster has shrunk below it.
fn place(broker: &Broker, source: &proto::Topic) -> Result<Vec<proto::Replicas>, Refusal> {
    let factor = source.partitions.iter().map(|partition| partition.brokers.len()).max();
    let factor = factor.unwrap_or(1).min(broker.controller.image().brokers.len());
    let placed = topics::assign(broker, factor, &[], source.partitions.len())?;
    Ok(placed.into_iter().map(|brokers| proto::Replicas { brokers }).collect())
}

/// Waits until the topic has leaders. `progress` gets the finished and the total bytes.
pub async fn wait(broker: &Broker, id: Uuid, progress: impl Fn(u64, u64)) -> Result<(), Refusal> {
    let (mut changes, mut is_current) = (broker.controller.changes(), false);
    loop {
        let is_pending = {
            let image = broker.controller.image();
            if image.topic_by_id(id).is_some() {
                break;
            }
            if let Some(reason) = image.restores.failure(id) {
                let text = format!("the restore failed: {reason}");
                return Err(Refusal::new(ResponseError::KafkaStorageError, text));
            }
            let reports = || image.restores.get(id).into_iter().flat_map(|r| r.progress.values());
            progress(reports().map(|of| of.done).sum(), reports().map(|of| of.total).sum());
            image.restores.get(id).is_some()
        };
        if is_pending {
            if broker.draining.run_until_cancelled(changes.changed()).await.is_none() {
                let text = "the broker is stopping; the restore continues in the background";
                return Err(Refusal::new(ResponseError::BrokerNotAvailable, text));
            }
        } else if std::mem::replace(&mut is_current, true) {
            let text = "the restored topic was deleted";
            return Err(Refusal::new(ResponseError::UnknownTopicOrPartition, text));
        } else {
            broker.controller.linearize().await.map_err(jangbu_controller::Error::from)?;
        }
    }
    topics::wait_until_ready(broker, id).await;
    Ok(())
}

/// Ends the pending restore to `name`. The brokers delete what they have seeded.
#[boxed]
pub async fn cancel(broker: &Broker, name: &str) -> Result<(), Refusal> {
    topics::catch_up(broker).await;
    let id = broker.controller.image().restores.pending.get(name).map(restores::id_of);
    let text = format!("topic '{name}' is not being restored");
    let id = id.ok_or_else(|| Refusal::new(ResponseError::UnknownTopicOrPartition, text))?;
    Ok(broker.controller.restore_topic(id, Step::Failure("it was cancelled".to_owned())).await?)
}
