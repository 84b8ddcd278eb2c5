//! `jangbu quota`: list, set and delete client quotas.
//!
//! Invariant: a name is always literal. Only `--default` selects a default entity.

use std::collections::BTreeMap;

use anyhow::{anyhow, bail};
use futures_util::future::LocalBoxFuture;
use jangbu_cli::quota::{DeleteArgs, QuotaCommand, SetArgs, Target};
use jangbu_client::{Client, Execution, QuotaChanges, QuotaEntity};
use jangbu_connection::connect;
use jangbu_terminal::explain::{BadUsage, NotFound};
use jangbu_terminal::output;
use jangbu_wire::acl::slip_in_quota;
use serde_json::{Value, json};

use crate::acl::slips::{defect_in_entity, resembles_default};

/// Runs one of the quota commands.
pub fn run(command: &QuotaCommand, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(async move {
        match command {
            QuotaCommand::List(target) => list(target, json).await,
            QuotaCommand::Set(args) => set(args, json).await,
            QuotaCommand::Delete(args) => delete(args, json).await,
        }
    })
}

/// The parts that the flags name, which may be none.
fn parts(target: &Target) -> anyhow::Result<QuotaEntity> {
    let named = target.names.iter().map(|(kind, name)| (kind.clone(), Some(name.clone())));
    let parts: BTreeMap<_, _> =
        named.chain(target.defaults.iter().map(|kind| (kind.clone(), None))).collect();
    if parts.len() < target.names.len() + target.defaults.len() {
        bail!(BadUsage("a quota has at most one --name or --default of each type"));
    }
    Ok(QuotaEntity(parts))
}

fn entity(target: &Target) -> anyhow::Result<QuotaEntity> {
    let entity = parts(target)?;
    if entity.0.is_empty() {
        bail!(BadUsage(
            "name the entity, for example with --name user=alice or --default client-id; --user is your own login"
        ));
    }
    Ok(entity)
}

fn warn_of_literals(entity: &QuotaEntity, json: bool) {
    for (kind, name) in &entity.0 {
        if let Some(slip) = name.as_deref().and_then(|name| slip_in_quota(kind, name)) {
            output::warning(&slip, json);
        }
    }
}

/// As `user=alice client-id=<default>`. A name that could be taken for the default is quoted.
fn label(entity: &QuotaEntity) -> String {
    let parts = entity.0.iter().rev().map(|(kind, name)| match name {
        None => format!("{kind}=<default>"),
        Some(name) if resembles_default(name) => format!("{kind}={name:?}"),
        Some(name) => format!("{kind}={}", output::visible(name)),
    });
    parts.collect::<Vec<_>>().join(" ")
}

/// A default's name and a deleted limit are null. Whole numbers have no fraction.
fn to_json(entity: &QuotaEntity, key: &str, limit: Option<f64>) -> Value {
    let limit = limit.and_then(|limit| limit.to_string().parse::<Value>().ok());
    json!({ "entity": entity.0, "name": key, "value": limit })
}

async fn list(target: &Target, json: bool) -> anyhow::Result<()> {
    let wanted = parts(target)?;
    let mut quotas = connect(&target.brokers).await?.quotas().await?;
    quotas.retain(|entity, _| wanted.0.iter().all(|(kind, name)| entity.0.get(kind) == Some(name)));
    let mut rows = Vec::new();
    for (entity, limits) in &quotas {
        warn_of_literals(entity, json);
        for (key, limit) in limits {
            match json {
                true => output::json_line(&to_json(entity, key, Some(*limit)))?,
                false => rows.push(vec![label(entity), key.clone(), limit.to_string()]),
            }
        }
    }
    if !rows.is_empty() {
        output::table(&["ENTITY", "QUOTA", "LIMIT"], &rows)?;
    } else if !json {
        output::note("no quotas found; set one with `jangbu quota set`");
    }
    Ok(())
}

async fn set(args: &SetArgs, json: bool) -> anyhow::Result<()> {
    let entity = entity(&args.target)?;
    if let Some(defect) = defect_in_entity(&entity) {
        return Err(anyhow!(BadUsage("no quota was set")).context(defect));
    }
    let changes = args.limits.iter().map(|(key, limit)| (key.clone(), Some(*limit))).collect();
    alter(&connect(&args.target.brokers).await?, &entity, changes, json).await?;
    warn_of_literals(&entity, json);
    Ok(())
}

async fn delete(args: &DeleteArgs, json: bool) -> anyhow::Result<()> {
    let entity = entity(&args.target)?;
    let client = connect(&args.target.brokers).await?;
    let keys = client.quotas().await?.remove(&entity).unwrap_or_default().into_keys();
    let keys = keys.filter(|key| args.limits.is_empty() || args.limits.contains(key));
    let changes: QuotaChanges = keys.map(|key| (key, None)).collect();
    if changes.is_empty() {
        warn_of_literals(&entity, json);
        bail!(NotFound(format!("{} has no such quota; see `jangbu quota list`", label(&entity))));
    }
    alter(&client, &entity, changes, json).await
}

async fn alter(
    client: &Client,
    entity: &QuotaEntity,
    changes: QuotaChanges,
    json: bool,
) -> anyhow::Result<()> {
    for result in
        client.alter_quotas(&[(entity.clone(), changes.clone())], Execution::Apply).await?
    {
        result?;
    }
    for (key, limit) in changes {
        let text = match limit {
            Some(limit) => format!("set {key} of {} to {limit}", label(entity)),
            None => format!("deleted {key} of {}", label(entity)),
        };
        output::say(json, &text, to_json(entity, &key, limit))?;
    }
    Ok(())
}
