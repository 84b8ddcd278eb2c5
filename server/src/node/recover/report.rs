//! What a recovery keeps and may lose, for the operator to confirm.

use super::{Loss, Recovery};
use jangbu_controller::recovery::PartitionPlan;
use jangbu_replication::peer::lineage;

/// The effect of a recovery on the whole cluster.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Report {
    /// The cluster id that clients see, before and after.
    pub cluster_id: String,
    /// The broker that owns the data directory.
    pub node: i32,
    /// The brokers that form the cluster afterwards.
    pub survivors: Vec<i32>,
    /// The brokers that are removed permanently.
    pub lost: Vec<i32>,
    /// The survivor whose metadata is kept.
    pub metadata_source: i32,
    /// Whether that metadata is certain to include every committed change.
    pub metadata_complete: bool,
    /// Every new leader epoch is higher than this one.
    pub leader_epoch: u64,
    /// Surviving logs that belong to no topic in the metadata, and are deleted.
    pub orphaned_logs: usize,
    /// Whether this continues an interrupted recovery.
    pub resumed: bool,
    /// Whether a survivor has seen another recovery of this cluster that excluded it.
    pub superseded: bool,
    /// All partitions, by topic and number.
    pub partitions: Vec<PartitionReport>,
}

/// The effect of a recovery on one partition.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct PartitionReport {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: usize,
    /// The brokers of its replicas before the recovery, including the target of a reassignment.
    pub replicas: Vec<i32>,
    /// The survivors that have a usable log. The partition continues from the first one.
    pub surviving: Vec<i32>,
    /// The survivors whose replica is unreadable, and is discarded.
    pub unreadable: Vec<i32>,
    /// The offset after the last surviving record.
    pub end_offset: i64,
    /// The offset of the next new record, if a gap precedes it.
    pub continues_at: Option<i64>,
    /// What may be lost.
    pub loss: Loss,
}

impl Report {
    pub(super) fn of(recovery: &Recovery) -> Self {
        let (plan, surveys) = (&recovery.plan, &recovery.surveys.surveys);
        Self {
            cluster_id: lineage::base(&recovery.cluster_id).to_owned(),
            node: recovery.own.node,
            survivors: plan.survivors.clone(),
            lost: plan.lost.iter().copied().collect(),
            metadata_source: plan.metadata_source,
            metadata_complete: plan.metadata_complete,
            leader_epoch: plan.term.0,
            orphaned_logs: plan.orphans,
            resumed: recovery.resumed,
            superseded: surveys.iter().any(|survey| survey.superseded),
            partitions: plan.partitions.iter().map(PartitionReport::of).collect(),
        }
    }
}

impl PartitionReport {
    fn of(plan: &PartitionPlan) -> Self {
        let mut replicas = plan.before.brokers.clone();
        replicas.extend(plan.before.target.iter().filter(|id| !plan.before.brokers.contains(id)));
        Self {
            topic: plan.topic.clone(),
            partition: plan.number,
            replicas,
            surviving: plan.holders.clone(),
            unreadable: plan.unreadable.clone(),
            end_offset: plan.end_offset,
            continues_at: plan.continues_at.map(|offset| offset.0),
            loss: plan.loss,
        }
    }
}
