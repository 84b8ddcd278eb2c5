//! A replica that is sent a snapshot of entries that it holds keeps their transactions.

use jangbu_engine::{Index, Offset, PartitionLog};
use openraft::storage::RaftStateMachine;

use crate::consensus::adapters::state_machine::Applier;
use crate::fixtures::{Stored, abort, data, plain};
use crate::partition::test_machine;

fn start(log: &PartitionLog) -> Applier<PartitionLog> {
    Applier::recover(Box::new(test_machine(log.clone())), log.clone()).unwrap()
}

#[tokio::test]
async fn aborted_and_open_transactions_below_the_snapshot_survive_a_restart() {
    let batches = [plain(), data(1, 0), abort(1), data(2, 0), plain(), abort(2), data(3, 0)];
    let (leader, follower) = (Stored::new(&batches), Stored::new(&batches));
    let mut sender = start(&leader.log);
    sender.apply_held(Index(6)).await.unwrap();
    leader.log.set_log_start(Offset(1)).unwrap();
    sender.move_boundary(Index(4)).unwrap();
    let snapshot = sender.get_current_snapshot().await.unwrap().unwrap();

    let mut receiver = start(&follower.log);
    receiver.install_snapshot(&snapshot.meta, snapshot.snapshot).await.unwrap();
    assert_eq!(follower.aborted(), [(1, 1, 2)]);
    assert_eq!(follower.log.state().log_start_offset, Offset(1));

    let mut restarted = start(&follower.log);
    assert_eq!(restarted.applied_index(), Some(Index(4)));
    assert_eq!(restarted.get_current_snapshot().await.unwrap().unwrap().meta, snapshot.meta);
    restarted.apply_held(Index(6)).await.unwrap();
    assert_eq!(follower.aborted(), [(1, 1, 2), (2, 3, 5)]);
}
