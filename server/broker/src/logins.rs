//! Counts and ends the Kafka connections that logged in with a user's password, across the cluster. The caller authorizes.
//!
//! Not here: each node's own (`server/base/src/security/logins.rs`).

use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::ResponseError;

use crate::Broker;
use crate::access::Access;
use crate::topics::Refusal;
use jangbu_base::protocol::proto::peer::CountLogins;
use jangbu_base::protocol::version;
use jangbu_boxed::boxed;
use jangbu_replication::peer::{Request, Response};

const TIMEOUT: Duration = Duration::from_secs(3);

/// The open connections of a user.
#[derive(Debug, Default)]
pub struct Count {
    pub open: u64,
    /// The brokers that did not respond, or cannot be asked during an upgrade.
    pub uncounted: Vec<i32>,
}

fn is_supported(broker: &Broker) -> bool {
    broker.controller.image().metadata_version >= version::CURRENT
}

/// Asks every broker for the connections of `user`.
#[boxed]
pub async fn count(broker: &Broker, user: &str) -> Count {
    let mut count =
        Count { open: broker.controller.image().logins.count(user), ..Count::default() };
    let mut others: Vec<i32> = broker.controller.image().brokers.keys().copied().collect();
    others.retain(|node| *node != broker.id());
    let mut calls = Vec::new();
    for node in &others {
        calls.push(count_on(broker, *node, user));
    }
    for (node, open) in others.into_iter().zip(join_all(calls).await) {
        match open {
            Some(open) => count.open = count.open.saturating_add(open),
            None => count.uncounted.push(node),
        }
    }
    count
}

async fn count_on(broker: &Broker, node: i32, user: &str) -> Option<u64> {
    if !is_supported(broker) {
        return None;
    }
    let request = Request::CountLogins(CountLogins { user: user.to_owned() });
    match broker.peers.forward(node, request, TIMEOUT).await {
        Ok(Response::LoginCount(open)) => Some(open),
        _ => None,
    }
}

/// Refuses to end connections while a broker may ignore the command.
pub fn check_can_end(broker: &Broker) -> Result<(), Refusal> {
    if is_supported(broker) {
        return Ok(());
    }
    let message = format!(
        "ending a user's connections needs metadata version {}; finish the upgrade, or restart the brokers",
        version::CURRENT
    );
    Err(Refusal::new(ResponseError::PolicyViolation, message))
}

/// Ends the connections of `user`. Each broker does so when it applies the command.
#[boxed]
pub async fn end(broker: &Broker, access: &Access, user: &str) -> Result<(), Refusal> {
    check_can_end(broker)?;
    broker.controller.end_logins(user).await?;
    access.changed("end_connections", user, "");
    Ok(())
}
