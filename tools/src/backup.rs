//! `jangbu backup`: writes, lists and verifies restore points, through a cluster or directly in its object store.

mod status;

use anyhow::{Context, ensure};
use jangbu_backup::admin::verify_all;
use jangbu_cli::Brokers;
use jangbu_cli::backup::{BackupCommand, BackupSource};
use jangbu_connection::connect;
use jangbu_remote::{Store, points};
use jangbu_server::restore::choose_cluster;
use jangbu_terminal::explain::NotFound;
use jangbu_terminal::meter::Meter;
use jangbu_terminal::output::{self, say};
use jangbu_terminal::progress::Unit;
use jangbu_terminal::timestamp::Timestamp;
use jangbu_wire::protobuf::admin::Verification;
use serde_json::{Value, json};

pub(crate) async fn run(command: &BackupCommand, json: bool) -> anyhow::Result<()> {
    match command {
        BackupCommand::Now(brokers) => now(brokers, json).await,
        BackupCommand::List { last, source } => {
            list(source, last.map_or(usize::MAX, usize::from), json).await
        }
        BackupCommand::Status(brokers) => status::run(brokers, json).await,
        BackupCommand::Verify(source) => verify(source, json).await,
    }
}

fn point_json(time_ms: i64) -> Value {
    json!({ "time": Timestamp(time_ms).to_string(), "time_ms": time_ms })
}

async fn now(brokers: &Brokers, json: bool) -> anyhow::Result<()> {
    let client = connect(brokers).await?;
    let mut meter = Meter::new("writing a restore point", Unit::Items("records uploaded"));
    let time_ms = client.back_up(move |at| meter.show(at.done, at.total)).await?.time_ms;
    say(json, &format!("wrote restore point {}", Timestamp(time_ms)), point_json(time_ms))
}

/// The store that `--from` if it is given.
async fn open(source: &BackupSource) -> anyhow::Result<Option<Store>> {
    let Some(url) = &source.from else { return Ok(None) };
    let root = Store::open(&source.store.config(url)?)?.context("--from is empty")?;
    Ok(Some(choose_cluster(&root, None).await.map_err(crate::restore::explain)?))
}

async fn list(source: &BackupSource, last: usize, json: bool) -> anyhow::Result<()> {
    let times: Vec<i64> = if let Some(store) = open(source).await? {
        points::list(&store).await?.iter().map(|point| point.time_ms).collect()
    } else {
        let points = connect(&source.brokers).await?.restore_points().await?;
        points.iter().map(|point| point.time_ms).collect()
    };
    if times.is_empty() && !json {
        output::note("no restore points found; write one with `jangbu backup now`");
    }
    for time_ms in &times[times.len().saturating_sub(last)..] {
        say(json, &Timestamp(*time_ms).to_string(), point_json(*time_ms))?;
    }
    Ok(())
}

async fn check(source: &BackupSource) -> anyhow::Result<Verification> {
    let mut meter = Meter::new("reading the restore points", Unit::Stored);
    if let Some(store) = open(source).await? {
        let found = verify_all(&store, |done, total| meter.show(done, total)).await?;
        return Ok(Verification {
            points: found.points,
            objects: found.objects,
            bytes: found.bytes,
            damaged_count: found.problems.len() as u64,
            damaged: found.problems.iter().map(ToString::to_string).collect(),
        });
    }
    let client = connect(&source.brokers).await?;
    let jangbu_client::BackupVerification {
        points, objects, bytes, damaged_count, damaged, ..
    } = client.verify_backup(|at| meter.show(at.done, at.total)).await?;
    Ok(Verification { points, objects, bytes, damaged_count, damaged })
}

async fn verify(source: &BackupSource, json: bool) -> anyhow::Result<()> {
    let Verification { points, objects, bytes, damaged_count, damaged } = check(source).await?;
    ensure!(points > 0, NotFound("there is no restore point to verify".into()));
    let count = |n, noun| format!("{} {noun}{}", output::grouped(n), if n == 1 { "" } else { "s" });
    let mut lines: Vec<String> = damaged.iter().map(|text| output::visible(text)).collect();
    lines.push(format!(
        "checked {}, {} and {}{}",
        count(points, "restore point"),
        count(objects, "object"),
        output::human_bytes(bytes),
        if damaged_count == 0 { ": no damage" } else { "" },
    ));
    let result = json!({
        "intact": damaged_count == 0,
        "points": points,
        "objects": objects,
        "bytes": bytes,
        "damaged_count": damaged_count,
        "damaged": damaged,
    });
    let printed = say(json, &lines.join("\n"), result);
    // Checked first, because a closed standard output alone would exit with 0.
    ensure!(damaged_count == 0, "damaged or missing objects: {}", output::grouped(damaged_count));
    printed
}
