//! Commits a snapshot: files, columns and position at once.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use serde_json::Value;

use super::Head;
use crate::format::manifest::{self, Entry, File, Listed, Manifest, Status};
use crate::format::metadata::{MAIN, Snapshot, Update};
use crate::format::schema;
use crate::layout::{LAYOUT, Layout};
use crate::position::{POSITION, Position};
use crate::settings::{long, now_ms};
use crate::{Error, Mode, Result};

/// The entries of a manifest.
const ENTRIES_MAX: usize = 1024;
/// A commit merges the manifests with fewer entries, once there are [`SMALL_MAX`].
const SMALL_ENTRIES: usize = 256;
const SMALL_MAX: usize = 12;

/// The files that a snapshot adds and removes.
#[derive(Default)]
pub(crate) struct Change {
    pub(crate) added: Vec<Entry>,
    pub(crate) removed: HashSet<Arc<str>>,
    /// Whether the rows stay the same. Incremental readers skip such a snapshot.
    pub(crate) is_rewrite: bool,
}

/// The snapshot that is being written.
struct Next {
    id: i64,
    sequence: i64,
    schema: Value,
}

impl Head {
    /// Commits with the position and the columns that the table has.
    pub(crate) async fn rewrite(&mut self, change: Change) -> Result<()> {
        let position = self.position.clone().unwrap_or_default();
        self.commit(change, position, &self.layout.clone()).await
    }

    /// `self.deletes` must hold the rows that `change` deletes.
    pub(crate) async fn commit(
        &mut self,
        change: Change,
        mut position: Position,
        layout: &Layout,
    ) -> Result<()> {
        let metadata = self.metadata();
        let (mut updates, mut properties) = (Vec::new(), BTreeMap::new());
        let mut schema = metadata.schema().clone();
        if *layout != self.layout || self.position.is_none() {
            properties
                .insert(LAYOUT.into(), serde_json::to_string(layout).map_err(Error::unwritable)?);
            let fields = layout.fields();
            if self.position.is_none() || !is_same(&fields, &self.layout) {
                schema = schema::schema(metadata.next_schema_id(), &fields);
                updates.push(Update::AddSchema {
                    schema: schema.clone(),
                    last_column_id: layout.last_id,
                });
                updates.push(Update::SetCurrentSchema { schema_id: -1 });
            }
        }
        let id = (uuid::Uuid::new_v4().as_u64_pair().1 >> 1).cast_signed();
        let next = Next { id, sequence: metadata.last_sequence_number + 1, schema };
        let mut summary = self.summary(&change);
        self.deletes.retain(|path, _| !change.removed.contains(path));
        self.manifests = self.write_manifests(change, &next).await?;
        let manifest_list = self.new_path("metadata", "list.avro");
        let list = manifest::write_list(&self.manifests, id, next.sequence)?;
        self.store.create(self.name(&manifest_list)?, list).await?;

        position.sequence = next.sequence;
        position.rows = self.rows();
        position.deleted_ms = self.deletes.values().map(|deleted| deleted.since_ms).min();
        let text = serde_json::to_string(&position).map_err(Error::unwritable)?;
        summary.extend(counts("total", &self.files().collect::<Vec<_>>()));
        summary.insert("total-equality-deletes".into(), "0".into());
        summary.insert(POSITION.into(), text.clone());
        properties.insert(POSITION.into(), text);
        let snapshot = Snapshot {
            id,
            parent: self.metadata().current().map(|parent| parent.id),
            sequence_number: next.sequence,
            // Readers reject a history that runs backwards.
            timestamp_ms: now_ms().max(self.metadata().last_updated_ms),
            manifest_list,
            summary,
            schema_id: next.schema["schema-id"].as_i64(),
            ..Snapshot::default()
        };
        updates.push(Update::AddSnapshot { snapshot });
        updates.push(Update::SetSnapshotRef { ref_name: MAIN, r#type: "branch", snapshot_id: id });
        updates.push(Update::SetProperties { updates: properties });
        let version = self.destination.commit(&self.version, updates).await?;
        // A catalog may respond with a later version.
        if version.metadata.current_snapshot_id != Some(id) {
            return Err(Error::Conflict);
        }
        (self.version, self.position) = (version, Some(position));
        self.layout.clone_from(layout);
        Ok(())
    }

    fn summary(&self, change: &Change) -> BTreeMap<String, String> {
        let added: Vec<_> = change.added.iter().map(|entry| &entry.file).collect();
        let removed: Vec<_> =
            self.files().filter(|file| change.removed.contains(&file.path)).collect();
        let deletes = !removed.is_empty() || added.iter().any(|file| file.is_deletes);
        let operation = match (added.iter().any(|file| !file.is_deletes), deletes) {
            _ if change.is_rewrite => "replace",
            (_, false) => "append",
            (true, true) => "overwrite",
            (false, true) => "delete",
        };
        let counts = counts("added", &added).into_iter().chain(counts("removed", &removed));
        let counts = counts.filter(|(_, count)| count != "0");
        counts.chain([("operation".into(), operation.into())]).collect()
    }

    /// The manifests of the next snapshot: the unchanged ones, and new ones in place of the others.
    async fn write_manifests(&self, change: Change, next: &Next) -> Result<Vec<Manifest>> {
        let is_small = |manifest: &Manifest| manifest.files.len() < SMALL_ENTRIES;
        let merges = self.manifests.iter().filter(|it| is_small(it)).count() >= SMALL_MAX;
        let (mut all, mut kept) = (Vec::new(), Vec::new());
        // Data files, and delete files.
        let mut pending = [Vec::new(), Vec::new()];
        for mut entry in change.added {
            entry.snapshot = next.id;
            (entry.file.sequence, entry.file.file_sequence) = (next.sequence, next.sequence);
            pending[usize::from(entry.file.is_deletes)].push(entry);
        }
        for manifest in &self.manifests {
            let is_changed = manifest.files.iter().any(|file| change.removed.contains(&file.path));
            if manifest.files.is_empty() {
                continue;
            } else if !(is_changed || merges && is_small(manifest)) {
                kept.push(manifest.clone());
                continue;
            }
            let entries = &mut pending[usize::from(manifest.listed.is_deletes)];
            for mut entry in self.read_manifest(&manifest.listed).await? {
                if entry.status == Status::Deleted {
                    continue;
                }
                entry.status = Status::Existing;
                if change.removed.contains(&entry.file.path) {
                    (entry.status, entry.snapshot) = (Status::Deleted, next.id);
                    // Its bounds are values of rows that may have been erased.
                    entry.details.clear();
                }
                entries.push(entry);
            }
            while entries.len() >= ENTRIES_MAX {
                let rest = entries.split_off(ENTRIES_MAX);
                all.push(self.write_manifest(&std::mem::replace(entries, rest), next).await?);
            }
        }
        for entries in &pending {
            for entries in entries.chunks(ENTRIES_MAX) {
                all.push(self.write_manifest(entries, next).await?);
            }
        }
        all.extend(kept);
        Ok(all)
    }

    async fn write_manifest(&self, entries: &[Entry], next: &Next) -> Result<Manifest> {
        let bytes = manifest::write(entries, &next.schema, self.metadata().partition_fields())?;
        let listed = Listed {
            path: self.new_path("metadata", "avro"),
            bytes: long(bytes.len()),
            spec: 0,
            is_deletes: entries.iter().any(|entry| entry.file.is_deletes),
            sequence: next.sequence,
            snapshot: next.id,
        };
        self.store.create(self.name(&listed.path)?, bytes).await?;
        Ok(Manifest::new(listed, entries, self.mode == Mode::Append))
    }
}

/// Whether readers see no difference.
fn is_same(fields: &[jangbu_columns::Field], layout: &Layout) -> bool {
    schema::schema(0, fields) == schema::schema(0, &layout.fields())
}

/// The fields of a summary that begin with `kind`.
fn counts(kind: &str, files: &[&File]) -> [(String, String); 5] {
    let (deletes, data): (Vec<&File>, Vec<&File>) = files.iter().partition(|file| file.is_deletes);
    let rows = |files: &[&File]| files.iter().map(|file| file.rows).sum::<i64>();
    let of_data = if kind == "removed" { "deleted" } else { kind };
    let all = [
        (format!("{of_data}-data-files"), long(data.len())),
        (format!("{of_data}-records"), rows(&data)),
        (format!("{kind}-delete-files"), long(deletes.len())),
        (format!("{kind}-position-deletes"), rows(&deletes)),
        (format!("{kind}-files-size"), files.iter().map(|file| file.bytes).sum()),
    ];
    all.map(|(name, count)| (name, count.to_string()))
}
