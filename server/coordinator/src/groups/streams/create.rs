//! Creates the internal topics of streams groups in the background, as the member whose heartbeat found them missing.
//!
//! Invariant: a group has one attempt at a time, and a failed one is repeated only after [`RETRY_AFTER`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jangbu_base::platform;
use jangbu_base::resources::quotas::Client;
use jangbu_base::security::principal::Caller;
use jangbu_broker::Broker;
use jangbu_broker::access::Access;
use jangbu_broker::topics::creation::{self, Spec};
use jangbu_broker::topics::quota::MutationQuota;
use jangbu_panics::sync::Mutex;
use jangbu_wire::messages::TopicInfo;
use kafka_protocol::ResponseError;
use tokio::time::Instant;

use super::StreamsBeat;

const RETRY_AFTER: Duration = Duration::from_secs(2);
/// Longer than the interval between two heartbeats, so that members see the failure.
const REPORTED_FOR: Duration = Duration::from_secs(60);
/// Groups with an attempt or a recent failure. Others wait for a later heartbeat.
const GROUPS_MAX: usize = 4096;

/// The attempts of this node, by group.
#[derive(Debug, Default)]
pub(in crate::groups) struct Creations(Mutex<BTreeMap<String, Attempt>>);

#[derive(Debug, Default)]
struct Attempt {
    /// `None` while it runs.
    ended: Option<Instant>,
    /// Why the latest one that ended failed.
    failure: Option<String>,
}

impl Creations {
    /// Starts an attempt if one is due. Returns why the previous one failed.
    pub(super) fn start(
        self: &Arc<Self>,
        broker: &Arc<Broker>,
        access: &Access,
        beat: &StreamsBeat,
        topics: Arc<[TopicInfo]>,
    ) -> Option<String> {
        let (group, mut attempts) = (beat.request.group_id.clone(), self.0.lock());
        attempts.retain(|_, it| it.ended.is_none_or(|at| at.elapsed() < REPORTED_FOR));
        let known = attempts.get(&group);
        let failure = known.and_then(|attempt| attempt.failure.clone());
        let is_due = match known {
            Some(attempt) => attempt.ended.is_some_and(|at| at.elapsed() >= RETRY_AFTER),
            None => attempts.len() < GROUPS_MAX,
        };
        if is_due {
            attempts.entry(group.clone()).or_default().ended = None;
            let (this, broker) = (Arc::clone(self), Arc::clone(broker));
            let (caller, client_id) = (access.caller().clone(), beat.client_id.clone());
            platform::spawn(async move {
                let creating = create(&broker, &caller, &client_id, &topics);
                let failure = broker.draining.run_until_cancelled(creating).await.flatten();
                this.finish(group, failure);
            });
        }
        failure
    }

    fn finish(&self, group: String, failure: Option<String>) {
        let mut attempts = self.0.lock();
        let before = attempts.remove(&group).and_then(|attempt| attempt.failure);
        if let Some(reason) = &failure {
            if before != failure {
                jangbu_log::warn!(group, reason, "a streams group lacks internal topics");
            }
            attempts.insert(group, Attempt { ended: Some(Instant::now()), failure });
        }
    }
}

/// Returns the first failure.
async fn create(
    broker: &Broker,
    caller: &Caller,
    client_id: &str,
    topics: &[TopicInfo],
) -> Option<String> {
    let client = Client { user: caller.principal.name(), id: client_id };
    let (access, mut quota) = (broker.access(caller), MutationQuota::new(broker, client, true));
    for topic in topics.iter().filter(|topic| broker.topic(&topic.name).is_none()) {
        let configs =
            topic.topic_configs.iter().map(|it| (it.key.as_str(), Some(it.value.as_str())));
        let spec = Spec {
            name: &topic.name,
            partitions: Some(topic.partitions),
            replication_factor: Some(topic.replication_factor).filter(|it| !matches!(it, -1 | 0)),
            assignments: Vec::new(),
            configs: configs.collect(),
        };
        let creating = async {
            creation::authorize(&access, spec.name)?;
            creation::create(broker, &access, &spec, false, &mut quota).await
        };
        if let Err(refusal) = creating.await
            && refusal.code != ResponseError::TopicAlreadyExists
        {
            return Some(format!("cannot create {}: {:.500}", spec.name, refusal.message));
        }
    }
    None
}
