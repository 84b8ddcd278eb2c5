//! A subject with its settings and versions, as it is read from a registry and written to an export.

use std::collections::{BTreeMap, HashSet};

use anyhow::Context;
use jangbu_boxed::boxed;
use jangbu_client_core::schema::{Mode, Registry, Settings, SubjectVersion};
use serde::{Deserialize, Serialize};

use super::found;

/// The schema text of one registry that is held in memory.
pub const SCHEMA_BYTES_MAX: usize = 512 << 20;

/// A subject and a version.
type Key<'a> = (&'a str, i32);

/// What a registry and each subject can set.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Scope {
    #[serde(default, skip_serializing_if = "is_default")]
    pub config: Settings,
    #[serde(default, skip_serializing_if = "is_default")]
    pub mode: Option<Mode>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Subject {
    pub name: String,
    #[serde(flatten)]
    pub scope: Scope,
    pub versions: Vec<Entry>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Entry {
    #[serde(flatten)]
    pub stored: SubjectVersion,
    #[serde(default, skip_serializing_if = "is_default")]
    pub deleted: bool,
}

pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Scope {
    /// The subject that this one is an alias of.
    pub fn alias(&self) -> Option<&str> {
        self.config.other.get("alias")?.as_str().filter(|target| !target.is_empty())
    }

    #[boxed]
    pub async fn fetch(registry: &Registry, subject: Option<&str>) -> anyhow::Result<Self> {
        let mut config = registry.settings(subject).await?;
        config.other.retain(|_, value| !value.is_null());
        Ok(Self { config, mode: registry.mode(subject).await? })
    }
}

impl Subject {
    /// It has no versions if it does not exist or is an alias.
    #[boxed]
    pub async fn fetch(registry: &Registry, name: &str) -> anyhow::Result<Self> {
        let fetch = async {
            let scope = Scope::fetch(registry, Some(name)).await?;
            if scope.alias().is_some() {
                return Ok(Self { name: name.to_owned(), scope, versions: Vec::new() });
            }
            let mut numbers = found(registry.versions(name, true).await)?.unwrap_or_default();
            numbers.sort_unstable();
            let live = match numbers.is_empty() {
                true => Vec::new(),
                false => found(registry.versions(name, false).await)?.unwrap_or_default(),
            };
            let mut versions = Vec::new();
            for number in numbers {
                let stored = found(registry.version_or_deleted(name, number).await)?;
                versions.extend(
                    stored.map(|stored| Entry { stored, deleted: !live.contains(&number) }),
                );
            }
            anyhow::Ok(Self { name: name.to_owned(), scope, versions })
        };
        fetch.await.with_context(|| format!("cannot read subject {name:?}"))
    }
}

pub fn key(entry: &Entry) -> Key<'_> {
    (&entry.stored.subject, entry.stored.version)
}

pub fn references(entry: &Entry) -> impl Iterator<Item = Key<'_>> {
    entry.stored.definition.references.iter().map(|to| (to.subject.as_str(), to.version))
}

/// The versions in depth-first post-order. A cycle is broken anywhere.
pub fn ordered<'a>(entries: impl Iterator<Item = &'a Entry>) -> Vec<&'a Entry> {
    let all: BTreeMap<_, _> = entries.map(|entry| (key(entry), entry)).collect();
    let (mut order, mut seen) = (Vec::new(), HashSet::new());
    let mut stack: Vec<_> = all.values().rev().map(|entry| (*entry, false)).collect();
    while let Some((entry, is_expanded)) = stack.pop() {
        if is_expanded {
            order.push(entry);
        } else if seen.insert(key(entry)) {
            stack.push((entry, true));
            let earlier = all.range((key(entry).0, i32::MIN)..key(entry)).next_back();
            let before = references(entry).filter_map(|to| all.get(&to));
            stack.extend(before.chain(earlier.map(|(_, it)| it)).map(|it| (*it, false)));
        }
    }
    order
}
