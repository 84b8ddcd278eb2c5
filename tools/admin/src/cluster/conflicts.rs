//! `jangbu cluster conflicts`: lists the records that brokers have set aside, and prints, appends or discards them.

mod append;

use anyhow::{Context, bail, ensure};
use jangbu_cli::ConflictsArgs;
use jangbu_client::{BrokerId, Client, ClusterHealth, Config, Conflict, ConflictReader};
use jangbu_connection::clusters;
use jangbu_terminal::{confirm, incomplete, output};
use serde_json::{Value, json};

use super::factor::INTERNAL_TOPICS;

pub(super) async fn run(args: &ConflictsArgs, json: bool) -> anyhow::Result<()> {
    let cluster = clusters::meant(&args.brokers)?;
    let config = Config::for_brokers(&cluster.brokers).with_client_id("jangbu");
    let security = cluster.security()?;
    let health = ClusterHealth::fetch_with(&config, &security).await?;
    let conflicts = health.conflicts();
    let Some(id) = [&args.print, &args.append, &args.discard].into_iter().flatten().next() else {
        for BrokerId(id) in health.silent_brokers() {
            let text = format!("broker {id} did not respond, so its conflicts are not listed");
            incomplete::report(&text, json);
        }
        return list(&conflicts, json);
    };
    let Some(conflict) = conflicts.iter().find(|it| it.id == *id && !id.is_empty()) else {
        bail!(
            "no running broker has the conflict {id:?}; list them with `jangbu cluster conflicts`"
        );
    };
    let name = output::visible(&format!("{}-{}", conflict.topic, conflict.partition));
    if args.print.is_some() {
        return print(health.read_conflict(conflict, &config, &security).await?).await;
    }
    if args.discard.is_some() {
        if !args.yes && conflict.bytes > 0 {
            let refusal = "nothing was changed; confirm the loss with --yes";
            confirm::irreversible(&format!("discard these records of {name}"), refusal, json)?;
        }
        health.discard_conflict(conflict, &config, &security).await?;
        let value = json!({ "status": "discarded", "conflict": conflict_json(conflict) });
        return output::say(json, &format!("discarded the conflict of {name}"), value);
    }
    ensure!(
        conflict.bytes > 0 && !is_internal(&conflict.topic),
        "{name} is internal, so nothing can be appended to it; use --print or --discard"
    );
    let client = Client::connect_with(config.clone(), security.clone()).await?;
    let topic = client.topic(&conflict.topic).await;
    topic.with_context(|| format!("cannot append to {name}; create the topic if it is missing"))?;
    let reader = health.read_conflict(conflict, &config, &security).await?;
    let count = append::run(&client, conflict, reader).await?;
    let discarded = health.discard_conflict(conflict, &config, &security).await;
    discarded.context("the records were appended, but their copy remains; use --discard")?;
    append::forget(&client, conflict).await;
    let value =
        json!({ "status": "appended", "records": count, "conflict": conflict_json(conflict) });
    output::say(json, &format!("appended {} to {name}", output::counted(count, "record")), value)
}

fn is_internal(topic: &str) -> bool {
    INTERNAL_TOPICS.iter().any(|(name, _)| *name == topic)
}

fn list(conflicts: &[Conflict], json: bool) -> anyhow::Result<()> {
    if json || conflicts.is_empty() {
        return output::say(json, "no conflicts", json!({ "conflicts": to_json(conflicts) }));
    }
    let row = |conflict: &Conflict| {
        let brokers: Vec<_> = conflict.brokers.iter().map(|id| id.0.to_string()).collect();
        let offsets = match conflict.offsets.clone() {
            offsets if offsets.is_empty() => "-".to_owned(),
            offsets => format!("{}-{}", offsets.start, offsets.end - 1),
        };
        let id = if conflict.id.is_empty() { "(not set aside yet)" } else { &conflict.id };
        let (topic, size) = (output::visible(&conflict.topic), output::human_bytes(conflict.bytes));
        vec![
            output::visible(id),
            topic,
            conflict.partition.to_string(),
            offsets,
            size,
            brokers.join(","),
        ]
    };
    let header = ["ID", "TOPIC", "PARTITION", "OFFSETS", "SIZE", "BROKERS"];
    Ok(output::table(&header, &conflicts.iter().map(row).collect::<Vec<_>>())?)
}

async fn print(mut reader: ConflictReader) -> anyhow::Result<()> {
    while let Some(records) = reader.next().await? {
        for record in &records {
            output::json_line(&jangbu_formats::write::json::to_json(record))?;
        }
    }
    Ok(())
}

fn conflict_json(conflict: &Conflict) -> Value {
    json!({
        "id": Some(&conflict.id).filter(|id| !id.is_empty()),
        "topic": conflict.topic,
        "partition": conflict.partition,
        "start_offset": conflict.offsets.start,
        "end_offset": conflict.offsets.end,
        "bytes": conflict.bytes,
        "brokers": conflict.brokers.iter().map(|id| id.0).collect::<Vec<_>>(),
    })
}

fn to_json(conflicts: &[Conflict]) -> Value {
    conflicts.iter().map(conflict_json).collect()
}
