//! `jangbu schema import`: copies a snapshot into a registry with its ids and versions.
//!
//! Invariants:
//! - Nothing is written if the plan has a conflict.
//! - The global mode is IMPORT during the writes, so that no registration takes an id that is still to come.
//! - Every mode that was changed for that is restored, also after a failure or a first interrupt. Meanwhile it is noted in the
//!   registry, so that the next run restores it after a kill.
//!
//! The source's global mode is not copied: a registry is usually made read-only to be migrated.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, bail, ensure};
use jangbu_cli::schema::ImportArgs;
use jangbu_client::schema::{Mode, Registry, RegistryConfig};
use jangbu_external::schemas::{add, covers, describe, soft_delete};
use jangbu_terminal::progress::{Progress, Unit};
use jangbu_terminal::{explain, incomplete, output, stop};
use serde_json::json;

use super::plan::{Plan, Step};
use super::snapshot::Snapshot;
use super::{BadInput, connect, context, counted};

pub(super) async fn run(args: &ImportArgs, json: bool) -> anyhow::Result<()> {
    let mut source = match &args.from {
        Some(urls) => {
            let registry = Registry::new(RegistryConfig::for_urls(urls))?;
            Snapshot::fetch(&registry).await.context("cannot read the registry of --from")?
        }
        None => Snapshot::read(args.file.as_deref())?,
    };
    if let Some(name) = &args.context {
        context::select(&mut source, name)?;
    }
    let target = connect(&args.target).await?;
    let mut plan = Plan::new(&source, &target, !args.schemas_only).await?;
    if !plan.conflicts.is_empty() {
        return refuse(&plan, json);
    }
    if !args.dry_run {
        apply(&plan, &target, json).await?;
    }
    if plan.old_modes.get(&None) == Some(&Mode::Import) {
        plan.old_modes.extend(target.mode(None).await?.map(|mode| (None, mode)));
    }
    source.report_hidden(json);
    report_differences(&source, &plan, json);
    report(&source, &plan, args.dry_run, json)
}

fn refuse(plan: &Plan<'_>, json: bool) -> anyhow::Result<()> {
    let conflicts = &plan.conflicts;
    if json {
        // The exit code must report the conflicts even if standard output is closed.
        let _ = output::json_line(&json!({ "conflicts": conflicts }));
    } else {
        for conflict in conflicts {
            output::note(&format!("conflict: {}", output::visible(conflict)));
        }
    }
    let message = format!(
        "nothing was imported because of {}; correct an export of the source, or permanently delete what conflicts in the target",
        counted(conflicts.len(), "conflict")
    );
    ensure!(!plan.has_invalid_schema, BadInput(message));
    bail!(message)
}

pub(crate) async fn apply(plan: &Plan<'_>, target: &Registry, json: bool) -> anyhow::Result<()> {
    let (is_stopped, mut changed) = (stop::noted(), left_by_killed_run(plan, target).await);
    let mut progress = Progress::new(plan.steps.len() as u64, Unit::Items("changes applied"));
    let mut outcome = write(plan, target, &mut changed, &mut progress, &is_stopped, json).await;
    progress.finish();
    for (subject, mode) in changed {
        let restored = target.set_mode(subject, mode, true).await.with_context(|| {
            let subject = subject.map(|subject| format!(" {subject:?}")).unwrap_or_default();
            format!("cannot restore the mode (run `jangbu schema config{subject} --mode {mode}`)")
        });
        if restored.is_ok() {
            remove_note(target, subject).await;
        }
        explain::go_on(restored, &mut outcome, json);
    }
    outcome?;
    for &(subject, mode) in &plan.new_modes {
        let set = target.set_mode(Some(subject), mode, true).await;
        set.with_context(|| format!("cannot copy the mode of {subject:?}"))?;
    }
    Ok(())
}

/// The subject, without versions, whose mode is the one that `scope` had before an import.
fn note_name(scope: Option<&str>) -> String {
    scope.map_or_else(
        || "__jangbu_before_import".to_owned(),
        |it| format!("{it}.__jangbu_before_import"),
    )
}

/// Keeps the next import from restoring the mode of `scope`. A note that stays is harmless outside IMPORT mode.
pub(super) async fn remove_note(target: &Registry, scope: Option<&str>) {
    let name = note_name(scope);
    if let Ok(Some(_)) = target.mode(Some(&name)).await {
        let _ = target.reset_mode(&name).await;
    }
}

/// The scopes that an earlier import has left in IMPORT mode, and their modes before it.
async fn left_by_killed_run<'a>(
    plan: &Plan<'a>,
    target: &Registry,
) -> Vec<(Option<&'a str>, Mode)> {
    let mut left = Vec::new();
    for (&scope, _) in plan.old_modes.iter().filter(|(_, mode)| **mode == Mode::Import) {
        if let Ok(Some(mode)) = target.mode(Some(&note_name(scope))).await {
            output::note(&format!("note: an earlier import was killed; restoring the mode {mode}"));
            left.push((scope, mode));
        }
    }
    left
}

/// Runs the steps. A mode is added to `changed` before it is replaced, because a failed request may have taken effect.
async fn write<'a>(
    plan: &Plan<'a>,
    target: &Registry,
    changed: &mut Vec<(Option<&'a str>, Mode)>,
    progress: &mut Progress,
    is_stopped: &AtomicBool,
    json: bool,
) -> anyhow::Result<()> {
    let mut modes = plan.old_modes.clone();
    for (done, step) in plan.steps.iter().enumerate() {
        ensure!(
            !is_stopped.load(Ordering::Relaxed),
            "interrupted; run the command again to continue"
        );
        for scope in [None, step.subject()] {
            if let Some(mode) = modes.remove(&scope).filter(|mode| *mode != Mode::Import) {
                // It may lack the ACL for that subject.
                let _ = target.set_mode(Some(&note_name(scope)), mode, true).await;
                changed.push((scope, mode));
                let entered = target.set_mode(scope, Mode::Import, true).await;
                if entered.as_ref().is_err_and(|error| !error.is_retriable()) {
                    changed.pop();
                }
                entered.context("cannot enter IMPORT mode")?;
            }
        }
        take(step, target, json).await?;
        if progress.is_due() {
            progress.show(done as u64 + 1, 0);
        }
    }
    Ok(())
}

async fn take(step: &Step<'_>, target: &Registry, json: bool) -> anyhow::Result<()> {
    match *step {
        Step::Add(stored) => {
            if !add(target, stored).await? {
                let what = describe(stored);
                let text = format!("the target did not keep the GUID, metadata or rules of {what}");
                incomplete::report(&text, json);
            }
            Ok(())
        }
        Step::SoftDelete(stored) => soft_delete(target, stored).await,
        Step::Configure(subject, settings) => {
            let what = subject.map_or_else(|| "the registry".to_owned(), |it| format!("{it:?}"));
            let set = target.set_settings(subject, settings).await;
            set.with_context(|| format!("cannot copy the settings of {what}"))?;
            if !covers(&target.settings(subject).await?, settings) {
                incomplete::report(
                    &format!("the target did not keep all settings of {what}"),
                    json,
                );
            }
            Ok(())
        }
    }
}

/// Reports where the target still differs from the source, or from a usable registry.
fn report_differences(source: &Snapshot, plan: &Plan<'_>, json: bool) {
    if plan.deleted_in_target > 0 {
        let versions = counted(plan.deleted_in_target, "version");
        let text = format!(
            "not restored because soft-deleted in the target: {versions}; delete them permanently there, and import again"
        );
        incomplete::report(&text, json);
    }
    for (subject, names) in &plan.surplus {
        let owner = subject.map_or_else(|| "the registry".to_owned(), |it| format!("{it:?}"));
        let argument = subject.map(|it| format!(" {it:?}")).unwrap_or_default();
        let text = format!(
            "{owner} keeps settings that the source lacks: {}; run `jangbu schema config{argument} --reset` and import \
             again, or add --schemas-only",
            output::visible(&names.join(", "))
        );
        incomplete::report(&text, json);
    }
    match (plan.old_modes.get(&None), source.global.mode) {
        (Some(Mode::Import), _) => output::warning(
            "the registry was already in IMPORT mode; leave it with `jangbu schema config --mode readwrite`",
            json,
        ),
        (Some(&has), Some(wanted)) if has != wanted => {
            output::note(&format!(
                "note: the source's global mode is {wanted}; the target's stays {has}"
            ));
        }
        _ => {}
    }
}

fn report(source: &Snapshot, plan: &Plan<'_>, dry_run: bool, json: bool) -> anyhow::Result<()> {
    let (mut added, mut deleted, mut settings) = (0, 0, plan.new_modes.len());
    for step in &plan.steps {
        match step {
            Step::Add(_) => added += 1,
            Step::SoftDelete(_) => deleted += 1,
            Step::Configure(..) => settings += 1,
        }
    }
    if json {
        return Ok(output::json_line(&json!({
            "subjects": source.subjects.len(),
            "imported": added,
            "already_present": plan.present,
            "soft_deleted": deleted,
            "settings_changed": settings,
            "dry_run": dry_run,
        }))?);
    }
    output::line(&format!(
        "{} {} of {}: {} already present, {} soft-deleted, {} copied",
        if dry_run { "would import" } else { "imported" },
        counted(added, "version"),
        counted(source.subjects.len(), "subject"),
        output::grouped(plan.present as u64),
        output::grouped(deleted),
        counted(settings, "setting"),
    ))?;
    if dry_run {
        output::note("dry run: nothing was changed; omit --dry-run to apply");
    }
    Ok(())
}
