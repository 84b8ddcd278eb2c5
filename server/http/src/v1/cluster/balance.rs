//! `/cluster/balance`: how evenly the brokers are loaded, and what a rebalance would move.

use jangbu_planner::Outcome;
use serde::Serialize;
use utoipa::ToSchema;

use crate::v1::context::{Context, require};
use crate::v1::error::ApiError;
use crate::v1::extract::Json;
use jangbu_base::security::acl::Operation::Describe;
use jangbu_base::security::acl::Resource;

/// The balance of the cluster. Reassignments in progress count as complete.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Balance {
    /// Whether `jangbu.auto.balance.enable` is set.
    is_automatic: bool,
    /// Whether no move would improve the cluster, and no broker is over its disk's limit or far from its share.
    is_balanced: bool,
    /// What a rebalance would not reach, and why. Null if there is nothing.
    #[schema(required)]
    shortfall: Option<String>,
    /// The highest goal that a rebalance would improve: racks, disks, topics, bytes, replicas or leaders. Null if there is none.
    #[schema(required)]
    goal: Option<String>,
    /// The same as a sentence.
    #[schema(required)]
    problem: Option<String>,
    /// The partitions of which a rebalance would move a replica.
    partitions_to_move: usize,
    bytes_to_move: u64,
    /// The partitions of which it would change only the preferred leader.
    leaders_to_change: usize,
    brokers: Vec<BrokerBalance>,
    /// The brokers that have not reported their sizes. The figures are estimates unless this is empty.
    silent_brokers: Vec<i32>,
}

/// One broker's part in the balance.
#[derive(Debug, Serialize, ToSchema)]
struct BrokerBalance {
    id: i32,
    replicas: usize,
    preferred_leaders: usize,
    /// The size of its replicas before compression at rest.
    bytes: u64,
    /// Its bytes in a perfectly even cluster. Null if it is down, draining or cordoned.
    #[schema(required)]
    share_bytes: Option<u64>,
    /// How far its bytes are above its share; negative below it.
    #[schema(required)]
    imbalance_percent: Option<i64>,
    /// Whether they are more than 10% and 64 MiB from it.
    is_uneven: bool,
    is_over_disk_limit: bool,
}

/// Shows how evenly the brokers are loaded.
///
/// Needs Describe on the cluster.
#[utoipa::path(get, path = "/cluster/balance", operation_id = "get_balance", tag = "cluster",
    responses((status = 200, description = "The balance", body = Balance)))]
pub(super) async fn get_balance(context: Context) -> Result<Json<Balance>, ApiError> {
    require(&context.access, Describe, Resource::Cluster)?;
    let assessment = context.broker.assess_balance().await;
    let assessment = assessment.ok_or_else(|| ApiError::unavailable("the node is stopping"))?;
    let plan = &assessment.plan;
    let broker = |broker: &Outcome| BrokerBalance {
        id: broker.id,
        replicas: broker.before.replicas,
        preferred_leaders: broker.before.leaders,
        bytes: broker.before.size.bytes,
        share_bytes: broker.share_bytes,
        imbalance_percent: broker.imbalance_percent(&broker.before),
        is_uneven: broker.is_uneven(&broker.before, 1),
        is_over_disk_limit: broker.is_over_limit(&broker.before),
    };
    Ok(Json(Balance {
        is_automatic: context.broker.balances_itself(),
        is_balanced: plan.is_balanced(),
        shortfall: plan.shortfall(),
        goal: plan.goal.map(|goal| goal.name().to_owned()),
        problem: plan.goal.map(|goal| goal.violation().to_owned()),
        partitions_to_move: plan.relocations(),
        bytes_to_move: plan.bytes(),
        leaders_to_change: plan.moves.len() - plan.relocations(),
        brokers: plan.brokers.iter().map(broker).collect(),
        silent_brokers: assessment.silent.clone(),
    }))
}
