//! Holds back a change that would delete or strand records until it is confirmed.
//!
//! Invariant: a check that fails needs confirmation too, so it never fails the command by itself.
//!
//! Not here: what counts as a loss (`jangbu_wire::loss`), how policies change (`configs.rs`), the counts (`count.rs`).

pub(crate) mod configs;
mod count;

use std::fmt;

use jangbu_cli::config::Consent;
use jangbu_terminal::{confirm, output};
use jangbu_wire::loss::Loss;
use serde_json::{Value, json};

pub use self::count::{is_paused, losses};

/// The findings that are printed without `--json`.
const SHOWN_MAX: usize = 50;

/// A reason to ask for confirmation.
#[derive(Debug)]
pub(crate) enum Finding {
    /// Records of this topic would go.
    Loss(String, Loss),
    /// Why it is unknown whether any would.
    Unchecked(String),
}

impl Finding {
    fn json(&self) -> Value {
        match self {
            Self::Loss(topic, loss) => json!({
                "topic": topic,
                "cause": loss.cause.name(),
                "records": loss.records,
                "total": loss.total,
                "precision": loss.precision.name(),
                "description": self.to_string(),
            }),
            Self::Unchecked(_) => {
                json!({ "precision": "unknown", "description": self.to_string() })
            }
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Loss(topic, loss) => write!(f, "topic {topic}: the change {loss}"),
            Self::Unchecked(why) => write!(f, "cannot check whether records would be lost: {why}"),
        }
    }
}

/// Whether to make a change. `check` validates it and finds its losses, and does not run after `--yes`.
///
/// # Errors
/// Those of `check`; a refusal unless the findings are confirmed.
pub(crate) async fn permits(
    consent: &Consent,
    check: impl Future<Output = anyhow::Result<Vec<Finding>>>,
    json: bool,
) -> anyhow::Result<bool> {
    if consent.yes && !consent.dry_run {
        return Ok(true);
    }
    let findings = check.await?;
    if findings.is_empty() && !consent.dry_run {
        return Ok(true);
    }
    let shown = findings.iter().take(SHOWN_MAX).map(|it| output::visible(&it.to_string()));
    let rest = findings.len().saturating_sub(SHOWN_MAX);
    let mut lines: Vec<_> = shown.chain((rest > 0).then(|| format!("and {rest} more"))).collect();
    let losses: Vec<_> = findings.iter().map(Finding::json).collect();
    let report = json!({ "dry_run": consent.dry_run, "losses": losses });
    if consent.dry_run {
        lines.push(match findings.is_empty() {
            true => "dry run: no existing record would be lost".to_owned(),
            false => "dry run: nothing was changed".to_owned(),
        });
        output::say(json, &lines.join("\n"), report)?;
        return Ok(false);
    }
    match json {
        // A closed pipe counts as success, so it must not hide the refusal.
        true => drop(output::json_line(&report)),
        false => output::note(&lines.join("\n")),
    }
    let refusal = "the change can lose existing records, and was not made; confirm it with --yes";
    confirm::irreversible("make the change", refusal, json)?;
    Ok(true)
}
