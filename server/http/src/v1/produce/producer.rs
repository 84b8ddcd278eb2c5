//! The steps of a produce request over HTTP, whatever its format: admit, read, encode, write, respond.
//!
//! Invariants:
//! - A body is kept only once its caller is authorized and within its quota.
//! - The request holds its share of the upload budget until its response is handed over.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Instant;

use axum::body::{Body, HttpBody};
use axum::extract::{FromRequest, Request};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use kafka_protocol::ResponseError;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

use super::append::Author;
use super::deliver::deliver;
use super::quota::Throttle;
use super::report::Report;
use crate::v1::context::{Context, catch_up, require};
use crate::v1::error::{ApiError, Kind};
use crate::v1::extract::{UPLOAD_BYTES_MAX, Upload};
use crate::{Shared, body};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::{Broker, now_ms};
use jangbu_controller::Topic;
use jangbu_coordinator::auto_create::auto_create_missing;
use jangbu_ingest::batches::{ENCODED_BYTES_MAX, Packing, Staged};
use jangbu_produce::{check_topic, check_writable};

/// Up to this size, work runs on the connection's thread and memory is not counted.
const SMALL_BYTES: usize = 64 << 10;
/// What a record takes in a response, roughly.
const RESULT_BYTES: usize = 64;
/// Topics that allow larger batches still get this size.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// What the produce requests of a node share.
#[derive(Debug)]
pub(crate) struct State {
    throttle: Throttle,
    /// The bytes by which encoded records exceed their request bodies.
    growth: Semaphore,
}

impl Default for State {
    fn default() -> Self {
        Self { throttle: Throttle::default(), growth: Semaphore::new(2 * ENCODED_BYTES_MAX) }
    }
}

/// An admitted request.
#[derive(Debug)]
pub(crate) struct Producer {
    pub(crate) context: Context,
    name: String,
    upload: Arc<Upload>,
}

impl Producer {
    /// Admits a request for the topic `name` and reads its body. `format` checks the content type.
    pub(crate) async fn accept<F>(
        shared: &Shared,
        context: Context,
        name: String,
        request: Request,
        format: fn(&HeaderMap) -> Result<F, ApiError>,
    ) -> Result<(Self, F), ApiError> {
        let declared = request.body().size_hint().exact().and_then(|n| usize::try_from(n).ok());
        let charged = declared.filter(|bytes| *bytes <= UPLOAD_BYTES_MAX).unwrap_or(0);
        let format = require_identity(request.headers()).and_then(|()| format(request.headers()));
        let format = match admit(&context, &name, charged, format).await {
            Ok(format) => format,
            Err(error) => {
                // The body is discarded, or a client that is still sending would not see the error.
                drop(shared.uploads.read(request.into_body(), 0).await);
                return Err(error);
            }
        };
        let upload = Upload::from_request(request, shared).await?;
        if declared.is_none() {
            context.services.produce.throttle.admit(&context, upload.bytes.len()).await?;
        }
        Ok((Self { context, name, upload: Arc::new(upload) }, format))
    }

    pub(crate) fn subject(&self, is_key: bool) -> String {
        [self.name.as_str(), if is_key { "-key" } else { "-value" }].concat()
    }

    /// Runs `work` on the body. With `uses_schemas`, its time does not depend on the body's size alone.
    pub(crate) async fn with_body<T: Send + 'static>(
        &self,
        uses_schemas: bool,
        work: impl FnOnce(&[u8]) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let upload = Arc::clone(&self.upload);
        let is_heavy = uses_schemas || upload.bytes.len() > SMALL_BYTES;
        self.compute(is_heavy, move || work(&upload.bytes)).await
    }

    async fn compute<T: Send + 'static>(
        &self,
        is_heavy: bool,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let timed = move || {
            let begun = Instant::now();
            (work(), begun.elapsed())
        };
        let (result, spent) = if is_heavy {
            let task = AbortOnDropHandle::new(self.context.broker.validators.spawn(timed));
            task.await.map_err(|_| ApiError::internal("the records could not be processed"))?
        } else {
            timed()
        };
        self.context.services.produce.throttle.charge_time(&self.context, spent);
        Ok(result)
    }

    /// The topic. With `may_create`, a missing one is created if the Kafka port would create it.
    pub(crate) async fn topic(&self, may_create: bool) -> Result<Arc<Topic>, ApiError> {
        let (broker, name) = (&self.context.broker, self.name.as_str());
        if broker.topic(name).is_none() {
            catch_up(broker).await;
        }
        if let Some(topic) = broker.topic(name) {
            return Ok(topic);
        }
        let may_create = may_create && broker.config.auto_create_topics;
        let mut quota = self.context.mutation_quota();
        let created =
            auto_create_missing(broker, &self.context.access, name, may_create, &mut quota).await;
        created.map_err(|code| match code {
            ResponseError::UnknownTopicOrPartition | ResponseError::InvalidTopicException => {
                ApiError::not_found(format!("topic '{name:.249}' does not exist"))
            }
            ResponseError::TopicAuthorizationFailed => ApiError::forbidden(format!(
                "topic '{name:.249}' does not exist, and creating it is not allowed"
            )),
            ResponseError::ThrottlingQuotaExceeded => ApiError::throttled(quota.pause()),
            code => code.into(),
        })
    }

    /// Writes `records` to `topic`.
    ///
    /// # Errors
    /// 404 if a record names a partition that does not exist. Nothing is written then.
    pub(crate) async fn write(
        &self,
        mut topic: Arc<Topic>,
        records: Staged,
    ) -> Result<Report, ApiError> {
        let broker = &self.context.broker;
        let growth = records.encoded_bytes().saturating_sub(self.upload.bytes.len() + SMALL_BYTES);
        let growth = u32::try_from(growth).unwrap_or(u32::MAX);
        let _share = (self.context.services.produce.growth.try_acquire_many(growth))
            .map_err(|_| ApiError::busy("encoded records take up the node's memory; retry"))?;
        if records.unknown_partition(topic.partitions.len()).is_some() {
            catch_up(broker).await;
            topic = broker.topic_by_id(topic.id).unwrap_or(topic);
            if let Some(partition) = records.unknown_partition(topic.partitions.len()) {
                let text = format!("topic '{}' has no partition {partition}", topic.name);
                return Err(ApiError::not_found(text));
            }
        }
        let packing = packing(broker, &topic);
        let is_heavy = records.encoded_bytes().max(self.upload.bytes.len()) > 4 * SMALL_BYTES;
        let packed = self.compute(is_heavy, move || records.pack(packing)).await?;
        let outcomes = deliver(&self.context, Author::Caller, topic.id, &packed.batches).await;
        Ok(Report::new(&packed, outcomes))
    }

    /// The response with the JSON that `render` makes of `report`. A large one counts against the node's response memory.
    pub(crate) async fn respond(
        self,
        report: Report,
        content_type: &'static str,
        render: impl FnOnce(&Report, &mut Vec<u8>) -> serde_json::Result<()> + Send + 'static,
    ) -> Result<Response, ApiError> {
        let estimate = (report.records().len() + 1) * RESULT_BYTES;
        let work = move || {
            let mut json = Vec::with_capacity(estimate);
            render(&report, &mut json).map(|()| json)
        };
        let json = self.compute(estimate > 4 * SMALL_BYTES, work).await?;
        let json = json.map_err(|error| ApiError::internal(error.to_string()))?;
        let (broker, bytes) = (&self.context.broker, json.len());
        let mut response = Response::new(if bytes <= SMALL_BYTES {
            Body::from(json)
        } else {
            let reserved = broker.response_memory.reserve(bytes).await;
            body::spilling(Arc::clone(broker), json.into(), reserved)
        });
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
        headers.insert(header::CONTENT_LENGTH, HeaderValue::from(bytes));
        Ok(response)
    }
}

fn require_identity(headers: &HeaderMap) -> Result<(), ApiError> {
    match headers.get(header::CONTENT_ENCODING) {
        Some(encoding) if !encoding.as_bytes().eq_ignore_ascii_case(b"identity") => {
            Err(Kind::UnsupportedMediaType.error("a compressed request body is not supported"))
        }
        _ => Ok(()),
    }
}

async fn admit<F>(
    context: &Context,
    name: &str,
    bytes: usize,
    format: Result<F, ApiError>,
) -> Result<F, ApiError> {
    require(&context.access, Operation::Write, Resource::Topic(name))?;
    let writable =
        context.broker.topic(name).map_or_else(|| check_writable(name), |it| check_topic(&it));
    writable.map_err(|refusal| ApiError::forbidden(refusal.message))?;
    let format = format?;
    context.services.produce.throttle.admit(context, bytes).await?;
    Ok(format)
}

fn packing(broker: &Broker, topic: &Topic) -> Packing {
    let count = topic.partitions.len();
    let start = usize::try_from(RandomState::new().hash_one(()) >> 33).unwrap_or(0) % count.max(1);
    let has_leader = |index: &usize| broker.leader_of(topic.partitions[*index].group).is_some();
    let chosen = (start..count).chain(0..start).find(has_leader).unwrap_or(start);
    let limit = usize::try_from(topic.settings.max_message_bytes).unwrap_or(0);
    Packing {
        partition_count: count,
        default_partition: i32::try_from(chosen).unwrap_or(0),
        // The topic's codec can make incompressible records slightly larger.
        batch_bytes_max: (limit - limit / 16).min(BATCH_BYTES_MAX),
        now_ms: now_ms(),
    }
}
