//! Finds or creates a group's dead-letter topic, and sends letters to it.
//!
//! The broker is the producer, so the name prefix and the topic's opt-in take the place of a Write ACL.
//! Every letter has its record's headers, so the topic is protected as a copy of each source.

use std::net::Ipv4Addr;
use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::Writer;
use super::letter::{self, Letter, Origin};
use super::obstacle::{OTHER_CHECKS, Obstacle, Outcome};
use jangbu_base::config::kafka::share::ShareSettings;
use jangbu_base::resources::quotas::Client;
use jangbu_base::security::principal::{Caller, Principal};
use jangbu_broker::copies::{self, TopicCopy};
use jangbu_broker::topics::creation::{self, Spec};
use jangbu_broker::topics::quota::MutationQuota;
use jangbu_broker::topics::{Refusal, is_valid_name, wait_until_ready};
use jangbu_broker::{Broker, now_ms};
use jangbu_controller::Topic;

const OPT_IN: &str = "errors.deadletterqueue.group.enable";
const RENAME: &str = "change the group config errors.deadletterqueue.topic.name";

/// A partition that accepts dead letters.
pub(super) struct Target {
    topic: Arc<Topic>,
    partition: i32,
}

impl Target {
    pub(super) async fn find(
        broker: &Broker,
        settings: &ShareSettings,
        name: &str,
        origin: &Origin,
    ) -> Result<Self, Obstacle> {
        check_name(name, &settings.dead_letter_prefix, &origin.topic)?;
        let missing = |reason: &str| {
            Obstacle::new(reason, &format!("`jangbu topic create {name} --config {OPT_IN}=true`"))
        };
        if settings.dead_letter_auto_create
            && broker.topic(name).is_none()
            && let Err(refusal) = create(broker, name).await
            && refusal.code != ResponseError::TopicAlreadyExists
        {
            return Err(missing(&format!("cannot create the topic: {}", refusal.message)));
        }
        let topic = broker.topic(name).ok_or_else(|| missing("the topic does not exist"))?;
        if !topic.extra.accepts_dead_letters {
            let remedy = format!("set {OPT_IN}=true on topic {name}");
            return Err(Obstacle::new("the topic does not accept dead letters", &remedy));
        }
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let partition = origin.partition % count.max(1);
        let placed = topic.partition(partition);
        // The writer would wait for a leader, and keep other groups from their attempts.
        if placed.and_then(|placed| broker.leader_of(placed.group)).is_none() {
            return Err(Obstacle::new(&format!("{name}-{partition} has no leader"), OTHER_CHECKS));
        }
        protect(broker, name, &origin.topic).await?;
        Ok(Self { topic, partition })
    }

    /// Returns the outcome of each letter. Those of a batch that is refused for its content are sent again one by one.
    pub(super) async fn send(&self, writer: &dyn Writer, letters: &[Letter]) -> Vec<Outcome> {
        use ResponseError::{InvalidRecord, MessageTooLarge};
        let bytes_max = usize::try_from(self.topic.settings.max_message_bytes).unwrap_or(0);
        let (mut batches, mut outcomes) = (letter::divide(letters, bytes_max), Vec::new());
        while !batches.is_empty() {
            let encoded = batches.iter().map(|batch| letter::encode(batch, now_ms())).collect();
            let results = writer.append(self.topic.id, self.partition, encoded).await;
            for (batch, result) in std::mem::take(&mut batches).into_iter().zip(results) {
                let code = result.as_ref().err().map(|refusal| refusal.code);
                if batch.len() > 1 && matches!(code, Some(InvalidRecord | MessageTooLarge)) {
                    batches.extend(batch.chunks(1));
                    continue;
                }
                let result =
                    result.map_err(|it| Arc::new(Obstacle::refused(&self.topic.name, &it)));
                outcomes.extend(batch.iter().map(|letter| (letter.offset, result.clone())));
            }
        }
        outcomes
    }
}

fn check_name(name: &str, prefix: &str, source: &str) -> Result<(), Obstacle> {
    let reason = if !is_valid_name(name) || name.starts_with("__") {
        "the topic name is invalid"
    } else if !name.starts_with(prefix) {
        &format!("the name lacks the prefix '{prefix}' (errors.deadletterqueue.topic.name.prefix)")
    } else if name == source {
        "the group consumes its own dead-letter topic, so the records would loop"
    } else {
        return Ok(());
    };
    Err(Obstacle::new(reason, RENAME))
}

fn node() -> Caller {
    Caller { principal: Principal::node(), host: Ipv4Addr::LOCALHOST.into() }
}

async fn protect(broker: &Broker, name: &str, source: &str) -> Result<(), Obstacle> {
    let copy = TopicCopy { original: source, name, former_acls: None };
    let access = broker.access(&node());
    let added = copies::protect(broker, &access, copy).await.map_err(|refusal| {
        let reason = format!("cannot add the denials that {name} needs: {}", refusal.message);
        Obstacle::new(&reason, &format!("give {name} no readers that {source} lacks"))
    })?;
    if let Some(first) = added.first() {
        jangbu_log::warn!(
            topic = name,
            source,
            count = added.len(),
            first = ?first.to_string(),
            "added Deny ACLs to a dead-letter topic that was more readable than its source"
        );
    }
    Ok(())
}

async fn create(broker: &Broker, name: &str) -> Result<(), Refusal> {
    let caller = node();
    let client = Client { user: caller.principal.name(), id: "jangbu-dead-letters" };
    let (access, mut quota) = (broker.access(&caller), MutationQuota::new(broker, client, false));
    let spec = Spec {
        name,
        partitions: None,
        replication_factor: None,
        assignments: Vec::new(),
        configs: vec![(OPT_IN, Some("true"))],
    };
    let created = creation::create(broker, &access, &spec, false, &mut quota).await?;
    wait_until_ready(broker, created.id).await;
    Ok(())
}
