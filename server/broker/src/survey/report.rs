//! This node's report: its disk, clock and scrub, its corrupt replicas, the progress of the partitions it leads, and the
//! leaders that it names to clients.
//!
//! Invariant: it waits at most [`PROBE_WAIT`] for the disk, so a node whose disk hangs still reports.

use std::sync::Arc;
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::{Index, PartitionId};
use tokio::time::{Instant, sleep, timeout};

use super::{CATCH_UP, CATCH_UP_POLL, links};
use crate::usage::{TopicSize, largest};
use crate::{Broker, now_ms};
use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::health::{Access, GroupAcls, Report, Vitals, node::State};
use jangbu_base::protocol::version;
use jangbu_base::security::principal::Principal;
use jangbu_replication::consensus::ReplicaId;
use jangbu_replication::partition::Partition;
use jangbu_replication::peer::NO_NODE;
use jangbu_replication::repair::FaultState;

/// Longer than the latency at which the client calls a disk slow.
const PROBE_WAIT: Duration = Duration::from_millis(600);
const PROBE_KEY: &str = "disk.probe";

/// A follower that has not reached the index that was committed when the report began.
struct Lagging {
    partition: Arc<Partition>,
    follower: ReplicaId,
    committed: Option<Index>,
}

impl Lagging {
    fn matching(&self) -> Option<Index> {
        self.partition.replication().get(&self.follower).copied().flatten()
    }
}

/// How a [`Report`] names a node's replica of a group.
pub(super) fn replica_key(group: PartitionId, node: i32) -> u64 {
    (u64::from(group.0) << 32) | u64::from(node.cast_unsigned())
}

/// The report of a node; `broker` is `None` while it starts. Waits up to [`CATCH_UP`] for followers.
#[boxed]
pub async fn report(broker: Option<&Broker>) -> Report {
    let mut report = Report {
        state: State::Starting.into(),
        release: env!("CARGO_PKG_VERSION").to_owned(),
        version_max: version::CURRENT,
        received_ms: now_ms(),
        ..Report::default()
    };
    let Some(broker) = broker else { return report };
    // The leader of an idle partition counts a replica as in sync that has not started.
    let was_starting = broker.replicas.has_deferred();
    let (mut lagging, mut pending) = (Vec::new(), Vec::new());
    for partition in broker.replicas.all() {
        if partition.is_broken() {
            report.stopped.push(partition.id().0);
        } else if partition.leads() && broker.hears_majority(&partition) {
            add_leader(broker, &partition, &mut report, &mut lagging);
            let applied = partition.applied_index();
            if applied < partition.last_index() {
                pending.push((Arc::clone(&partition), applied));
            }
        }
    }
    report.stopped.extend(broker.replicas.fenced().iter().map(|(group, _)| group.0));
    report.corrupt = broker.replicas.beyond_repair().iter().map(|(group, _)| group.0).collect();
    let faults = broker.repairs().list(&broker.engine).into_iter();
    report.incomplete =
        faults.filter(|it| it.state == FaultState::Lost).map(|it| it.log.0).collect();
    report.incomplete.dedup();
    (report.rerouted, report.rerouted_to) = rerouted(broker);
    let (lagging, stalled, unreachable, _, sizes) = tokio::join!(
        wait_for_followers(broker, lagging),
        wait_for_commits(pending),
        links::unreachable(&broker.peers),
        timeout(PROBE_WAIT, probe_disk(broker)),
        timeout(PROBE_WAIT, broker.topic_sizes())
    );
    report.stalled = stalled;
    for one in lagging {
        let list = match one.matching() {
            Some(_) => &mut report.catching_up,
            None => &mut report.out_of_sync,
        };
        list.push(replica_key(one.partition.id(), one.follower.broker()));
    }
    if broker.is_stopping() {
        report.set_state(State::Stopping);
    } else if !was_starting {
        report.set_state(State::Running);
    }
    report.vitals = Some(vitals(broker, sizes.ok().flatten(), unreachable));
    report.sent_ms = now_ms();
    report
}

fn add_leader(
    broker: &Broker,
    partition: &Arc<Partition>,
    report: &mut Report,
    lagging: &mut Vec<Lagging>,
) {
    let group = partition.id();
    let Some(placed) = broker.controller.image().placement(group).cloned() else { return };
    report.led.push(group.0);
    report.terms.push(partition.leadership().term.0);
    let (voters, replicas) = (partition.members().voters, placed.replicas());
    if voters.len() != replicas.len() || !replicas.iter().all(|replica| voters.contains(replica)) {
        report.changing.push(group.0);
    }
    let (committed, matching) = (partition.applied_index(), partition.replication());
    for (node, follower) in placed.members().filter(|(node, _)| *node != broker.id()) {
        if broker.in_sync.contains(group, follower) {
            report.out_of_sync.push(replica_key(group, node));
        } else if matching.get(&follower).copied().flatten() < committed {
            lagging.push(Lagging { partition: Arc::clone(partition), follower, committed });
        }
    }
}

/// The followers that still lag after [`CATCH_UP`]. Under load, a healthy one is always a few entries behind.
async fn wait_for_followers(broker: &Broker, mut lagging: Vec<Lagging>) -> Vec<Lagging> {
    let deadline = Instant::now() + CATCH_UP;
    let is_alive = |one: &Lagging| broker.peers.is_direct(one.follower.broker());
    while lagging.iter().any(is_alive) && Instant::now() < deadline {
        sleep(CATCH_UP_POLL).await;
        lagging.retain(|one| one.matching() < one.committed);
    }
    lagging
}

/// The groups that are still at the given applied index after [`CATCH_UP`].
async fn wait_for_commits(mut pending: Vec<(Arc<Partition>, Option<Index>)>) -> Vec<u32> {
    let deadline = Instant::now() + CATCH_UP;
    while !pending.is_empty() && Instant::now() < deadline {
        sleep(CATCH_UP_POLL).await;
        pending.retain(|(partition, applied)| partition.applied_index() == *applied);
    }
    pending.iter().map(|(partition, _)| partition.id().0).collect()
}

/// The groups for which clients are told another leader than the metadata records, and those leaders. Usually none, so the
/// report does not grow with the partitions of other nodes.
fn rerouted(broker: &Broker) -> (Vec<u32>, Vec<i32>) {
    let groups: Vec<_> =
        broker.controller.image().placements().map(|placed| placed.group).collect();
    let differing = groups.into_iter().filter_map(|group| {
        let named = broker.leader_of(group).map(|leader| leader.broker);
        let recorded = broker.controller.image().leader(group).map(|(leader, _)| leader);
        (named != recorded).then_some((group.0, named.unwrap_or(NO_NODE)))
    });
    differing.unzip()
}

/// Syncs one small write, because the latency of an idle disk is that of its last sync, however long ago.
pub(crate) async fn probe_disk(broker: &Broker) {
    if broker.disk.is_short() {
        return;
    }
    let Ok(permit) = Arc::clone(&broker.surveys.probe).acquire_owned().await else { return };
    let engine = broker.engine.clone();
    let probe = spawn_blocking(move || {
        let _permit = permit;
        engine.set_node_value(PROBE_KEY, &[])
    });
    if let Ok(Err(error)) = probe.await {
        jangbu_log::debug!(%error, "the disk probe failed");
    }
}

fn vitals(broker: &Broker, sizes: Option<Vec<TopicSize>>, unreachable: Vec<i32>) -> Vitals {
    let mut space = broker.known_space(sizes.as_deref());
    if let Some((space, sizes)) = space.as_mut().zip(sizes) {
        let (names, bytes): (Vec<_>, Vec<_>) = largest(sizes).unzip();
        (space.largest_topics, space.largest_topic_bytes) = (Some(names.join(",")), bytes);
    }
    let (scrub, links) = (broker.scrub.summary(), broker.surveys.link_summaries());
    let expiring = broker.security.expiries().min_by_key(|(_, expiry)| *expiry);
    Vitals {
        disk_free_bytes: broker.disk.free_bytes(),
        disk_reserve_bytes: broker.disk.reserve_bytes(),
        disk_full: broker.disk.is_short(),
        disk_slow: broker.is_disk_slow(),
        sync_ms: u64::try_from(broker.sync_latency().as_millis()).unwrap_or(u64::MAX),
        clock_offset_ms: 0,
        clock_error_ms: 0,
        scrub_errors: scrub.errors.saturating_add(scrub.mismatches),
        scrub_unresolved: scrub.unresolved.len() as u64,
        scrub_example: scrub.unresolved.into_iter().next().unwrap_or_default(),
        unreachable,
        space,
        damage: Some(super::damage(broker)),
        certificate_file: expiring.map(|(file, _)| file.to_owned()).unwrap_or_default(),
        certificate_seconds_left: expiring.map(|(_, at)| at.saturating_sub(now_ms() / 1000)),
        reload_error: broker.security.reload_error(),
        backup: Some(super::backup(broker)),
        blocked_letter_count: broker.surveys.blocked_letters.count(),
        blocked_letters: broker.surveys.blocked_letters.encode(),
        parked_records: super::parked::encode(broker),
        conflict_count: broker.conflicts.count(),
        conflicts: broker.conflicts.encode(),
        links: links.iter().flat_map(prost::Message::encode_length_delimited_to_vec).collect(),
        group_acls: Some(group_acls(broker)),
        access: Some(access(broker)),
        table_problems: crate::tables::encode_problems(broker),
    }
}

fn access(broker: &Broker) -> Access {
    let (config, failure) = (&broker.security.config, broker.security.key_set_failure());
    Access {
        has_acls: broker.controller.image().acls.iter().next().is_some(),
        enforces_acls: broker.security.authorizer.is_enabled(),
        trusts_anonymous: broker.security.authorizer.is_super_user(&Principal::anonymous()),
        allows_if_no_acl: config.allow_everyone_if_no_acl,
        lacks_authorize: !config.authorize && broker.security.authorizer.is_enabled(),
        has_earlier_keys: failure.as_ref().is_some_and(|it| it.has_earlier_keys),
        key_set_error: failure.map(|it| format!("{:.400}", it.error)),
    }
}

fn group_acls(broker: &Broker) -> GroupAcls {
    let (security, absent) = (&broker.security, broker.security.absent_groups_claim());
    let image = broker.controller.image();
    let exist = security.authorizer.is_enabled() && image.acls.names_a_group();
    GroupAcls {
        exist,
        deny_logins: exist && security.accepts_claims() && image.acls.denies_a_group(),
        reads_groups: security.rules.claims().is_some(),
        is_misnamed: absent.as_ref().is_some_and(|absent| absent.meant.is_some()),
        absent_claim: absent.map(|absent| absent.to_string()),
        token_claim: (security.config.oauth_jwks.as_ref())
            .and(security.rules.groups_claim(false))
            .map(|claim| format!("{claim:.400}")),
    }
}
