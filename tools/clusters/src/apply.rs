//! `jangbu apply`: makes a cluster match a file. `export` writes such a file, and `round` applies one for a starting node.
//!
//! Text becomes a `document`, that a `file`, and its comparison with a `target` a `plan` with a `review`.
//!
//! Invariants:
//! - Only Kafka's protocol and Confluent's registry API are used, except for links.
//! - Nothing is written before the whole file has passed every check, including the brokers' own.
//! - No state is kept, so applying the file again completes an interrupted run.

mod acls;
mod configs;
mod document;
pub mod export;
mod file;
mod links;
mod plan;
mod quotas;
mod replication;
mod retention;
mod review;
pub mod round;
mod schemas;
mod source;
mod target;
mod topics;
mod users;

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use futures_util::future::LocalBoxFuture;
use jangbu_admin::acl::unread_groups;
use jangbu_cli::apply::{ApplyArgs, ApplyOptions};
use jangbu_client::Error;
use jangbu_connection::{connect_with, registry};
use jangbu_terminal::explain::client_error;
use jangbu_terminal::{confirm, output, stop};
use serde_json::{Value, json};

use self::document::Mistake;
use self::file::ClusterFile;
use self::plan::Plan;
use self::review::{Action, Review};
use self::target::Target;

/// One request creates up to 100 topics, each with a synced write.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// How long brokers may take to show a change that they have acknowledged.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);
const SETTLE_PAUSE: Duration = Duration::from_millis(250);
const INCOMPLETE: &str = "the file may be partly applied; run the command again to complete it";

/// Runs `jangbu apply`.
pub fn run(args: &ApplyArgs, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(execute(args, json))
}

async fn execute(args: &ApplyArgs, json: bool) -> anyhow::Result<()> {
    let refuse = |mistakes: &[Mistake]| {
        if json {
            let _ = output::json_line(&json!({ "mistakes": mistakes }));
        }
        source::refusal(&args.file, mistakes)
    };
    let mut file = source::read(&args.file, &args.options.skip)?.map_err(|all| refuse(&all))?;
    let target = connect(args, &mut file).await?;
    let review = Review { options: args.options.clone(), ..Review::default() };
    let mut plan = Plan::new(&file, &target, review).await?;
    if !json && !args.dry_run && is_confirmed_now(args, &plan.review)? {
        let options = ApplyOptions { yes: true, ..args.options.clone() };
        plan = Plan::new(&file, &target, Review { options, ..Review::default() }).await?;
    }
    if !plan.review.mistakes.is_empty() {
        return Err(refuse(&plan.review.mistakes));
    }
    if !json {
        for kind in &file.skipped {
            output::note(&format!("note: the file's {kind} are skipped"));
        }
    }
    if !json && !args.quiet {
        // A closed pipe counts as success, so it must not end the command before the changes are made.
        let _ = plan.review.changes.iter().try_for_each(|it| output::line(&it.to_string()));
    }
    if !args.dry_run && !plan.review.changes.is_empty() {
        let is_done = plan.execute(stop::asked()).await.map_err(incomplete)?;
        ensure!(is_done, "interrupted; {INCOMPLETE}");
        tokio::select! {
            settled = settle(&file, &target, &plan.review.options) => settled?,
            () = stop::asked() => {}
        }
    }
    if let Some(line) = plan.review.new_group_acl.filter(|_| !args.dry_run) {
        for text in unread_groups(&args.brokers).await {
            plan.review.warn(line, text);
        }
    }
    for text in source::lines(&args.file, &plan.review.unchecked) {
        jangbu_terminal::incomplete::report(&text, json);
    }
    Ok(report(args, &plan.review, json)?)
}

/// Asks at a terminal if the file lacks only confirmation.
fn is_confirmed_now(args: &ApplyArgs, review: &Review) -> anyhow::Result<bool> {
    let Review { mistakes, unconfirmed, .. } = review;
    if mistakes.is_empty() || mistakes.len() != *unconfirmed || !io::stdin().is_terminal() {
        return Ok(false);
    }
    output::note(&source::lines(&args.file, mistakes).join("\n"));
    confirm::irreversible("apply the file", "nothing was applied; confirm with --yes", false)?;
    Ok(true)
}

/// Only a failure that can pass is worth another run.
fn incomplete(error: anyhow::Error) -> anyhow::Error {
    let is_refusal = client_error(&error)
        .is_some_and(|cause| matches!(cause, Error::Broker { .. }) && !cause.is_retriable());
    error.context(match is_refusal {
        true => {
            "the cluster refused a change; those before it were made, and --dry-run lists the rest"
        }
        false => INCOMPLETE,
    })
}

async fn connect(args: &ApplyArgs, file: &mut ClusterFile) -> anyhow::Result<Target> {
    let client =
        connect_with(&args.brokers, &|it| it.with_request_timeout(REQUEST_TIMEOUT)).await?;
    if args.options.cap_replication {
        let brokers = client.describe_cluster().await?.brokers;
        let count = brokers.iter().filter(|broker| !broker.draining).count().max(1);
        file.cap_replication(i16::try_from(count).unwrap_or(i16::MAX));
    }
    let registry = match file.schemas.is_some() || file.registry.is_some() {
        true => Some(registry::client(&args.registry, &args.brokers).await?),
        false => None,
    };
    Target::new(client, registry, &args.brokers).await
}

/// Waits until the cluster shows the changes. Kafka acknowledges one before its brokers have it.
async fn settle(file: &ClusterFile, target: &Target, options: &ApplyOptions) -> anyhow::Result<()> {
    let (options, started) =
        (ApplyOptions { reset_passwords: false, ..options.clone() }, Instant::now());
    loop {
        let is_last = started.elapsed() >= SETTLE_TIMEOUT;
        let review = Review { options: options.clone(), ..Review::default() };
        let difference = match Plan::new(file, target, review).await {
            Ok(Plan { review, .. }) => {
                let mistake = review.mistakes.first().map(|it| output::visible(&it.message));
                mistake.or_else(|| review.changes.first().map(ToString::to_string))
            }
            // The file may have changed the caller's own password or permissions.
            Err(error) => {
                let reason = output::visible(&format!("{error:#}"));
                output::note(&format!(
                    "warning: the changes were made, but cannot be read back: {reason}"
                ));
                None
            }
        };
        match difference {
            None => return Ok(()),
            Some(what) if is_last => {
                bail!("the cluster accepted the changes, but still differs: {what}")
            }
            Some(_) => tokio::time::sleep(SETTLE_PAUSE).await,
        }
    }
}

fn report(args: &ApplyArgs, review: &Review, json: bool) -> io::Result<()> {
    let Review { changes, warnings, kept, .. } = review;
    if json {
        let kept: Value = kept.iter().map(|(kind, count)| (kind.to_string(), *count)).collect();
        return output::json_line(
            &json!({ "changes": changes, "warnings": warnings, "kept": kept, "dry_run": args.dry_run }),
        );
    }
    for warning in source::lines(&args.file, warnings) {
        output::note(&format!("warning: {warning}"));
    }
    if args.quiet {
        return Ok(());
    }
    for (kind, count) in kept {
        output::note(&format!(
            "note: {kind} that are not in the file: {count}; --prune {kind} deletes them"
        ));
    }
    let [created, updated, deleted] =
        [Action::Create, Action::Update, Action::Delete].map(|action| {
            output::grouped(changes.iter().filter(|it| it.action == action).count() as u64)
        });
    output::line(&match (changes.is_empty(), args.dry_run) {
        (true, _) => "no changes".to_owned(),
        (false, true) => {
            format!("dry run: {created} to create, {updated} to update, {deleted} to delete")
        }
        (false, false) => format!("{created} created, {updated} updated, {deleted} deleted"),
    })
}
