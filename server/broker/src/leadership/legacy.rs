//! Derives claims for nodes of release 0.2.0 and earlier, which send no status, from the requests that those nodes know.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jangbu_panics::sync::Mutex;

use super::Supervisor;
use super::decide::{DEGRADED, UNFIT};
use jangbu_base::protocol::proto::peer::{Behind, Leading};
use jangbu_controller::METADATA;
use jangbu_replication::consensus::{Observation, Phase};
use jangbu_replication::peer::{Claim, Lane, Request, Response, Role};

const POLL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);
/// The most groups that those releases accept in a request.
const GROUPS_MAX: usize = 10_000;

/// The nodes and groups for which the last poll denied the leadership.
#[derive(Debug, Default)]
pub(super) struct Legacy(Mutex<BTreeSet<(i32, u32)>>);

impl Legacy {
    pub(super) fn claim(&self, node: i32, group: u32, raft: &Observation, unfit: bool) -> Claim {
        // Their controller sends heartbeats, and is not listed in a poll.
        let is_denied = match group == METADATA.0 {
            true => raft.heard.is_none_or(|ago| ago > POLL),
            false => self.0.lock().contains(&(node, group)),
        };
        let role = match raft.phase == Phase::Following(node) {
            true if is_denied => Role::Yields,
            true => Role::Leads,
            false => Role::Follows,
        };
        let needs_all = raft.configs.iter().any(|voters| voters.len() <= 2);
        let handicap = (UNFIT * u32::from(unfit)) | (DEGRADED * u32::from(needs_all));
        Claim { term: raft.term, role, handicap }
    }
}

impl Supervisor {
    /// Those of `groups` that this node claims to lead.
    pub fn led(&self, mut groups: Vec<u32>) -> Vec<u32> {
        groups.retain(|group| match self.decision(*group) {
            Some(decision) => decision.claim.role == Role::Leads,
            None => self
                .partition(*group)
                .is_some_and(|partition| partition.is_asleep() && partition.leads()),
        });
        groups
    }

    /// Asks such nodes whether they still lead, and for heartbeats where a local follower waits for one.
    pub(super) async fn poll_legacy(&self) {
        loop {
            tokio::time::sleep(POLL).await;
            let mut denied = BTreeSet::new();
            for (node, followed) in self.followed_on_legacy_nodes() {
                let call =
                    |request| self.peers.call(node, Lane::Control, request, Vec::new(), TIMEOUT);
                for chunk in followed.chunks(GROUPS_MAX) {
                    let groups =
                        chunk.iter().filter(|(_, waits)| *waits).map(|(id, _)| *id).collect();
                    let behind = call(Request::Behind(Behind { groups }));
                    let groups = chunk.iter().map(|(id, _)| *id).collect();
                    let led =
                        match tokio::join!(behind, call(Request::Leading(Leading { groups }))).1 {
                            Ok(Response::Led(led)) => BTreeSet::from_iter(led.groups),
                            _ => BTreeSet::new(),
                        };
                    denied.extend(
                        chunk.iter().filter(|(id, _)| !led.contains(id)).map(|(id, _)| (node, *id)),
                    );
                }
            }
            let before = std::mem::replace(&mut *self.legacy.0.lock(), denied.clone());
            self.router.dirty.mark((&before ^ &denied).into_iter().map(|(_, group)| group));
        }
    }

    fn followed_on_legacy_nodes(&self) -> BTreeMap<i32, Vec<(u32, bool)>> {
        let state = self.state.lock();
        let nodes = state.view.nodes.iter().filter(|(_, node)| node.reaches_back.is_none());
        let followed = |node: i32| {
            let groups = state.groups.iter().filter(|(_, it)| it.phase == Phase::Following(node));
            groups.map(|(id, it)| (*id, it.role() == Some(Role::Waits))).collect()
        };
        let others = nodes.filter(|(id, _)| **id != self.controller.broker());
        others.map(|(id, _)| (*id, followed(*id))).collect()
    }
}
