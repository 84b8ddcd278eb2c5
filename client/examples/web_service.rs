//! A web service that produces each `POST /orders`, counts the orders in a consumer group, and shuts down without losing any.
//!
//!     cargo run --release -p jangbu-client --example web_service -- 127.0.0.1:9092 orders 127.0.0.1:8080
//!     curl -d 'two apples' 127.0.0.1:8080/orders; curl 127.0.0.1:8080/orders

#![allow(clippy::print_stdout, reason = "an example shows what it does")]
#![allow(dead_code, reason = "the test that runs every example calls `run`, not `main`")]

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use jangbu_client::{
    Bytes, Client, Config, Consumer, ConsumerConfig, GroupConfig, OffsetReset, Producer,
    ProducerConfig, Record,
};
use tokio::net::TcpListener;
use tokio::sync::oneshot;

type Failure = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let mut args = std::env::args().skip(1);
    let brokers = args.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let topic = args.next().unwrap_or_else(|| "orders".to_owned());
    let address = args.next().unwrap_or_else(|| "127.0.0.1:8080".to_owned());
    let interrupted = async { drop(tokio::signal::ctrl_c().await) };
    let count = run(&brokers, &topic, TcpListener::bind(address).await?, interrupted).await?;
    println!("counted {count} orders");
    Ok(())
}

struct Service {
    producer: Producer,
    topic: String,
    counted: AtomicU64,
}

/// Serves until `shutdown`, and returns how many orders it has consumed.
pub(crate) async fn run(
    brokers: &str,
    topic: &str,
    listener: TcpListener,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> Result<u64, Failure> {
    let client = Client::connect(Config::for_brokers(brokers)).await?;
    let producer = client.producer(ProducerConfig::default());
    let service = Arc::new(Service { producer, topic: topic.to_owned(), counted: 0.into() });
    let config = ConsumerConfig::default().with_offset_reset(OffsetReset::Earliest);
    let mut consumer =
        client.consumer(config.with_group(GroupConfig::new(format!("{topic}-counter"))));
    consumer.subscribe([topic])?;

    let routes = axum::Router::new().route("/orders", post(add).get(count));
    let (stop, stopped) = oneshot::channel::<()>();
    let serving = async {
        // Requests in progress finish first, each with its acknowledgement.
        let app = routes.with_state(Arc::clone(&service));
        axum::serve(listener, app).with_graceful_shutdown(shutdown).await?;
        service.producer.close().await;
        drop(stop);
        Ok(())
    };
    tokio::try_join!(serving, consume(consumer, &service, stopped))?;
    Ok(service.counted.load(Ordering::Relaxed))
}

async fn add(State(service): State<Arc<Service>>, order: Bytes) -> (StatusCode, String) {
    let sent =
        async { service.producer.send(&service.topic, Record::from_value(order)).await?.await };
    match sent.await {
        Ok(delivered) => (StatusCode::CREATED, format!("partition {}\n", delivered.partition)),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}

async fn count(State(service): State<Arc<Service>>) -> String {
    format!("{}\n", service.counted.load(Ordering::Relaxed))
}

async fn consume(
    mut consumer: Consumer,
    service: &Service,
    mut stopped: oneshot::Receiver<()>,
) -> Result<(), Failure> {
    loop {
        tokio::select! {
            _ = &mut stopped => break,
            received = consumer.next_record() => {
                received?;
                service.counted.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
    // Commits what was counted, and leaves the group so that another instance takes over at once.
    Ok(consumer.close().await?)
}
