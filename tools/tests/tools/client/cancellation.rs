//! Every future of the client is dropped at seeded points, as under `select!` or `timeout`, and its work still finishes once.
//!
//! Seed 0 polls each future exactly once, so a call that restarts its request would never finish.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{FutureExt, StreamExt};
use jangbu_client::{
    Acknowledgement, Assignor, Client, Config, Consumer, GroupMetadata, GroupProtocol, Isolation,
    ListenerError, ListenerFuture, NewAssignment, NewTopic, Position, ProducerConfig,
    RebalanceListener, Received, Record, Revocation, ShareConfig, TopicPartition,
    TransactionConfig, TransactionProtocol,
};
use tokio::time::{sleep, timeout};

use super::{Broker, PATIENCE, committed, fill, number, numbers, read, reader};
use crate::harness::until_async;

const TICK: Duration = Duration::from_millis(1);

/// Decides when futures are dropped.
struct Ticks {
    seed: u64,
    state: u64,
}

impl Ticks {
    fn new(seed: u64) -> Self {
        Self { seed, state: seed }
    }

    fn below(&mut self, end: u64) -> u64 {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.state >> 33) % end
    }

    /// Polls the future a few times, then drops it and lets other tasks run.
    async fn cut<T>(&mut self, future: impl Future<Output = T>) -> Option<T> {
        let mut polls = if self.seed == 0 { 1 } else { 1 + self.below(4) };
        let output = {
            let mut future = pin!(future);
            let limited = std::future::poll_fn(|context| {
                polls -= 1;
                match future.as_mut().poll(context) {
                    Poll::Pending if polls > 0 => Poll::Pending,
                    Poll::Pending => Poll::Ready(None),
                    Poll::Ready(output) => Poll::Ready(Some(output)),
                }
            });
            timeout(TICK * 3, limited).await.ok().flatten()
        };
        if output.is_none() {
            sleep(TICK).await;
        }
        output
    }

    /// Repeats a call, cancelling it each time, until it returns.
    async fn finish<T>(&mut self, what: &str, mut call: impl AsyncFnMut() -> T) -> T {
        let seed = self.seed;
        let repeated = async {
            loop {
                if let Some(output) = self.cut(call()).await {
                    return output;
                }
            }
        };
        timeout(PATIENCE, repeated)
            .await
            .unwrap_or_else(|_| panic!("seed {seed}: {what} never ends"))
    }
}

/// A slow listener that checks that its calls neither overlap nor repeat.
#[derive(Default)]
struct Owner {
    is_called: Mutex<bool>,
    owned: Mutex<BTreeSet<TopicPartition>>,
}

impl Owner {
    fn call<'a>(&'a self, partitions: &'a [TopicPartition], gains: bool) -> ListenerFuture<'a> {
        Box::pin(async move {
            assert!(
                !std::mem::replace(&mut *self.is_called.lock().unwrap(), true),
                "a call restarted"
            );
            sleep(TICK * 30).await;
            let mut owned = self.owned.lock().unwrap();
            for place in partitions {
                assert!(
                    if gains { owned.insert(place.clone()) } else { owned.remove(place) },
                    "{place}"
                );
            }
            *self.is_called.lock().unwrap() = false;
        })
    }
}

impl RebalanceListener for Owner {
    async fn on_assign(&self, added: &mut NewAssignment) -> Result<(), ListenerError> {
        self.call(&added.partitions(), true).await;
        Ok(())
    }

    async fn on_revoke(&self, revocation: &Revocation) {
        self.call(&revocation.partitions(), false).await;
    }
}

struct Member {
    consumer: Consumer,
    owner: Arc<Owner>,
}

impl Member {
    /// One cancelled call of a seeded kind. Returns the records that it got.
    async fn step(&mut self, ticks: &mut Ticks) -> Vec<Received> {
        let consumer = &mut self.consumer;
        let records = match ticks.below(7) {
            0 => ticks.cut(consumer.poll(PATIENCE)).await.map(Result::unwrap),
            1 => ticks.cut(consumer.next_record()).await.map(|it| vec![it.unwrap()]),
            2 => ticks
                .cut(pin!(consumer.records()).next())
                .await
                .map(|it| vec![it.unwrap().unwrap()]),
            3 => {
                let batch = ticks.cut(consumer.poll_batch(PATIENCE)).await;
                batch.map(|batch| batch.unwrap().unwrap().records().unwrap())
            }
            4 => {
                let batch = ticks.cut(pin!(consumer.batches()).next()).await;
                batch.map(|batch| batch.unwrap().unwrap().records().unwrap())
            }
            5 => ticks.cut(consumer.commit()).await.map(Result::unwrap).and(None),
            _ => {
                let (committer, assignment) =
                    (consumer.committer().unwrap(), consumer.assignment());
                ticks.cut(committer.committed(&assignment)).await.and(None)
            }
        };
        let (records, owned) = (records.unwrap_or_default(), self.owner.owned.lock().unwrap());
        for received in &records {
            let place = TopicPartition::new(received.topic.clone(), received.partition);
            assert!(owned.contains(&place), "a record of {place} came outside its assignment");
        }
        records
    }
}

/// A second member joins and the first leaves, while records arrive.
async fn rebalance(broker: &Broker, seed: u64) {
    let (client, topic) = broker.with_named_topic(&seed.to_string(), 4).await;
    let join = || {
        let mut consumer = client.consumer(broker.member(|group| {
            group.id.clone_from(&topic);
            match seed % 3 {
                0 => {}
                1 => group.assignors = vec![Assignor::CooperativeSticky],
                _ => group.protocol = GroupProtocol::Consumer,
            }
        }));
        let owner = Arc::new(Owner::default());
        consumer.listen(owner.clone()).unwrap();
        consumer.subscribe([&topic]).unwrap();
        Member { consumer, owner }
    };
    let (mut ticks, mut members, mut seen) = (Ticks::new(seed / 3), vec![join()], Vec::new());
    for round in 1..=3 {
        for partition in 0..4_u32 {
            let first = (round - 1) * 400 + partition * 100;
            fill(&client, &topic, partition.cast_signed(), first..first + 100).await;
        }
        match round {
            1 => {}
            2 => members.push(join()),
            _ => drop(members.remove(0).consumer.close().now_or_never()),
        }
        let settling = async {
            let share = 4 / members.len();
            while seen.len() < round as usize * 400
                || members.iter().any(|it| it.consumer.assignment().len() != share)
            {
                for member in &mut members {
                    seen.extend(member.step(&mut ticks).await.iter().map(|it| number(&it.record)));
                }
            }
        };
        timeout(PATIENCE, settling)
            .await
            .unwrap_or_else(|_| panic!("seed {seed}: round {round} never ends"));
    }
    seen.sort_unstable();
    assert_eq!(seen, Vec::from_iter(0..1200), "seed {seed}");
    let Member { mut consumer, owner } = members.remove(0);
    ticks.finish("commit", async || consumer.commit().await).await.unwrap();
    assert_eq!(committed(&client, &topic).await, 1200, "seed {seed}");
    drop(consumer.close().now_or_never());
    until_async(PATIENCE, "the member leaves", async || {
        client.describe_group(&topic).await.unwrap().members.is_empty()
    })
    .await;
    assert!(owner.owned.lock().unwrap().is_empty());
}

#[tokio::test]
async fn rebalances_listeners_and_commits_finish_once_and_no_record_is_lost_or_repeated() {
    let broker = Broker::get();
    join_all((0..9).map(|seed| rebalance(&broker, seed))).await;
}

#[tokio::test]
async fn commits_that_are_dropped_take_effect_in_order() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let committer = client.consumer(broker.member(|_| {})).committer().unwrap();
    let mut ticks = Ticks::new(1);
    for offset in (1..=50).rev() {
        ticks.cut(committer.commit(&[(TopicPartition::new(&*topic, 0), offset)].into())).await;
    }
    until_async(PATIENCE, "the last commit", async || committed(&client, &topic).await == 1).await;
}

#[tokio::test]
async fn a_cancelled_send_writes_nothing_and_a_repeated_one_gets_through() {
    let broker = Broker::get();
    for seed in 0..3 {
        // A client that has no metadata of the topic, and no connection to its leader.
        let fresh = broker.client().await;
        let (client, topic) = broker.with_named_topic(&seed.to_string(), 1).await;
        let producer = fresh.producer(ProducerConfig::default().with_buffer_bytes(300_000));
        let (mut ticks, mut next) = (Ticks::new(seed), 0);
        for count in [1, 5000, 1, 5000, 5000, 1] {
            let records = numbers(next..next + count);
            next += count;
            if let [record] = &records[..] {
                let send = async || producer.send_or_return(&topic, record.clone()).await;
                let mut delivery = ticks.finish("send", send).await.unwrap();
                ticks.finish("delivery", async || (&mut delivery).await).await.unwrap();
            } else {
                let send = async || producer.send_batch(&topic, None, &records).await;
                ticks.finish("send_batch", send).await.unwrap();
            }
        }
        ticks.finish("flush", async || producer.flush().await).await.unwrap();
        let stats = ticks.finish("close", async || producer.close().await).await;
        assert_eq!(stats.records, u64::from(next), "seed {seed}");
        let mut consumer = reader(&client, &topic, Isolation::Uncommitted);
        assert_eq!(read(&mut consumer, next as usize).await, Vec::from_iter(0..next));
    }
}

#[tokio::test]
async fn a_cancelled_transaction_call_is_resumed_by_the_next() {
    let broker = Broker::get();
    for (seed, protocol) in
        (0..2).flat_map(|seed| [(seed, TransactionProtocol::V1), (seed, TransactionProtocol::V2)])
    {
        let (client, topic) = broker.with_named_topic(&format!("{seed}{protocol:?}"), 1).await;
        let config = TransactionConfig::new(&topic).with_protocol_max(protocol);
        let mut producer = client.transactional_producer(config).await.unwrap();
        let (mut ticks, group) = (Ticks::new(seed), GroupMetadata::new(&topic));
        for value in 0..5_u32 {
            let offsets = BTreeMap::from([(TopicPartition::new(&*topic, 0), i64::from(value))]);
            let record = Record::from_value(value.to_string());
            ticks.finish("begin", async || producer.begin().await).await.unwrap();
            ticks
                .finish("send", async || producer.send(&topic, record.clone()).await)
                .await
                .unwrap();
            let send_offsets = async || producer.send_offsets(&offsets, &group).await;
            ticks.finish("send_offsets", send_offsets).await.unwrap();
            ticks.finish("flush", async || producer.flush().await).await.unwrap();
            let end = async || {
                if value % 2 == 0 { producer.commit().await } else { producer.abort().await }
            };
            ticks.finish("the end", end).await.unwrap();
        }
        assert_eq!(read(&mut reader(&client, &topic, Isolation::Committed), 3).await, [0, 2, 4]);
        until_async(PATIENCE, "the offset", async || committed(&client, &topic).await == 4).await;
    }
}

#[tokio::test]
async fn partition_streams_lose_nothing_to_cancellation() {
    let broker = Broker::get();
    for seed in 0..2 {
        let (client, topic) = broker.with_named_topic(&seed.to_string(), 1).await;
        fill(&client, &topic, 0, 0..300).await;
        let mut consumer = client.consumer(broker.member(|group| group.id.clone_from(&topic)));
        consumer.subscribe([&topic]).unwrap();
        let (mut streams, mut ticks) = (consumer.into_partition_streams(), Ticks::new(seed));
        let mut stream =
            ticks.finish("next_stream", async || streams.next_stream().await).await.unwrap();
        for offset in 0..300 {
            let next = ticks.finish("next_record", async || stream.next_record().await).await;
            assert_eq!(next.unwrap().unwrap().offset, offset);
            if offset % 100 == 0 {
                ticks.cut(streams.commit()).await;
            }
        }
        drop(streams.close().now_or_never());
        assert!(stream.next_record().await.unwrap().is_none());
        until_async(PATIENCE, "the commit", async || committed(&client, &topic).await == 300).await;
    }
}

#[tokio::test]
async fn a_share_consumer_loses_no_acknowledgement_to_cancellation() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let place = TopicPartition::new(&*topic, 0);
    client.reset_share_offsets(&topic, &[(place.clone(), 0)].into()).await.unwrap();
    fill(&client, &topic, 0, 0..20).await;
    let mut consumer = client.share_consumer(ShareConfig::new(&topic), [&topic]).unwrap();
    let (mut ticks, mut seen) = (Ticks::new(1), Vec::new());
    while seen.len() < 20 {
        assert!(ticks.finish("commit", async || consumer.commit().await).await.failures.is_empty());
        for job in
            ticks.finish("poll", async || consumer.poll_at_most(7, PATIENCE).await).await.unwrap()
        {
            consumer.acknowledge(&job, Acknowledgement::Accept);
            seen.push(number(&job.received.record));
        }
    }
    assert_eq!(seen, Vec::from_iter(0..20));
    drop(consumer.close().now_or_never());
    until_async(PATIENCE, "all is accepted", async || {
        client.share_offsets(&topic).await.unwrap()[&place].lag == Some(0)
    })
    .await;
}

#[tokio::test]
async fn cancelled_lookups_and_admin_calls_leave_the_client_usable() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..3).await;
    let mut consumer = client.consumer(broker.member(|_| {}));
    let new = NewTopic { name: topic.clone(), ..NewTopic::default() };
    for seed in 0..8 {
        let mut ticks = Ticks::new(seed);
        ticks.cut(Client::connect(Config::for_brokers(&broker.address))).await;
        ticks.cut(client.transactional_producer(TransactionConfig::new(&topic))).await;
        ticks.cut(client.list_topics()).await;
        ticks.cut(client.create_topic(&new)).await;
        ticks.cut(client.describe_group(&topic)).await;
        ticks.cut(client.offset(&topic, 0, Position::Earliest)).await;
        ticks.cut(consumer.assign_at(&topic, 0, Position::Latest)).await;
        ticks.cut(consumer.rewind()).await;
        assert!(matches!(consumer.position(&topic, 0), None | Some(3)));
        assert_eq!(client.offset(&topic, 0, Position::Latest).await.unwrap(), 3);
    }
}
