//! RequeueRecords, jangbu's own request behind `jangbu group redrive`: has one share group receive records again.

use jangbu_wire::messages::{
    Field, REQUEUE_APPEND, REQUEUE_FORGET, REQUEUE_ONCE, REQUEUE_PARKED, RequeueRecordsRequest,
    RequeueRecordsResponse, RequeuedRecord,
};

use super::about;
use crate::cluster::Scope;
use crate::{Client, Error, ErrorCode, Result, TopicPartition};

const KEY: i16 = 10_006;
const NAME: &str = "RequeueRecords";

impl Client {
    /// Has a share group alone receive finished records again. Each is an offset, and how often it has been requeued.
    /// It skips the records of earlier calls until [`Client::forget_requeued`].
    ///
    /// # Errors
    /// [`Error::Unsupported`] from other brokers than jangbu, and the code of a leader that refuses.
    #[doc(hidden)]
    pub async fn requeue_once(
        &self,
        group: &str,
        at: &TopicPartition,
        records: &[(i64, u16)],
    ) -> Result<()> {
        self.requeue(at, &request(REQUEUE_ONCE, group, at, records)).await.map(drop)
    }

    /// Lets [`Client::requeue_once`] take these records again.
    ///
    /// # Errors
    /// As [`Client::requeue_once`].
    #[doc(hidden)]
    pub async fn forget_requeued(
        &self,
        group: &str,
        at: &TopicPartition,
        records: &[(i64, u16)],
    ) -> Result<()> {
        // Release 0.5.0 sends and expects complemented offsets in this mode.
        let records: Vec<_> =
            records.iter().map(|&(offset, redrives)| (!offset, redrives)).collect();
        self.requeue(at, &request(REQUEUE_FORGET, group, at, &records)).await.map(drop)
    }

    /// Has a share group receive its first `limit` parked records again, unless `is_dry_run`. Returns how many records it
    /// receives, and how many of these had not failed.
    ///
    /// # Errors
    /// As [`Client::requeue_once`].
    #[doc(hidden)]
    pub async fn requeue_parked(
        &self,
        group: &str,
        at: &TopicPartition,
        limit: u64,
        is_dry_run: bool,
    ) -> Result<(u64, u64)> {
        let (base, limit) = (request(REQUEUE_PARKED, group, at, &[]), limit.cast_signed());
        let planning = RequeueRecordsRequest { validate_only: true, limit, ..base.clone() };
        let plan = self.requeue(at, &planning).await?;
        if !is_dry_run && plan.below > 0 {
            // By offset, so that a retry does not exceed the limit.
            self.requeue(at, &RequeueRecordsRequest { below: plan.below, ..base }).await?;
        }
        Ok((plan.records.cast_unsigned(), plan.finished.cast_unsigned()))
    }

    /// Checks that a redrive could requeue records of a partition for `group`, or else append them, and commit its progress as
    /// the group and transactional id `progress_id`.
    ///
    /// # Errors
    /// As [`Client::requeue_once`].
    #[doc(hidden)]
    pub async fn check_redrive(
        &self,
        group: &str,
        at: &TopicPartition,
        progress_id: &str,
        only_group: bool,
    ) -> Result<()> {
        let base = request(if only_group { REQUEUE_ONCE } else { REQUEUE_APPEND }, group, at, &[]);
        let progress_id = progress_id.to_owned();
        let check = RequeueRecordsRequest { validate_only: true, progress_id, ..base };
        let Err(error) = self.requeue(at, &check).await else { return Ok(()) };
        // An append works without this request, which Kafka lacks and release 0.5.0 takes for a requeue.
        let is_unknown = matches!(error, Error::Unsupported { .. })
            || error.code() == Some(ErrorCode::GroupIdNotFound);
        if is_unknown && !only_group { Ok(()) } else { Err(error) }
    }

    async fn requeue(
        &self,
        at: &TopicPartition,
        request: &RequeueRecordsRequest,
    ) -> Result<RequeueRecordsResponse> {
        let body = request.encode(0);
        let about = || about("requeue", &request.group_id).place(&at.topic, at.partition);
        self.retry(about, async || {
            self.cluster().refresh(Scope::Existing(&at.topic)).await?;
            let leader = self.cluster().leader(&at.topic, at.partition);
            let leader =
                leader.ok_or_else(|| Error::refused(about(), ErrorCode::LeaderNotAvailable))?;
            let connection = self.cluster().connection(leader).await?;
            let response = connection.call_own(KEY, NAME, &body).await?;
            let response = RequeueRecordsResponse::take(&mut &response[..], 0)
                .ok_or_else(|| Error::malformed("a response", NAME))?;
            Error::check(response.error_code, response.error_message.as_deref(), about)?;
            Ok(response)
        })
        .await
    }
}

fn request(
    mode: i8,
    group: &str,
    at: &TopicPartition,
    records: &[(i64, u16)],
) -> RequeueRecordsRequest {
    let records = records.iter().map(|&(offset, redrives)| RequeuedRecord { offset, redrives });
    RequeueRecordsRequest {
        group_id: group.to_owned(),
        topic: at.topic.to_string(),
        partition: at.partition,
        records: records.collect(),
        mode,
        ..RequeueRecordsRequest::default()
    }
}
