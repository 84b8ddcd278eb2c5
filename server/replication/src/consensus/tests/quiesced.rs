//! Replicas without a Raft instance do the normal work of their group, and wake for everything else.

use std::time::Duration;

use jangbu_engine::{EntryKind, Index, Offset};

use super::cluster::{Cluster, PATIENCE, eventually, replica};
use super::{Error, batch};
use crate::fixtures::thinned;

async fn quiesced() -> Cluster {
    let cluster = Cluster::of_three().await;
    cluster.write(1, 1).await;
    for node in cluster.nodes.iter().rev() {
        let attempts = async {
            while !node.group().sleep().await {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(PATIENCE, attempts).await.unwrap();
    }
    cluster
}

fn asleep(cluster: &Cluster) -> Vec<bool> {
    cluster.nodes.iter().map(|node| node.group().is_asleep()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_commands_and_purges_wake_no_replica() {
    let cluster = quiesced().await;
    assert_eq!(cluster.write(1, 20).await[19].base_offset, Offset(40));
    cluster.node(1).group().propose(EntryKind::Command, batch(1, 1)).await.unwrap().await.unwrap();
    cluster.level(1, &[2, 3]).await;
    for node in &cluster.nodes {
        node.forget(Index(10)).await;
        assert_eq!(node.state().purged.unwrap().index, Index(10));
    }
    assert_eq!(cluster.node(2).group().linearize().await, Err(Error::NotLeader));
    assert_eq!(asleep(&cluster), [true; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thinned_batch_takes_its_offsets_on_every_replica() {
    for cluster in [Cluster::of_three().await, quiesced().await] {
        let (before, mut proposals) = (cluster.write(1, 1).await[0].base_offset.0 + 2, Vec::new());
        // Followers get several of them in one append.
        for fill in 0..50 {
            let payload = thinned(&batch(2, fill), 5);
            proposals.push(
                cluster
                    .node(1)
                    .group()
                    .propose_in_turn(
                        cluster.node(1).group().leadership().term,
                        jangbu_engine::EntryKind::Batch,
                        payload,
                    )
                    .await
                    .unwrap(),
            );
        }
        for (proposal, number) in proposals.into_iter().zip(0..) {
            assert_eq!(proposal.await.unwrap().base_offset, Offset(before + 7 * number));
        }
        cluster.level(1, &[2, 3]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_catches_up_from_memory_after_a_lost_connection() {
    let mut cluster = quiesced().await;
    let cut = cluster.cut(3);
    cluster.write(1, 10).await;
    cluster.heal(3, cut).await;
    cluster.level(1, &[2, 3]).await;
    assert_eq!(asleep(&cluster), [true; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn proposals_complete_in_order_across_transitions() {
    let cluster = quiesced().await;
    let (group, mut proposals) = (cluster.node(1).group(), Vec::new());
    let before = group.leadership();
    for round in 0..30 {
        for _ in 0..20 {
            proposals.push(
                group
                    .propose_in_turn(
                        group.leadership().term,
                        jangbu_engine::EntryKind::Batch,
                        batch(1, 7),
                    )
                    .await
                    .unwrap(),
            );
        }
        let changed = cluster.node(1 + round % 3).group();
        if changed.is_asleep() {
            changed.awake().await.unwrap();
        } else {
            changed.sleep().await;
        }
        assert_eq!(group.leadership(), before);
    }
    for (proposal, offset) in proposals.into_iter().zip(2..) {
        assert_eq!(proposal.await.unwrap().base_offset, Offset(offset));
    }
    cluster.level(1, &[2, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deposed_leader_confirms_no_read_and_fails_its_proposals() {
    let mut cluster = quiesced().await;
    cluster.level(1, &[2, 3]).await;
    let cut = cluster.cut(1);
    let lost = cluster.node(1).group().propose(EntryKind::Batch, batch(3, 99)).await.unwrap();
    cluster.elect(2).await;
    assert_eq!(cluster.write(2, 1).await[0].base_offset, Offset(2));
    assert_eq!(cluster.node(1).group().linearize().await, Err(Error::NotLeader));
    cluster.heal(1, cut).await;
    cluster.level(2, &[1, 3]).await;
    assert_eq!(lost.await.unwrap_err(), Error::NotLeader);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quiesced_leader_changes_the_members_at_once_and_in_its_term() {
    let cluster = quiesced().await;
    let group = cluster.node(1).group();
    let before = group.leadership();
    group.change_members(&[replica(1), replica(2)]).await.unwrap();
    assert_eq!(group.voter_sets(), [[replica(1), replica(2)]]);
    assert_eq!(group.leadership(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_moves_between_quiesced_replicas() {
    let cluster = quiesced().await;
    cluster.write(1, 40).await;
    cluster.node(1).group().transfer(replica(3), PATIENCE).await.unwrap();
    eventually("node 3 leads", || cluster.node(3).group().leadership().local).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_learner_stays_awake() {
    let cluster = Cluster::new(2).await;
    cluster.form(&[1]).await;
    let group = cluster.node(1).group();
    group.add_learner(replica(2)).await.unwrap();
    cluster.write(1, 1).await;
    cluster.level(1, &[2]).await;
    assert!(!group.sleep().await);
}
