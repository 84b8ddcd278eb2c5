//! Warns of configs that jangbu accepts without effect. Kafka honours them, so there is no warning for it.

use futures_util::future::BoxFuture;
use jangbu_base::config::kafka::{Scope, ignored_warning};
use jangbu_client::{Client, ConfigResource};
use jangbu_terminal::output;
use serde_json::json;

/// Prints a warning on standard error for each ignored one of `configs`.
pub(crate) async fn warn(
    client: &Client,
    resource: &ConfigResource,
    configs: &[(String, String)],
    as_json: bool,
) {
    let scope = match resource {
        ConfigResource::Topic(_) => Scope::Topic,
        ConfigResource::Broker(_) | ConfigResource::EveryBroker => Scope::Broker,
        ConfigResource::Group(_) => Scope::Group,
    };
    let warnings: Vec<String> =
        configs.iter().filter_map(|(name, value)| ignored_warning(scope, name, value)).collect();
    if warnings.is_empty() || is_jangbu(client, resource).await == Some(false) {
        return;
    }
    for warning in warnings {
        output::note(&match as_json {
            true => json!({ "warning": warning }).to_string(),
            false => format!("warning: {warning}"),
        });
    }
}

/// Only jangbu's topics and brokers have `jangbu.*` configs. `None` if the caller cannot read them.
pub fn is_jangbu<'a>(
    client: &'a Client,
    resource: &'a ConfigResource,
) -> BoxFuture<'a, Option<bool>> {
    Box::pin(has_own_configs(client, resource))
}

async fn has_own_configs(client: &Client, resource: &ConfigResource) -> Option<bool> {
    let resource = match resource {
        ConfigResource::Topic(_) | ConfigResource::Broker(_) => resource.clone(),
        ConfigResource::EveryBroker | ConfigResource::Group(_) => {
            let brokers = client.describe_cluster().await.ok()?.brokers;
            ConfigResource::Broker(brokers.iter().find(|broker| broker.alive)?.id)
        }
    };
    let configs = client.configs(&resource).await.ok()?;
    Some(configs.iter().any(|config| config.name.starts_with("jangbu.")))
}
