//! Replicas agree after a majority has lost committed entries, as a power cut can cause with relaxed durability.

use bytes::Bytes;
use jangbu_engine::{Index, Offset};

use super::batch;
use super::cluster::{Cluster, Listening, eventually, propose};

/// What a follower had synced.
struct Synced {
    node: i32,
    last: Index,
    checkpoint: Bytes,
}

/// Commits 5 batches that everybody syncs, and 10 more that only node 1 does.
async fn with_unsynced_tail() -> (Cluster, Vec<Synced>) {
    let cluster = Cluster::of_three().await;
    cluster.write(1, 5).await;
    cluster.level(1, &[2, 3]).await;
    let synced = |node| {
        let follower = cluster.node(node);
        follower.group().save_checkpoint();
        let checkpoint = follower.log().checkpoint().unwrap().unwrap();
        Synced { node, last: follower.state().last.unwrap().index, checkpoint }
    };
    let synced = vec![synced(2), synced(3)];
    cluster.write(1, 10).await;
    cluster.level(1, &[2, 3]).await;
    (cluster, synced)
}

/// Cuts off node 1 and the followers' power; node 2 then leads and commits `batches` other batches.
async fn continue_without_tail(
    cluster: &mut Cluster,
    synced: Vec<Synced>,
    batches: u8,
) -> Listening {
    let cut = cluster.cut(1);
    for Synced { node, last, checkpoint } in synced {
        cluster.node_mut(node).lose_after(last, checkpoint).await;
    }
    cluster.elect(2).await;
    for fill in 0..batches {
        let applied = propose(cluster.node(2), batch(3, 100 + fill)).await.unwrap();
        assert_eq!(applied.base_offset, Offset(10 + 3 * i64::from(fill)));
    }
    cut
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_takes_back_committed_entries_that_the_new_leader_lacks() {
    // The new leader's log is shorter or longer; the old one kept running, or restarted with a checkpoint of the lost entries.
    for (batches, restarts) in [(0, false), (3, true), (20, false), (20, true)] {
        let (mut cluster, synced) = with_unsynced_tail().await;
        let cut = continue_without_tail(&mut cluster, synced, batches).await;
        if restarts {
            cluster.restart(1).await;
        }
        cluster.node(1).group().set_relaxed(true);
        cluster.heal(1, cut).await;
        cluster.level(2, &[1, 3]).await;
        cluster.restart(1).await;
        cluster.write(2, 1).await;
        cluster.level(2, &[1, 3]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_of_a_strict_topic_keeps_them_and_reports_a_conflict() {
    let (mut cluster, synced) = with_unsynced_tail().await;
    let before = cluster.node(1).entries();
    let cut = continue_without_tail(&mut cluster, synced, 20).await;
    cluster.heal(1, cut).await;
    let conflicts = || cluster.node(1).network.conflicts.take(|_| true);
    eventually("node 1 reports node 2", || conflicts().iter().any(|(_, it)| it.leader == 2)).await;
    assert_eq!(cluster.node(1).entries(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_cannot_take_them_back_stops_to_be_rebuilt() {
    let (mut cluster, synced) = with_unsynced_tail().await;
    let upto = Index(synced[0].last.0 + 5);
    cluster.node(1).forget(upto).await;
    eventually("node 1 purges", || cluster.node(1).state().purged.is_some()).await;
    let cut = continue_without_tail(&mut cluster, synced, 20).await;
    cluster.node(1).group().set_relaxed(true);
    cluster.heal(1, cut).await;
    eventually("node 1 stops", || cluster.node(1).group().broken()).await;
    cluster.write(2, 1).await;
    cluster.level(2, &[3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_resends_what_followers_lost_without_taking_back_a_commit() {
    let (mut cluster, synced) = with_unsynced_tail().await;
    let before = cluster.node(1).applied();
    for Synced { node, last, checkpoint } in synced {
        cluster.node_mut(node).lose_after(last, checkpoint).await;
    }
    assert_eq!(cluster.write(1, 1).await[0].base_offset, Offset(30));
    cluster.level(1, &[2, 3]).await;
    assert!(cluster.node(2).applied().into_iter().take(before.len()).eq(before));
}
