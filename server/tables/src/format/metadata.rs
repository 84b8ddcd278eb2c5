//! The table metadata document, and the updates of a commit.
//!
//! Invariant: fields that other writers have added are preserved.

use std::collections::{BTreeMap, HashSet};
use std::iter;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::{Error, Result};

pub(crate) const MAIN: &str = "main";

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Metadata {
    pub(crate) table_uuid: String,
    pub(crate) location: String,
    pub(crate) last_sequence_number: i64,
    pub(crate) last_updated_ms: i64,
    pub(crate) last_column_id: i32,
    pub(crate) schemas: Vec<Value>,
    pub(crate) current_schema_id: i64,
    pub(crate) partition_specs: Vec<Value>,
    #[serde(default)]
    pub(crate) properties: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) current_snapshot_id: Option<i64>,
    #[serde(default)]
    pub(crate) snapshots: Vec<Snapshot>,
    #[serde(default)]
    pub(crate) snapshot_log: Vec<Logged>,
    #[serde(default)]
    pub(crate) refs: BTreeMap<String, Ref>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Snapshot {
    #[serde(rename = "snapshot-id")]
    pub(crate) id: i64,
    #[serde(rename = "parent-snapshot-id", default, skip_serializing_if = "Option::is_none")]
    pub(crate) parent: Option<i64>,
    pub(crate) sequence_number: i64,
    pub(crate) timestamp_ms: i64,
    pub(crate) manifest_list: String,
    #[serde(default)]
    pub(crate) summary: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) schema_id: Option<i64>,
    #[serde(flatten)]
    pub(crate) other: Map<String, Value>,
}

/// When a snapshot became current.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Logged {
    pub(crate) snapshot_id: i64,
    pub(crate) timestamp_ms: i64,
}

/// A branch or a tag.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Ref {
    pub(crate) snapshot_id: i64,
    #[serde(flatten)]
    other: Map<String, Value>,
}

/// As the REST protocol writes it.
#[derive(Debug, Clone, Serialize)]
#[serde(tag = "action", rename_all = "kebab-case", rename_all_fields = "kebab-case")]
pub(crate) enum Update {
    AddSchema {
        schema: Value,
        last_column_id: i32,
    },
    /// -1 is the schema that the commit adds.
    SetCurrentSchema {
        schema_id: i64,
    },
    AddSnapshot {
        snapshot: Snapshot,
    },
    SetSnapshotRef {
        ref_name: &'static str,
        r#type: &'static str,
        snapshot_id: i64,
    },
    SetProperties {
        updates: BTreeMap<String, String>,
    },
    RemoveSnapshots {
        snapshot_ids: Vec<i64>,
    },
}

impl Metadata {
    pub(crate) fn parse(location: &str, document: Value) -> Result<Self> {
        match document["format-version"].as_i64() {
            Some(2) => {
                serde_json::from_value(document).map_err(|error| Error::unreadable(location, error))
            }
            _ => Err(Error::Invalid(format!(
                "{location} has Iceberg format version {}, and only version 2 is supported",
                document["format-version"]
            ))),
        }
    }

    /// The document of an empty table, for a `CreateTableRequest`.
    pub(crate) fn first(location: &str, request: &Value, now_ms: i64) -> Value {
        let count = |of: &str| request[of]["fields"].as_array().map_or(0, Vec::len);
        let mut properties = request["properties"].clone();
        properties.as_object_mut().map(|all| all.remove("format-version"));
        json!({
            "format-version": 2,
            "table-uuid": uuid::Uuid::new_v4().to_string(),
            "location": location,
            "last-sequence-number": 0,
            "last-updated-ms": now_ms,
            "last-column-id": count("schema"),
            "schemas": [request["schema"]],
            "current-schema-id": 0,
            "partition-specs": [request["partition-spec"]],
            "default-spec-id": 0,
            "last-partition-id": 999 + count("partition-spec"),
            "sort-orders": [{"order-id": 0, "fields": []}],
            "default-sort-order-id": 0,
            "properties": properties,
            "snapshots": [],
            "snapshot-log": [],
            "metadata-log": [],
            "refs": {},
        })
    }

    pub(crate) fn snapshot(&self, id: i64) -> Option<&Snapshot> {
        self.snapshots.iter().rfind(|snapshot| snapshot.id == id)
    }

    pub(crate) fn current(&self) -> Option<&Snapshot> {
        self.snapshot(self.current_snapshot_id?)
    }

    /// The current snapshot and those before it, as far as they have not expired.
    pub(crate) fn ancestors(&self) -> impl Iterator<Item = &Snapshot> {
        iter::successors(self.current(), |child| self.snapshot(child.parent?))
            .take(self.snapshots.len())
    }

    pub(crate) fn schema(&self) -> &Value {
        let is_current = |schema: &&Value| schema["schema-id"] == self.current_schema_id;
        self.schemas.iter().find(is_current).unwrap_or(&Value::Null)
    }

    pub(crate) fn next_schema_id(&self) -> i64 {
        let ids = self.schemas.iter().filter_map(|schema| schema["schema-id"].as_i64());
        ids.max().map_or(0, |id| id + 1)
    }

    /// The fields of the partition spec that the table was created with.
    pub(crate) fn partition_fields(&self) -> &Value {
        let first = self.partition_specs.iter().find(|spec| spec["spec-id"] == 0);
        first.map_or(&Value::Null, |spec| &spec["fields"])
    }

    /// What a catalog must find unchanged for a commit on top of this document.
    pub(crate) fn requirements(&self) -> Value {
        json!([
            {"type": "assert-table-uuid", "uuid": self.table_uuid},
            {"type": "assert-ref-snapshot-id", "ref": MAIN, "snapshot-id": self.current().map(|it| it.id)},
            {"type": "assert-current-schema-id", "current-schema-id": self.current_schema_id},
            {"type": "assert-last-assigned-field-id", "last-assigned-field-id": self.last_column_id},
        ])
    }

    /// Does what a catalog would.
    pub(crate) fn apply(&mut self, updates: Vec<Update>, now_ms: i64) {
        self.last_updated_ms = self.last_updated_ms.max(now_ms);
        // Old documents are deleted by their number, so none is listed.
        self.other.insert("metadata-log".into(), json!([]));
        for update in updates {
            match update {
                Update::AddSchema { schema, last_column_id } => {
                    self.last_column_id = self.last_column_id.max(last_column_id);
                    self.schemas.push(schema);
                }
                Update::SetCurrentSchema { .. } => {
                    self.current_schema_id = self.next_schema_id() - 1;
                }
                Update::AddSnapshot { snapshot } => {
                    self.last_sequence_number = snapshot.sequence_number;
                    self.last_updated_ms = snapshot.timestamp_ms;
                    self.snapshots.push(snapshot);
                }
                Update::SetSnapshotRef { ref_name, r#type, snapshot_id } => {
                    let main = self.refs.entry(ref_name.into()).or_default();
                    main.snapshot_id = snapshot_id;
                    main.other.insert("type".into(), r#type.into());
                    self.current_snapshot_id = Some(snapshot_id);
                    let timestamp_ms = self.last_updated_ms;
                    self.snapshot_log.push(Logged { snapshot_id, timestamp_ms });
                }
                Update::SetProperties { updates } => self.properties.extend(updates),
                Update::RemoveSnapshots { snapshot_ids } => {
                    self.remove(&snapshot_ids.into_iter().collect());
                }
            }
        }
    }

    fn remove(&mut self, ids: &HashSet<i64>) {
        self.snapshots.retain(|snapshot| !ids.contains(&snapshot.id));
        // A hole in the log would make time travel return an older snapshot.
        let last = self.snapshot_log.iter().rposition(|entry| ids.contains(&entry.snapshot_id));
        self.snapshot_log.drain(..last.map_or(0, |at| at + 1));
        for name in ["statistics", "partition-statistics"] {
            if let Some(Value::Array(files)) = self.other.get_mut(name) {
                files.retain(|file| {
                    file["snapshot-id"].as_i64().is_none_or(|id| !ids.contains(&id))
                });
            }
        }
        let used = self.snapshots.iter().filter_map(|snapshot| snapshot.schema_id);
        let used: HashSet<_> = used.chain([self.current_schema_id]).collect();
        self.schemas.retain(|it| it["schema-id"].as_i64().is_none_or(|id| used.contains(&id)));
    }
}
