//! Prints a topic command's result, with a warning if the topic has two replicas.

use jangbu_client::{Client, ConfigResource};
use jangbu_terminal::output;
use serde_json::{Value, json};

use super::say;
use crate::config::ignored::is_jangbu;

/// Prints `text` or `result`. A warning goes to standard error, and into the JSON result as `warning`.
pub(crate) async fn report(
    client: &Client,
    topic: &str,
    replication_factor: usize,
    as_json: bool,
    text: &str,
    mut result: Value,
) -> anyhow::Result<()> {
    if replication_factor == 2 && needs_majority(client, topic).await {
        let warning = format!(
            "replication factor 2 tolerates no broker failure: a partition needs a majority of its replicas, so it is \
             offline while either broker is down; with three or more brokers, run \
             `jangbu topic alter {topic} --replication-factor 3`"
        );
        output::note(&match as_json {
            true => json!({ "warning": warning }).to_string(),
            false => format!("warning: {warning}"),
        });
        result["warning"] = warning.into();
    }
    say(as_json, text, result)
}

/// False for Kafka, which continues with one of two replicas.
async fn needs_majority(client: &Client, topic: &str) -> bool {
    is_jangbu(client, &ConfigResource::Topic(topic.to_owned())).await.unwrap_or(true)
}
