//! The Iceberg tables of topics: who may turn one on, which broker keeps it, and its status.
//!
//! Invariant: a table is written as a super user, so its configs need Read on the topic.
//!
//! Not here: running them (`server/src/node/tables.rs`), the catalog (`server/http/src/iceberg.rs`).

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use futures_util::future::BoxFuture;
use jangbu_base::config::kafka::{TableConfig, TopicSettings, is_table_config};
use jangbu_base::protocol::proto::health::TableProblem;
use jangbu_base::protocol::version;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_controller::Topic;
use jangbu_diagnostics::table::{TableState, TableStatus};
use kafka_protocol::ResponseError;
use prost::Message;

use crate::Broker;
use crate::access::Access;
use crate::topics::{Refusal, is_internal};

/// The tables in a health report.
const PROBLEMS_MAX: usize = 20;
/// Why a node keeps no tables.
pub const NO_STORE: &str =
    "tables need every node to be started with --table-store or --table-catalog";

/// The location of a table's metadata file, and its JSON; `None` before its creation.
pub type Loaded = Option<(String, serde_json::Value)>;

/// The tables' writers, which run in a higher layer.
pub trait Host: Send + Sync {
    /// `None` until this node has taken the table on.
    fn status(&self, topic: &str) -> Option<TableStatus>;
    /// Reads the current metadata of a table, whichever broker keeps it.
    fn load<'a>(&'a self, topic: &'a str) -> BoxFuture<'a, Result<Loaded, String>>;
}

/// Set on a node that has a place for tables.
pub type HostSlot = OnceLock<Weak<dyn Host>>;

/// A topic that has a table.
#[derive(Debug)]
pub struct Entry {
    pub topic: Arc<Topic>,
    pub config: TableConfig,
    /// The leader of partition 0.
    pub owner: Option<i32>,
}

pub fn host(broker: &Broker) -> Option<Arc<dyn Host>> {
    broker.tables.get()?.upgrade()
}

/// Every topic that has a table, ordered by name.
pub fn entries(broker: &Broker) -> Vec<Entry> {
    let with_config =
        |topic: &Arc<Topic>| TableConfig::of(&topic.configs).map(|it| (Arc::clone(topic), it));
    let found: Vec<_> = broker.controller.image().topics().filter_map(with_config).collect();
    let entry = |(topic, config): (Arc<Topic>, _)| {
        let leader = topic.partition(0).and_then(|first| broker.leader_of(first.group));
        Entry { topic, config, owner: leader.map(|leader| leader.broker) }
    };
    let mut entries: Vec<_> = found.into_iter().map(entry).collect();
    entries.sort_by(|a, b| a.topic.name.cmp(&b.topic.name));
    entries
}

/// This broker's report on the tables that the caller may describe. For the tables of others it holds what applies if they do not
/// report, so combine the reports with [`jangbu_diagnostics::table::merge`].
pub fn report(broker: &Broker, access: &Access) -> Vec<TableStatus> {
    let may_see = |it: &&Entry| access.allows(Operation::Describe, Resource::Topic(&it.topic.name));
    entries(broker).iter().filter(may_see).map(|entry| status(broker, entry)).collect()
}

/// The tables that this broker keeps.
pub fn own(broker: &Broker) -> Vec<TableStatus> {
    let is_own = |entry: &&Entry| entry.owner == Some(broker.id());
    entries(broker).iter().filter(is_own).map(|entry| status(broker, entry)).collect()
}

fn status(broker: &Broker, entry: &Entry) -> TableStatus {
    let failing = |reason| TableStatus {
        state: TableState::Failing,
        reason: Some(reason),
        ..TableStatus::default()
    };
    let status = match entry.owner {
        None => failing("partition 0 has no leader".to_owned()),
        Some(id) if id != broker.id() => {
            failing(format!("broker {id}, which leads partition 0, has not reported on it"))
        }
        Some(_) if !broker.config.keeps_tables() => failing(NO_STORE.to_owned()),
        Some(_) => host(broker).and_then(|it| it.status(&entry.topic.name)).unwrap_or_default(),
    };
    let (topic, mode) = (entry.topic.name.clone(), entry.config.mode().to_owned());
    TableStatus { topic, mode, broker: entry.owner, ..status }
}

/// The value of `Vitals::table_problems`.
pub(crate) fn encode_problems(broker: &Broker) -> Vec<u8> {
    let encode = |status: TableStatus| {
        let reason = status.reason.unwrap_or_else(|| {
            format!("it lags by {} records and {} s", status.lag_records, status.lag_seconds)
        });
        let problem = TableProblem {
            topic: status.topic,
            state: status.state.label().to_owned(),
            reason: format!("{reason:.600}"),
            can_resume: status.resume_token.is_some(),
        };
        problem.encode_length_delimited_to_vec()
    };
    let problems = own(broker).into_iter().filter(|status| status.state.needs_attention());
    problems.take(PROBLEMS_MAX).flat_map(encode).collect()
}

/// Checks what a change of a topic's configs does to its table. Turning a table off is always allowed.
///
/// # Errors
/// TOPIC_AUTHORIZATION_FAILED, INVALID_CONFIG.
pub fn check_change(
    broker: &Broker,
    access: &Access,
    topic: &str,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Result<(), Refusal> {
    let invalid = |text: &str| Err(Refusal::new(ResponseError::InvalidConfig, text));
    let differs = |name: &str| before.get(name) != after.get(name);
    let is_changed = |name: &String| is_table_config(name) && differs(name);
    // The previous release would refuse every later change of this topic's configs.
    if after.keys().any(is_changed) && broker.controller.image().metadata_version < version::TABLES
    {
        return invalid(
            "jangbu.table and its configs cannot be set until the upgrade is finalized",
        );
    }
    let Some(config) = TableConfig::of(after) else { return Ok(()) };
    if before.keys().chain(after.keys()).any(is_changed) {
        let text = "a table holds the topic's records, so its configs need Read on the topic";
        let allowed = access.check(Operation::Read, Resource::Topic(topic));
        allowed.map_err(|code| Refusal::new(code, text))?;
        if is_internal(topic) {
            return invalid(&format!("jangbu.table cannot be set on the internal topic {topic}"));
        }
        if !broker.config.keeps_tables() {
            return invalid(NO_STORE);
        }
    } else if !differs("cleanup.policy") {
        return Ok(());
    }
    let settings = TopicSettings::new(after, broker.controller.image().own_configs());
    if TableConfig::of(before).is_some_and(|old| old.is_latest != config.is_latest) {
        return invalid(
            "a table cannot change its mode; set jangbu.table=none, delete the table, and then set the new mode",
        );
    }
    if config.is_latest != settings.is_ok_and(|settings| settings.compact) {
        return invalid(if config.is_latest {
            "jangbu.table=latest needs cleanup.policy=compact"
        } else {
            "jangbu.table=append would miss the records that cleanup.policy=compact removes; a compacted topic needs jangbu.table=latest"
        });
    }
    if config.is_latest && config.retention_ms.is_some() {
        return invalid("jangbu.table.retention.ms applies only to jangbu.table=append");
    }
    Ok(())
}
