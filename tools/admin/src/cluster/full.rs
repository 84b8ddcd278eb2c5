//! Keeps planned replicas off brokers whose disk is full.

use std::collections::BTreeSet;

use jangbu_cli::Brokers;
use jangbu_client::{Broker, BrokerId, ClusterHealth, Config, HealthStatus};
use jangbu_connection::clusters;
use jangbu_terminal::output;

/// The brokers that refuse records.
pub(super) struct Full(BTreeSet<BrokerId>);

impl Full {
    /// Asks the cluster. There are none if it does not report its disks, as Kafka does not.
    pub(super) async fn of(brokers: &Brokers) -> anyhow::Result<Self> {
        let cluster = clusters::meant(brokers)?;
        let config = Config::for_brokers(&cluster.brokers).with_client_id("jangbu");
        let health = ClusterHealth::fetch_with(&config, &cluster.security()?).await;
        let checks = health.map(|health| health.checks()).unwrap_or_default();
        let disks = checks.into_iter().filter(|check| check.name == "disks");
        let findings = disks.flat_map(|check| check.findings);
        let critical = findings.filter(|finding| finding.status == HealthStatus::Critical);
        let full: BTreeSet<_> = critical.flat_map(|finding| finding.brokers).collect();
        for id in &full {
            output::note(&format!("broker {} gets no new replicas: its disk is nearly full", id.0));
        }
        Ok(Self(full))
    }

    pub(super) fn contains(&self, id: BrokerId) -> bool {
        self.0.contains(&id)
    }

    /// `brokers` for a plan, with the full ones marked as draining.
    pub(super) fn spare(&self, brokers: &[Broker]) -> Vec<Broker> {
        let mut brokers = brokers.to_vec();
        for broker in &mut brokers {
            broker.draining |= self.contains(broker.id);
        }
        brokers
    }
}
