//! A replica keeps running, and keeps what is committed, whatever history a peer presents. Node 1 plays the leaders.

use std::time::Duration;

use bytes::Bytes;
use jangbu_base::protocol::proto::peer as proto;
use jangbu_engine::{Index, Term};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;

use super::cluster::{Cluster, GROUP, PATIENCE, eventually, replica};
use crate::consensus::exchange::wire::{self, To};
use crate::consensus::recovery::force::membership;
use crate::consensus::shared::codec::{self, Checkpoint};
use crate::consensus::shared::types::{
    Entry, LogId, Membership, SnapshotMeta, StoredMembership, Vote,
};
use crate::peer::{Lane, Request, Response};

fn id(term: u64, index: u64) -> LogId {
    LogId::new_term_index(term, index)
}

fn members() -> Membership {
    let voters = [1, 2, 3].map(replica);
    membership(&voters, &voters).unwrap()
}

/// Entries with these terms from index 0 on. Entry 0 and those at `changes` are memberships.
fn log(terms: &[u64], changes: &[u64]) -> Vec<Entry> {
    let entry = |(index, term): (u64, &u64)| {
        let is_change = index == 0 || changes.contains(&index);
        let payload =
            if is_change { EntryPayload::Membership(members()) } else { EntryPayload::Blank };
        Entry { log_id: id(*term, index), payload }
    };
    (0..).zip(terms).map(entry).collect()
}

fn message(
    term: u64,
    prev_log_id: Option<LogId>,
    entries: Vec<Entry>,
    leader_commit: Option<LogId>,
) -> (proto::Append, Vec<Bytes>) {
    let vote = Vote::new_committed(term, replica(1).0);
    let request = AppendEntriesRequest { vote, prev_log_id, entries, leader_commit };
    wire::to_append(To { group: GROUP.0, replica: replica(2) }, request, false)
}

async fn send(cluster: &Cluster, request: Request, payloads: Vec<Bytes>) -> Option<Response> {
    let (peers, states) = (&cluster.node(1).peers, cluster.node(1).peers.states());
    eventually("node 2 is connected", || states.borrow().get(&2).is_some_and(|it| it.alive)).await;
    peers.call(2, Lane::Append, request, payloads, PATIENCE).await.ok()
}

/// Whether node 2 accepts the append.
async fn accepts(cluster: &Cluster, (append, payloads): (proto::Append, Vec<Bytes>)) -> bool {
    let response = send(cluster, Request::Append(append), payloads).await;
    let success = i32::from(proto::appended::Result::Success);
    matches!(response, Some(Response::Appended(appended)) if appended.result == success)
}

/// Sends node 2 a snapshot up to `last`, and checks that its log can continue from there.
async fn install(cluster: &Cluster, term: u64, last: LogId, members_at: LogId) {
    let membership = StoredMembership::new(Some(members_at), members());
    let meta = SnapshotMeta { last_log_id: Some(last), last_membership: membership.clone() };
    let data = Checkpoint { applied: Some(last), membership, ..Checkpoint::default() }.encode();
    let to = To { group: GROUP.0, replica: replica(2) };
    let vote = Vote::new_committed(term, replica(1).0);
    let snapshot = Request::Snapshot(wire::to_snapshot(to, &vote, &meta, data, false));
    let response = send(cluster, snapshot, Vec::new()).await;
    assert!(matches!(response, Some(Response::Installed(_))), "{response:?}");
    let next = id(term, last.index + 1);
    let entries = vec![Entry { log_id: next, payload: EntryPayload::Blank }];
    assert!(accepts(cluster, message(term, Some(last), entries, Some(next))).await);
    let group = cluster.node(2).group();
    eventually("node 2 applies", || group.applied_index() == Some(Index(next.index))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_of_entries_that_were_accepted_commits_them() {
    for last in [3, 5] {
        let cluster = Cluster::new(2).await;
        assert!(accepts(&cluster, message(1, None, log(&[0, 1, 1, 1, 1, 1], &[]), None)).await);
        install(&cluster, 1, id(1, last), id(0, 0)).await;
        assert_eq!(cluster.node(2).group().last_index(), Some(Index(5.max(last + 1))));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_replaces_the_tail_of_a_deposed_leader() {
    let cases: [(&[u64], &[u64], LogId); 4] = [
        // The tail has a later term than the snapshot, and ends before it or after it.
        (&[0, 1, 3], &[], id(0, 0)),
        (&[0, 1, 3, 3, 3, 3, 3], &[], id(0, 0)),
        // It has an earlier term, and two memberships precede it beyond the commit index.
        (&[0, 1, 1, 1, 1], &[1, 3], id(1, 1)),
        (&[0, 1, 1, 1, 1, 1, 1], &[1, 5], id(1, 1)),
    ];
    for (terms, changes, members_at) in cases {
        let cluster = Cluster::new(2).await;
        assert!(accepts(&cluster, message(3, None, log(terms, changes), None)).await);
        install(&cluster, 4, id(2, 4), members_at).await;
        assert_eq!(cluster.node(2).state().purged, Some(codec::engine_log_id(&id(2, 4))));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_a_membership_that_a_later_one_follows_is_a_conflict() {
    for is_relaxed in [false, true] {
        let cluster = Cluster::new(2).await;
        let node = cluster.node(2);
        node.group().set_relaxed(is_relaxed);
        assert!(accepts(&cluster, message(1, None, log(&[0, 1, 1, 1], &[2, 3]), None)).await);
        let before = node.entries();
        assert!(!accepts(&cluster, message(2, None, log(&[0, 1, 2], &[]), None)).await);
        assert_eq!(node.network.conflicts.take(|_| true).len(), 1);
        assert_eq!(node.entries(), before);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_heartbeat_that_contradicts_committed_entries_is_refused() {
    let cluster = Cluster::new(2).await;
    assert!(accepts(&cluster, message(1, None, log(&[0, 1, 1, 1], &[]), Some(id(1, 3)))).await);
    let appends = [id(2, 2), id(1, 2)].map(|at| message(2, Some(at), Vec::new(), None).0).into();
    let beats = Request::Heartbeats(proto::Heartbeats { appends });
    let Some(Response::Heartbeats(response)) = send(&cluster, beats, Vec::new()).await else {
        panic!("no response to the heartbeats");
    };
    let confirmed = response.results.iter().map(|result| result.appended.is_some());
    assert_eq!(Vec::from_iter(confirmed), [false, true]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_id_that_is_not_in_the_log_commits_nothing() {
    let cluster = Cluster::new(2).await;
    assert!(accepts(&cluster, message(2, None, log(&[0, 1, 1, 2, 2], &[]), None)).await);
    let committing = |commit| message(2, Some(id(2, 4)), Vec::new(), Some(commit));
    for wrong in [id(1, 3), id(2, 2)] {
        assert!(accepts(&cluster, committing(wrong)).await);
        let beats = Request::Heartbeats(proto::Heartbeats { appends: vec![committing(wrong).0] });
        assert!(send(&cluster, beats, Vec::new()).await.is_some());
    }
    assert!(accepts(&cluster, committing(id(1, 1))).await);
    let group = cluster.node(2).group();
    eventually("node 2 applies", || group.applied_index() >= Some(Index(1))).await;
    assert_eq!(group.applied_index(), Some(Index(1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_learns_of_its_own_later_term_steps_down() {
    let cluster = Cluster::of_three().await;
    cluster.write(1, 1).await;
    cluster.level(1, &[2, 3]).await;
    // Node 2 remembers a term of node 1 that node 1 has lost.
    assert!(accepts(&cluster, message(9, None, Vec::new(), None)).await);
    let (group, router) = (cluster.node(1).group(), cluster.node(1).network.router());
    let learning = async {
        while group.leadership().term < Term(9) {
            router.control(GROUP.0).unwrap().send_heartbeat();
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(PATIENCE, learning).await.unwrap();
    assert_eq!(group.leadership().leader, None);
    cluster.elect(1).await;
    assert!(group.leadership().term > Term(9), "it led without an election");
    cluster.write(1, 1).await;
    cluster.level(1, &[2, 3]).await;
}
