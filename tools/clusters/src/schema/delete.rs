//! `jangbu schema delete`: soft deletion, and permanent deletion after a confirmation.

use std::io::{self, BufRead, IsTerminal, Read};

use anyhow::bail;
use jangbu_cli::schema::{DeleteArgs, Version};
use jangbu_client::schema::{self as api, Registry};
use jangbu_terminal::explain::BadUsage;
use jangbu_terminal::output;
use serde_json::json;

use super::{connect, counted, found};

const REPLY_BYTES_MAX: u64 = 100;

pub(super) async fn run(args: &DeleteArgs, json: bool) -> anyhow::Result<()> {
    let registry = connect(&args.target).await?;
    let (subject, shown) = (&args.subject, output::visible(&args.subject));
    let version = match args.version {
        Some(Version(Some(number))) => {
            Some(registry.version_or_deleted(subject, number).await?.version)
        }
        Some(Version(None)) => Some(registry.version(subject, None).await?.version),
        None => None,
    };
    let what =
        version.map_or_else(|| shown.clone(), |version| format!("{shown} version {version}"));
    if args.permanent {
        registry.versions(subject, true).await?;
        if !args.yes {
            confirm(&what, json)?;
        }
        // The API deletes permanently only what is already soft-deleted.
        found(delete(&registry, subject, version, false).await)?;
    }
    let versions = delete(&registry, subject, version, args.permanent).await?;
    if json {
        let value =
            json!({ "deleted": subject, "versions": versions, "permanent": args.permanent });
        return Ok(output::json_line(&value)?);
    }
    let verb = if args.permanent { "permanently deleted" } else { "soft-deleted" };
    Ok(output::line(&match version {
        Some(_) => format!("{verb} {what}"),
        None => format!("{verb} {what} with {}", counted(versions.len(), "version")),
    })?)
}

async fn delete(
    registry: &Registry,
    subject: &str,
    version: Option<i32>,
    permanent: bool,
) -> api::Result<Vec<i32>> {
    match version {
        Some(version) => {
            registry.delete_version(subject, version, permanent).await.map(|()| vec![version])
        }
        None => registry.delete_subject(subject, permanent).await,
    }
}

fn confirm(what: &str, json: bool) -> anyhow::Result<()> {
    if json || !io::stdin().is_terminal() {
        bail!(BadUsage("nothing was deleted; confirm the permanent deletion with --yes"));
    }
    output::note(&format!(
        "Records written with {what} may become unreadable. This cannot be undone. Type \"yes\" to delete:"
    ));
    let mut reply = String::new();
    io::stdin().lock().take(REPLY_BYTES_MAX).read_line(&mut reply)?;
    if !reply.trim().eq_ignore_ascii_case("yes") {
        bail!("not confirmed; nothing was deleted");
    }
    Ok(())
}
