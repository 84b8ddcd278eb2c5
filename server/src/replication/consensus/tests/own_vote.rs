//! A leader whose followers have voted for it in a later term, as after a campaign that overlapped the election it won.

use std::time::Duration;

use openraft::raft::VoteRequest;

use super::super::types::{Vote, log_id};
use super::super::wire::{self, To};
use super::batch;
use super::cluster::{Cluster, GROUP, PATIENCE, eventually, propose, replica};
use crate::replication::peer::{Lane, Request, Response};

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_deposed_by_its_own_later_vote_can_be_elected_again() {
    let cluster = Cluster::of_three().await;
    cluster.write(1, 1).await;
    cluster.level(1, &[2, 3]).await;
    let leader = cluster.node(1);
    let later = leader.group().leadership().term.0 + 1;
    let request = VoteRequest {
        vote: Vote::new(later, replica(1).0),
        last_log_id: leader.state().last.map(log_id),
        leadership_transfer: true,
    };
    for voter in [2, 3] {
        let vote = wire::to_vote_request(To { group: GROUP.0, replica: replica(voter) }, &request);
        let response =
            leader.peers.call(voter, Lane::Control, Request::Vote(vote), vec![], PATIENCE);
        let Ok(Response::Voted(voted)) = response.await else { panic!("no response") };
        assert!(wire::voted(voted).unwrap().vote_granted);
    }
    tokio::select! {
        () = eventually("the leader sees the term", || leader.group().leadership().term.0 == later) => {}
        () = async {
            loop {
                assert!(propose(leader, batch(2, 0)).await.is_err());
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        } => {}
    }
    cluster.elect(1).await;
    cluster.write(1, 1).await;
    cluster.level(1, &[2, 3]).await;
}
