//! Resolves and changes the configs of topics, brokers, groups and client metrics subscriptions, for both ports.
//!
//! It is in this layer because its tests check every config against the coordinators' settings.
//!
//! Not here: which ACL a resource needs (`server/broker/src/configs.rs`), valid values (`config/kafka.rs`).

mod audit;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use uuid::Uuid;

use jangbu_base::config::kafka::{
    AUTO_BALANCE, CORDONED, Change, DRAINING, Invalid, InvalidSubscription, Rejected, Scope,
    change_subscription, check_group, cordoned_dirs, group_contradictions,
};
use jangbu_base::protocol::{STRING_BYTES_MAX, version};
use jangbu_base::security::acl::Operation;
use jangbu_boxed::boxed;
use jangbu_broker::Broker;
use jangbu_broker::access::Access;
use jangbu_broker::configs::{
    RESOURCE_BROKER, RESOURCE_CLIENT_METRICS, RESOURCE_GROUP, RESOURCE_TOPIC, authorize,
};
use jangbu_broker::ignored_configs::warn_of_change;
use jangbu_broker::topics::{OFFSETS_TOPIC, Refusal, TRANSACTIONS_TOPIC, is_valid_name};
use jangbu_controller::{Error, SUBSCRIPTIONS_MAX, Topic};

/// How often a change that somebody else got in front of is tried again: each time somebody else's has
/// succeeded.
const TRIES_MAX: usize = 100;

/// The configs of one topic or broker that a request names, and the change it asks for.
pub struct Wish<'a> {
    pub resource_type: i8,
    pub name: &'a str,
    pub change: Change<'a>,
}

/// Authorizes, validates, applies and audits a change of one resource.
///
/// # Errors
/// Kafka's code and message for the first check that fails.
#[boxed]
pub async fn change(
    broker: &Broker,
    access: &Access,
    wish: &Wish<'_>,
    validate_only: bool,
) -> Result<(), Refusal> {
    authorize(access, Operation::AlterConfigs, wish.resource_type, wish.name)?;
    for _ in 0..TRIES_MAX {
        let tried = match wish.resource_type {
            RESOURCE_TOPIC => change_topic(broker, access, wish, validate_only).await,
            RESOURCE_BROKER => change_broker(broker, wish, validate_only).await,
            RESOURCE_GROUP => change_group(broker, wish, validate_only).await,
            RESOURCE_CLIENT_METRICS => change_client_metrics(broker, wish, validate_only).await,
            other => return Err(no_configs(other)),
        };
        match tried? {
            Err(Error::Stale) => {}
            Ok(()) if !validate_only => {
                audit::record(access, wish);
                return Ok(());
            }
            done => return Ok(done?),
        }
    }
    let text = "the update repeatedly conflicted with concurrent config changes; retry";
    Err(Refusal::new(ResponseError::RequestTimedOut, text))
}

async fn change_topic(
    broker: &Broker,
    access: &Access,
    wish: &Wish<'_>,
    validate_only: bool,
) -> Result<Result<(), Error>, Refusal> {
    let topic = match wish.name {
        "" => {
            let text = "Default topic resources are not allowed.";
            return Err(Refusal::new(ResponseError::InvalidRequest, text));
        }
        name => existing_topic(broker, name)?,
    };
    let (scope, seen) = (Scope::Topic, topic.configs.clone());
    let configs = wish.changed(scope, &seen)?;
    jangbu_broker::topics::check_protected(&topic, &configs)?;
    jangbu_broker::configs::check_tiering(broker, &topic.name, &seen, &configs)?;
    jangbu_broker::tables::check_change(broker, access, &topic.name, &seen, &configs)?;
    if validate_only {
        return Ok(Ok(()));
    }
    let changed = broker.controller.set_topic_configs(topic.id, seen, configs.clone()).await;
    if changed.is_ok() {
        acts_at_once(broker, topic.id);
        warn_of_change(scope, &topic.name, &topic.configs, &configs);
    }
    Ok(changed)
}

/// Tells the partitions that run here before the change is acknowledged, so that a record sent behind the
/// response is treated by it. What is read from the topic's settings with each request needs no telling.
fn acts_at_once(broker: &Broker, id: Uuid) {
    let Some(topic) = broker.topic_by_id(id) else { return };
    for partition in &topic.partitions {
        if let Some(partition) = broker.replicas.get(partition.group) {
            partition.set_durability(topic.settings.durability);
        }
    }
}

async fn change_broker(
    broker: &Broker,
    wish: &Wish<'_>,
    validate_only: bool,
) -> Result<Result<(), Error>, Refusal> {
    let id = match wish.name {
        "" if wish.names(DRAINING) => {
            let text = format!(
                "{DRAINING} must be set on a specific broker, not as a cluster-wide default"
            );
            return Err(Refusal::new(ResponseError::InvalidRequest, text));
        }
        "" => None,
        _ if wish.names(AUTO_BALANCE) => {
            let text =
                format!("{AUTO_BALANCE} must be set for every broker, not on a specific one");
            return Err(Refusal::new(ResponseError::InvalidRequest, text));
        }
        name if wish.is_only(DRAINING) => Some(any_id(broker, name)?),
        name => Some(own_id(broker, name, "Node id", ",")?),
    };
    let seen = broker.controller.image().set_on(id);
    let mut configs = wish.changed(Scope::Broker, &seen)?;
    // AlterConfigs replaces all configs, but a tool that knows only Kafka's must not end a drain.
    if let Some(draining) = seen.get(DRAINING).filter(|_| !wish.names(DRAINING)) {
        configs.insert(DRAINING.to_owned(), draining.clone());
    }
    check_limits(broker, id, &configs)?;
    if configs.contains_key(CORDONED) && wish.names(CORDONED) {
        check_cordon(broker, id, &configs)?;
    }
    if validate_only {
        return Ok(Ok(()));
    }
    let changed = broker.controller.set_broker_configs(id, seen.clone(), configs.clone()).await;
    if changed.is_ok() {
        warn_of_change(Scope::Broker, wish.name, &seen, &configs);
        warn_of_existing_topics(broker, wish, &configs);
    }
    Ok(changed)
}

/// Kafka's checks of [`CORDONED`], in its words. The request is at the broker that it names.
fn check_cordon(
    broker: &Broker,
    id: Option<i32>,
    configs: &BTreeMap<String, String>,
) -> Result<(), Refusal> {
    let dirs: Vec<&str> = cordoned_dirs(configs).collect();
    let is_own = |dir: &str| dir == broker.log_dir() || broker.config.data.as_os_str() == dir;
    let text = if id.is_none() {
        format!(
            "Cannot update these configs at default cluster level, broker id must be specified: [{CORDONED}]"
        )
    } else if broker.controller.image().metadata_version < version::CURRENT {
        let text = format!("{CORDONED} cannot be set until the upgrade is finalized");
        return Err(Refusal::new(ResponseError::InvalidConfig, text));
    } else if dirs.contains(&"*") && dirs.len() > 1 {
        format!("When {CORDONED} is set to *, it must not contain other values")
    } else if let Some(dir) = dirs.iter().find(|dir| **dir != "*" && !is_own(dir)) {
        format!(
            "Invalid entry in {CORDONED}: {dir:.200}. All cordoned log dirs must be entries of log.dirs or log.dir."
        )
    } else {
        return Ok(());
    };
    Err(Refusal::new(ResponseError::InvalidRequest, text))
}

/// The partition count of a coordinator's topic is fixed at its creation.
fn warn_of_existing_topics(broker: &Broker, wish: &Wish<'_>, configs: &BTreeMap<String, String>) {
    for (name, topic) in [
        ("offsets.topic.num.partitions", OFFSETS_TOPIC),
        ("transaction.state.log.num.partitions", TRANSACTIONS_TOPIC),
    ] {
        let Some(count) = broker.topic(topic).map(|it| it.partitions.len()) else { continue };
        if wish.names(name) && configs.get(name).is_some_and(|value| value.parse() != Ok(count)) {
            jangbu_log::warn!("{name} has no effect: {topic} already has {count} partitions");
        }
    }
}

/// Checks that the configs about groups do not contradict each other once these are set. If they do already, something else
/// may be set all the same.
fn check_limits(
    broker: &Broker,
    id: Option<i32>,
    configs: &BTreeMap<String, String>,
) -> Result<(), Refusal> {
    let mut all = broker.controller.image().own_configs().clone();
    let before = group_contradictions(&all);
    match id {
        Some(_) => all.own.clone_from(configs),
        None => all.every.clone_from(configs),
    }
    match group_contradictions(&all).into_iter().find(|text| !before.contains(text)) {
        Some(text) => Err(Refusal::new(ResponseError::InvalidRequest, text)),
        None => Ok(()),
    }
}

async fn change_group(
    broker: &Broker,
    wish: &Wish<'_>,
    validate_only: bool,
) -> Result<Result<(), Error>, Refusal> {
    let group = named_group(wish.name)?;
    let seen = broker.controller.image().set_for_group(group);
    let configs = wish.changed(Scope::Group, &seen)?;
    if configs != seen {
        jangbu_broker::topics::mirror::check_group_configs(broker, group)?;
    }
    check_group(&configs, broker.controller.image().own_configs())
        .map_err(|text| Refusal::new(ResponseError::InvalidConfig, text))?;
    if validate_only {
        return Ok(Ok(()));
    }
    Ok(broker.controller.set_group_configs(group.to_owned(), seen, configs).await)
}

async fn change_client_metrics(
    broker: &Broker,
    wish: &Wish<'_>,
    validate_only: bool,
) -> Result<Result<(), Error>, Refusal> {
    if wish.name.is_empty() || wish.name.len() > STRING_BYTES_MAX {
        let text = match wish.name {
            "" => "Subscription name can't be empty".to_owned(),
            _ => format!("The subscription name must be at most {STRING_BYTES_MAX} bytes."),
        };
        return Err(Refusal::new(ResponseError::InvalidRequest, text));
    }
    let (seen, count) = {
        let image = broker.controller.image();
        (image.subscription_configs(wish.name), image.subscriptions.len())
    };
    let configs = change_subscription(&wish.change, &seen).map_err(|invalid| match invalid {
        InvalidSubscription::Request(text) => Refusal::new(ResponseError::InvalidRequest, text),
        InvalidSubscription::Config(text) => Refusal::new(ResponseError::InvalidConfig, text),
    })?;
    let result = if seen.is_empty() && !configs.is_empty() && count >= SUBSCRIPTIONS_MAX {
        Err(Error::Exhausted)
    } else if validate_only {
        Ok(())
    } else {
        broker.controller.set_subscription(wish.name.to_owned(), seen, configs).await
    };
    if result == Err(Error::Exhausted) {
        let text = format!(
            "the cluster has the maximum of {SUBSCRIPTIONS_MAX} client metrics subscriptions; delete one first"
        );
        return Err(Refusal::new(ResponseError::PolicyViolation, text));
    }
    Ok(result)
}

/// The group whose configs are meant.
///
/// # Errors
/// INVALID_REQUEST without a name, or with one that no group can have.
pub fn named_group(name: &str) -> Result<&str, Refusal> {
    match name {
        "" => Err(Refusal::new(
            ResponseError::InvalidRequest,
            "Default group resources are not allowed.",
        )),
        name if name.len() > STRING_BYTES_MAX => {
            let text = format!("The group name must be at most {STRING_BYTES_MAX} bytes.");
            Err(Refusal::new(ResponseError::InvalidRequest, text))
        }
        name => Ok(name),
    }
}

impl Wish<'_> {
    /// The configs that the request names.
    fn named(&self) -> Vec<&str> {
        match &self.change {
            Change::Edit(edits) => edits.iter().map(|edit| edit.name).collect(),
            Change::Replace(pairs) => pairs.iter().map(|(name, _)| *name).collect(),
        }
    }

    fn names(&self, config: &str) -> bool {
        self.named().contains(&config)
    }

    /// Whether it changes this config and nothing else, whatever is set.
    pub fn is_only(&self, config: &str) -> bool {
        matches!(self.change, Change::Edit(_)) && self.named() == [config]
    }

    /// What is to be set. What is set already is set again: what is seen here may be old.
    fn changed(
        &self,
        scope: Scope,
        seen: &BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>, Refusal> {
        self.change.apply(scope, seen).map_err(|rejected| rejection(scope, &rejected))
    }
}

fn rejection(scope: Scope, rejected: &Rejected) -> Refusal {
    let code = match (rejected, scope) {
        (Rejected::NoList(_) | Rejected::Value(Invalid::TooLong), _)
        | (Rejected::Value(_), Scope::Topic | Scope::Group) => ResponseError::InvalidConfig,
        (Rejected::Value(_), Scope::Broker)
        | (
            Rejected::Twice | Rejected::Null(_) | Rejected::Operation(_) | Rejected::ReadOnly(_),
            _,
        ) => ResponseError::InvalidRequest,
    };
    Refusal::new(code, rejected.to_string())
}

/// The topic whose configs are meant.
///
/// # Errors
/// UNKNOWN_TOPIC_OR_PARTITION, INVALID_TOPIC_EXCEPTION.
pub fn existing_topic(broker: &Broker, name: &str) -> Result<Arc<Topic>, Refusal> {
    match broker.topic(name) {
        Some(topic) => Ok(topic),
        None if is_valid_name(name) => {
            let text = format!("The topic '{name}' does not exist.");
            Err(Refusal::new(ResponseError::UnknownTopicOrPartition, text))
        }
        None => {
            let text = format!("'{name}' is not a valid topic name");
            Err(Refusal::new(ResponseError::InvalidTopicException, text))
        }
    }
}

/// The broker whose configs are to be described; `None` is every broker.
///
/// # Errors
/// INVALID_REQUEST for any broker but this one.
pub fn named_broker(broker: &Broker, name: &str) -> Result<Option<i32>, Refusal> {
    match name {
        "" => Ok(None),
        name => own_id(broker, name, "Broker id", " or empty string,").map(Some),
    }
}

/// This broker's id, when `name` is it; Kafka words the two refusals a little differently by API.
fn own_id(broker: &Broker, name: &str, what: &str, or: &str) -> Result<i32, Refusal> {
    let own = broker.id();
    let text = match name.parse::<i32>() {
        Ok(id) if id == own => return Ok(own),
        Ok(id) => format!("Unexpected broker id, expected {own}{or} but received {id}"),
        Err(_) => format!("{what} must be an integer, but it is: {name}"),
    };
    Err(Refusal::new(ResponseError::InvalidRequest, text))
}

/// The id of any broker of the cluster: a broker that is dead is emptied too, and cannot be asked itself.
fn any_id(broker: &Broker, name: &str) -> Result<i32, Refusal> {
    let id = name.parse().ok().filter(|id| broker.controller.image().brokers.contains_key(id));
    let text = || format!("broker {name} is not registered");
    id.ok_or_else(|| Refusal::new(ResponseError::InvalidRequest, text()))
}

/// The refusal of a resource that has no configs here.
pub fn no_configs(resource_type: i8) -> Refusal {
    let text = format!(
        "resource type {resource_type} is not supported; supported types are topic (2), broker (4), client metrics (16) and group (32)"
    );
    Refusal::new(ResponseError::InvalidRequest, text)
}
