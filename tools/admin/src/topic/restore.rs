//! `jangbu topic restore`: has the cluster restore one topic from its backup, and waits for it.

use std::time::Duration;

use jangbu_cli::backup::TopicRestoreArgs;
use jangbu_client::{Error, ErrorCode};
use jangbu_terminal::explain::NotFound;
use jangbu_terminal::meter::Meter;
use jangbu_terminal::output;
use jangbu_terminal::progress::Unit;
use jangbu_terminal::timestamp::Timestamp;
use serde_json::json;

use super::{connect, say};

const MB: u64 = 1_000_000;

pub(super) async fn run(args: &TopicRestoreArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    let (source, name) = (&args.name, args.new_name.as_ref().unwrap_or(&args.name));
    if args.cancel {
        client.cancel_topic_restore(name).await.map_err(|error| explain(error, name))?;
        return say(
            json,
            &format!("cancelled the restore of {name}"),
            json!({ "cancelled": name }),
        );
    }
    let (to, pause) = (args.to.map(|to| to.0), Duration::from_millis(args.pause_retention));
    let mut meter = Meter::new("restoring", Unit::Items("MB restored"));
    let restored = client
        .restore_topic(source, name, to, pause, move |at| meter.show(at.done / MB, at.total / MB))
        .await
        .map_err(|error| explain(error, name))?;
    let (time, partitions) = (Timestamp(restored.point.time_ms), restored.partitions);
    let result = json!({
        "restored": name,
        "source": source,
        "partitions": partitions,
        "time": time.to_string(),
        "time_ms": time.0,
    });
    say(json, &format!("restored {name} with {partitions} partitions as of {time}"), result)
}

fn explain(error: Error, name: &str) -> anyhow::Error {
    match &error {
        Error::Broker {
            code: ErrorCode::UnknownTopicOrPartition, message: Some(message), ..
        } => NotFound(output::visible(message)).into(),
        Error::Disconnected { .. } | Error::Timeout { .. } => anyhow::Error::from(error)
            .context(format!("the restore may continue; repeat the command to wait for {name}")),
        _ => error.into(),
    }
}
