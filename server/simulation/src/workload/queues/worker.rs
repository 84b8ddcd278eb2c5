//! A worker accepts, releases, rejects or abandons each record. After any error it opens a new session under a new member id,
//! so a delayed request cannot pass for part of it.

use std::ops::Range;
use std::rc::Rc;

use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{
    ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse,
    share_acknowledge_request as acknowledge, share_fetch_request as fetch,
};
use kafka_protocol::records::RecordBatchDecoder;
use tokio::time::Instant;

use super::{DELIVERY_LIMIT, GROUP, LOCK, TOPIC, Team};
use crate::client::records::Value;
use crate::client::{Client, Route, text};
use crate::context::Phase;
use crate::oracle::queue::Ack;
use crate::oracle::{Checked, ensure};
use crate::scenario::STREAMS_FROM;
use crate::workload::actor::Actor;
use crate::workload::{incidents, produce};
use crate::world::{self, Power};

struct Worker {
    team: Rc<Team>,
    client: Client,
    /// The next fetch, without acknowledgements.
    request: ShareFetchRequest,
    /// The decisions on the records of the last fetch, and when that was sent and returned.
    acks: Vec<(i64, Ack)>,
    fetch: Range<Instant>,
    /// When the locks began, or were last renewed, at the earliest.
    locked: Instant,
    /// The terms of the partition's replicas before that fetch.
    terms: Vec<u64>,
}

async fn hire(team: Rc<Team>) -> Worker {
    let run = Rc::clone(&team.actor.run);
    let bootstrap = run.nodes().iter().map(|node| node.kafka).collect();
    let mut client = Client::new(bootstrap, team.actor.client.trail.clone());
    let topic_id = loop {
        if let Ok(metadata) = client.metadata(&Route::Any, TOPIC).await {
            break metadata.topics[0].topic_id;
        }
    };
    let partition = FetchPartition::default().with_partition_index(team.partition.index);
    let topic = FetchTopic::default().with_topic_id(topic_id).with_partitions(vec![partition]);
    let request = ShareFetchRequest::default()
        .with_group_id(Some(text(GROUP)))
        .with_max_wait_ms(run.draw(200..1500))
        .with_min_bytes(1)
        .with_max_bytes(1 << 16)
        .with_max_records(run.draw(3..30))
        .with_batch_size(run.draw(1..30))
        .with_topics(vec![topic]);
    let fetch = Instant::now()..Instant::now();
    Worker {
        team,
        client,
        request,
        acks: Vec::new(),
        locked: fetch.start,
        fetch,
        terms: Vec::new(),
    }
}

/// The leader is paused with undelivered records. Its successor finishes some, and then it resumes with a fetch waiting.
pub(super) async fn return_to_paused_leader(team: &Rc<Team>) -> Checked {
    let (run, partition) = (&team.actor.run, &team.partition);
    let mut loyal = hire(Rc::clone(team)).await;
    loyal.exchange_once().await?;
    let mut writer = Actor::new(run, "liveness/produce", "first jobs".to_owned(), [partition]);
    for _ in 0..run.draw(3..8) {
        produce::write_one(&mut writer, partition).await?;
    }
    let Some(node) = incidents::leader_of(run, Some(partition)) else { return Ok(()) };
    let pause = incidents::impose(run, incidents::power(&[node], Power::Paused));
    let mut other = hire(Rc::clone(team)).await;
    for _ in 0..3 {
        other.exchange_once().await?;
    }
    let resume = async {
        run.pause(5..200).await;
        drop(pause);
    };
    tokio::join!(loyal.exchange(), resume).0.map(drop)
}

pub(super) async fn run(team: Rc<Team>) -> Checked {
    let (run, mut worker) = (Rc::clone(&team.actor.run), hire(team).await);
    while !worker.team.is_done.get() {
        worker.open_session();
        while !worker.team.is_done.get() && worker.exchange().await? {
            worker.request.share_session_epoch += 1;
            // A slow worker returns to a leader that may have been replaced meanwhile.
            let is_slow = run.phase() == Phase::Faults && run.chance(15);
            run.pause(if is_slow { 1000..5000 } else { 0..300 }).await;
            if is_slow
                && run.context.seed >= STREAMS_FROM
                && run.chance(30)
                && !worker.outlast_lock().await
            {
                break;
            }
        }
    }
    Ok(())
}

impl Worker {
    fn open_session(&mut self) {
        let id = self.team.actor.run.unique_id();
        self.request.member_id = Some(text(&format!("worker{id}")));
        self.request.share_session_epoch = 0;
    }

    /// Repeats an exchange until it succeeds.
    async fn exchange_once(&mut self) -> Checked {
        while self.request.member_id.is_none() || !self.exchange().await? {
            self.open_session();
        }
        self.request.share_session_epoch += 1;
        Ok(())
    }

    /// Sends the acknowledgements, alone or with a fetch. Returns whether the session continues.
    async fn exchange(&mut self) -> Checked<bool> {
        let (team, acks) = (Rc::clone(&self.team), std::mem::take(&mut self.acks));
        let (leader, sent, terms) = (team.partition.leader(), Instant::now(), self.current_terms());
        for (offset, ack) in &acks {
            team.queue.borrow_mut().sent(*offset, *ack);
        }
        let response = if !acks.is_empty() && team.actor.run.chance(50) {
            let request = self.acknowledge_request(&acks);
            self.client.call(&leader, &request).await.map(|_| ShareFetchResponse::default())
        } else {
            let request = self.fetch_request(&acks);
            self.client.call(&leader, &request).await
        };
        let Ok(response) = response else { return Ok(false) };
        let has_lock = self.terms == self.current_terms() && self.locked.elapsed() < LOCK;
        for (offset, ack) in acks {
            team.queue.borrow_mut().confirmed(offset, ack, Instant::now());
            if has_lock {
                team.queue.borrow_mut().held(offset, ack, self.fetch.end..sent)?;
            }
            team.actor.completed(sent);
        }
        (self.fetch, self.locked, self.terms) = (sent..Instant::now(), sent, terms);
        for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            let batches = RecordBatchDecoder::decode_all(&mut data.records.unwrap_or_default())
                .expect("brokers send valid batches");
            let records: Vec<_> = batches.into_iter().flat_map(|batch| batch.records).collect();
            for range in data.acquired_records {
                for offset in range.first_offset..=range.last_offset {
                    let record = records.iter().find(|it| it.offset == offset && !it.control);
                    let value = record.and_then(|record| record.value.as_deref());
                    let value = Value::parse(value.expect("every acquired offset has a record"));
                    team.queue.borrow_mut().delivered(offset, self.fetch.clone())?;
                    self.process(offset, value, range.delivery_count)?;
                }
            }
        }
        Ok(true)
    }

    /// Holds the records for longer than one lock, by renewing it. Returns whether the session continues.
    async fn outlast_lock(&mut self) -> bool {
        let (run, leader) = (Rc::clone(&self.team.actor.run), self.team.partition.leader());
        let renewals: Vec<_> = self.acks.iter().map(|(offset, _)| (*offset, Ack::Renew)).collect();
        while !renewals.is_empty()
            && run.phase() == Phase::Faults
            && self.fetch.end.elapsed() < LOCK
        {
            let (request, sent) = (self.acknowledge_request(&renewals), Instant::now());
            if self.client.renew(&leader, &request).await.is_err() {
                self.acks.clear();
                return false;
            }
            if self.locked.elapsed() < LOCK {
                self.locked = sent;
            }
            self.request.share_session_epoch += 1;
            run.count("renewals");
            run.pause(2000..4000).await;
        }
        true
    }

    fn current_terms(&self) -> Vec<u64> {
        let name = Some((TOPIC.to_owned(), self.team.partition.index));
        let replicas =
            self.team.actor.run.context.nodes.iter().flat_map(|node| world::replicas(node.id));
        replicas.filter(|replica| replica.partition == name).map(|replica| replica.term).collect()
    }

    fn process(&mut self, offset: i64, value: Value, count: i16) -> Checked {
        let (run, partition) = (&self.team.actor.run, &self.team.partition);
        let witness = format!("delivery {count} of offset {offset} of {partition}");
        ensure!((1..=DELIVERY_LIMIT).contains(&count), "safety/delivery-count", "{witness}");
        run.log(partition).stored(offset, value)?;
        run.transactions.borrow_mut().ended(value.writer, true, witness)?;
        if count > 1 {
            run.count("redeliveries");
        }
        let ack = match run.draw(0..100) {
            0..5 if run.phase() == Phase::Faults => return Ok(()),
            0..40 => Ack::Release,
            40..50 => Ack::Reject,
            _ => Ack::Accept,
        };
        self.acks.push((offset, ack));
        Ok(())
    }

    fn fetch_request(&self, acks: &[(i64, Ack)]) -> ShareFetchRequest {
        let batch = |&(offset, ack): &(i64, Ack)| {
            fetch::AcknowledgementBatch::default()
                .with_first_offset(offset)
                .with_last_offset(offset)
                .with_acknowledge_types(vec![ack as i8])
        };
        let mut request = self.request.clone();
        request.topics[0].partitions[0].acknowledgement_batches = acks.iter().map(batch).collect();
        request
    }

    fn acknowledge_request(&self, acks: &[(i64, Ack)]) -> ShareAcknowledgeRequest {
        let batch = |run: &[(i64, Ack)]| {
            acknowledge::AcknowledgementBatch::default()
                .with_first_offset(run[0].0)
                .with_last_offset(run[run.len() - 1].0)
                .with_acknowledge_types(run.iter().map(|(_, ack)| *ack as i8).collect())
        };
        let partition = acknowledge::AcknowledgePartition::default()
            .with_partition_index(self.team.partition.index)
            .with_acknowledgement_batches(
                acks.chunk_by(|a, b| a.0 + 1 == b.0).map(batch).collect(),
            );
        let topic = acknowledge::AcknowledgeTopic::default()
            .with_topic_id(self.request.topics[0].topic_id)
            .with_partitions(vec![partition]);
        ShareAcknowledgeRequest::default()
            .with_group_id(self.request.group_id.clone())
            .with_member_id(self.request.member_id.clone())
            .with_share_session_epoch(self.request.share_session_epoch)
            .with_topics(vec![topic])
    }
}
