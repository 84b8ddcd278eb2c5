//! `jangbu topic restore`: has the cluster restore one topic from its backup, and waits for it.

use std::time::Duration;

use jangbu_cli::backup::TopicRestoreArgs;
use jangbu_client::{BackupProgress, Client, Error, ErrorCode};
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
    let to = match args.point {
        Some(id) => Some(time_of(&client, id).await?),
        None => args.to.map(|to| to.0),
    };
    let pause = Duration::from_millis(args.pause_retention);
    let mut meter = Meter::new("restoring", Unit::Items("MB restored"));
    let show = move |at: BackupProgress| meter.show(at.done / MB, at.total / MB);
    let restored = match args.allow_gaps {
        true => client.restore_topic_with_gaps(source, name, to, pause, show).await,
        false => client.restore_topic(source, name, to, pause, show).await,
    };
    let restored = restored.map_err(|error| explain(error, name))?;
    let (time, partitions) = (Timestamp(restored.point.time_ms), restored.partitions);
    let result = json!({
        "restored": name,
        "source": source,
        "partitions": partitions,
        "time": time.to_string(),
        "time_ms": time.0,
        "point_id": restored.point.id,
        "gaps": restored.gaps,
    });
    let gaps: String =
        restored.gaps.iter().map(|gap| format!("\nlost: {}", output::visible(gap))).collect();
    say(json, &format!("restored {name} with {partitions} partitions as of {time}{gaps}"), result)
}

async fn time_of(client: &Client, id: u64) -> anyhow::Result<i64> {
    let points = client.restore_points().await?;
    let point = points.iter().find(|point| point.id == id);
    let point = point.ok_or_else(|| NotFound(format!("there is no restore point {id}")))?;
    let is_hidden = points.iter().any(|other| other.time_ms == point.time_ms && other.id > id);
    anyhow::ensure!(
        !is_hidden,
        "a later point has the same time; use `jangbu restore --point {id}`"
    );
    Ok(point.time_ms)
}

fn explain(error: Error, name: &str) -> anyhow::Error {
    match &error {
        Error::Broker {
            code: ErrorCode::UnknownTopicOrPartition, message: Some(message), ..
        } => NotFound(output::visible(message)).into(),
        Error::Broker { code: ErrorCode::InvalidRequest, message: Some(message), .. } => {
            anyhow::anyhow!(output::visible(message))
        }
        Error::Disconnected { .. } | Error::Timeout { .. } => anyhow::Error::from(error)
            .context(format!("the restore may continue; repeat the command to wait for {name}")),
        _ => error.into(),
    }
}
