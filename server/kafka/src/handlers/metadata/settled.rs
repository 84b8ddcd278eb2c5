//! Waits, for a moment, until the leaders that clients are about to be told are there.
//!
//! A client whose connection to a leader breaks asks another broker within a millisecond, when that one may not have noticed
//! yet, let alone found the next leader. Told the dead one again, some clients ask only seconds later (franz-go: five).
//! So a leader whose peer connection has just broken is not named.
//!
//! Invariant: a response waits for [`WAIT_MAX`] at most, and not at all for what has been without a leader for longer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use jangbu_broker::Broker;
use jangbu_controller::Topic;
use jangbu_replication::peer::Lane;

/// An election takes about a tenth of a second. The requests behind this one on its connection wait too.
const WAIT_MAX: Duration = Duration::from_millis(300);
/// How often it is looked again.
const LOOK: Duration = Duration::from_millis(20);
/// What was lost longer ago than this is not waited for.
const LATELY: Duration = Duration::from_secs(2);

/// Leaders of `topics` that were lost a moment ago and have not been replaced: nobody should be sent to them.
pub(super) async fn lost_leaders(broker: &Broker, topics: &[Arc<Topic>]) -> BTreeSet<i32> {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        let (mut silent, all_led) = leaders(broker, topics);
        silent.retain(|node| {
            !broker.peers.is_open(*node, Lane::Heartbeat) && broker.peers.was_alive(*node, LATELY)
        });
        let settled = silent.is_empty() && (all_led || !broker.peers.lost_since(LATELY));
        if settled || Instant::now() >= deadline {
            return silent;
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// The other brokers that lead partitions of `topics`, and whether each partition has a leader.
fn leaders(broker: &Broker, topics: &[Arc<Topic>]) -> (BTreeSet<i32>, bool) {
    let (mut named, mut all_led) = (BTreeSet::new(), true);
    for placed in topics.iter().flat_map(|topic| &topic.partitions) {
        match broker.leader_of(placed.group) {
            Some(leader) if leader.broker == broker.id() => {}
            Some(leader) => {
                named.insert(leader.broker);
            }
            None => all_led = false,
        }
    }
    (named, all_led)
}
