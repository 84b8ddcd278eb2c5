//! `/transactions`: the transactional ids of all coordinators, and aborting an ongoing transaction.
//!
//! Not here: hanging transactions, which no coordinator tracks (`jangbu txn`).

use std::time::Duration;

use axum::http::StatusCode;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::context::{Context, require};
use super::coordinators::{self, Coordinated, Share};
use super::error::ApiError;
use super::expected;
use super::extract::{Json, Path, Query};
use super::groups::detail::TopicPartitions;
use super::page::{Page, Paging, matches};
use crate::Shared;
use crate::relay::Operation;
use jangbu_base::protocol::version;
use jangbu_base::security::acl::{self, Resource};
use jangbu_broker::access::Access;
use jangbu_broker::topics::TRANSACTIONS_TOPIC;
use jangbu_coordinator::transactions::{self, Expected, Producer, State};

/// The JSON of a transaction without its id and topics.
const TRANSACTION_BYTES: usize = 160;
/// How long an abort waits for its markers, which are written later otherwise.
const MARKERS_TIMEOUT: Duration = Duration::from_secs(2);
const MARKERS_CHECK_EVERY: Duration = Duration::from_millis(10);

pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::default()
        .routes(routes!(list_transactions))
        .routes(routes!(describe_transaction))
        .routes(routes!(abort_transaction))
}

/// A transactional id with its current or last transaction.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Transaction {
    id: String,
    state: TransactionState,
    producer_id: i64,
    producer_epoch: i16,
    timeout_ms: i32,
    /// When its first partition was added; null in the state `Empty`.
    #[schema(required)]
    start_time_ms: Option<i64>,
    /// The id of the coordinating broker.
    coordinator: i32,
    /// The partitions of a transaction that is not complete.
    topics: Vec<TopicPartitions>,
}

/// Kafka's transaction states.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) enum TransactionState {
    Empty,
    Ongoing,
    PrepareCommit,
    PrepareAbort,
    CompleteCommit,
    CompleteAbort,
}

impl From<State> for TransactionState {
    fn from(state: State) -> Self {
        match state {
            State::Empty => Self::Empty,
            State::Ongoing => Self::Ongoing,
            State::PrepareCommit => Self::PrepareCommit,
            State::PrepareAbort => Self::PrepareAbort,
            State::CompleteCommit => Self::CompleteCommit,
            State::CompleteAbort => Self::CompleteAbort,
        }
    }
}

impl Transaction {
    /// Leaves out the topics that the caller may not describe.
    fn new(context: &Context, id: &str, stored: &transactions::Transaction) -> Self {
        let topics = stored.partitions.topics().iter().filter(|(topic, _)| {
            context.access.allows(acl::Operation::Describe, Resource::Topic(topic))
        });
        let topics = topics.map(|(topic, partitions)| TopicPartitions {
            topic: topic.clone(),
            partitions: partitions.iter().copied().collect(),
        });
        Self {
            id: id.to_owned(),
            state: stored.state.into(),
            producer_id: stored.producer.id,
            producer_epoch: stored.producer.epoch,
            timeout_ms: stored.timeout_ms,
            start_time_ms: (stored.started_ms >= 0).then_some(stored.started_ms),
            coordinator: context.broker.id(),
            topics: topics.collect(),
        }
    }

    fn id(&self) -> &str {
        &self.id
    }

    fn bytes(&self) -> usize {
        let topics = self.topics.iter().map(|one| 32 + one.topic.len() + 5 * one.partitions.len());
        TRANSACTION_BYTES + self.id.len() + topics.sum::<usize>()
    }
}

/// List transactional ids.
///
/// Lists those with Describe on the transactional id, ordered by id.
#[utoipa::path(
    get,
    path = "/transactions",
    operation_id = "list_transactions",
    tag = "transactions",
    params(ListTransactions, Paging),
    responses((status = 200, description = "A page of transactional ids", body = Page<Transaction>))
)]
async fn list_transactions(
    context: Context,
    Query(operation): Query<ListTransactions>,
    Query(paging): Query<Paging>,
) -> Result<Json<Page<Transaction>>, ApiError> {
    let (listed, warnings) =
        coordinators::gather(&context, TRANSACTIONS_TOPIC, operation, Transaction::id).await;
    paging.page(listed, warnings).map(Json)
}

/// Describe a transactional id.
///
/// Needs Describe on the transactional id. Topics without Describe are left out.
#[utoipa::path(
    get,
    path = "/transactions/{id}",
    operation_id = "describe_transaction",
    tag = "transactions",
    params(("id" = String, Path, description = "The transactional id")),
    responses((status = 200, description = "Its current or last transaction", body = Transaction))
)]
async fn describe_transaction(
    context: Context,
    Path(id): Path<String>,
) -> Result<Json<Transaction>, ApiError> {
    admit(&context, acl::Operation::Describe, &id).await?;
    coordinators::call(&context, DescribeTransaction { id }).await.map(Json)
}

/// The transaction that an abort is meant for. Each parameter that is given must match.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Identity {
    /// Refuse the abort unless the transaction has this `producer_id`.
    #[serde(rename = "expected_producer_id")]
    producer_id: Option<i64>,
    /// Likewise for `producer_epoch`.
    #[serde(rename = "expected_producer_epoch")]
    producer_epoch: Option<i16>,
    /// Likewise for `start_time_ms`, which tells apart the transactions of one epoch.
    #[serde(rename = "expected_start_time_ms")]
    started_ms: Option<i64>,
}

impl From<Identity> for Expected {
    fn from(Identity { producer_id, producer_epoch, started_ms }: Identity) -> Self {
        Self { producer_id, producer_epoch, started_ms }
    }
}

/// Abort the ongoing transaction.
///
/// The effect is that of a transaction timeout: the producer's epoch is bumped, so it cannot commit. Needs Write on the
/// transactional id. Any state but `Ongoing` gives 409.
#[utoipa::path(
    post,
    path = "/transactions/{id}/abort",
    operation_id = "abort_transaction",
    tag = "transactions",
    params(("id" = String, Path, description = "The transactional id"), Identity),
    responses((status = 204, description = "The transaction is aborted"))
)]
async fn abort_transaction(
    context: Context,
    Path(id): Path<String>,
    Query(identity): Query<Identity>,
) -> Result<StatusCode, ApiError> {
    admit(&context, acl::Operation::Write, &id).await?;
    // A coordinator of the previous release ignores the identity.
    if context.broker.controller.image().metadata_version < version::CURRENT {
        let now = coordinators::call(&context, DescribeTransaction { id: id.clone() }).await?;
        let producer = Producer { id: now.producer_id, epoch: now.producer_epoch };
        if !Expected::from(identity).matches(producer, now.start_time_ms.unwrap_or(-1)) {
            return Err(failure(ResponseError::InvalidProducerEpoch, &id));
        }
    }
    coordinators::call(&context, AbortTransaction { id, identity }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// No id exists before the transaction state topic does, and a request for one must not create it.
async fn admit(context: &Context, operation: acl::Operation, id: &str) -> Result<(), ApiError> {
    authorize(&context.access, operation, id)?;
    match coordinators::partitions(&context.broker, TRANSACTIONS_TOPIC).await {
        Some(_) => Ok(()),
        None => Err(failure(ResponseError::TransactionalIdNotFound, id)),
    }
}

fn authorize(access: &Access, operation: acl::Operation, id: &str) -> Result<(), ApiError> {
    require(access, operation, Resource::TransactionalId(id))
}

fn failure(code: ResponseError, id: &str) -> ApiError {
    match code {
        ResponseError::TransactionalIdNotFound | ResponseError::InvalidProducerIdMapping => {
            ApiError::not_found(format!("transactional id '{id:.249}' does not exist"))
        }
        ResponseError::InvalidTxnState => {
            ApiError::conflict(format!("transactional id '{id:.249}' has no ongoing transaction"))
        }
        ResponseError::InvalidProducerEpoch => expected::changed(format!(
            "that transaction of '{id:.249}' has ended, and another one has begun"
        )),
        _ => code.into(),
    }
}

/// The committed state of an id that this node coordinates.
async fn current(context: &Context, id: &str) -> Result<Transaction, ApiError> {
    let described = context.coordinators.transactions.describe(&[id]).await.pop();
    let stored = described.unwrap_or(Err(ResponseError::UnknownServerError));
    let stored = stored.map_err(|code| failure(code, id))?;
    Ok(Transaction::new(context, id, &stored))
}

/// Lists the transactional ids that one broker coordinates.
#[derive(Debug, Clone, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ListTransactions {
    /// Only ids that contain this, ignoring case.
    q: Option<String>,
    /// Only ids in this state.
    #[param(inline)]
    state: Option<TransactionState>,
}

impl ListTransactions {
    fn select(&self, context: &Context) -> Result<Share<Transaction>, ApiError> {
        let coordinator = &context.coordinators.transactions;
        let coordinated = coordinator.coordinated();
        let mut listed = coordinator
            .list(|stored| self.state.is_none_or(|state| state == stored.state.into()))?;
        listed.retain(|(id, _)| {
            matches(self.q.as_deref(), id)
                && context.access.allows(acl::Operation::Describe, Resource::TransactionalId(id))
        });
        listed.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        let listed = listed.iter().map(|(id, stored)| Transaction::new(context, id, stored));
        Ok(Share::new(listed.collect(), coordinated, Transaction::bytes))
    }
}

impl Operation for ListTransactions {
    const NAME: &'static str = "list_transactions";
    type Output = Share<Transaction>;

    async fn run(self, context: Context, _: Bytes) -> Result<(Self::Output, Bytes), ApiError> {
        Ok((coordinators::scan(move || self.select(&context)).await??, Bytes::new()))
    }
}

/// Describes a transactional id on its coordinator.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct DescribeTransaction {
    id: String,
}

impl Coordinated for DescribeTransaction {
    const TOPIC: &'static str = TRANSACTIONS_TOPIC;
    const IS_IDEMPOTENT: bool = true;

    fn key(&self) -> &str {
        &self.id
    }
}

impl Operation for DescribeTransaction {
    const NAME: &'static str = "describe_transaction";
    type Output = Transaction;

    async fn run(self, context: Context, _: Bytes) -> Result<(Transaction, Bytes), ApiError> {
        authorize(&context.access, acl::Operation::Describe, &self.id)?;
        Ok((current(&context, &self.id).await?, Bytes::new()))
    }
}

/// Aborts the ongoing transaction of an id on its coordinator.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct AbortTransaction {
    id: String,
    #[serde(default)]
    identity: Identity,
}

impl Coordinated for AbortTransaction {
    const TOPIC: &'static str = TRANSACTIONS_TOPIC;
    const IS_IDEMPOTENT: bool = false;

    fn key(&self) -> &str {
        &self.id
    }
}

impl Operation for AbortTransaction {
    const NAME: &'static str = "abort_transaction";
    type Output = ();

    async fn run(self, context: Context, _: Bytes) -> Result<((), Bytes), ApiError> {
        let id = self.id.as_str();
        authorize(&context.access, acl::Operation::Write, id)?;
        let abort = transactions::Operation::Abort(self.identity.into());
        let aborted = context.coordinators.transactions.call(id, abort);
        aborted.await.map_err(|code| failure(code, id))?;
        context.access.changed("abort_transaction", id, "");
        let _ = tokio::time::timeout(MARKERS_TIMEOUT, markers_written(&context, id)).await;
        Ok(((), Bytes::new()))
    }
}

async fn markers_written(context: &Context, id: &str) {
    while current(context, id).await.is_ok_and(|now| now.state == TransactionState::PrepareAbort) {
        tokio::time::sleep(MARKERS_CHECK_EVERY).await;
    }
}
