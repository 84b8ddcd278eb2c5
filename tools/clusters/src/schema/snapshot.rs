//! The whole content of a registry, its form as a file, and `jangbu schema export`.
//!
//! The file is one JSON document, so a truncated one is refused. A snapshot is read subject by subject and is not atomic.
//! Confluent's API cannot list the subjects that have only settings, so those are missing from a snapshot of its registry.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use anyhow::{Context, bail};
use jangbu_cli::schema::ExportArgs;
use jangbu_client::schema::{Error, Registry, Settings};
use jangbu_external::schemas::{Entry, SCHEMA_BYTES_MAX, Scope, Subject, context, is_default};
use jangbu_terminal::output;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{BadInput, connect, counted, read_each, text};

pub(crate) const FORMAT: &str = "jangbu-schemas/1";
/// The size of a snapshot's file.
const FILE_BYTES_MAX: usize = 2 * SCHEMA_BYTES_MAX;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    format: String,
    #[serde(flatten)]
    pub global: Scope,
    /// The settings of schema contexts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub contexts: BTreeMap<String, Settings>,
    pub subjects: Vec<Subject>,
    /// The subjects whose versions are left out, because they are aliases.
    #[serde(skip)]
    pub hidden: Vec<String>,
}

impl Snapshot {
    pub(crate) async fn fetch(registry: &Registry) -> anyhow::Result<Self> {
        let listed = BTreeSet::from_iter(registry.subjects(true).await?);
        let mut names = registry.configured_subjects().await?;
        names.sort_unstable();
        names.dedup();
        let bytes = Cell::new(0);
        let subjects = read_each(&names, "subjects read", async |name| {
            let subject = Subject::fetch(registry, name).await?;
            let texts = subject.versions.iter().map(|entry| entry.stored.definition.schema.len());
            bytes.set(bytes.get() + texts.sum::<usize>());
            if bytes.get() > SCHEMA_BYTES_MAX {
                bail!("the registry holds more than {SCHEMA_BYTES_MAX} bytes of schemas");
            }
            Ok(subject)
        });
        let subjects: Vec<Subject> = subjects.await?;
        let hidden =
            subjects.iter().filter(|it| it.scope.alias().is_some() && listed.contains(&it.name));
        let hidden: Vec<_> = hidden.map(|it| it.name.clone()).collect();
        let mut contexts = BTreeMap::new();
        let named = names.iter().map(|name| context::of(name)).filter(|name| !name.is_empty());
        for name in named.collect::<BTreeSet<_>>() {
            match registry.settings(Some(&format!(":.{name}:"))).await {
                // The registry has no contexts, only subjects that look as if it had.
                Err(Error::Rejected { status: 422, .. }) => {}
                settings => drop(contexts.insert(name.to_owned(), settings?)),
            }
        }
        Ok(Self {
            format: FORMAT.to_owned(),
            global: Scope::fetch(registry, None).await?,
            contexts,
            subjects,
            hidden,
        })
    }

    /// Reports the versions that a copy of this snapshot lacks.
    pub(crate) fn report_hidden(&self, json: bool) {
        for name in &self.hidden {
            let text = format!(
                "the alias of {name:?} hides its own versions, which are left out; remove the alias to copy them"
            );
            jangbu_terminal::incomplete::report(&text, json);
        }
    }

    /// Reads a file or standard input.
    pub(super) fn read(argument: Option<&Path>) -> anyhow::Result<Self> {
        let parsed = serde_json::from_str::<Self>(&text::read(argument, FILE_BYTES_MAX)?);
        let checked = parsed.map_err(|error| error.to_string()).and_then(Self::checked);
        Ok(checked.map_err(|reason| {
            let (name, reason) = (text::name(argument), output::visible(&reason));
            BadInput(format!("{name} is not a file of `jangbu schema export`: {reason}"))
        })?)
    }

    fn checked(mut self) -> Result<Self, String> {
        if self.format != FORMAT {
            return Err(format!("its format is {:?}, not {FORMAT:?}", self.format));
        }
        self.subjects.sort_by(|a, b| a.name.cmp(&b.name));
        if let Some(pair) = self.subjects.windows(2).find(|pair| pair[0].name == pair[1].name) {
            return Err(format!("subject {:?} is listed twice", pair[0].name));
        }
        for Subject { name, versions, .. } in &mut self.subjects {
            versions.sort_by_key(|entry| entry.stored.version);
            let mut previous = 0;
            for Entry { stored, .. } in versions {
                if stored.subject != *name || stored.version <= previous || stored.id < 0 {
                    return Err(format!(
                        "version {} of subject {name:?} is repeated, or has an invalid number, id or subject",
                        stored.version
                    ));
                }
                previous = stored.version;
            }
        }
        Ok(self)
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.subjects.iter().flat_map(|subject| &subject.versions)
    }
}

pub(super) async fn export(args: &ExportArgs, json: bool) -> anyhow::Result<()> {
    let snapshot = Snapshot::fetch(&connect(&args.target).await?).await?;
    snapshot.report_hidden(json);
    let Some(path) = text::file(args.file.as_deref()) else {
        let serialize = if json { serde_json::to_string } else { serde_json::to_string_pretty };
        return Ok(output::line(&serialize(&snapshot)?)?);
    };
    let document = serde_json::to_string_pretty(&snapshot)? + "\n";
    replace(path, document.as_bytes())
        .with_context(|| format!("cannot write {}", path.display()))?;
    let (subjects, versions) = (snapshot.subjects.len(), snapshot.entries().count());
    if json {
        let file = path.to_string_lossy();
        return Ok(output::json_line(
            &json!({ "file": file, "subjects": subjects, "versions": versions }),
        )?);
    }
    let (subjects, versions) = (counted(subjects, "subject"), counted(versions, "version"));
    Ok(output::line(&format!("exported {versions} of {subjects} to {}", path.display()))?)
}

/// A failure leaves an earlier export intact. Links, pipes and devices are written in place.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let existing = fs::symlink_metadata(path).ok();
    if existing.as_ref().is_some_and(|existing| !existing.is_file()) {
        return fs::write(path, bytes);
    }
    let temporary = path.with_added_extension(format!("{}.tmp", std::process::id()));
    let written = File::create(&temporary).and_then(|mut file| {
        if let Some(existing) = existing {
            file.set_permissions(existing.permissions())?;
        }
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&temporary, path)
    });
    if written.is_err() {
        let _ = fs::remove_file(&temporary);
    }
    written
}
