//! `jangbu cluster discard-lost`: lists the offsets without an intact copy, asks for confirmation and gives them up.

use anyhow::anyhow;
use jangbu_cli::DiscardArgs;
use jangbu_client::{ClusterHealth, Config, DamagedRange};
use jangbu_connection::clusters;
use jangbu_terminal::{confirm, output};
use serde_json::{Value, json};

pub(super) async fn run(args: &DiscardArgs, json: bool) -> anyhow::Result<()> {
    let cluster = clusters::meant(&args.brokers)?;
    let config = Config::for_brokers(&cluster.brokers).with_client_id("jangbu");
    let security = cluster.security()?;
    let health = ClusterHealth::fetch_with(&config, &security).await?;
    let is_chosen = |range: &DamagedRange| {
        args.topic.as_ref().is_none_or(|topic| *topic == range.topic)
            && args.partition.is_none_or(|partition| partition == range.partition)
    };
    let (lost, repairing): (Vec<_>, Vec<_>) =
        health.damaged_ranges().into_iter().filter(is_chosen).partition(|range| range.is_lost);
    let print = |status: &str, text: &str| match json {
        true => output::json_line(
            &json!({ "status": status, "lost": to_json(&lost), "repairing": to_json(&repairing) }),
        ),
        false => output::line(text),
    };
    if !json {
        // A closed standard output normally counts as success, but nothing has been discarded yet.
        preview(&lost, &repairing).map_err(|error| anyhow!("cannot print the preview: {error}"))?;
    }
    if lost.is_empty() {
        return Ok(print("unchanged", "nothing to discard: no records are known to be lost")?);
    }
    output::note(
        "warning: in a compacted topic, a key whose newest record or tombstone is discarded can revert to an older value",
    );
    if args.dry_run {
        return Ok(print("dry-run", "dry run: nothing was changed")?);
    }
    if !args.yes {
        if json {
            // The exit code must report the missing confirmation even if standard output is closed.
            let _ = print("unconfirmed", "");
        }
        let refusal = "nothing was changed; confirm the loss with --yes";
        confirm::irreversible("discard these records", refusal, json)?;
    }
    for range in &lost {
        health.discard_lost(range, &config, &security).await?;
    }
    Ok(print("discarded", "discarded; consumers now skip these offsets")?)
}

fn preview(lost: &[DamagedRange], repairing: &[DamagedRange]) -> std::io::Result<()> {
    let kept = "Kept, because another replica may have a copy (start the brokers that are down):";
    for (title, ranges) in [(kept, repairing), ("No replica has an intact copy of:", lost)] {
        if !ranges.is_empty() {
            output::line(title)?;
        }
        for range in ranges {
            output::line(&format!("  {}", output::visible(&range.to_string())))?;
        }
    }
    Ok(())
}

pub(super) fn to_json(ranges: &[DamagedRange]) -> Value {
    let each = ranges.iter().map(|range| {
        json!({
            "topic": range.topic,
            "partition": range.partition,
            "start_offset": range.offsets.start,
            "end_offset": range.offsets.end,
            "brokers": range.brokers.iter().map(|id| id.0).collect::<Vec<_>>(),
            "lost": range.is_lost,
        })
    });
    each.collect()
}
