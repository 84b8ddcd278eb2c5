//! `jangbu produce --transactional`: all input in one transaction, which commits only if every row was written.
//!
//! Invariant: the summary counts records as written only if the commit was acknowledged.

use std::time::{Duration, Instant};

use anyhow::anyhow;
use jangbu_cli::ProduceArgs;
use jangbu_client::{
    Client, ErrorCode, ProducerConfig, TransactionConfig, TransactionError, TransactionalProducer,
    murmur2,
};
use jangbu_formats::read::files::Input;
use jangbu_terminal::explain::Late;
use jangbu_terminal::{output, stop};
use tokio::sync::watch;

/// How long to wait for the markers after the transaction has ended, and how often to look.
const MARKERS_WAIT: Duration = Duration::from_secs(5);
const MARKERS_PAUSE: Duration = Duration::from_millis(10);

/// How the transaction ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Committed,
    /// It is aborted, or will be by its timeout.
    Aborted,
    /// The commit was sent but not acknowledged.
    Unknown,
}

impl Outcome {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Committed => "committed",
            Self::Aborted => "aborted",
            Self::Unknown => "unknown",
        }
    }
}

/// The transaction of one run.
pub(super) struct Transaction {
    pub(super) id: String,
    pub(super) producer: TransactionalProducer,
    client: Client,
    timeout: Duration,
    /// When the first record was sent.
    started: watch::Sender<Option<Instant>>,
}

impl Transaction {
    /// Begins it, which aborts any open transaction with the same id.
    pub(super) async fn begin(
        client: &Client,
        args: &ProduceArgs,
        inputs: &[Input],
        config: ProducerConfig,
        json: bool,
    ) -> anyhow::Result<Self> {
        let id = args.transactional_id.clone().unwrap_or_else(|| default_id(&args.topic, inputs));
        let timeout = Duration::from_millis(args.transaction_timeout);
        let config = TransactionConfig::new(&id).with_timeout(timeout).with_producer(config);
        let mut producer = client.transactional_producer(config).await.map_err(cause)?;
        producer.begin().await.map_err(cause)?;
        if !json {
            output::note(&format!("transactional id {id}, timeout {timeout:?}"));
        }
        let (client, started) = (client.clone(), watch::Sender::new(None));
        Ok(Self { id, producer, client, timeout, started })
    }

    /// Starts the timeout, unless it is running.
    pub(super) fn note_send(&self) {
        if self.started.borrow().is_none() {
            self.started.send_replace(Some(Instant::now()));
        }
    }

    /// Completes with the reason to give up: a signal, or the timeout, at which the coordinator aborts the transaction anyway.
    pub(super) fn interruption(&self) -> impl Future<Output = anyhow::Error> + use<> {
        let (mut started, timeout) = (self.started.subscribe(), self.timeout);
        async move {
            let expiry = async {
                let _ = started.wait_for(Option::is_some).await;
                tokio::time::sleep(timeout).await;
            };
            tokio::select! {
                () = stop::asked() => anyhow!("interrupted"),
                () = expiry => timed_out(timeout),
            }
        }
    }

    /// Commits if `loaded` is a success, and otherwise aborts.
    pub(super) async fn end(
        &mut self,
        loaded: anyhow::Result<()>,
    ) -> (Outcome, anyhow::Result<()>) {
        let error = match loaded {
            Err(error) => error,
            Ok(()) => match self.producer.commit().await {
                Ok(()) => {
                    await_markers(&self.client, &self.id).await;
                    return (Outcome::Committed, Ok(()));
                }
                Err(error @ (TransactionError::Retriable(_) | TransactionError::InDoubt(_))) => {
                    let advice = format!(
                        "the commit was not acknowledged, so either all records are written or none; check with \
                         `jangbu txn describe {}` before loading again",
                        self.id
                    );
                    return (Outcome::Unknown, Err(cause(error).context(advice)));
                }
                Err(error) => cause(error),
            },
        };
        let error = self.explain(error);
        match self.producer.abort().await {
            Ok(()) => await_markers(&self.client, &self.id).await,
            Err(TransactionError::Retriable(reason)) => output::note(&format!(
                "warning: cannot abort now ({reason}); read-committed consumers wait until the transaction times out, or \
                 until `jangbu txn abort {}`",
                self.id
            )),
            // Whatever fenced the producer has aborted its transaction.
            Err(_) => {}
        }
        (Outcome::Aborted, Err(error))
    }

    /// Brokers use the same codes for a transaction that timed out and for one that was taken over.
    fn explain(&self, error: anyhow::Error) -> anyhow::Error {
        let code = error.downcast_ref::<jangbu_client::Error>().and_then(|error| error.code());
        let was_ended = matches!(
            code,
            Some(
                ErrorCode::ProducerFenced
                    | ErrorCode::InvalidProducerEpoch
                    | ErrorCode::InvalidTxnState
                    | ErrorCode::TransactionAbortable
            )
        );
        if !was_ended {
            return error;
        }
        if self.started.borrow().is_some_and(|started| started.elapsed() >= self.timeout) {
            return timed_out(self.timeout);
        }
        error.context(format!(
            "the broker ended the transaction, as it does after `jangbu txn abort` or when another load uses the \
             transactional id {}",
            self.id
        ))
    }
}

/// The coordinator responds before it writes the markers. Waiting for them lets the next command see the outcome.
pub(crate) async fn await_markers(client: &Client, id: &str) {
    let waiting = async {
        while client.describe_transaction(id).await.is_ok_and(|it| it.is_open()) {
            tokio::time::sleep(MARKERS_PAUSE).await;
        }
    };
    let _ = tokio::time::timeout(MARKERS_WAIT, waiting).await;
}

/// The error that `explain.rs` knows.
pub(crate) fn cause(error: TransactionError) -> anyhow::Error {
    jangbu_client::Error::from(error).into()
}

fn timed_out(timeout: Duration) -> anyhow::Error {
    Late(format!(
        "the load did not finish within the transaction timeout of {timeout:?}; run it again with a longer \
         --transaction-timeout (up to the broker config transaction.max.timeout.ms, by default 15m), or split the input"
    ))
    .into()
}

/// The same for the same files, host and topic, so that repeating a killed load aborts its transaction at once. Streams get a
/// unique one, because concurrent loads would fence each other.
fn default_id(topic: &str, inputs: &[Input]) -> String {
    let path = |input: &Input| input.bytes.and(input.path.as_ref()?.canonicalize().ok());
    let paths: Option<Vec<_>> = inputs.iter().map(path).collect();
    // With the line end that earlier releases hashed, so that the id stays the same.
    let host = jangbu_base::platform::host_name() + "\n";
    let source = match paths {
        Some(paths) => format!("{host}{paths:?}"),
        None => format!("{host}{} {:?}", std::process::id(), std::time::SystemTime::now()),
    };
    format!("jangbu-produce-{topic}-{:08x}", murmur2(source.as_bytes()))
}
