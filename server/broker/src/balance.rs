//! How evenly the cluster is loaded: collects the sizes of every broker's replicas, and asks the planner.
//!
//! Not here: acting on a plan (`tasks/balance.rs`), describing the metadata (`server/controller/src/placement.rs`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use jangbu_boxed::boxed;
use jangbu_controller::{Sizes, TopicPartition, describe};
use jangbu_engine::PartitionId;
use jangbu_panics::sync::Mutex;
use jangbu_planner::{Disk, Plan, Scope, Size, plan};
use tokio::time::Instant;

use crate::Broker;
use jangbu_base::config::kafka::AUTO_BALANCE;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::peer::{ReadSizes, SizesRead};
use jangbu_replication::peer::{Request, Response};

const TIMEOUT: Duration = Duration::from_secs(3);
/// An assessment is reused for this long, and for [`AGE_PER_REPLICA`].
const ASSESSMENT_AGE: Duration = Duration::from_secs(2);
/// Keeps the planner's share of a core at about a hundredth in a large cluster.
const AGE_PER_REPLICA: Duration = Duration::from_micros(300);

/// What this node last found.
#[derive(Debug, Default)]
pub struct Balance {
    /// For re-replication. Only the controller has them, while a broker is dead.
    pub sizes: Mutex<Arc<Sizes>>,
    /// With the time until which it is reused. The lock admits one planner at a time.
    assessment: tokio::sync::Mutex<Option<(Instant, Arc<Assessment>)>>,
}

/// What a rebalance would do now.
#[derive(Debug)]
pub struct Assessment {
    pub plan: Plan,
    /// The brokers that have not reported their sizes.
    pub silent: Vec<i32>,
}

/// The brokers' reports.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub(crate) sizes: Sizes,
    pub(crate) silent: Vec<i32>,
    pub(crate) releases: BTreeSet<String>,
}

/// A reassignment of a plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) group: PartitionId,
    pub(crate) from: Vec<i32>,
    pub(crate) to: Vec<i32>,
    /// The space that each new replica takes.
    pub(crate) stored_bytes: u64,
}

impl Survey {
    fn add(&mut self, node: i32, report: SizesRead) {
        let mut held = Size::default();
        let sizes = report.bytes.iter().zip(&report.stored_bytes);
        for (group, (bytes, stored_bytes)) in report.groups.iter().zip(sizes) {
            let size = Size { bytes: *bytes, stored_bytes: *stored_bytes };
            let largest = self.sizes.partitions.entry(PartitionId(*group)).or_default();
            *largest = largest.or_larger(size);
            held += size;
        }
        let SizesRead { disk_total_bytes: total, disk_free_bytes: free, .. } = report;
        let disk = Disk::new(total, free, report.disk_reserve_bytes, held.stored_bytes);
        self.sizes.brokers.insert(node, (held, (total > 0).then_some(disk)));
        self.releases.insert(report.release);
    }
}

impl Broker {
    /// Whether the cluster is set to balance itself.
    pub fn balances_itself(&self) -> bool {
        self.controller.image().own_configs().boolean(AUTO_BALANCE).unwrap_or(false)
    }

    /// This node's report.
    ///
    /// # Errors
    /// While replicas are starting, or if the disk is too slow to measure them.
    #[boxed]
    pub async fn read_sizes(&self) -> Result<SizesRead, String> {
        if self.replicas.has_deferred() {
            return Err("the node is starting".to_owned());
        }
        let replicas = self.replicas.all();
        let groups: Vec<u32> = replicas.iter().map(|replica| replica.id().0).collect();
        let sizes = self.sizer.measure(replicas.into_iter().map(Some).collect()).await;
        let sizes = sizes.ok_or("measuring the replicas timed out")?;
        self.disk.look();
        let (free, reserve) = (self.disk.free_bytes(), self.disk.reserve_bytes());
        let free = free.saturating_add(self.engine.disk_usage().reclaimable_bytes);
        let mut report = SizesRead {
            disk_total_bytes: self.disk.total_bytes(),
            disk_free_bytes: if self.disk.is_short() { free.min(reserve) } else { free },
            disk_reserve_bytes: reserve,
            release: env!("CARGO_PKG_VERSION").to_owned(),
            ..SizesRead::default()
        };
        for (group, size) in groups.into_iter().zip(sizes).filter_map(|it| Some((it.0, it.1?))) {
            report.groups.push(group);
            report.bytes.push(size.log_bytes);
            report.stored_bytes.push(size.retained_bytes);
        }
        Ok(report)
    }

    async fn read_sizes_of(&self, node: i32) -> Option<SizesRead> {
        if node == self.id() {
            return self.read_sizes().await.ok();
        }
        match self.peers.forward(node, Request::ReadSizes(ReadSizes {}), TIMEOUT).await {
            Ok(Response::SizesRead(report)) => Some(report),
            _ => None,
        }
    }

    #[boxed]
    pub(crate) async fn survey_sizes(&self) -> Survey {
        let nodes: Vec<i32> = self.controller.image().brokers.keys().copied().collect();
        let reports = join_all(nodes.iter().map(|node| self.read_sizes_of(*node))).await;
        let mut survey = Survey::default();
        for (node, report) in nodes.into_iter().zip(reports) {
            match report {
                Some(report) => survey.add(node, report),
                None => survey.silent.push(node),
            }
        }
        survey
    }

    /// Plans a rebalance on a blocking thread. `None` if the node is stopping.
    pub(crate) async fn plan_rebalance(
        &self,
        sizes: &Sizes,
        is_pinned: impl Fn(&TopicPartition) -> bool,
    ) -> Option<(Plan, Vec<Step>)> {
        let (cluster, groups) = describe(&self.controller.image(), sizes, is_pinned);
        let planning = spawn_blocking(move || {
            let plan = plan(&cluster, Scope::Everything);
            let steps = plan.moves.iter().map(|moved| Step {
                group: groups[moved.topic][moved.partition],
                from: cluster.topics[moved.topic].partitions[moved.partition].replicas.clone(),
                to: moved.replicas.clone(),
                stored_bytes: moved.stored_bytes,
            });
            let steps = steps.collect();
            (plan, steps)
        });
        planning.await.ok()
    }

    /// A recent assessment; `None` if the node is stopping.
    #[boxed]
    pub async fn assess_balance(&self) -> Option<Arc<Assessment>> {
        let mut last = self.balance.assessment.lock().await;
        if last.as_ref().is_none_or(|(until, _)| *until <= Instant::now()) {
            let Survey { sizes, silent, .. } = self.survey_sizes().await;
            let (plan, _) = self.plan_rebalance(&sizes, |_| false).await?;
            let until = Instant::now() + ASSESSMENT_AGE + planning_pause(&plan);
            *last = Some((until, Arc::new(Assessment { plan, silent })));
        }
        last.as_ref().map(|(_, assessment)| Arc::clone(assessment))
    }
}

/// How long the next plan waits after this one.
pub(crate) fn planning_pause(plan: &Plan) -> Duration {
    let replicas: usize = plan.brokers.iter().map(|broker| broker.before.replicas).sum();
    AGE_PER_REPLICA * u32::try_from(replicas).unwrap_or(u32::MAX)
}
