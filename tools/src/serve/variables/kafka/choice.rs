//! Decides whether a node translates Kafka's variables, and remembers that in its data directory.
//!
//! Invariants:
//! - The image translates by default, but never begins to on a directory that has run without: a retention that was ignored
//!   so far would delete records.
//! - Only [`record`] writes. Its marker is an empty file, which earlier releases leave alone.

use std::fs::{self, File};
use std::path::Path;

use anyhow::{anyhow, bail};
use jangbu_server::Config;

use super::names::{self, Meaning};
use super::volumes::{self, has_store};
use super::{Own, Translated, refusal, translate};
use crate::serve::variables::{Variables, shown};

/// Exists if the node translated at its last start.
const MARKER: &str = "jangbu-kafka-variables";

/// The translation, or `None` if the node runs without.
pub(in crate::serve::variables) fn resolve(
    variables: &Variables,
    own: &Own,
) -> anyhow::Result<Option<Translated>> {
    match own.settings.kafka_variables {
        Some(true) => translate(variables, own).map(Some),
        None if own.is_image => by_default(variables, own),
        _ => {
            let unused = volumes::unused(own, None).filter(|_| own.is_image);
            unused.map_or(Ok(None), |unused| Err(refusal(&[unused], None)))
        }
    }
}

fn by_default(variables: &Variables, own: &Own) -> anyhow::Result<Option<Translated>> {
    let translated = translate(variables, own);
    let moved = translated.as_ref().ok().and_then(|it| it.settings.get("data")?.as_str());
    let has_run_without = |dir: &&Path| has_store(dir) && !dir.join(MARKER).exists();
    let own_dir = Some(own.settings.data.as_path()).filter(has_run_without);
    let Some(dir) = own_dir.or(moved.map(Path::new).filter(has_run_without)) else {
        return translated.map(Some);
    };
    let choose = format!(
        "the data directory {} has run without Kafka's variables; set JANGBU_KAFKA_VARIABLES=true \
         (--kafka-variables) to apply them, which can shorten retention and change listeners, or \
         JANGBU_KAFKA_VARIABLES=false to keep ignoring them",
        dir.display()
    );
    match &translated {
        Ok(it) if it.applied.is_empty() && moved.is_none() => Ok(None),
        Ok(it) if it.applied.is_empty() => Err(anyhow!(choose)),
        Ok(it) => bail!("{choose}: {}", it.applied.join(", ")),
        Err(error) => bail!("{choose}. Applying them fails:\n{error}"),
    }
}

/// The warning of a node that runs without the translation.
pub(in crate::serve::variables) fn ignored(variables: &Variables) -> Option<String> {
    let is_for_broker = |(name, value): &(&String, &String)| {
        name.starts_with("KAFKA_")
            && names::meaning(name, value).is_some_and(|it| it != Meaning::Client)
    };
    let names: Vec<_> =
        variables.iter().filter(is_for_broker).map(|(name, _)| shown(name)).collect();
    (!names.is_empty()).then(|| {
        format!(
            "Kafka's variables are ignored: {}; to apply them, set JANGBU_KAFKA_VARIABLES=true or \
             pass --kafka-variables",
            names.join(", ")
        )
    })
}

/// Notes in the data directory whether the node translates. It must precede the creation of the store, or an interrupted
/// first start would look like a directory that has run without. A failure stops nothing, because the disk may be full.
pub(in crate::serve) fn record(config: &Config) {
    let (dir, translates) = (&config.data, config.kafka_variables == Some(true));
    let marker = dir.join(MARKER);
    if marker.exists() == translates {
        return;
    }
    let changed = match translates {
        true => fs::create_dir_all(dir).and_then(|()| fs::write(&marker, b"")),
        false => fs::remove_file(&marker),
    };
    if let Err(error) = changed.and_then(|()| File::open(dir)?.sync_all()) {
        tracing::warn!(%error, "cannot update {}", marker.display());
    }
}
