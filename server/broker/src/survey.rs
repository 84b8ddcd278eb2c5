//! Observes the whole cluster for DescribeHealth: the metadata quorum, every node and every partition.
//!
//! Invariants:
//! - A survey needs no quorum and no running replicas, and takes at most [`SURVEY_MAX`].
//! - Liveness and leadership come from the nodes themselves, never from the metadata image.
//!
//! Not here: the verdict, which the client derives (`client/core/src/health.rs`).

mod backup;
mod damage;
mod letters;
mod links;
mod parked;
mod partitions;
mod poll;
mod readiness;
mod report;
mod transfers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub use self::backup::backup;
pub use self::damage::{METADATA_TOPIC, damage};
pub use self::parked::{ParkedCounts, hide_denied_groups};
use self::poll::Polled;
pub use self::readiness::catching_up;
pub(crate) use self::report::probe_disk;
pub use self::report::report;
use crate::Broker;
use crate::endpoints::ListenerView;
use jangbu_base::protocol::proto::health::{Node, Snapshot, node::State};
use jangbu_base::protocol::proto::links::Summary;
use jangbu_base::protocol::proto::peer::quorum_state::Member;
use jangbu_boxed::boxed;
use jangbu_controller::Controller;
use jangbu_replication::peer::Peers;

/// Surveys that one node runs at the same time; further requests wait.
pub const SURVEYS_MAX: usize = 8;
/// How long a peer may take to report, and the quorum to confirm its leader.
const TIMEOUT: Duration = Duration::from_secs(4);
/// Clients wait for eight seconds.
const SURVEY_MAX: Duration = Duration::from_secs(7);
/// How long a follower may take to catch up, a leader to commit, and a connection to respond. It allows for round trips of a
/// second.
const CATCH_UP: Duration = Duration::from_millis(1500);
/// The interval at which its progress is checked.
const CATCH_UP_POLL: Duration = Duration::from_millis(50);
/// The pause between rounds, which outlasts most leadership transfers.
const TRANSFER: Duration = Duration::from_millis(300);
/// How long rounds are repeated for a partition that can still get a leader. A busy machine takes seconds for a transfer.
const TRANSFERS_MAX: Duration = Duration::from_secs(4);

/// Bounds the work that health requests cause on a node.
#[derive(Debug)]
pub struct Surveys {
    /// One permit for each survey in progress.
    pub turns: Semaphore,
    /// Held while a disk probe runs, so that a hung disk blocks only one thread.
    probe: Arc<Semaphore>,
    readiness: readiness::Readiness,
    pub blocked_letters: letters::Blocked,
    pub parked: OnceLock<Weak<dyn ParkedCounts>>,
    pub links: OnceLock<Weak<dyn LinkSummaries>>,
}

/// The node's cluster links, which run in a higher layer.
pub trait LinkSummaries: Send + Sync {
    fn summaries(&self) -> Vec<Summary>;
}

impl Surveys {
    /// Each cluster link as this node sees it.
    pub fn link_summaries(&self) -> Vec<Summary> {
        self.links.get().and_then(Weak::upgrade).map(|links| links.summaries()).unwrap_or_default()
    }
}

impl Default for Surveys {
    fn default() -> Self {
        Self {
            turns: Semaphore::new(SURVEYS_MAX),
            probe: Arc::new(Semaphore::new(1)),
            blocked_letters: letters::Blocked::default(),
            parked: OnceLock::new(),
            links: OnceLock::new(),
            readiness: readiness::Readiness::default(),
        }
    }
}

/// The parts of the surveying node that exist so far.
#[derive(Debug)]
pub struct Observer<'a> {
    pub peers: &'a Peers,
    /// `None` until the node is part of a cluster.
    pub controller: Option<&'a Controller>,
    /// `None` until the node runs its replicas.
    pub broker: Option<&'a Broker>,
    /// Peer addresses, for nodes that the metadata of a starting node may lack.
    pub addresses: BTreeMap<i32, String>,
    /// The listener that the request arrived on.
    pub view: &'a ListenerView,
}

impl Observer<'_> {
    /// The state of the cluster now.
    #[boxed]
    pub async fn survey(&self) -> Snapshot {
        let Some(controller) = self.controller else {
            let node = self.peers.identity().node;
            let own = Node { id: node, state: State::Starting.into(), ..Node::default() };
            return Snapshot { node, nodes: vec![own], ..Snapshot::default() };
        };
        let begun = Instant::now();
        let mut snapshot = self.round(controller).await;
        let mut repeats = snapshot.controller.is_some() && transfers::has_unsettled(&snapshot);
        while repeats {
            sleep(TRANSFER).await;
            let Ok(later) = timeout_at(begun + SURVEY_MAX, self.round(controller)).await else {
                break;
            };
            snapshot = transfers::combine(snapshot, later);
            repeats = transfers::may_settle(&snapshot) && begun.elapsed() < TRANSFERS_MAX;
        }
        snapshot
    }

    async fn round(&self, controller: &Controller) -> Snapshot {
        let polls = self
            .members(controller)
            .into_iter()
            .map(|id| async move { (id, poll::poll(self, controller, id).await) });
        let (quorum, polled) =
            tokio::join!(confirm_quorum(controller, self.peers), join_all(polls));
        let polled: BTreeMap<i32, Polled> = polled.into_iter().collect();
        let Confirmed { leader, voters_in_sync, observers_behind } = quorum.unwrap_or_default();
        let voters = controller.voters();
        let image = controller.image();
        let node = |(id, polled): (&i32, &Polled)| self.node(*id, image.brokers.get(id), polled);
        Snapshot {
            node: controller.broker(),
            nodes: polled.iter().map(node).collect(),
            topics: partitions::topics(&image, leader.is_some(), &polled),
            voters,
            controller: leader,
            voters_in_sync,
            observers_behind,
            metadata_version: image.metadata_version,
            waiting_for: String::new(),
            error_code: 0,
        }
    }

    fn members(&self, controller: &Controller) -> BTreeSet<i32> {
        let mut members: BTreeSet<i32> = controller.voters().into_iter().collect();
        members.insert(controller.broker());
        let image = controller.image();
        members.extend(image.brokers.keys());
        members.extend(self.addresses.keys().filter(|id| !image.removed.contains(id)));
        members
    }

    fn node(
        &self,
        id: i32,
        registered: Option<&jangbu_controller::Broker>,
        polled: &Polled,
    ) -> Node {
        let own = self.peers.identity().node;
        let address = registered.and_then(|broker| self.view.address(own, broker));
        let address = address.map(|(host, port)| match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{host}:{port}"),
        });
        Node {
            id,
            address: address.or_else(|| self.addresses.get(&id).cloned()).unwrap_or_default(),
            state: polled.report.state,
            release: polled.report.release.clone(),
            version_max: polled.report.version_max,
            vitals: polled.report.vitals.clone(),
            refuses_leadership: polled.refuses_leadership,
            rack: registered.map(|broker| broker.rack.clone()).unwrap_or_default(),
        }
    }
}

/// The metadata group as its leader sees it.
#[derive(Debug, Default)]
struct Confirmed {
    leader: Option<i32>,
    voters_in_sync: Vec<i32>,
    observers_behind: Vec<i32>,
}

/// `None` unless a majority confirms the controller in time. The local image is then up to date.
async fn confirm_quorum(controller: &Controller, peers: &Peers) -> Option<Confirmed> {
    let is_up = |id: i32| id == controller.broker() || peers.is_direct(id);
    let confirmed = async { tokio::join!(controller.linearize(), controller.quorum()) };
    let expired = async {
        sleep(TIMEOUT / 2).await;
        // Only slow links are worth the second half.
        let voters = controller.voters();
        if 2 * voters.iter().filter(|id| is_up(**id)).count() > voters.len() {
            sleep(TIMEOUT / 2).await;
        }
    };
    let mut state = tokio::select! {
        biased;
        (linearized, state) = confirmed => linearized.ok().and(state)?,
        () = expired => return None,
    };
    // The end of the log instead of the commit index, so that a controller whose entries do not commit is noticed.
    let end = state.members.iter().map(|member| member.end).max().unwrap_or_default();
    let catching_up = async {
        while state.members.iter().any(|member| member.end < end && is_up(member.broker)) {
            sleep(CATCH_UP_POLL).await;
            let Some(later) = controller.quorum().await else { return };
            state = later;
        }
    };
    // Whoever still lags after the timeout is reported below.
    let _ = timeout(CATCH_UP, catching_up).await;
    let brokers = |wanted: &dyn Fn(&&Member) -> bool| {
        state.members.iter().filter(wanted).map(|member| member.broker).collect()
    };
    Some(Confirmed {
        leader: Some(state.leader),
        voters_in_sync: brokers(&|member| member.voter && member.end >= end),
        observers_behind: brokers(&|member| !member.voter && member.end < end),
    })
}
