//! Transactional producers of both protocol versions, with a model of their coordinator, and `read_committed` consumers.
//!
//! Copies of batches and markers arrive seconds late, at any replica that claims to lead. Producers give batches up and
//! abort, are fenced by a time-out, and their coordinator fails over. The model coordinator itself makes no mistakes.
//!
//! Not here: what must hold (`ledger.rs`), fixed sequences of events (`scenarios.rs`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jangbu_engine::Offset;
use jangbu_engine::batch::{Header, Marker};
use jangbu_panics::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::clients::{Clients, await_response, pause, target};
use super::records::{batch, delivered, transactional};
use super::world::{Replica, World};
use crate::partition::{Error, Guard};
use crate::producers::Refused;

/// Of a thousand requests, so many have a late copy.
const COPIES: u64 = 250;
/// Batches in one response.
const FETCH_BATCHES: usize = 12;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum State {
    #[default]
    Empty,
    Ongoing,
    /// Decided, with the marker not yet confirmed.
    Preparing,
}

/// What the coordinator knows of one producer.
#[derive(Debug, Default)]
struct Coordinator {
    state: State,
    producer_epoch: i16,
    epoch: i32,
}

/// One producer and its coordinator.
#[derive(Debug)]
pub(super) struct Transactor {
    world: Arc<World>,
    id: i64,
    is_v2: bool,
    coordinator: Mutex<Coordinator>,
    copies: Mutex<Vec<JoinHandle<()>>>,
}

impl Transactor {
    pub(super) fn new(world: &Arc<World>, id: i64) -> Arc<Self> {
        let is_v2 = world.draw(|random| random.chance(500));
        let (coordinator, copies) = Default::default();
        Arc::new(Self { world: Arc::clone(world), id, is_v2, coordinator, copies })
    }

    fn chance(&self, of_thousand: u64) -> bool {
        self.world.draw(|random| random.chance(of_thousand))
    }

    /// Runs transactions until it is told to end, and returns when none of its requests is under way.
    pub(super) async fn run(self: Arc<Self>, clients: Arc<Clients>) {
        let (mut number, mut epoch, mut sequence) = (0, 0, 0);
        let mut completing: Option<JoinHandle<()>> = None;
        while clients.go_on(&self.world) {
            number += 1;
            if !self.is_v2 {
                self.coordinator.lock().state = State::Ongoing;
            }
            let is_whole = self.write(number, epoch, &mut sequence).await;
            if let Some(previous) = completing.take() {
                previous.await.unwrap();
            }
            let is_timed_out = self.chance(100);
            let is_commit = is_whole && !is_timed_out && self.chance(600);
            let marker_epoch = epoch + i16::from(self.is_v2 || is_timed_out);
            {
                let mut coordinator = self.coordinator.lock();
                (coordinator.state, coordinator.producer_epoch) = (State::Preparing, marker_epoch);
            }
            let complete = Arc::clone(&self).complete(number, marker_epoch, is_commit);
            if self.is_v2 {
                // The next transaction starts while the marker is under way.
                completing = Some(tokio::spawn(complete));
            } else {
                complete.await;
                // A client that has given up a batch, or was fenced, asks for a new epoch (KIP-360).
                self.coordinator.lock().producer_epoch += i16::from(!is_whole || is_timed_out);
            }
            let next = self.coordinator.lock().producer_epoch;
            if next != epoch {
                (epoch, sequence) = (next, 0);
            }
        }
        if let Some(last) = completing {
            last.await.unwrap();
        }
        let copies = std::mem::take(&mut *self.copies.lock());
        for task in copies {
            task.await.unwrap();
        }
    }

    /// Sends the batches of a transaction. False if one was given up, which may still arrive.
    async fn write(self: &Arc<Self>, number: i64, epoch: i16, sequence: &mut i32) -> bool {
        for _ in 0..self.world.draw(|random| random.within(1..4)) {
            let (count, fill) = self.world.draw(|random| (random.within(1..4), random.next()));
            let count = i32::try_from(count).expect("a batch has few records");
            let plain = batch(self.id, *sequence, count, fill.to_be_bytes()[0]);
            let bytes = transactional(&plain, epoch, number);
            *sequence += count;
            let is_given_up = self.chance(120);
            if is_given_up || self.chance(COPIES) {
                let (this, bytes) = (Arc::clone(self), bytes.clone());
                self.later(async move { _ = this.produce(bytes).await });
            }
            if is_given_up {
                pause(&self.world).await;
                return false;
            }
            while let Err(error) = self.produce(bytes.clone()).await {
                if matches!(&error, Error::Refused(why) if !matches!(why, Refused::Unverified { .. }))
                {
                    self.world.fail(format!("the next batch of {number} is refused: {error}"));
                }
                if self.world.violation().is_some() || self.chance(50) {
                    return false;
                }
                pause(&self.world).await;
            }
            pause(&self.world).await;
        }
        true
    }

    /// Runs a request after a delay.
    fn later(&self, request: impl Future<Output = ()> + Send + 'static) {
        let delay_ms = if self.chance(600) { 0..150 } else { 150..2500 };
        let delay = self.world.draw(|random| random.millis(delay_ms));
        self.copies.lock().push(tokio::spawn(async move {
            sleep(delay).await;
            request.await;
        }));
    }

    /// The time between a leader and the coordinator, which is sometimes long enough for a transaction to end.
    async fn travel(&self) {
        let delay_ms = if self.chance(150) { 50..600 } else { self.world.plan.delay_ms.clone() };
        sleep(self.world.draw(|random| random.millis(delay_ms))).await;
    }

    /// Whether the coordinator confirms a transaction in `epoch`. Version 2 starts one, after the previous one's marker.
    async fn verify(&self, epoch: i16) -> bool {
        loop {
            self.travel().await;
            let mut coordinator = self.coordinator.lock();
            match coordinator.state {
                _ if coordinator.producer_epoch != epoch => return false,
                State::Preparing if self.is_v2 => {}
                State::Empty if self.is_v2 => {
                    coordinator.state = State::Ongoing;
                    return true;
                }
                state => return state == State::Ongoing,
            }
        }
    }

    /// One Produce request, as its handler serves it.
    async fn produce(&self, bytes: Bytes) -> Result<(), Error> {
        let (world, id) = (&self.world, self.id);
        let header = Header::parse(&bytes).expect("producers make whole batches");
        let (epoch, sequence) = (header.producer_epoch, header.base_sequence);
        let (replica, dead) = target(world).ok_or(Error::NotLeader)?;
        let serving = async {
            let guard = replica.verification(id, epoch)?;
            if guard.is_some() && !self.verify(epoch).await {
                return Err(Refused::Unverified { producer_id: id }.into());
            }
            self.travel().await;
            let guard = if self.is_v2 { guard.map(Guard::for_v2) } else { guard };
            replica.append_guarded(-1, None, guard, bytes, &header).await?.appended().await
        };
        let appended = await_response(&dead, serving).await;
        world.note(format_args!("producer {id}: {sequence} of epoch {epoch}: {appended:?}"));
        let offset = appended?.offset;
        world.judge(|oracle| oracle.ledger.acknowledged(&header, offset));
        Ok(())
    }

    /// Sends the marker of a decided transaction until it is confirmed.
    async fn complete(self: Arc<Self>, number: i64, producer_epoch: i16, is_commit: bool) {
        while self.world.violation().is_none() {
            let coordinator_epoch = self.coordinator.lock().epoch;
            let marker =
                Marker { producer_id: self.id, producer_epoch, coordinator_epoch, is_commit };
            if self.chance(COPIES) {
                let this = Arc::clone(&self);
                self.later(async move { _ = this.send_marker(marker, number).await });
            }
            let sent = self.send_marker(marker, number).await;
            if self.chance(100) {
                // The new coordinator finds the decision, and sends its marker whatever the old one was told.
                self.coordinator.lock().epoch += 1;
                continue;
            }
            match sent {
                Ok(()) => break,
                Err(Error::Refused(why)) => {
                    self.world.fail(format!("{marker:?} is refused: {why}"))
                }
                Err(_) => pause(&self.world).await,
            }
        }
        self.coordinator.lock().state = State::Empty;
    }

    async fn send_marker(&self, marker: Marker, number: i64) -> Result<(), Error> {
        let (replica, dead) = target(&self.world).ok_or(Error::NotLeader)?;
        let sent = await_response(&dead, replica.append_decision(marker, self.is_v2, number)).await;
        self.world.note(format_args!("{marker:?} of {number}: {sent:?}"));
        sent
    }
}

/// Fetches from any replica, at any offset, until it is told to end.
pub(super) async fn consume(clients: Arc<Clients>, world: Arc<World>) {
    while clients.go_on(&world) {
        sleep(world.draw(|random| random.millis(1..40))).await;
        let running = world.running();
        let Some((_, replica, dead)) = world.draw(|random| random.pick(&running)) else { continue };
        let (stable, bounds) = (replica.last_stable(), replica.bounds());
        if stable > bounds.high_watermark {
            world.fail(format!("{:#x} has LSO {stable} and {bounds:?}", replica.replica().0));
        }
        let (start, end) = (bounds.log_start.0, bounds.high_watermark.0);
        let back = world.draw(|random| random.within(0..(end - start).unsigned_abs().min(80) + 1));
        let from = Offset(end - i64::try_from(back).expect("offsets are small"));
        let delay = world.draw(|random| random.millis(0..80));
        let _ = await_response(&dead, fetch(&world, &replica, from, delay)).await;
    }
}

/// One `read_committed` fetch, with `delay` between reading the batches and the aborted index. The offsets delivered.
pub(super) async fn fetch(
    world: &World,
    replica: &Replica,
    from: Offset,
    delay: Duration,
) -> Result<Vec<i64>, Error> {
    let disk = &world.disk_of(replica.replica()).ok_or(Error::Stopped)?;
    let read = move |until| async move {
        let found = disk.memory(|image| {
            let batches = image.batches(from, until).take(FETCH_BATCHES);
            (from >= image.log_start).then(|| batches.cloned().collect::<Vec<_>>())
        });
        sleep(delay).await;
        // Out of range, which a consumer handles by starting elsewhere.
        found.ok_or(Error::Interrupted)
    };
    let list = move |end| async move { Ok(disk.memory(|image| image.aborted(from, end))) };
    let (batches, aborted) = replica.read_committed_with(from, read, list).await?;
    let records = delivered(&batches, aborted);
    world.judge(|oracle| oracle.delivered(replica.replica(), &batches, &records));
    Ok(records.iter().map(|record| record.offset.0).collect())
}
