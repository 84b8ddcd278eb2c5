//! A whole service: it keeps account balances in an embedded store, and publishes each change exactly once, whenever it is killed.
//! It also starts and accepts deposits while the cluster is down.
//!
//!     cargo run -p jangbu-tools --example outbox_service -- 127.0.0.1:9092 balances ./service-data 127.0.0.1:8080
//!     curl -d 25 127.0.0.1:8080/accounts/ada; curl 127.0.0.1:8080/health; curl 127.0.0.1:8080/metrics
//!
//! A deposit writes the balance and its event in one append. The relay sends events together with its cursor in one transaction.

#![allow(clippy::print_stdout, reason = "an example shows what it does")]
#![allow(dead_code, reason = "the test that runs it calls `run`, not `main`")]

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use futures_util::FutureExt;
use jangbu_client::{
    Bytes, Client, Config, ConsumerConfig, ErrorCode, NewTopic, Position, Record, Security,
    TransactionConfig,
};
use jangbu_engine::embedded::{self, Condition, Log, LogOptions, NewRecord, Store};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

/// The compacted topic in which relays keep their cursors, by the identity of their outbox.
const CURSORS: &str = "outbox-cursors";
const TRANSACTION_RECORDS_MAX: usize = 1000;
const PAUSE: Duration = Duration::from_secs(1);

#[tokio::main]
async fn main() -> Result<()> {
    let mut args = std::env::args().skip(1);
    let mut next = |default: &str| args.next().unwrap_or_else(|| default.to_owned());
    let (brokers, topic, dir) = (next("127.0.0.1:9092"), next("balances"), next("service-data"));
    run(&brokers, &topic, &dir, &next("127.0.0.1:8080")).await
}

struct Service {
    store: Store,
    balances: Log,
    outbox: Log,
    client: Client,
    topic: String,
    metrics: PrometheusHandle,
    /// Why the relay is not running.
    relay_error: Mutex<Option<String>>,
}

/// Serves until SIGTERM.
pub(crate) async fn run(brokers: &str, topic: &str, dir: &str, address: &str) -> Result<()> {
    let store = Store::open(dir)?;
    let service = Arc::new(Service {
        balances: store.log_with("balances", LogOptions::new().compacted(true))?,
        outbox: store.log("outbox")?,
        store,
        metrics: PrometheusBuilder::new().install_recorder()?,
        client: Client::lazy(Config::for_brokers(brokers), Security::default()),
        topic: topic.to_owned(),
        relay_error: Mutex::new(Some("starting".to_owned())),
    });
    let routes = axum::Router::new()
        .route("/accounts/{name}", post(deposit))
        .route("/health", get(health))
        .route("/metrics", get(metrics))
        .with_state(Arc::clone(&service));
    let (listener, mut terminate) =
        (TcpListener::bind(address).await?, signal(SignalKind::terminate())?);
    println!("listening on {}", listener.local_addr()?);
    let shutdown = async move {
        terminate.recv().await;
    };
    // The relay can stop at any point: its next run ends the open transaction.
    tokio::select! {
        served = axum::serve(listener, routes).with_graceful_shutdown(shutdown) => served?,
        relayed = service.relay() => relayed?,
    }
    Ok(service.store.close()?)
}

async fn deposit(
    State(service): State<Arc<Service>>,
    Path(name): Path<String>,
    amount: String,
) -> (StatusCode, String) {
    let Ok(amount) = amount.trim().parse() else {
        return (StatusCode::BAD_REQUEST, "the amount must be a whole number\n".to_owned());
    };
    match service.deposit(&name, amount).await {
        Ok(balance) => (StatusCode::OK, format!("{balance}\n")),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
    }
}

async fn health(State(service): State<Arc<Service>>) -> (StatusCode, String) {
    let (cluster, relay) = (service.client.status(), service.relay_error().clone());
    let is_healthy = cluster.is_connected() && relay.is_none();
    let (relay, backlog) = (relay.as_deref().unwrap_or("running"), service.backlog());
    let code = if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, format!("cluster: {cluster}\nrelay: {relay}\nbacklog: {backlog}\n"))
}

async fn metrics(State(service): State<Arc<Service>>) -> String {
    metrics::gauge!("outbox_backlog_records").set(service.backlog() as f64);
    service.metrics.render()
}

impl Service {
    /// The events that are not published, up to one transaction's. Offsets do not count them: a restored log has a gap.
    fn backlog(&self) -> usize {
        tokio::task::block_in_place(|| self.outbox.range(..).take(TRANSACTION_RECORDS_MAX).count())
    }

    fn relay_error(&self) -> std::sync::MutexGuard<'_, Option<String>> {
        self.relay_error.lock().expect("no code panics while it holds this lock")
    }

    /// Returns the new balance once it is synced. Concurrent deposits need no lock: the one that loses reads again.
    async fn deposit(&self, name: &str, amount: u64) -> Result<u64> {
        loop {
            let old = self.balances.get_async(name).await?;
            let balance = old.as_ref().map_or(Ok(0), |record| number(record.value()))?;
            let balance = balance.checked_add(amount).context("the balance would overflow")?;
            let (text, version) = (balance.to_string(), old.map(|record| record.version()));
            let batch = self
                .store
                .batch()
                .require(&self.balances, Condition::version(name, version))
                .append(&self.balances, [NewRecord::keyed(name, &text)])
                .append(&self.outbox, [NewRecord::keyed(name, &text)]);
            match batch.commit_async().await {
                Err(embedded::Error::Conflict(_)) => {}
                written => return Ok(written.map(|_| balance)?),
            }
        }
    }

    /// Starts again after any error of the cluster, from the cursor that is committed there.
    async fn relay(&self) -> Result<()> {
        loop {
            let Err(error) = self.relay_until_error().await;
            ensure!(
                error.is::<jangbu_client::Error>() || error.is::<jangbu_client::TransactionError>(),
                error
            );
            *self.relay_error() = Some(error.to_string());
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn relay_until_error(&self) -> Result<std::convert::Infallible> {
        // A recreated outbox has another identity, so it never continues from the old one's cursor.
        let id = format!("outbox-{}", self.outbox.id());
        // This fences the previous run and ends its transaction, so the cursor is final.
        let mut producer = self.client.transactional_producer(TransactionConfig::new(&id)).await?;
        let cursor = self.committed_cursor(&id).await?.unwrap_or(self.outbox.start());
        // A restored backup has an earlier end. Its new events follow a gap, so they are all beyond the cursor.
        if cursor > self.outbox.end() {
            *self.relay_error() = None;
            self.outbox.wait_async(cursor).await?;
        }
        let mut events = self.outbox.follow(cursor);
        *self.relay_error() = None;
        loop {
            self.outbox.trim_async(events.position()).await?;
            let mut next = events.next().await;
            producer.begin().await?;
            for count in 1.. {
                let Some(event) = next.transpose()? else { break };
                let [key, value] =
                    [event.key().unwrap_or_default(), event.value()].map(Bytes::copy_from_slice);
                producer.send(&self.topic, Record::from_value(value).with_key(key)).await?;
                let more = (count < TRANSACTION_RECORDS_MAX).then(|| events.next().now_or_never());
                next = more.flatten().flatten();
            }
            let cursor = Record::from_value(events.position().to_string()).with_key(id.clone());
            producer.send(CURSORS, cursor).await?;
            producer.commit().await?;
        }
    }

    async fn committed_cursor(&self, id: &str) -> Result<Option<u64>> {
        let configs = vec![("cleanup.policy".to_owned(), "compact".to_owned())];
        let name = CURSORS.to_owned();
        let topic = NewTopic { name, partitions: Some(1), configs, ..NewTopic::default() };
        match self.client.create_topic(&topic).await {
            Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => {}
            created => created?,
        }
        let end = self.client.offset(CURSORS, 0, Position::Latest).await?;
        let (mut consumer, mut cursor) = (self.client.consumer(ConsumerConfig::default()), None);
        consumer.assign_at(CURSORS, 0, Position::Earliest).await?;
        while consumer.position(CURSORS, 0) < Some(end) {
            let records =
                consumer.poll(PAUSE / 10).await?.into_iter().map(|received| received.record);
            let own = records.filter(|record| record.key.as_deref() == Some(id.as_bytes()));
            cursor = own.last().map_or(cursor, |record| record.value);
        }
        cursor.as_deref().map(number).transpose()
    }
}

fn number(text: &[u8]) -> Result<u64> {
    Ok(str::from_utf8(text)?.parse()?)
}
