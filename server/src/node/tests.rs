//! The coordinator runtime runs a state machine other than groups: a key-value store with expiry.
//!
//! The tests are in this layer because they need a running node.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jangbu_engine::Offset;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use super::Node;
use jangbu_base::config::Config;
use jangbu_coordinator::runtime::{
    EffectsOf, Error, InternalTopic, Now, Pair, Shard, Shards, StateMachine, Token,
};

type Table = BTreeMap<Bytes, Bytes>;

/// Has at most one timer, which deletes a key and then replies.
#[derive(Debug, Default)]
struct Store {
    expiry: Option<(u64, Bytes, Token)>,
    /// The table as it was when this was loaded.
    loaded: Table,
    /// How many of its writes have ended.
    ended_count: usize,
}

impl StateMachine for Store {
    const TOPIC: InternalTopic = InternalTopic {
        name: "_store",
        configs: &[("cleanup.policy", "compact")],
        shape: |_| (1, 3),
    };

    type Record = Pair;
    type Table = Table;
    type Reply = Result<(), Error>;
    /// The waiting request, and the chain of its write.
    type Then = (Token, Option<&'static str>);
    type Context = ();

    fn encode(record: &Pair) -> Pair {
        record.clone()
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Pair, &'static str> {
        Ok((Bytes::copy_from_slice(key), value.map(Bytes::copy_from_slice)))
    }

    fn load(table: &Table, (): &(), _: Now, _: &mut EffectsOf<Self>) -> Self {
        Self { loaded: table.clone(), ..Self::default() }
    }

    fn apply(_: Option<&mut Self>, (key, value): Pair, table: &mut Table) {
        match value {
            Some(value) => table.insert(key, value),
            None => table.remove(&key),
        };
    }

    fn stored(
        &mut self,
        (token, _): Self::Then,
        result: Result<(), Error>,
        _: &Table,
        (): &(),
        _: Now,
        fx: &mut EffectsOf<Self>,
    ) {
        self.ended_count += 1;
        fx.reply(token, result);
    }

    fn tick(&mut self, _: &Table, (): &(), now: Now, fx: &mut EffectsOf<Self>) {
        if let Some((_, key, token)) = self.expiry.take_if(|(at, ..)| *at <= now.ms) {
            fx.write(vec![(key, None)], (token, None));
        }
    }

    fn next_deadline(&self) -> Option<u64> {
        self.expiry.as_ref().map(|(at, ..)| *at)
    }

    fn chain(then: &Self::Then) -> Option<&str> {
        then.1
    }
}

/// Starts a node and returns the store's shard once it accepts requests.
async fn start(data: &Path) -> (Node, Arc<Shard<Store>>) {
    let http = "127.0.0.1:0".parse().unwrap();
    let config = Config {
        data: data.to_owned(),
        listen: vec!["127.0.0.1:0".to_owned()],
        http,
        ..Config::default()
    };
    let node = Node::start(config, std::future::pending()).await.unwrap().unwrap();
    let shards = Arc::new(Shards::<Store>::new(Arc::clone(&node.broker), Arc::new(())));
    let running = Arc::clone(&shards);
    node.tasks.spawn(async move { running.run().await });
    Store::TOPIC.find_or_create(&node.broker).await.unwrap();
    let shard = until(|| shards.find("any").and_then(|it| it.act(|_| Arc::clone(&it))).ok()).await;
    (node, shard)
}

async fn until<T>(mut poll: impl FnMut() -> Option<T>) -> T {
    let polling = async {
        loop {
            match poll() {
                Some(found) => return found,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(60), polling).await.unwrap()
}

fn put(
    shard: &Shard<Store>,
    key: &'static str,
    value: impl Into<Bytes>,
) -> oneshot::Receiver<Result<(), Error>> {
    let asked = shard.ask(|request| {
        request.fx.write(vec![(key.into(), Some(value.into()))], (request.token, None));
        Ok::<_, ()>(())
    });
    asked.unwrap().unwrap()
}

fn table(shard: &Shard<Store>) -> Table {
    shard.act(|request| request.table.clone()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_of_requests_and_timers_are_replayed_after_a_restart() {
    let data = tempfile::tempdir().unwrap();
    let (node, shard) = start(data.path()).await;
    for stored in [put(&shard, "a", "1"), put(&shard, "b", "2"), put(&shard, "a", "3")] {
        assert_eq!(stored.await.unwrap(), Ok(()));
    }
    let expired = shard.ask(|request| {
        request.machine.expiry = Some((request.now.ms + 20, "b".into(), request.token));
        Ok::<_, ()>(())
    });
    assert_eq!(expired.unwrap().unwrap().await.unwrap(), Ok(()));
    let expected = Table::from([("a".into(), "3".into())]);
    assert_eq!(table(&shard), expected);
    node.shutdown().await;

    let (node, shard) = start(data.path()).await;
    assert_eq!(table(&shard), expected);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_write_takes_only_its_own_chain_along() {
    let data = tempfile::tempdir().unwrap();
    let (node, shard) = start(data.path()).await;
    let large = || Some(Bytes::from(vec![0; 2 << 20]));
    assert_eq!(put(&shard, "large", large().unwrap()).await.unwrap(), Err(Error::TooLarge));
    let dependent = shard.ask(|request| {
        // No request has token 0.
        request.fx.write(vec![("large".into(), large())], (0, Some("chain")));
        request
            .fx
            .write(vec![("dependent".into(), Some("1".into()))], (request.token, Some("chain")));
        Ok::<_, ()>(())
    });
    let independent = put(&shard, "independent", "2");
    assert_eq!(dependent.unwrap().unwrap().await.unwrap(), Err(Error::ChainBroken));
    assert_eq!(independent.await.unwrap(), Ok(()));
    assert_eq!(table(&shard), Table::from([("independent".into(), "2".into())]));
    node.shutdown().await;
}

/// On one thread, so that the shard's tasks run exactly when the test yields.
#[tokio::test]
async fn a_leader_that_resumes_in_the_same_epoch_first_settles_its_earlier_writes() {
    let data = tempfile::tempdir().unwrap();
    let (node, shard) = start(data.path()).await;
    let id = node.broker.topic(Store::TOPIC.name).unwrap().partitions[0].group;
    let partition = node.broker.replicas.get(id).unwrap();
    let replica = node.broker.replicas.network().router().control(id.0).unwrap();
    until(|| partition.is_asleep().then_some(())).await;
    let epoch = partition.epoch();

    let hung_disk = fail::FailGuard::new("engine-sync-before", "pause").unwrap();
    let mut in_flight = put(&shard, "a", "1");
    until(|| (partition.end() > Offset(0)).then_some(())).await;
    let has_resigned = || {
        replica.restrict(true, true);
        assert_eq!(shard.act(|_| ()), Err(Error::NotLeader));
        (in_flight.try_recv() == Err(TryRecvError::Closed)).then_some(())
    };
    until(has_resigned).await;
    replica.restrict(true, false);
    for _ in 0..100 {
        assert_eq!(shard.act(|_| ()), Err(Error::Loading), "the write may still commit");
        tokio::task::yield_now().await;
    }
    drop(hung_disk);

    let loaded = until(|| shard.act(|request| request.machine.loaded.clone()).ok()).await;
    assert_eq!((loaded, partition.epoch()), (Table::from([("a".into(), "1".into())]), epoch));
    assert_eq!(put(&shard, "b", "2").await.unwrap(), Ok(()));
    assert_eq!(shard.act(|request| request.machine.ended_count), Ok(1));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_panics_leaves_no_change_in_the_state_machine() {
    let data = tempfile::tempdir().unwrap();
    let (node, shard) = start(data.path()).await;
    assert_eq!(put(&shard, "a", "1").await.unwrap(), Ok(()));
    let half_done = || {
        shard.act(|request| {
            request.machine.expiry = Some((u64::MAX, "a".into(), request.token));
            request.fx.write(vec![("b".into(), Some("2".into()))], (request.token, None));
            panic!("halfway");
        })
    };
    assert!(std::panic::catch_unwind(AssertUnwindSafe(half_done)).is_err());

    assert_eq!(until(|| shard.act(|request| request.machine.expiry.clone()).ok()).await, None);
    assert_eq!(put(&shard, "c", "3").await.unwrap(), Ok(()));
    assert_eq!(table(&shard), Table::from([("a".into(), "1".into()), ("c".into(), "3".into())]));
    node.shutdown().await;
}
