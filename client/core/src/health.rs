//! The health of a cluster: one broker observes its state, and pure functions derive the findings from that.
//!
//! Not here: finding a broker that responds (`health/fetch.rs`), and brokers without DescribeHealth (`health/fallback.rs`).

mod access;
mod backup;
mod bootstrap;
mod brokers;
mod certificates;
mod conflicts;
mod damage;
mod dead_letters;
mod discard;
mod fallback;
mod fetch;
mod group_acls;
mod links;
mod partitions;
mod quorum;
mod space;
mod stop;
mod tables;
#[cfg(test)]
mod tests;
mod text;
mod view;
mod wire;

pub use self::backup::{BackupCheck, BackupStatus};
pub use self::conflicts::{Conflict, ConflictReader};
pub use self::damage::DamagedRange;
pub use self::space::{BrokerDisk, BrokerSpace};
use self::view::View;
use crate::{BrokerId, Config, Result};

const QUORUM: &str = "quorum";
const BROKERS: &str = "brokers";
const OFFLINE: &str = "offline_partitions";
const UNDER_REPLICATED: &str = "under_replicated_partitions";
const MIN_INSYNC: &str = "min_insync_replicas";
const CORRUPT: &str = "corrupt_replicas";
const FAULT_TOLERANCE: &str = "fault_tolerance";
const DISKS: &str = "disks";
const CLOCK_SKEW: &str = "clock_skew";
const VERSIONS: &str = "versions";
const SCRUB: &str = "scrub";
const CERTIFICATES: &str = "certificates";
const BACKUP: &str = "backup";
const DEAD_LETTERS: &str = "dead_letters";
const CONFLICTS: &str = "conflicts";
const LINKS: &str = "links";
const GROUP_ACLS: &str = "group_acls";
const ACCESS: &str = "access";
const TABLES: &str = "tables";

/// The state of a cluster at one moment.
///
/// ```no_run
/// use jangbu_client::{ClusterHealth, Config};
///
/// # async fn example() -> jangbu_client::Result<()> {
/// let health = ClusterHealth::fetch(&Config::for_brokers("a:9092,b:9092")).await?;
/// for check in health.checks().iter().filter(|check| !check.status().is_healthy()) {
///     println!("{}: {}", check.name, check.findings[0].reason);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct ClusterHealth {
    view: View,
}

/// How serious a finding is, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum HealthStatus {
    /// Nothing was found.
    Ok,
    /// The check could not cover the whole cluster.
    Unknown,
    /// Worth knowing, but no risk.
    Notice,
    /// The cluster serves, but with less redundancy or performance than it should.
    Warning,
    /// Some requests fail.
    Critical,
}

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct HealthCheck {
    /// One of [`HealthCheck::NAMES`].
    pub name: &'static str,
    /// The most serious first. Empty if the check passed, or if an earlier check says why this one is `Unknown` too.
    pub findings: Vec<HealthFinding>,
    /// The finding that says what it could not cover is listed under another check.
    is_partial: bool,
}

/// One kind of problem, with everything that it affects.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct HealthFinding {
    /// How serious it is.
    pub status: HealthStatus,
    /// What is wrong. The wording may change between releases.
    pub reason: String,
    /// What to do; empty if there is nothing to do.
    pub remedy: String,
    /// The brokers that cause it.
    pub brokers: Vec<BrokerId>,
    /// How many partitions it affects, including those of internal topics.
    pub partition_count: usize,
    /// Five of them as `topic-number`, internal ones last.
    pub partitions: Vec<String>,
}

impl ClusterHealth {
    /// Requests the state from the bootstrap brokers, all at once. One that responds is enough, even if it is still starting
    /// or the cluster has lost its quorum. Kafka does not report disks, clocks, versions and the scrub.
    ///
    /// # Errors
    /// [`crate::Error::Unreachable`] if no broker responds, and those of the connection.
    pub async fn fetch(config: &Config) -> Result<Self> {
        Self::fetch_with(config, &crate::Security::default()).await
    }

    /// The same with TLS, SASL or both. A broker that requires a login does not respond while it is starting.
    ///
    /// # Errors
    /// As [`ClusterHealth::fetch`].
    pub async fn fetch_with(config: &Config, security: &crate::Security) -> Result<Self> {
        Ok(Self { view: fetch::from_any(config, security).await? })
    }

    /// The state in the body of a DescribeHealth response, for a program that obtains it without this client.
    ///
    /// # Errors
    /// [`crate::Error::Malformed`], or the error that the response reports.
    pub fn from_snapshot(encoded: &[u8]) -> Result<Self> {
        Ok(Self { view: fetch::decode(bytes::Bytes::copy_from_slice(encoded))? })
    }

    /// The broker that observed this state.
    pub fn reported_by(&self) -> BrokerId {
        BrokerId(self.view.snapshot.node)
    }

    /// The number of brokers, including those that are down.
    pub fn broker_count(&self) -> usize {
        self.view.snapshot.nodes.len()
    }

    /// The number of partitions, including those of internal topics.
    pub fn partition_count(&self) -> usize {
        self.view.partitions().count()
    }

    /// How many of them belong to internal topics.
    pub fn internal_partition_count(&self) -> usize {
        self.view.partitions().filter(|placed| placed.is_internal()).count()
    }

    /// The partitions that have a replica on `broker`. jangbu includes the topics that the user may not describe.
    pub fn replicas_on(&self, broker: BrokerId) -> Vec<crate::TopicPartition> {
        let held = self.view.partitions().filter(|it| it.state.replicas.contains(&broker.0));
        let number = |number| i32::try_from(number).unwrap_or(i32::MAX);
        held.map(|it| crate::TopicPartition::new(&*it.topic.name, number(it.number))).collect()
    }

    /// The voters of the metadata quorum; `None` unless a controller has confirmed them.
    pub fn voters(&self) -> Option<Vec<BrokerId>> {
        let voters = self.view.snapshot.voters.iter().copied().map(BrokerId);
        self.view.is_current().then(|| voters.collect())
    }

    /// The disk of every broker, including those that are down.
    pub fn disks(&self) -> Vec<BrokerDisk> {
        self.view.snapshot.nodes.iter().map(space::disk).collect()
    }

    /// The offsets that brokers cannot read, at most 1,000 ranges for each broker.
    pub fn damaged_ranges(&self) -> Vec<DamagedRange> {
        damage::ranges(&self.view)
    }

    /// Every check, in the order of [`HealthCheck::NAMES`]. The cluster is healthy if all of them are.
    pub fn checks(&self) -> Vec<HealthCheck> {
        let view = &self.view;
        let mut tolerance = quorum::fault_tolerance(view);
        tolerance.extend(partitions::fault_tolerance(view));
        merge_unknown(vec![
            HealthCheck::new(QUORUM, quorum::check(view)),
            HealthCheck::new(
                BROKERS,
                bootstrap::check(view).into_iter().chain(brokers::liveness(view)).collect(),
            ),
            partitions::check(view, OFFLINE, partitions::offline(view)),
            partitions::check(view, UNDER_REPLICATED, partitions::under_replicated(view)),
            partitions::check(view, MIN_INSYNC, partitions::below_min_insync(view)),
            partitions::check(
                view,
                CORRUPT,
                damage::records(view).chain(partitions::corrupt(view)).collect(),
            ),
            partitions::check(view, FAULT_TOLERANCE, tolerance),
            HealthCheck::new(
                DISKS,
                brokers::disks(view).into_iter().chain(damage::disks(view)).collect(),
            ),
            HealthCheck::new(CLOCK_SKEW, brokers::clock_skew(view)),
            HealthCheck::new(VERSIONS, brokers::versions(view)),
            HealthCheck::new(SCRUB, brokers::scrub(view)),
            HealthCheck::new(CERTIFICATES, certificates::check(view)),
            HealthCheck::new(BACKUP, backup::check(view)),
            HealthCheck::new(DEAD_LETTERS, dead_letters::check(view)),
            HealthCheck::new(CONFLICTS, conflicts::check(view)),
            HealthCheck::new(LINKS, links::check(view)),
            HealthCheck::new(GROUP_ACLS, group_acls::check(view)),
            HealthCheck::new(ACCESS, access::check(view)),
            HealthCheck::new(TABLES, tables::check(view)),
        ])
    }

    /// What would fail if `broker` stopped now; stopping it is safe if all checks are healthy. `None` if the cluster has no
    /// such broker.
    pub fn checks_for_stopping(&self, broker: BrokerId) -> Option<Vec<HealthCheck>> {
        let mut checks = stop::checks(&self.view, broker.0)?;
        let mixed = bootstrap::check(&self.view);
        checks.extend(mixed.map(|it| HealthCheck::new(BROKERS, vec![it])));
        let lacking = backup::without(&self.view, broker.0);
        checks.extend(lacking.map(|it| HealthCheck::new(BACKUP, vec![it])));
        Some(checks)
    }
}

/// Lists a reason that several checks are incomplete for only once, under the first of them.
fn merge_unknown(mut checks: Vec<HealthCheck>) -> Vec<HealthCheck> {
    let mut rest = &mut checks[..];
    while let Some((check, later)) = rest.split_first_mut() {
        for first in check.findings.iter_mut().filter(|it| it.status == HealthStatus::Unknown) {
            let mut names = Vec::new();
            for other in later.iter_mut().filter(|other| other.findings.contains(first)) {
                other.findings.retain(|finding| finding != first);
                other.is_partial = true;
                names.push(other.name);
            }
            if !names.is_empty() {
                first.reason = format!("{} (also for {})", first.reason, names.join(", "));
            }
        }
        rest = later;
    }
    checks
}

impl HealthStatus {
    /// Whether it is below [`HealthStatus::Warning`].
    pub fn is_healthy(self) -> bool {
        self < Self::Warning
    }

    /// Its stable name, in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Unknown => "unknown",
            Self::Notice => "notice",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

impl HealthCheck {
    /// The stable names of all checks. Later releases may add names.
    pub const NAMES: &'static [&'static str] = &[
        QUORUM,
        BROKERS,
        OFFLINE,
        UNDER_REPLICATED,
        MIN_INSYNC,
        CORRUPT,
        FAULT_TOLERANCE,
        DISKS,
        CLOCK_SKEW,
        VERSIONS,
        SCRUB,
        CERTIFICATES,
        BACKUP,
        DEAD_LETTERS,
        CONFLICTS,
        LINKS,
        GROUP_ACLS,
        ACCESS,
        TABLES,
    ];

    fn new(name: &'static str, mut findings: Vec<HealthFinding>) -> Self {
        findings.sort_by_key(|finding| std::cmp::Reverse(finding.status));
        Self { name, findings, is_partial: false }
    }

    /// The status of its most serious finding, and at least `Unknown` if it could not cover the whole cluster.
    pub fn status(&self) -> HealthStatus {
        let least = if self.is_partial { HealthStatus::Unknown } else { HealthStatus::Ok };
        self.findings.iter().map(|finding| finding.status).fold(least, Ord::max)
    }
}

impl HealthFinding {
    fn new(status: HealthStatus, reason: String, remedy: &str, brokers: &[i32]) -> Self {
        let brokers = brokers.iter().copied().map(BrokerId).collect();
        let remedy = remedy.to_owned();
        Self { status, reason, remedy, brokers, partition_count: 0, partitions: Vec::new() }
    }
}
