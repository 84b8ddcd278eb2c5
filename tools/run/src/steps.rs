//! What each action of `jangbu test-broker` does to the brokers of a run.
//!
//! Invariant: a broker that has crashed is never started again, which would hide the crash from the run.

use jangbu_cli::run::BrokerAction;
use jangbu_client::testing::TestCluster;
use jangbu_client::{BrokerId, Result};

use crate::brokers;

/// Applies `action` to one broker after the other, each of which exists.
pub(crate) async fn take(
    cluster: &TestCluster,
    action: BrokerAction,
    brokers: &[BrokerId],
) -> Result<()> {
    for &broker in brokers {
        cluster.check()?;
        match action {
            BrokerAction::Stop => brokers::stop(cluster, broker).await?,
            BrokerAction::Kill => cluster.kill(broker)?,
            BrokerAction::Start => start(cluster, broker).await?,
            BrokerAction::Restart => {
                brokers::stop(cluster, broker).await?;
                start(cluster, broker).await?;
            }
            BrokerAction::Freeze => cluster.freeze(broker)?,
            BrokerAction::Thaw => cluster.thaw(broker)?,
        }
    }
    Ok(())
}

async fn start(cluster: &TestCluster, broker: BrokerId) -> Result<()> {
    if cluster.process_id(broker).is_some() {
        // A frozen broker would not serve.
        return cluster.thaw(broker);
    }
    cluster.check()?;
    cluster.restart(broker).await
}
