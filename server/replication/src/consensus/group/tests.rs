//! What a group leaves behind when it falls asleep, and who asks it something while it stops.

use jangbu_engine::{Engine, Offset, Options, PartitionId, PartitionLog, RetentionClass};

use futures_util::FutureExt;

use super::switch::WAKE_TIMEOUT;
use super::*;
use crate::consensus::shared::api::Committed;
use crate::fixtures::filled as batch;
use crate::peer::{Identity, Peers};

/// Counts what it applied.
#[derive(Debug, Default)]
struct Counter(u8);

impl StateMachine for Counter {
    fn apply(&mut self, _entry: &Committed) -> Bytes {
        self.0 += 1;
        Bytes::new()
    }

    fn checkpoint(&self) -> Bytes {
        Bytes::copy_from_slice(&[self.0])
    }

    fn restore(&mut self, checkpoint: &[u8], _next_offset: Offset) -> Result<(), String> {
        self.0 = *checkpoint.first().ok_or("a counter has a byte")?;
        Ok(())
    }
}

const REPLICA: ReplicaId = ReplicaId(1 << 32);

/// Starts the replica on its log.
async fn start(log: &PartitionLog) -> Group {
    let network = Network::new(Peers::new(Identity {
        holds_version: false,
        version_min: jangbu_base::protocol::version::OLDEST,
        node: 1,
        cluster_id: String::new(),
        directory: [1; 16],
        incarnation: 1,
    }));
    let start = Group::start(REPLICA, log.clone(), Box::<Counter>::default(), &network);
    start.await.unwrap()
}

/// A node with a group of one that leads.
struct Alone {
    engine: Engine,
    log: PartitionLog,
    group: Group,
    _dir: tempfile::TempDir,
}

impl Alone {
    async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let failed = |error: &jangbu_engine::Error| panic!("the engine failed: {error}");
        let engine = Engine::open(dir.path(), Options::default(), Arc::new(failed)).unwrap();
        let log = engine.log(PartitionId(1), RetentionClass::from_retention_ms(-1)).unwrap();
        let group = start(&log).await;
        group.initialize(&[REPLICA]).await.unwrap();
        assert!(group.wait_for_leader(WAKE_TIMEOUT).await);
        Self { engine, log, group, _dir: dir }
    }

    async fn write(&self) {
        let command = Bytes::from_static(b"one");
        self.group.propose(EntryKind::Command, command).await.unwrap().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_applied_before_a_sleep_is_not_applied_again_after_a_crash() {
    let Alone { engine, log, group, _dir } = {
        let alone = Alone::new().await;
        for _ in 0..5 {
            alone.write().await;
        }
        alone
    };
    while !group.sleep().await {
        tokio::task::yield_now().await;
    }
    // The checkpoint is written before this is.
    engine.set_node_value("behind", b"").unwrap();
    let recovered = Applier::recover(Box::<Counter>::default(), log.clone()).unwrap();
    assert_eq!(recovered.applied_index(), log.state().last.map(|last| last.index));
}

#[tokio::test]
async fn a_sole_voter_that_starts_again_leads_though_nobody_tells_it_to() {
    let alone = Alone::new().await;
    alone.group.shutdown().await;
    let group = start(&alone.log).await;
    assert!(group.wait_for_leader(WAKE_TIMEOUT).await, "a group of partitions has no clock");
    group.shutdown().await;
}

#[tokio::test]
async fn a_sole_voter_confirms_reads_by_itself_and_sleeps_on() {
    let alone = Alone::new().await;
    alone.write().await;
    assert_eq!(alone.group.linearize().now_or_never(), Some(Ok(())), "nobody is asked");
    while !alone.group.sleep().await {
        tokio::task::yield_now().await;
    }
    assert_eq!(alone.group.linearize().now_or_never(), Some(Ok(())));
    assert!(alone.group.is_asleep());
    alone.group.shutdown().await;
    assert_eq!(alone.group.linearize().await, Err(Error::Stopped));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_written_asleep_is_applied_in_order_before_an_instance_starts() {
    let alone = Alone::new().await;
    let mut offset = 0;
    for round in 0..5 {
        while !alone.group.sleep().await {
            tokio::task::yield_now().await;
        }
        let term = alone.group.leadership().term;
        let mut proposed = Vec::new();
        for count in 1..5 {
            proposed.push((
                offset,
                alone
                    .group
                    .propose_in_turn(
                        alone.group.leadership().term,
                        jangbu_engine::EntryKind::Batch,
                        batch(count, 7),
                    )
                    .await
                    .unwrap(),
            ));
            offset += i64::from(count);
        }
        assert!(alone.group.is_asleep(), "batches need no instance");
        if round % 2 == 0 {
            // It does not wait for what is on its way.
            alone.group.awake().await.unwrap();
            alone.write().await;
            assert!(!alone.group.is_asleep());
        }
        for (offset, proposal) in proposed {
            assert_eq!(proposal.await.unwrap().base_offset, Offset(offset));
        }
        assert_eq!(alone.group.leadership().term, term);
        assert_eq!(alone.group.applied_index(), alone.log.state().last.map(|last| last.index));
    }
    alone.group.shutdown().await;
    assert_eq!(
        alone
            .group
            .propose_in_turn(
                alone.group.leadership().term,
                jangbu_engine::EntryKind::Batch,
                batch(1, 7)
            )
            .await
            .err(),
        Some(Error::Stopped)
    );
}

#[tokio::test]
async fn an_instance_stays_while_it_is_in_use() {
    let alone = Alone::new().await;
    alone.write().await;
    let used = alone.group.awake().await.unwrap();
    assert!(!alone.group.sleep().await);
    alone.write().await;
    drop(used);
    while !alone.group.sleep().await {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn whoever_asks_an_instance_whose_end_somebody_gave_up_waiting_for_is_refused() {
    let alone = Alone::new().await;
    let raft = alone.group.running().unwrap();
    let given_up = raft.shutdown();
    assert!(given_up.now_or_never().is_none(), "the core has to end first");
    let asked = raft.is_initialized().await;
    assert!(asked.is_err());
    assert_eq!(
        alone.group.propose(EntryKind::Command, Bytes::new()).await.err(),
        Some(Error::Stopped)
    );
    assert!(raft.shutdown().await);
}

#[tokio::test]
async fn a_sleep_that_nobody_waits_for_any_more_is_slept() {
    let alone = Alone::new().await;
    alone.write().await;
    while !alone.group.is_asleep() {
        // It gives up at once.
        let _ = alone.group.sleep().now_or_never();
        tokio::task::yield_now().await;
    }
    alone.write().await;
    assert!(alone.group.is_asleep(), "commands need no instance");
    assert_eq!(alone.group.applied_index(), alone.log.state().last.map(|last| last.index));
}
