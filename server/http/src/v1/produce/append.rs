//! Appends the batches of an HTTP request on the leader of their partitions, through the Kafka port's write path.
//!
//! Invariants:
//! - After a batch fails for a reason that may pass, no later batch of its partition is proposed.
//! - A failure is in doubt unless the batch is certainly not in the log.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use uuid::Uuid;

use crate::relay::Operation;
use crate::v1::context::Context;
use crate::v1::error::{ApiError, Kind};
use jangbu_base::protocol::Key;
use jangbu_base::security::acl;
use jangbu_broker::load;
use jangbu_controller::Topic;
use jangbu_panics::contained;
use jangbu_produce::check::Rejection;
use jangbu_produce::order::{ProduceOrder, Target};
use jangbu_produce::{Destination, Proposed, append};
use jangbu_replication::partition;

/// How long the batches of one call may take.
pub(super) const TIMEOUT: Duration = Duration::from_secs(20);
/// The version of Produce whose rules apply.
const PRODUCE_VERSION: i16 = 13;
/// Partitions that are worked on at the same time.
const PARTITIONS_MAX: usize = 64;
/// Batches of one partition that wait for their commit.
const IN_FLIGHT_MAX: usize = 8;
/// Invalid records that a failure names.
const CULPRITS_MAX: usize = 16;
/// A response repeats a message for each record of a batch.
const MESSAGE_CHARS_MAX: usize = 300;

/// Appends batches, which follow each other in the payload. The output has an [`Outcome`] for each.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Append {
    pub(super) author: Author,
    pub(super) topic: Uuid,
    /// The partition and size of each batch. Those of one partition are adjacent and in order.
    pub(super) batches: Vec<(i32, usize)>,
}

/// Who writes, which decides how that is authorized.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Author {
    /// Needs Write on the topic.
    #[default]
    Caller,
    /// A broker, for a share group. The topic must accept dead letters.
    DeadLetters,
}

/// The base offset of a batch, or why it has none.
pub(crate) type Outcome = Result<i64, Failure>;

/// Why a batch was not acknowledged.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Failure {
    pub(super) error: ApiError,
    /// The invalid records that caused it, by their index in the batch.
    pub(super) culprits: Vec<(usize, String)>,
}

impl Failure {
    /// A batch that was not attempted, because it must not overtake one that failed.
    pub(super) fn skipped() -> Self {
        ApiError::unavailable("not written, because earlier records of the partition failed").into()
    }

    /// Whether the batch would fail again, so that later batches need not wait for it.
    pub(super) fn is_final(&self) -> bool {
        !self.error.is_retriable()
    }

    /// Whether another attempt, perhaps on another leader, is safe and may soon succeed.
    pub(super) fn is_transient(&self) -> bool {
        let is_lasting = matches!(
            self.error.kafka_error(),
            Some(ResponseError::NotEnoughReplicas | ResponseError::KafkaStorageError)
        );
        self.error.is_retriable() && !self.error.is_in_doubt() && !is_lasting
    }
}

/// Afterwards a failure is a timeout exactly if it is in doubt.
impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        let message = clip(error.message());
        let error = match (error.kind(), error.kafka_error()) {
            _ if error.is_in_doubt() => {
                ApiError::timeout(format!("the record may have been written: {message}")).in_doubt()
            }
            (Kind::Timeout, _) => ApiError::unavailable(message),
            (_, Some(code)) => ApiError::kafka(code, message),
            (kind, None) => kind.error(message),
        };
        Self { error, culprits: Vec::new() }
    }
}

impl From<Rejection> for Failure {
    fn from(Rejection { refusal, records, is_in_doubt }: Rejection) -> Self {
        let culprits = records.iter().take(CULPRITS_MAX);
        let culprits: Vec<_> = culprits
            .filter_map(|(index, reason)| Some((usize::try_from(*index).ok()?, clip(reason))))
            .collect();
        let error = match (culprits.first(), refusal.code) {
            (Some((_, reason)), code) => {
                ApiError::kafka(code, format!("its batch has an invalid record: {reason}"))
            }
            // The receiving node has checked the partition, so this node's metadata is behind.
            (None, ResponseError::UnknownTopicOrPartition) => behind(),
            (None, code) if refusal.message.is_empty() => code.into(),
            (None, _) => refusal.into(),
        };
        Self { culprits, ..Self::from(if is_in_doubt { error.in_doubt() } else { error }) }
    }
}

fn behind() -> ApiError {
    ApiError::unavailable("the partition's leader does not know it yet")
}

fn clip(message: &str) -> String {
    message.chars().take(MESSAGE_CHARS_MAX).collect()
}

impl Operation for Append {
    const NAME: &'static str = "produce.append";
    type Output = Vec<Outcome>;

    async fn run(
        self,
        context: Context,
        mut payload: Bytes,
    ) -> Result<(Self::Output, Bytes), ApiError> {
        let mut batches = Vec::with_capacity(self.batches.len());
        for (partition, size) in self.batches {
            if size > payload.len() {
                return Err(ApiError::invalid("the payload is shorter than its batches"));
            }
            batches.push((partition, payload.split_to(size)));
        }
        Ok((here(context, self.author, self.topic, batches).await?, Bytes::new()))
    }
}

/// Appends `batches`, each with its partition, on this node.
pub(super) async fn here(
    context: Context,
    author: Author,
    topic: Uuid,
    batches: Vec<(i32, Bytes)>,
) -> Result<Vec<Outcome>, ApiError> {
    let (broker, begun) = (&context.broker, Instant::now());
    let found = match author {
        Author::Caller => {
            broker.authorized_topic_by_id(&context.access, acl::Operation::Write, topic)
        }
        Author::DeadLetters => {
            let accepting = broker.topic_by_id(topic).filter(|it| it.extra.accepts_dead_letters);
            accepting.ok_or(ResponseError::UnknownTopicId)
        }
    };
    let topic = match found {
        Err(ResponseError::UnknownTopicId) => return Err(behind()),
        found => found?,
    };
    jangbu_produce::check_topic(&topic)?;
    let bytes = batches.iter().map(|(_, bytes)| bytes.len()).sum();
    let admission = match broker.admission.admit_now(bytes) {
        Ok(permit) => permit,
        Err(_) => {
            let waited = tokio::time::timeout(TIMEOUT / 2, broker.admission.admit(bytes)).await;
            broker.metrics.throttled(begun.elapsed());
            waited.map_err(|_| ApiError::busy("the leader's request memory is full"))?
        }
    };
    // In its own task, so that the batches hold their memory and are counted even if the client disconnects.
    let appending = tokio::spawn(contained(async move {
        let _admission = admission;
        append_all(&context, &topic, &batches, begun).await
    }));
    appending.await.map_err(|_| ApiError::internal("the append failed").in_doubt())
}

async fn append_all(
    context: &Context,
    topic: &Arc<Topic>,
    batches: &[(i32, Bytes)],
    begun: Instant,
) -> Vec<Outcome> {
    let (broker, order) = (&*context.broker, &ProduceOrder::default());
    let shared = append::Context { broker, order, acks: -1, deadline: (begun + TIMEOUT).into() };
    let writer = Writer { context, topic, shared };
    let partitions: Vec<_> =
        batches.chunk_by(|a, b| a.0 == b.0).map(|batches| writer.write(batches)).collect();
    let outcomes: Vec<Outcome> = stream::iter(partitions).buffered(PARTITIONS_MAX).concat().await;
    let errors = outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
    let codes: Vec<i16> = errors.filter_map(Failure::kafka_code).collect();
    broker.metrics.count_response(Key::Kafka(ApiKey::Produce), begun, &codes);
    outcomes
}

impl Failure {
    fn kafka_code(&self) -> Option<i16> {
        let in_doubt = self.error.is_in_doubt().then_some(ResponseError::RequestTimedOut);
        self.error.kafka_error().or(in_doubt).map(|error| error.code())
    }
}

#[derive(Clone, Copy)]
struct Writer<'a> {
    context: &'a Context,
    topic: &'a Arc<Topic>,
    shared: append::Context<'a>,
}

impl Writer<'_> {
    /// Writes the batches of one partition. A proposal may wait for the result of the one before, so both steps run at once.
    async fn write(self, batches: &[(i32, Bytes)]) -> Vec<Outcome> {
        let (sender, mut proposals) = mpsc::channel(IN_FLIGHT_MAX);
        let proposing = async move {
            for (index, bytes) in batches {
                let proposed = self.propose(*index, bytes.clone()).await.map_err(Failure::from);
                let stops = proposed.as_ref().is_err_and(|failure| !failure.is_final());
                if sender.send(proposed.map(Box::new)).await.is_err() || stops {
                    break;
                }
            }
        };
        let committing = async {
            let mut outcomes = Vec::with_capacity(batches.len());
            while let Some(proposed) = proposals.recv().await {
                outcomes.push(match proposed {
                    Ok(proposed) => self.commit(*proposed).await,
                    Err(failure) => Err(failure),
                });
            }
            outcomes.resize_with(batches.len(), || Err(Failure::skipped()));
            outcomes
        };
        tokio::join!(proposing, committing).1
    }

    async fn propose(self, index: i32, records: Bytes) -> Result<Proposed, Rejection> {
        let topic = self.topic;
        let partition = jangbu_produce::find_partition(self.shared.broker, topic, index)?;
        // Checked first, because an abdication during the proposal leaves it in doubt.
        if partition.has_abdicated() {
            return Err(append::rejection(&partition::Error::NotLeader));
        }
        // The opt-in makes the topic strict, but the replica learns that a moment after the metadata.
        if topic.extra.accepts_dead_letters {
            partition.set_durability(topic.settings.durability);
        }
        let target = Target::new("", topic.id, index);
        let to = Destination { topic, index, partition, target, guard: None };
        let registry = &self.context.coordinators.schemas;
        jangbu_produce::propose(self.shared, registry, to, PRODUCE_VERSION, records).await
    }

    async fn commit(self, Proposed { batch, proposal, .. }: Proposed) -> Outcome {
        let appended = self.shared.commit(&batch, proposal).await?;
        self.shared.broker.metrics.produced(&batch.header, Some(&*self.topic.traffic));
        if let Some(tap) = self.shared.broker.load.tap() {
            let writer =
                load::Writer::Client(self.context.access.caller(), self.context.client().id);
            tap.produced(batch.partition.id(), &batch.header, writer);
        }
        Ok(appended.offset.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_batch_that_is_certainly_not_in_the_log_is_sent_again() {
        let failure = |code, is_in_doubt| {
            let failure = Failure::from(Rejection { is_in_doubt, ..Rejection::new(code, "why") });
            (failure.error.kind(), failure.is_transient(), failure.is_final())
        };
        let (moved, timed_out) =
            (ResponseError::NotLeaderOrFollower, ResponseError::RequestTimedOut);
        assert_eq!(failure(moved, false), (Kind::Unavailable, true, false));
        assert_eq!(failure(moved, true), (Kind::Timeout, false, false));
        assert_eq!(failure(timed_out, false), (Kind::Unavailable, true, false));
        assert_eq!(
            failure(ResponseError::NotEnoughReplicas, false),
            (Kind::Unavailable, false, false)
        );
        assert_eq!(
            failure(ResponseError::InvalidRecord, false),
            (Kind::InvalidRecord, false, true)
        );
    }
}
