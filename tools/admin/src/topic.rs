//! `jangbu topic`: create, list, describe, alter, grow, trim, delete and restore topics.

mod lifecycle;
mod partitions;
mod restore;
pub(crate) mod warning;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{LocalBoxFuture, join_all};
use jangbu_cli::{Brokers, ListArgs, TopicCommand};
use jangbu_client::{
    BrokerId, Client, ConfigEntry, ConfigResource, ConfigSource, ErrorCode, Gaps, Isolation,
    Partition, Position, Topic, TopicPartition, TopicStorage,
};
use jangbu_connection::connect;
use jangbu_terminal::incomplete;
use jangbu_terminal::output::{self, plural, say};
use serde_json::{Value, json};

use crate::cluster;

/// How long `topic sizes` waits for a broker.
const SIZES_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs one of the topic commands.
pub fn run(command: &TopicCommand, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(execute(command, json))
}

async fn execute(command: &TopicCommand, json: bool) -> anyhow::Result<()> {
    match command {
        TopicCommand::Create(args) => lifecycle::create(args, json).await,
        TopicCommand::List(args) => list(args, json).await,
        TopicCommand::Sizes(brokers) => sizes(brokers, json).await,
        TopicCommand::Hot(args) => crate::load::hot(args, json).await,
        TopicCommand::Describe(args) => {
            describe(&connect(&args.brokers).await?, &args.name, json).await
        }
        TopicCommand::Alter(args) => cluster::factor::alter(args, json).await,
        TopicCommand::Grow(args) => partitions::grow(args, json).await,
        TopicCommand::Trim(args) => partitions::trim(args, json).await,
        TopicCommand::Restore(args) => restore::run(args, json).await,
        TopicCommand::Delete(args) => lifecycle::delete(args, json).await,
    }
}

async fn list(args: &ListArgs, json: bool) -> anyhow::Result<()> {
    let mut topics = connect(&args.brokers).await?.list_topics().await?;
    if json {
        for topic in topics {
            output::json_line(&json!({
                "topic": topic.name,
                "partitions": topic.partitions.len(),
                "replicas": topic.partitions[0].replicas.len(),
                "internal": topic.internal,
            }))?;
        }
        return Ok(());
    }
    let all = topics.len();
    topics.retain(|topic| args.internal || !topic.internal);
    if topics.len() < all {
        let hidden = plural(all - topics.len(), "internal topic");
        output::note(&format!("{hidden} not shown; use --internal"));
    }
    if topics.is_empty() {
        output::note("no topics found; create one with `jangbu topic create NAME`");
        return Ok(());
    }
    let row = |topic: &jangbu_client::Topic| {
        let replicas = topic.partitions[0].replicas.len();
        vec![topic.name.clone(), topic.partitions.len().to_string(), replicas.to_string()]
    };
    let rows: Vec<_> = topics.iter().map(|topic| row(topic)).collect();
    output::table(&["TOPIC", "PARTITIONS", "REPLICAS"], &rows)?;
    Ok(())
}

/// The sum of each topic's replicas. A broker that is down or does not respond is reported.
async fn storage(
    client: &Client,
    topics: &[Arc<Topic>],
    json: bool,
) -> anyhow::Result<BTreeMap<String, TopicStorage>> {
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let holders: BTreeSet<BrokerId> = partitions.flat_map(|it| &it.replicas).copied().collect();
    let brokers = client.describe_cluster().await?.brokers;
    let mut reports = Vec::new();
    for &id in &holders {
        let is_alive = brokers.iter().any(|it| it.id == id && it.alive);
        let report = tokio::time::timeout(SIZES_TIMEOUT, client.storage_of_broker(id));
        reports.push(async move { if is_alive { report.await.ok() } else { None } });
    }
    let mut sums: BTreeMap<String, TopicStorage> =
        topics.iter().map(|topic| (topic.name.clone(), TopicStorage::default())).collect();
    for (id, report) in holders.iter().zip(join_all(reports).await) {
        let replicas = match report {
            Some(Ok(storage)) => storage.partitions,
            Some(Err(error)) if !error.is_retriable() => return Err(error.into()),
            _ => {
                let text =
                    format!("broker {} does not respond, so the sizes lack its replicas", id.0);
                incomplete::report(&text, json);
                continue;
            }
        };
        for (place, size) in replicas {
            let Some(sum) = sums.get_mut(&*place.topic) else { continue };
            sum.logical.live_bytes += size.logical.live_bytes;
            sum.compressed.live_bytes += size.compressed.live_bytes;
            sum.compressed.stored_bytes += size.compressed.stored_bytes;
        }
    }
    Ok(sums)
}

async fn sizes(brokers: &Brokers, json: bool) -> anyhow::Result<()> {
    let client = connect(brokers).await?;
    let topics = client.list_topics().await?;
    let storage = storage(&client, &topics, json).await?;
    let sizes = topics.iter().filter_map(|topic| Some((topic, storage.get(&topic.name)?)));
    let waiting = |size: &TopicStorage| {
        size.compressed.stored_bytes.saturating_sub(size.compressed.live_bytes)
    };
    if json {
        for (topic, size) in sizes {
            output::json_line(&json!({
                "topic": topic.name,
                "partitions": topic.partitions.len(),
                "logical_bytes": size.logical.live_bytes,
                "disk_bytes": size.compressed.stored_bytes,
                "waiting_bytes": waiting(size),
            }))?;
        }
        return Ok(());
    }
    let rows = sizes.map(|(topic, size)| {
        let bytes = [size.logical.live_bytes, size.compressed.stored_bytes, waiting(size)];
        let names = vec![topic.name.clone(), topic.partitions.len().to_string()];
        [names, bytes.map(output::human_bytes).to_vec()].concat()
    });
    let rows: Vec<_> = rows.collect();
    output::table(&["TOPIC", "PARTITIONS", "LOGICAL", "ON DISK", "RECLAIMABLE"], &rows)?;
    Ok(())
}

/// A partition with the offsets it holds; nobody knows them while it has no leader.
struct Extent<'a> {
    partition: &'a Partition,
    earliest: Option<i64>,
    /// Known only in a tiered topic, whose earlier records are in the object store.
    local_start: Option<i64>,
    end: Option<i64>,
    gaps: &'a Gaps,
}

impl Extent<'_> {
    /// The retained offsets below `end` that are in no gap.
    fn count_below(&self, end: Option<i64>) -> Option<i64> {
        Some(self.gaps.count(self.earliest?..end?))
    }
}

async fn describe(client: &Client, name: &str, json: bool) -> anyhow::Result<()> {
    let topic = client.topic(name).await?;
    let place = |partition: &Partition| TopicPartition::new(name, partition.number);
    let places: Vec<TopicPartition> = topic.partitions.iter().map(place).collect();
    let earliest = client.offsets(&places, Position::Earliest).await?;
    let (end, gaps) = client.ends_with_gaps(&places, Isolation::Uncommitted).await?;
    let mut configs = match client.configs(&ConfigResource::Topic(name.to_owned())).await {
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            incomplete::report(
                "configs are not shown: no ACL allows DescribeConfigs on the topic",
                json,
            );
            Vec::new()
        }
        configs => configs?,
    };
    let is_tiered = configs.iter().any(|config| {
        config.name == "remote.storage.enable"
            && config.value.as_ref().is_some_and(|value| value.eq_ignore_ascii_case("true"))
    });
    let local = if is_tiered { Some(client.local_start_offsets(&places).await?) } else { None };
    let extents = topic.partitions.iter().zip(&places).map(|(partition, place)| Extent {
        partition,
        earliest: earliest.get(place).copied(),
        local_start: local.as_ref().and_then(|local| local.get(place).copied()),
        end: end.get(place).copied(),
        gaps: gaps.of(place),
    });
    let extents: Vec<Extent> = extents.collect();
    configs.retain(|config| config.source == ConfigSource::Own);
    // Another broker may refuse DescribeLogDirs, and the rest is useful without it.
    let storage = client.storage_of_leaders(&topic).await.ok();
    if json {
        describe_json(name, &extents, &configs, storage)
    } else {
        describe_text(name, &extents, &configs, storage)
    }
}

fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|broker| broker.0).collect()
}

fn describe_json(
    name: &str,
    extents: &[Extent],
    configs: &[ConfigEntry],
    storage: Option<TopicStorage>,
) -> anyhow::Result<()> {
    let partitions: Vec<Value> = extents
        .iter()
        .map(|extent| {
            let mut partition = json!({
                "partition": extent.partition.number,
                "leader": extent.partition.leader.map(|leader| leader.0),
                "replicas": ids(&extent.partition.replicas),
                "in_sync": ids(&extent.partition.in_sync),
                "earliest": extent.earliest,
                "end": extent.end,
            });
            if let Some(offset) = extent.local_start {
                partition["local_start"] = offset.into();
            }
            if !extent.gaps.is_empty() {
                let gaps =
                    extent.gaps.iter().map(|gap| json!({ "start": gap.start, "end": gap.end }));
                partition["gaps"] = gaps.collect();
            }
            partition
        })
        .collect();
    let configs: serde_json::Map<String, Value> =
        configs.iter().map(|config| (config.name.clone(), json!(config.value))).collect();
    output::json_line(&json!({
        "topic": name,
        "partitions": partitions,
        "configs": configs,
        "logical_bytes": storage.map(|storage| storage.logical.live_bytes),
        "compressed_bytes": storage.map(|storage| storage.compressed.live_bytes),
        "compression_ratio": storage.map(|storage| storage.compression_ratio()),
    }))?;
    Ok(())
}

fn describe_text(
    name: &str,
    extents: &[Extent],
    configs: &[ConfigEntry],
    storage: Option<TopicStorage>,
) -> anyhow::Result<()> {
    let records: i64 = extents.iter().filter_map(|extent| extent.count_below(extent.end)).sum();
    let records = output::grouped(u64::try_from(records).unwrap_or(0));
    let partitions = plural(extents.len(), "partition");
    output::line(&format!("{name}: {partitions}, {} retained", plural(records, "offset")))?;
    if let Some(storage) = storage.filter(|storage| storage.logical.live_bytes > 0) {
        let [logical, compressed] =
            [storage.logical, storage.compressed].map(|size| output::human_bytes(size.live_bytes));
        let ratio = storage.compression_ratio();
        output::line(&format!(
            "  size: {logical}, {compressed} compressed at rest (compression ratio {ratio:.2})"
        ))?;
    }
    let remote = extents.iter().filter_map(|extent| extent.count_below(extent.local_start));
    let remote = remote.reduce(i64::saturating_add);
    if let Some(remote) = remote {
        let remote = output::grouped(u64::try_from(remote).unwrap_or(0));
        let verb = if remote == "1" { "is" } else { "are" };
        let remote = plural(remote, "offset");
        output::line(&format!("  tiered: {remote} {verb} only in the object store"))?;
    }
    for Extent { partition, gaps, earliest, .. } in extents {
        for gap in gaps.iter().filter(|gap| Some(gap.end) > *earliest) {
            let (number, start, end) = (partition.number, gap.start, gap.end);
            output::line(&format!("  gap: partition {number} skips from offset {start} to {end}"))?;
        }
    }
    for config in configs {
        let value = config.value.as_deref().unwrap_or("(hidden)");
        output::line(&format!("  {} = {value}", config.name))?;
    }
    let joined = |brokers: &[BrokerId]| {
        ids(brokers).iter().map(i32::to_string).collect::<Vec<_>>().join(",")
    };
    let told = |offset: Option<i64>| offset.map_or("-".into(), |offset| offset.to_string());
    let row = |extent: &Extent| {
        let leader = extent.partition.leader.map_or("none".into(), |leader| leader.0.to_string());
        let mut row = vec![
            extent.partition.number.to_string(),
            leader,
            joined(&extent.partition.replicas),
            joined(&extent.partition.in_sync),
            told(extent.earliest),
            told(extent.end),
        ];
        row.extend(remote.map(|_| told(extent.local_start)));
        row
    };
    let rows: Vec<_> = extents.iter().map(row).collect();
    let mut header = vec!["PARTITION", "LEADER", "REPLICAS", "ISR", "EARLIEST", "END"];
    header.extend(remote.and(Some("LOCAL START")));
    output::table(&header, &rows)?;
    Ok(())
}
