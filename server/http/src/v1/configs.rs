//! The configs of a topic, of a group, of one broker and of all brokers.
//!
//! Only a broker knows what it was started with, so it serves the requests for its own configs, as in Kafka.
//!
//! Not here: validation, authorization of changes and audit events (`server/coordinator/src/configs.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::cluster::liveness::{down_brokers, registered};
use super::context::{Context, catch_up, require};
use super::error::{ApiError, RecordLoss};
use super::extract::{Json, Path};
use super::topics::{existing, guard, require_quorum};
use super::{expected, typed};
use crate::Shared;
use crate::relay::Operation;
use jangbu_base::config::kafka::{
    Ask, BrokerConfigs, CORDONED, Change, DRAINING, Edit, Kind, Row, Source, describe_broker,
    describe_group, describe_topic,
};
use jangbu_base::security::acl::Operation::{AlterConfigs, DescribeConfigs};
use jangbu_base::security::acl::Resource;
use jangbu_broker::configs::{RESOURCE_BROKER, RESOURCE_GROUP, RESOURCE_TOPIC, authorize};
use jangbu_broker::topics::mirror;
use jangbu_coordinator::configs::{Wish, change, named_group};

const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Outlasts the wait for a controller, the count of losses and the change itself, which may take 10 seconds each.
const ALTER_TIMEOUT: Duration = Duration::from_secs(35);
const ALL: Ask<'static> = Ask { keys: None, synonyms: false, documentation: true };
/// The operation codes of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::default()
        .routes(routes!(get_topic_configs, alter_topic_configs))
        .routes(routes!(get_group_configs, alter_group_configs))
        .routes(routes!(get_broker_configs, alter_broker_configs))
        .routes(routes!(get_cluster_configs, alter_cluster_configs))
}

/// The configs of one resource, by name.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct Configs {
    configs: Vec<ConfigEntry>,
    /// Only after a dry run: the records that the change would delete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    losses: Option<Vec<RecordLoss>>,
}

/// One config and where its value comes from.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
struct ConfigEntry {
    name: String,
    /// Null if it has no value or is sensitive.
    #[schema(required)]
    value: Option<String>,
    /// The value that applies without an override on this resource.
    #[schema(required)]
    default_value: Option<String>,
    source: ConfigSource,
    read_only: bool,
    sensitive: bool,
    /// Kafka's type in lower case, such as `long` or `list`.
    #[serde(rename = "type")]
    kind: String,
    #[schema(required)]
    documentation: Option<String>,
}

/// Where a value is set, from the highest precedence to the lowest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum ConfigSource {
    Topic,
    Group,
    Broker,
    Cluster,
    Static,
    Default,
}

/// Changes that are applied together or not at all.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ConfigChanges {
    /// New values by name; null removes the override. Durations and sizes may have a unit, as in `7d` and `1GiB`.
    configs: BTreeMap<String, Option<String>>,
    /// Make the change even if it deletes existing records.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    accept_loss: bool,
    /// Only validate the change and report its losses.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    dry_run: bool,
    /// Refuse the change unless these configs have these overrides on this resource now. Null is none, or a sensitive one.
    #[serde(default, skip_serializing_if = "is_not_relayed")]
    expected_overrides: BTreeMap<String, Option<String>>,
    /// Only for a topic: refuse the change unless it has this id.
    #[serde(default, skip_serializing_if = "is_not_relayed")]
    expected_topic_id: Option<String>,
}

/// The contacted node checks the conditions, because a broker of the previous release refuses these fields. `skip_serializing`
/// would also remove them from the OpenAPI document.
fn is_not_relayed<T>(_: &T) -> bool {
    true
}

/// Lists a topic's configs.
///
/// Needs DescribeConfigs on the topic.
#[utoipa::path(get, path = "/topics/{topic}/configs", operation_id = "get_topic_configs", tag = "configs",
    params(("topic" = String, Path)),
    responses((status = 200, description = "The configs", body = Configs)))]
async fn get_topic_configs(
    context: Context,
    Path(name): Path<String>,
) -> Result<Json<Configs>, ApiError> {
    authorize(&context.access, DescribeConfigs, RESOURCE_TOPIC, &name)?;
    Ok(Json(topic_configs(&context, &name).await?))
}

/// Sets or removes overrides of a topic.
///
/// Needs AlterConfigs on the topic. A change that would delete existing records needs `accept_loss`.
#[utoipa::path(patch, path = "/topics/{topic}/configs", operation_id = "alter_topic_configs", tag = "configs",
    params(("topic" = String, Path)), request_body = ConfigChanges,
    responses((status = 200, description = "The configs after the change", body = Configs)))]
async fn alter_topic_configs(
    context: Context,
    Path(name): Path<String>,
    Json(changes): Json<ConfigChanges>,
) -> Result<Json<Configs>, ApiError> {
    let losses = changes.without_units()?.apply(&context, RESOURCE_TOPIC, &name).await?;
    let configs = topic_configs(&context, &name).await?;
    Ok(Json(configs.shown(&context, Resource::Topic(&name), losses)))
}

/// Lists a group's configs. The group need not exist.
///
/// Needs DescribeConfigs on the group.
#[utoipa::path(get, path = "/groups/{group}/configs", operation_id = "get_group_configs", tag = "configs",
    params(("group" = String, Path)),
    responses((status = 200, description = "The configs", body = Configs)))]
async fn get_group_configs(
    context: Context,
    Path(id): Path<String>,
) -> Result<Json<Configs>, ApiError> {
    require(&context.access, DescribeConfigs, Resource::Group(&id))?;
    catch_up(&context.broker).await;
    Ok(Json(group_configs(&context, named_group(&id)?)))
}

/// Sets or removes overrides of a group.
///
/// Needs AlterConfigs on the group.
#[utoipa::path(patch, path = "/groups/{group}/configs", operation_id = "alter_group_configs", tag = "configs",
    params(("group" = String, Path)), request_body = ConfigChanges,
    responses((status = 200, description = "The configs after the change", body = Configs)))]
async fn alter_group_configs(
    context: Context,
    Path(id): Path<String>,
    Json(changes): Json<ConfigChanges>,
) -> Result<Json<Configs>, ApiError> {
    let losses = changes.without_units()?.apply(&context, RESOURCE_GROUP, &id).await?;
    Ok(Json(group_configs(&context, &id).shown(&context, Resource::Group(&id), losses)))
}

/// Lists a broker's configs.
///
/// Needs DescribeConfigs on the cluster, and the broker must be up.
#[utoipa::path(get, path = "/brokers/{id}/configs", operation_id = "get_broker_configs", tag = "configs",
    params(("id" = i32, Path)),
    responses((status = 200, description = "The configs", body = Configs)))]
async fn get_broker_configs(
    context: Context,
    Path(id): Path<i32>,
) -> Result<Json<Configs>, ApiError> {
    require(&context.access, DescribeConfigs, Resource::Cluster)?;
    registered(&context.broker, id)?;
    let (configs, _) = context.call(id, DescribeBroker {}, Bytes::new(), DESCRIBE_TIMEOUT).await?;
    Ok(Json(configs))
}

/// Sets or removes overrides of one broker.
///
/// Needs AlterConfigs on the cluster. While the broker is down only `jangbu.draining` can be changed, and the response
/// lists only the broker's overrides.
#[utoipa::path(patch, path = "/brokers/{id}/configs", operation_id = "alter_broker_configs", tag = "configs",
    params(("id" = i32, Path)), request_body = ConfigChanges,
    responses((status = 200, description = "The configs after the change", body = Configs)))]
async fn alter_broker_configs(
    context: Context,
    Path(id): Path<i32>,
    Json(changes): Json<ConfigChanges>,
) -> Result<Json<Configs>, ApiError> {
    require(&context.access, AlterConfigs, Resource::Cluster)?;
    registered(&context.broker, id)?;
    let (name, changes) = (id.to_string(), changes.without_units()?);
    if changes.wish(RESOURCE_BROKER, &name).is_only(DRAINING)
        && down_brokers(&context.broker).contains(&id)
    {
        let losses = changes.apply(&context, RESOURCE_BROKER, &name).await?;
        return Ok(Json(broker_overrides(&context, id).shown(&context, Resource::Cluster, losses)));
    }
    if !changes.expected_overrides.is_empty() {
        require_quorum(&context.broker).await?;
    }
    changes.check_expected(&context, RESOURCE_BROKER, &name).await?;
    let (configs, _) =
        context.call(id, AlterBroker { changes }, Bytes::new(), ALTER_TIMEOUT).await?;
    Ok(Json(configs))
}

/// Lists the configs that can be set for all brokers at run time.
///
/// Needs DescribeConfigs on the cluster. Static values are those of the responding node.
#[utoipa::path(get, path = "/cluster/configs", operation_id = "get_cluster_configs", tag = "configs",
    responses((status = 200, description = "The configs", body = Configs)))]
async fn get_cluster_configs(context: Context) -> Result<Json<Configs>, ApiError> {
    require(&context.access, DescribeConfigs, Resource::Cluster)?;
    Ok(Json(cluster_configs(own_configs(&context))))
}

/// Sets or removes the defaults of all brokers.
///
/// Needs AlterConfigs on the cluster. A change that would delete existing records needs `accept_loss`.
#[utoipa::path(patch, path = "/cluster/configs", operation_id = "alter_cluster_configs", tag = "configs",
    request_body = ConfigChanges,
    responses((status = 200, description = "The configs after the change", body = Configs)))]
async fn alter_cluster_configs(
    context: Context,
    Json(changes): Json<ConfigChanges>,
) -> Result<Json<Configs>, ApiError> {
    let losses = changes.without_units()?.apply(&context, RESOURCE_BROKER, "").await?;
    Ok(Json(cluster_configs(own_configs(&context)).shown(&context, Resource::Cluster, losses)))
}

/// Asks a broker for its configs.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct DescribeBroker {}

impl Operation for DescribeBroker {
    const NAME: &'static str = "describe_broker_configs";
    type Output = Configs;

    async fn run(self, context: Context, _: Bytes) -> Result<(Configs, Bytes), ApiError> {
        require(&context.access, DescribeConfigs, Resource::Cluster)?;
        Ok((broker_configs(own_configs(&context)), Bytes::new()))
    }
}

/// Asks a broker to change its configs.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AlterBroker {
    changes: ConfigChanges,
}

impl Operation for AlterBroker {
    const NAME: &'static str = "alter_broker_configs";
    type Output = Configs;

    async fn run(self, context: Context, _: Bytes) -> Result<(Configs, Bytes), ApiError> {
        let name = context.broker.id().to_string();
        let losses = self.changes.apply(&context, RESOURCE_BROKER, &name).await?;
        let configs = broker_configs(own_configs(&context));
        Ok((configs.shown(&context, Resource::Cluster, losses), Bytes::new()))
    }
}

impl ConfigChanges {
    fn without_units(mut self) -> Result<Self, ApiError> {
        typed::remove_units(&mut self.configs, Option::as_mut)?;
        Ok(self)
    }

    async fn check_expected(
        &self,
        context: &Context,
        resource_type: i8,
        name: &str,
    ) -> Result<(), ApiError> {
        let topic_id = self.expected_topic_id.as_deref();
        if resource_type == RESOURCE_TOPIC {
            expected::topic(&context.broker, name, topic_id)?;
        } else if topic_id.is_some() {
            return Err(ApiError::invalid("expected_topic_id applies only to a topic"));
        }
        if self.expected_overrides.is_empty() {
            return Ok(());
        }
        let (now, level) = match (resource_type, name.parse()) {
            (RESOURCE_TOPIC, _) => (topic_configs(context, name).await?, ConfigSource::Topic),
            (RESOURCE_GROUP, _) => (group_configs(context, name), ConfigSource::Group),
            (_, Ok(id)) => (broker_overrides(context, id), ConfigSource::Broker),
            (_, Err(_)) => (cluster_configs(own_configs(context)), ConfigSource::Cluster),
        };
        for (key, value) in &self.expected_overrides {
            let found = now.configs.iter().find(|it| it.name == *key && it.source == level);
            let found = found.and_then(|entry| entry.value.as_ref());
            expected::check(Some(value.as_ref()), found, || {
                format!(
                    "{key:.249} has changed, and is now {:.100}",
                    found.map_or("not set", |it| it)
                )
            })?;
        }
        Ok(())
    }

    fn wish<'a>(&'a self, resource_type: i8, name: &'a str) -> Wish<'a> {
        let edits = self.configs.iter().map(|(name, value)| Edit {
            name,
            operation: if value.is_some() { SET } else { DELETE },
            value: value.as_deref(),
        });
        Wish { resource_type, name, change: Change::Edit(edits.collect()) }
    }

    /// Makes the changes, or returns the losses of a dry run.
    async fn apply(
        &self,
        context: &Context,
        resource_type: i8,
        name: &str,
    ) -> Result<Option<Vec<RecordLoss>>, ApiError> {
        let (broker, access, wish) =
            (&context.broker, &context.access, self.wish(resource_type, name));
        // Checked before `change` does, so that a denied caller does not wait for the controller.
        authorize(access, AlterConfigs, resource_type, name)?;
        require_quorum(broker).await?;
        change(broker, access, &wish, true).await?;
        self.check_expected(context, resource_type, name).await?;
        let changes = match resource_type {
            RESOURCE_TOPIC => guard::of_topic(context, name, &self.configs, false),
            RESOURCE_BROKER => guard::of_defaults(context, &self.configs, !name.is_empty()),
            _ => guard::Changes::default(),
        };
        let losses = guard::check(context, changes, self.accept_loss, self.dry_run).await?;
        if losses.is_none() {
            // Counting the losses takes time.
            self.check_expected(context, resource_type, name).await?;
            change(broker, access, &wish, false).await?;
        }
        Ok(losses)
    }
}

fn own_configs(context: &Context) -> BrokerConfigs {
    context.broker.controller.image().own_configs().clone()
}

async fn topic_configs(context: &Context, name: &str) -> Result<Configs, ApiError> {
    let topic = existing(&context.broker, name).await?;
    let broker = own_configs(context);
    let defaults = describe_topic(&BTreeMap::new(), &broker, &ALL);
    let mut configs = Configs::new(describe_topic(&topic.configs, &broker, &ALL), defaults);
    for entry in &mut configs.configs {
        entry.read_only |= mirror::is_locked(&topic, &entry.name);
    }
    Ok(configs)
}

fn group_configs(context: &Context, id: &str) -> Configs {
    let own = context.broker.controller.image().set_for_group(id);
    let broker = own_configs(context);
    Configs::new(
        describe_group(&own, &broker, &ALL),
        describe_group(&BTreeMap::new(), &broker, &ALL),
    )
}

fn broker_configs(mut broker: BrokerConfigs) -> Configs {
    let rows = describe_broker(&broker, &ALL);
    broker.own.clear();
    Configs::new(rows, describe_broker(&broker, &ALL))
}

/// The overrides of any broker, which need not be up.
fn broker_overrides(context: &Context, id: i32) -> Configs {
    let image = context.broker.controller.image();
    let (own, every) = (image.set_on(Some(id)), image.set_on(None));
    let mut configs = broker_configs(BrokerConfigs { own, every, ..BrokerConfigs::default() });
    configs.configs.retain(|entry| entry.source == ConfigSource::Broker);
    configs
}

fn cluster_configs(mut broker: BrokerConfigs) -> Configs {
    broker.own.clear();
    let rows = describe_broker(&broker, &ALL);
    broker.every.clear();
    let mut configs = Configs::new(rows, describe_broker(&broker, &ALL));
    configs
        .configs
        .retain(|entry| !entry.read_only && ![CORDONED, DRAINING].contains(&&*entry.name));
    configs
}

impl Configs {
    fn new(rows: Vec<Row>, defaults: Vec<Row>) -> Self {
        let mut defaults: BTreeMap<_, _> =
            defaults.into_iter().map(|row| (row.name, row.value)).collect();
        let entry = |row: Row| ConfigEntry {
            name: row.name.to_owned(),
            value: row.value,
            default_value: defaults.remove(row.name).flatten(),
            source: match row.source {
                Source::Topic => ConfigSource::Topic,
                Source::DynamicBroker => ConfigSource::Broker,
                Source::DynamicDefault => ConfigSource::Cluster,
                Source::StaticBroker => ConfigSource::Static,
                Source::Group => ConfigSource::Group,
                Source::Default => ConfigSource::Default,
            },
            read_only: row.read_only,
            sensitive: row.sensitive,
            kind: type_name(row.kind).to_owned(),
            documentation: row.documentation.map(str::to_owned),
        };
        Self { configs: rows.into_iter().map(entry).collect(), losses: None }
    }

    /// The response to a change: without configs if an ACL denies DescribeConfigs, which AlterConfigs otherwise implies.
    fn shown(
        self,
        context: &Context,
        resource: Resource<'_>,
        losses: Option<Vec<RecordLoss>>,
    ) -> Self {
        let is_allowed = context.access.allows(DescribeConfigs, resource);
        Self { configs: if is_allowed { self.configs } else { Vec::new() }, losses }
    }
}

fn type_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Boolean => "boolean",
        Kind::String => "string",
        Kind::Int => "int",
        Kind::Short => "short",
        Kind::Long => "long",
        Kind::Double => "double",
        Kind::List => "list",
        Kind::Class => "class",
        Kind::Password => "password",
    }
}
