//! The share session with one leader: sends what the state asks for, one request at a time.
//!
//! The session has its own connection, and ends with it. Acknowledgements are never retried: the broker releases the
//! records of a session that has ended, and a new leader knows none of its predecessor's locks.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::{ShareAcknowledgeRequest, ShareFetchResponse};
use tokio::time::{Instant, timeout, timeout_at};
use uuid::Uuid;

use super::acquired::{Origin, pick};
use super::state::{Acks, Fetch, Step};
use super::{Place, Shared, requests, routing};
use crate::cluster::OVERDUE;
use crate::connection::Connection;
use crate::deadline::after;
use crate::error::About;
use crate::{BrokerId, Error, ErrorCode, Result, logging};

/// The epochs that open and close a session.
const OPEN: i32 = 0;
const CLOSE: i32 = -1;
/// The first version of ShareAcknowledge with lock renewal (KIP-1222).
const VERSION_RENEW: i16 = 2;
/// Assumed if a response does not state the lock duration: the longest that Kafka allows.
const LOCK_DURATION_MAX: Duration = Duration::from_secs(3600);

struct Session {
    shared: Arc<Shared>,
    broker: BrokerId,
    connection: Option<Connection>,
    epoch: i32,
    /// The partitions that the broker has in the session.
    places: BTreeSet<Place>,
    failures: u32,
}

/// Opens sessions with `broker` whenever it leads assigned partitions, until the task is aborted.
pub(super) async fn run(shared: Arc<Shared>, broker: BrokerId) {
    let mut session = Session {
        shared: Arc::clone(&shared),
        broker,
        connection: None,
        epoch: OPEN,
        places: BTreeSet::new(),
        failures: 0,
    };
    loop {
        let changed = shared.changed.notified();
        let (step, passes_turn) = shared.state().next_step(broker, &shared.config, Instant::now());
        if passes_turn {
            shared.changed.notify_waiters();
        }
        let (result, sent) = match step {
            Step::Connect(places) => (session.connect(&places).await, Acks::new()),
            Step::Fetch(fetch) => (session.fetch(&fetch).await, fetch.acks),
            Step::Acknowledge { acks, renews } => (session.acknowledge(&acks, renews).await, acks),
            Step::Close => (session.close().await, Acks::new()),
            Step::Wait(Some(until)) => {
                let _ = timeout_at(until, changed).await;
                continue;
            }
            Step::Wait(None) => {
                changed.await;
                continue;
            }
        };
        if let Err(error) = result {
            session.connection = None;
            shared.update(|state| state.lose_session(broker, &sent, &error));
            session.pause(&error);
            session.report(error);
        }
    }
}

impl Session {
    async fn connect(&mut self, places: &BTreeSet<Place>) -> Result<()> {
        let opening = self.shared.cluster.open_broker(self.broker);
        self.connection = Some(self.while_leading(places, Duration::ZERO, opening).await?);
        (self.epoch, self.places) = (OPEN, BTreeSet::new());
        self.shared.state().leader(self.broker).is_open = true;
        Ok(())
    }

    fn connection(&self) -> &Connection {
        self.connection.as_ref().expect("the state has requests only for an open session")
    }

    fn next_epoch(&mut self) -> i32 {
        let next = self.epoch.checked_add(1).unwrap_or(1);
        std::mem::replace(&mut self.epoch, next)
    }

    async fn fetch(&mut self, fetch: &Fetch) -> Result<()> {
        let request = requests::fetch(fetch, &self.places)
            .with_group_id(Some(self.shared.coordinator.group_id()))
            .with_member_id(Some(self.shared.member_id.clone()))
            .with_share_session_epoch(self.next_epoch())
            .with_max_bytes(self.shared.config.bytes_max);
        self.places.clone_from(&fetch.places);
        let connection = self.connection();
        let call = async { connection.submit(&request, fetch.wait)?.response().await };
        let response = self.while_leading(&self.places, fetch.wait, call).await?;
        let message = response.error_message.as_deref();
        self.check(response.error_code, message, "share fetch")?;
        self.receive(fetch, response)
    }

    fn receive(&mut self, fetch: &Fetch, response: ShareFetchResponse) -> Result<()> {
        let (shared, broker, fetched) = (Arc::clone(&self.shared), self.broker, Instant::now());
        let lock_duration = lock_duration(response.acquisition_lock_timeout_ms);
        let places: BTreeMap<_, _> = fetch.places.iter().map(|it| (id(it), it)).collect();
        let (mut codes, mut acquired, mut errors) = (Codes::new(), Vec::new(), Vec::new());
        for topic in response.responses {
            for data in topic.partitions {
                let Some(&place) = places.get(&(topic.topic_id, data.partition_index)) else {
                    continue;
                };
                let message = data.acknowledge_error_message.as_ref().map(ToString::to_string);
                codes.insert(id(place), (data.acknowledge_error_code, message));
                let about = || shared.about("share fetch from", &place.at);
                errors.extend(
                    Error::check(data.error_code, data.error_message.as_deref(), about).err(),
                );
                if !data.acquired_records.is_empty() {
                    let origin =
                        Arc::new(Origin { broker, place: place.clone(), fetched, lock_duration });
                    acquired.push((pick(data, &origin, &*shared.cluster.config.metrics)?, origin));
                }
            }
        }
        match errors.first() {
            Some(error) if acquired.is_empty() => self.pause(error),
            _ => self.failures = 0,
        }
        shared.update(|state| {
            state
                .settle(broker, &fetch.acks, |place| self.outcome(&codes, place).map(|()| fetched));
            for (picked, origin) in acquired {
                state.add(&origin, picked);
            }
        });
        errors.into_iter().for_each(|error| self.report(error));
        Ok(())
    }

    /// Fails if the broker cannot renew locks.
    fn check_renewal(&self) -> Result<()> {
        let connection = self.connection();
        if connection.version::<ShareAcknowledgeRequest>()? < VERSION_RENEW {
            return Err(connection.unsupported("lock renewal"));
        }
        Ok(())
    }

    async fn acknowledge(&mut self, acks: &Acks, renews: bool) -> Result<()> {
        if renews && let Err(error) = self.check_renewal() {
            self.shared.update(|state| state.settle(self.broker, acks, |_| Err(error.clone())));
            return Ok(());
        }
        let request = requests::acknowledge(acks)
            .with_group_id(Some(self.shared.coordinator.group_id()))
            .with_member_id(Some(self.shared.member_id.clone()))
            .with_share_session_epoch(self.next_epoch())
            .with_is_renew_ack(renews);
        let places = self.places.iter().chain(acks.keys()).cloned().collect();
        let call = self.connection().call(&request);
        let response = self.while_leading(&places, Duration::ZERO, call).await?;
        let message = response.error_message.as_deref();
        self.check(response.error_code, message, "acknowledge")?;
        let mut codes = Codes::new();
        for topic in response.responses {
            for data in topic.partitions {
                let message = data.error_message.map(|message| message.to_string());
                codes.insert((topic.topic_id, data.partition_index), (data.error_code, message));
            }
        }
        let expires = Instant::now() + lock_duration(response.acquisition_lock_timeout_ms);
        let outcome = |place: &Place| self.outcome(&codes, place).map(|()| expires);
        self.shared.update(|state| state.settle(self.broker, acks, outcome));
        Ok(())
    }

    async fn close(&mut self) -> Result<()> {
        if self.epoch != OPEN {
            self.epoch = CLOSE;
            self.acknowledge(&Acks::new(), false).await?;
        }
        self.connection = None;
        self.shared.update(|state| state.end_session(self.broker));
        Ok(())
    }

    fn check(&self, code: i16, message: Option<&str>, what: &str) -> Result<()> {
        let group = &self.shared.config.group;
        Error::check(code, message, || {
            About::from(format!("{what} for group {group}")).group(group)
        })
        .map_err(|error| error.at(self.connection().address()))
    }

    fn outcome(&self, codes: &Codes, place: &Place) -> Result<()> {
        let about = || self.shared.about("acknowledge in", &place.at);
        let omitted = || Error::malformed("a response", "it omits the partition").asking(about);
        let (code, message) = codes.get(&id(place)).ok_or_else(omitted)?;
        Error::check(*code, message.as_deref(), about)
    }

    /// Waits for `call`, unless it is overdue and all of `places` have other leaders: a broker that hangs or is cut off
    /// does not close its connections.
    async fn while_leading<T>(
        &self,
        places: &BTreeSet<Place>,
        wait: Duration,
        call: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let (mut call, mut patience) = (pin!(call), wait.saturating_add(OVERDUE));
        loop {
            if let Ok(result) = timeout(patience, &mut call).await {
                return result;
            }
            let has_moved = |Place { at, .. }: &Place| {
                self.shared
                    .cluster
                    .leader(&at.topic, at.partition)
                    .is_some_and(|leader| leader != self.broker)
            };
            if places.iter().all(has_moved) {
                let about = format!("share session with broker {}", self.broker.0);
                return Err(Error::refused(about, ErrorCode::NotLeaderOrFollower));
            }
            self.shared.reroute.notify_one();
            patience = OVERDUE;
        }
    }

    /// Delays the next fetch.
    fn pause(&mut self, error: &Error) {
        self.failures = self.failures.saturating_add(1);
        let config = &self.shared.cluster.config;
        let pause = if is_transient(error) {
            routing::backoff(config, self.failures)
        } else {
            config.backoff(self.failures)
        };
        self.shared.state().leader(self.broker).retry_at = Some(after(Instant::now(), pause));
    }

    /// Looks for a new leader, or passes the error to the application.
    fn report(&self, error: Error) {
        logging::debug!(broker = self.broker.0, %error, "share request failed");
        if is_transient(&error) {
            self.shared.reroute.notify_one();
        } else {
            self.shared.update(|state| state.error = Some(error));
        }
    }
}

/// The error code and message for each partition's acknowledgements.
type Codes = BTreeMap<(Uuid, i32), (i16, Option<String>)>;

fn id(place: &Place) -> (Uuid, i32) {
    (place.topic_id, place.at.partition)
}

fn is_transient(error: &Error) -> bool {
    error.is_retriable() || error.code() == Some(ErrorCode::FencedStateEpoch)
}

fn lock_duration(ms: i32) -> Duration {
    u64::try_from(ms).ok().filter(|ms| *ms > 0).map_or(LOCK_DURATION_MAX, Duration::from_millis)
}
