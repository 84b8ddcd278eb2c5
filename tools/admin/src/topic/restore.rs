//! `jangbu topic restore`: has the cluster restore one topic from its backup, and waits for it.

mod positions;

use std::time::Duration;

use jangbu_cli::backup::TopicRestoreArgs;
use jangbu_client::{
    AclFilter, AclPermission, AclResource, BackupProgress, Client, Error, ErrorCode,
    RestoreOptions, RestoredTopic,
};
use jangbu_terminal::explain::NotFound;
use jangbu_terminal::meter::Meter;
use jangbu_terminal::output;
use jangbu_terminal::progress::Unit;
use jangbu_terminal::timestamp::Timestamp;
use serde_json::json;

use self::positions::Positions;
use super::{connect, say};

const MB: u64 = 1_000_000;

pub(super) async fn run(args: &TopicRestoreArgs, json: bool) -> anyhow::Result<()> {
    let (source, name) = (&args.name, args.new_name.as_ref().unwrap_or(&args.name));
    let sets_positions =
        args.positions || args.only_positions || (source == name && !args.no_positions);
    anyhow::ensure!(
        sets_positions || args.groups.is_empty(),
        "with --as, --group needs --positions or --only-positions"
    );
    let client = connect(&args.brokers).await?;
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
    if args.only_positions {
        return set_positions(&client, args, to, json).await;
    }
    let pause = Duration::from_millis(args.pause_retention);
    let mut meter = Meter::new("restoring", Unit::Items("MB restored"));
    let show = move |at: BackupProgress| meter.show(at.done / MB, at.total / MB);
    let mut options = RestoreOptions::default();
    options.allows_gaps = args.allow_gaps;
    options.skips_positions = args.no_positions || !args.groups.is_empty();
    let restored = client.restore_topic_with(source, name, to, pause, options, show).await;
    let restored = restored.map_err(|error| explain(error, name))?;
    report(&client, args, &restored, (sets_positions, json)).await
}

/// Says what was restored, and sets the positions unless the cluster has.
async fn report(
    client: &Client,
    args: &TopicRestoreArgs,
    restored: &RestoredTopic,
    (sets_positions, json): (bool, bool),
) -> anyhow::Result<()> {
    let (source, name) = (&args.name, args.new_name.as_ref().unwrap_or(&args.name));
    let (time, partitions) = (Timestamp(restored.point.time_ms), restored.partitions);
    let mut result = json!({
        "restored": name,
        "source": source,
        "partitions": partitions,
        "time": time.to_string(),
        "time_ms": time.0,
        "point_id": restored.point.id,
        "gaps": restored.gaps,
    });
    let mut text =
        format!("restored {name} with {} as of {time}", output::plural(partitions, "partition"));
    text.extend(restored.gaps.iter().map(|gap| format!("\nlost: {}", output::visible(gap))));
    if !json {
        // Reading the positions can take long.
        output::line(&std::mem::take(&mut text))?;
        note_denials(client, name).await;
    }
    let set = match Positions::read(client, args, Some(time.0)).await {
        Ok(mut positions) => {
            let set = match (restored.has_positions, sets_positions) {
                (true, _) => {
                    positions.mark_restored();
                    Ok(())
                }
                (false, true) => positions.restore(client, args).await,
                (false, false) => Ok(()),
            };
            (result["positions"], text) =
                (positions.json(), text + &positions.text(args, sets_positions));
            set
        }
        Err(error) if sets_positions && !restored.has_positions => {
            Err(anyhow::Error::from(error).context("the topic is restored, but not its positions"))
        }
        Err(error) => {
            output::note(&format!("cannot show the positions: {error}"));
            Ok(())
        }
    };
    if json || !text.is_empty() {
        say(json, text.trim_start(), result)?;
    }
    set
}

/// The cluster adds denials if the restored topic would be more readable than its source.
async fn note_denials(client: &Client, name: &str) {
    let filter = AclFilter::from(AclResource::topic(name)).with_permission(AclPermission::Deny);
    if client.describe_acls(&filter).await.is_ok_and(|acls| !acls.is_empty()) {
        output::note(&format!(
            "{name} has Deny ACLs, so that it is no more readable than the original; see `jangbu acl list --topic {name}`"
        ));
    }
}

async fn set_positions(
    client: &Client,
    args: &TopicRestoreArgs,
    to: Option<i64>,
    json: bool,
) -> anyhow::Result<()> {
    let name = args.new_name.as_ref().unwrap_or(&args.name);
    // The newest point would have the restored topic, with the positions of today.
    anyhow::ensure!(
        to.is_some(),
        "--only-positions needs the --to or --point that the topic was restored from"
    );
    let mut positions =
        Positions::read(client, args, to).await.map_err(|error| explain(error, name))?;
    let set = positions.restore(client, args).await;
    say(
        json,
        positions.text(args, true).trim_start(),
        json!({ "topic": name, "positions": positions.json() }),
    )?;
    set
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
        Error::Broker {
            code: ErrorCode::InvalidRequest | ErrorCode::TopicAlreadyExists,
            message: Some(message),
            ..
        } => {
            anyhow::anyhow!(output::visible(message))
        }
        Error::Disconnected { .. } | Error::Timeout { .. } => anyhow::Error::from(error)
            .context(format!("the restore may continue; repeat the command to wait for {name}")),
        _ => error.into(),
    }
}
