//! `jangbu restore`: writes a data directory of a new cluster from a backup.

use std::ffi::OsString;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::anyhow;
use jangbu_admin::init::quoted;
use jangbu_backup::seed::gaps;
use jangbu_cli::restore::RestoreArgs;
use jangbu_server::Config;
use jangbu_server::restore::{Error, Request, Restore, Summary};
use jangbu_terminal::explain::NotFound;
use jangbu_terminal::meter::Meter;
use jangbu_terminal::output::{self, human_bytes, say};
use jangbu_terminal::progress::Unit;
use jangbu_terminal::timestamp::Timestamp;
use serde_json::{Value, json};

const TICK: Duration = Duration::from_millis(100);

pub(crate) async fn run(args: &RestoreArgs, json: bool) -> anyhow::Result<()> {
    let restore = prepare(args).await?;
    if let Err(error) = restore.check_gaps() {
        return Err(explain_loss(&restore, error).await);
    }
    let summary = &restore.summary;
    let others: Vec<_> = summary.others.iter().map(|id| restore_command(*id, summary)).collect();
    if !json {
        output::line(&describe(summary, args.dry_run))?;
        restore
            .gaps()
            .iter()
            .try_for_each(|gap| output::line(&format!("lost: {}", output::visible(gap))))?;
        if !others.is_empty() && args.plan.is_none() && !args.dry_run {
            let commands = others.join("\n  ");
            output::line(&format!(
                "run these on the other nodes before you start any:\n  {commands}"
            ))?;
        }
    }
    if args.dry_run {
        return say(json, "nothing was written", report(args, &restore, &[]));
    }
    let progress = || (restore.done_bytes() / 1_000_000, summary.bytes.div_ceil(1_000_000));
    let done =
        metered(Meter::new("restoring", Unit::Items("MB restored")), progress, restore.run()).await;
    if let Err(error) = done {
        return Err(explain_loss(&restore, error).await);
    }
    let advice = match restore.enforces_acls() {
        true => {
            "the cluster enforces ACLs; add the original's listeners, TLS, token and super user settings to:"
        }
        false => "start the node with:",
    };
    let text = format!(
        "restored as cluster {}; retention and compaction resume at {}\n{advice}\n  {}",
        summary.cluster_id,
        Timestamp(summary.retention_paused_until_ms),
        serve_command(args, &restore)
    );
    say(json, &text, report(args, &restore, &others))
}

async fn prepare(args: &RestoreArgs) -> anyhow::Result<Restore> {
    let (request, read) = (request(args)?, [AtomicU64::new(0), AtomicU64::new(0)]);
    let progress = |done, total| {
        read.iter().zip([done, total]).for_each(|(to, bytes)| to.store(bytes, Relaxed))
    };
    let preparing = async {
        match args.allow_gaps {
            true => Restore::prepare_with_gaps(request, &progress).await,
            false => Restore::prepare(request).await,
        }
    };
    let meter = Meter::new("reading the object store", Unit::Stored);
    metered(meter, || (read[0].load(Relaxed), read[1].load(Relaxed)), preparing)
        .await
        .map_err(explain)
}

fn request(args: &RestoreArgs) -> anyhow::Result<Request> {
    let target = args.object_store.as_ref().map(|url| args.store.config(url)).transpose()?;
    let node = Config {
        data: args.data.clone(),
        node: args.node,
        cluster: args.cluster.clone(),
        disk_reserve_bytes: args.disk_reserve.map(|bytes| bytes as u64),
        ..target.unwrap_or_default()
    };
    Ok(Request {
        to_ms: args.to.map(|time| time.0),
        manifest: args.point,
        racks: args.racks.iter().cloned().collect(),
        pause_retention_ms: args.pause_retention,
        plan: args.plan.clone(),
        ..Request::new(node, args.store.config(&args.from)?)
    })
}

pub(crate) fn explain(error: Error) -> anyhow::Error {
    match error {
        Error::NotFound(text) => NotFound(text).into(),
        Error::Store(error) if error.is_damage() => {
            anyhow!(
                "{error}; put the object back, restore another point (--to) into a new directory, \
                 or use --allow-gaps for the newest point that can be read"
            )
        }
        other => other.into(),
    }
}

async fn explain_loss(restore: &Restore, error: Error) -> anyhow::Error {
    match (restore.lost_offsets(&error).await, &error) {
        (lost @ Some(_), Error::Store(error)) => {
            anyhow!(output::visible(&gaps::advice(error, lost)))
        }
        _ => explain(error),
    }
}

/// Shows what is done, and the total, while `work` runs.
pub(crate) async fn metered<T>(
    mut meter: Meter,
    progress: impl Fn() -> (u64, u64),
    work: impl Future<Output = T>,
) -> T {
    let mut work = Box::pin(work);
    loop {
        if let Ok(result) = tokio::time::timeout(TICK, &mut work).await {
            return result;
        }
        let (done, total) = progress();
        meter.show(done, total);
    }
}

fn describe(summary: &Summary, is_dry_run: bool) -> String {
    let verb = match (is_dry_run, summary.resumes) {
        (true, _) => "would restore",
        (false, true) => "resuming the restore of",
        (false, false) => "restoring",
    };
    let tiered = match summary.tiered_bytes {
        0 => String::new(),
        bytes => format!(", {} to the object store", human_bytes(bytes)),
    };
    format!(
        "{verb} cluster {} as of {}: {}, {} to this node{tiered}",
        output::visible(&summary.source),
        Timestamp(summary.time_ms),
        output::plural(summary.topics, "topic"),
        human_bytes(summary.bytes - summary.tiered_bytes),
    )
}

fn report(args: &RestoreArgs, restore: &Restore, others: &[String]) -> Value {
    let summary = &restore.summary;
    json!({
        "source_cluster_id": summary.source,
        "cluster_id": summary.cluster_id,
        "time": Timestamp(summary.time_ms).to_string(),
        "time_ms": summary.time_ms,
        "point_id": restore.point_id(),
        "gaps": restore.gaps(),
        "topics": summary.topics,
        "replicas": summary.replicas,
        "bytes": summary.bytes,
        "tiered_bytes": summary.tiered_bytes,
        "retention_paused_until_ms": summary.retention_paused_until_ms,
        "resumed": summary.resumes,
        "dry_run": args.dry_run,
        "plan": summary.plan,
        "restore_commands": others,
        "enforces_acls": restore.enforces_acls(),
        "serve_command": serve_command(args, restore),
    })
}

/// This command line, for another node.
fn restore_command(node: i32, summary: &Summary) -> String {
    let words = given(|flag| !["--node", "--plan"].contains(&flag));
    format!("jangbu restore{words} --node {node} --plan {}", quoted(Path::new(&summary.plan)))
}

fn serve_command(args: &RestoreArgs, restore: &Restore) -> String {
    let words = given(|flag| {
        ["--data", "--node", "--cluster", "--disk-reserve"].contains(&flag)
            || (args.object_store.is_some() && flag.starts_with("--object-store"))
    });
    let rack = args.racks.iter().rfind(|(id, _)| *id == args.node.unwrap_or(1));
    let rack = rack.map(|(_, name)| format!(" --rack {}", quoted(Path::new(name))));
    // Without a login, grants to `User:*` would apply to anyone.
    let security =
        restore.enforces_acls().then_some(" --authorize --listen SASL_PLAINTEXT://127.0.0.1:9092");
    format!("jangbu serve{words}{}{}", rack.unwrap_or_default(), security.unwrap_or_default())
}

/// The wanted flags of this command line with their values, for a shell. No flag takes a secret.
fn given(is_wanted: impl Fn(&str) -> bool) -> String {
    let mut keeps = false;
    let keep = |word: &OsString| {
        let word = word.to_string_lossy();
        if word.starts_with("--") {
            keeps = is_wanted(word.split('=').next().unwrap_or_default());
        }
        keeps
    };
    let words = std::env::args_os().skip(1).skip_while(|word| word != "restore").filter(keep);
    words.fold(String::new(), |line, word| line + " " + &quoted(Path::new(&word)))
}
