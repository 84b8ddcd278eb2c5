//! A table without a catalog: a commit creates the next `metadata/vN.metadata.json`, which fails if it exists.

use jangbu_remote::{self as remote, Store};
use serde_json::Value;

use super::{PATIENCE, Version};
use crate::format::metadata::{Metadata, Update};
use crate::settings::now_ms;
use crate::{Error, Result};

/// Documents that stay, for readers that have just listed them.
const VERSIONS_KEPT: u64 = 10;
/// Hadoop's writers leave this file. Readers would trust it, although it does not follow later commits.
const HINT: &str = "metadata/version-hint.text";

pub(super) async fn load(store: &Store) -> Result<Option<(String, Value)>> {
    let Some(newest) = newest(&names(store).await?) else { return Ok(None) };
    let location = store.url_of(&name(newest));
    let document = serde_json::from_slice(&store.get(&name(newest)).await?);
    let document = document.map_err(|error| Error::unreadable(&location, error))?;
    Ok(Some((location, document)))
}

pub(super) async fn create(store: &Store, request: &Value) -> Result<()> {
    let document = Metadata::first(&store.url(), request, now_ms());
    publish(store, 1, document.to_string().into_bytes()).await
}

pub(super) async fn commit(store: &Store, base: &Version, updates: Vec<Update>) -> Result<Version> {
    let next = number(&base.location).ok_or(Error::Conflict)? + 1;
    let mut metadata = base.metadata.clone();
    metadata.apply(updates, now_ms());
    // A table that was deleted, and perhaps created again, must not continue from this writer's history.
    let current = load(store).await?.ok_or(Error::Conflict)?;
    if current.0 != base.location || current.1["table-uuid"] != metadata.table_uuid {
        return Err(Error::Conflict);
    }
    publish(store, next, serde_json::to_vec(&metadata).map_err(Error::unwritable)?).await?;
    Ok(Version { location: store.url_of(&name(next)), metadata })
}

async fn publish(store: &Store, version: u64, document: Vec<u8>) -> Result<()> {
    let store = store.patient(PATIENCE);
    match store.create(&name(version), document).await {
        Err(remote::Error::Exists { .. }) => return Err(Error::Conflict),
        created => created?,
    }
    let names = names(&store).await?;
    // A paused writer can create a version that has been pruned. Nobody reads it.
    if newest(&names) != Some(version) {
        return Err(Error::Conflict);
    }
    if names.iter().any(|name| name == HINT) {
        store.delete(HINT).await?;
    }
    Ok(())
}

pub(super) async fn prune(store: &Store) -> Result<()> {
    let mut names = names(store).await?;
    let newest = newest(&names).unwrap_or(0);
    names.retain(|name| number(name).is_some_and(|version| version + VERSIONS_KEPT <= newest));
    Ok(store.delete_all(&names).await?)
}

async fn names(store: &Store) -> Result<Vec<String>> {
    Ok(store.names_after("metadata", "metadata/v").await?)
}

fn newest(names: &[String]) -> Option<u64> {
    names.iter().filter_map(|name| number(name)).max()
}

fn name(version: u64) -> String {
    format!("metadata/v{version}.metadata.json")
}

fn number(name: &str) -> Option<u64> {
    name.rsplit('/').next()?.strip_prefix('v')?.strip_suffix(".metadata.json")?.parse().ok()
}
