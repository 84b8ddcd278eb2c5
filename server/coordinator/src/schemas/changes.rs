//! Plans deletions and changes of settings.
//!
//! Invariant: a stored schema's references always resolve, and those of a live version resolve to live versions.

use std::collections::{BTreeMap, HashMap};

use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::error::{Code, Error};
use super::model::{Config, Mode, Version};
use super::names;
use super::records::{Record, json};
use super::request::{Change, Expected, Selector, Visibility};
use super::table::{GLOBAL, Table};

/// Versions that one batch deletes, which keeps it under the size limit of a write.
const VERSIONS_PER_BATCH: usize = 256;

/// A write and its response.
#[derive(Debug)]
pub(super) struct Plan {
    /// Batches to store in order. The table is consistent after each.
    pub(super) batches: Vec<Vec<Record>>,
    pub(super) response: Value,
}

impl Plan {
    fn one(record: Record, response: Value) -> Self {
        Self { batches: vec![vec![record]], response }
    }
}

pub(super) fn plan(table: &Table, change: &Change) -> Result<Plan, Error> {
    match change {
        Change::DeleteSubject { subject, is_permanent, expected } => {
            delete_subject(table, subject, *is_permanent, *expected)
        }
        Change::DeleteVersion { subject, selector, is_permanent, expected } => {
            delete_version(table, subject, *selector, *is_permanent, *expected)
        }
        Change::SetConfig { subject, config, unset } => set_config(table, subject, config, unset),
        Change::DeleteConfig { subject } => {
            if subject != GLOBAL && table.own_config(subject).is_none() {
                return Err(Error::no_subject(subject));
            }
            table.check_writable(subject)?;
            let records = table.own_config(subject).map(|_| Record::Config(subject.clone(), None));
            let batches = records.map(|record| vec![record]).into_iter().collect();
            Ok(Plan { batches, response: json!(table.config(subject)) })
        }
        Change::SetMode { subject, mode, is_forced } => {
            if *mode == Mode::Import && !is_forced && table.mode(subject) != Mode::Import {
                check_empty(table, subject)?;
            }
            Ok(Plan::one(Record::Mode(subject.clone(), Some(*mode)), json!({"mode": mode})))
        }
        Change::SkipIds => Ok(Plan::one(table.after_restore(), Value::Null)),
        Change::DeleteMode { subject } => match table.own_mode(subject) {
            Some(mode) => Ok(Plan::one(Record::Mode(subject.clone(), None), json!({"mode": mode}))),
            None if subject == GLOBAL => {
                Ok(Plan { batches: Vec::new(), response: json!({"mode": Mode::default()}) })
            }
            None => Err(Error::no_subject(subject)),
        },
    }
}

fn set_config(
    table: &Table,
    subject: &str,
    config: &Config,
    unset: &[String],
) -> Result<Plan, Error> {
    table.check_writable(subject)?;
    if let Some(target) = &config.alias {
        names::check_alias(table, subject, target)?;
    }
    let merged = json(&config.clone().or(table.own_config(subject).cloned().unwrap_or_default()));
    let malformed = |error| Code::Store.error(format!("malformed config: {error}"));
    let mut fields: BTreeMap<String, &RawValue> =
        serde_json::from_slice(&merged).map_err(malformed)?;
    fields.retain(|name, _| !unset.contains(name));
    let kept = serde_json::from_slice(&json(&fields)).map_err(malformed)?;
    let record = Record::Config(subject.to_owned(), (!fields.is_empty()).then_some(kept));
    Ok(Plan::one(record, echo(config)))
}

/// A config as a PUT spells it.
fn echo(config: &Config) -> Value {
    let mut response = json!(Config { level: None, ..config.clone() });
    if let Some(level) = config.level {
        response["compatibility"] = json!(level);
    }
    response
}

fn check_empty(table: &Table, subject: &str) -> Result<(), Error> {
    let is_live = |subject| table.has_subject(subject, Visibility::Live);
    let has_schemas =
        if subject == GLOBAL { table.subjects("").any(is_live) } else { is_live(subject) };
    if has_schemas {
        let text = "Cannot import since found existing subjects; use force=true to import anyway";
        return Err(Code::NotPermitted.error(text));
    }
    Ok(())
}

fn check_expected(subject: &str, found: (i32, Version), expected: Expected) -> Result<(), Error> {
    let (number, Version { id, .. }) = found;
    if expected.version.is_none_or(|it| it == number) && expected.id.is_none_or(|it| it == id) {
        return Ok(());
    }
    Err(Code::Changed.error(format!(
        "Subject '{subject}' has changed: it now has version {number} with schema {id}. Nothing was deleted"
    )))
}

fn delete_subject(
    table: &Table,
    subject: &str,
    is_permanent: bool,
    expected: Expected,
) -> Result<Plan, Error> {
    check_expected(subject, table.version(subject, Selector::Latest, Visibility::All)?, expected)?;
    table.check_writable(subject)?;
    let visibility = match (table.has_subject(subject, Visibility::Live), is_permanent) {
        (true, false) => Visibility::Live,
        (false, true) => Visibility::Deleted,
        (true, true) => {
            return Err(Code::SubjectNotSoftDeleted.error(format!(
                "Subject '{subject}' was not deleted first before being permanently deleted"
            )));
        }
        (false, false) => {
            return Err(Code::SubjectSoftDeleted.error(format!(
                "Subject '{subject}' was soft deleted. Set permanent=true to delete permanently"
            )));
        }
    };
    let versions: BTreeMap<_, _> = table.versions(subject, visibility).collect();
    let batches = delete(table, subject, &versions, is_permanent)?;
    Ok(Plan { batches, response: versions.into_keys().collect() })
}

fn delete_version(
    table: &Table,
    subject: &str,
    selector: Selector,
    is_permanent: bool,
    expected: Expected,
) -> Result<Plan, Error> {
    let skips_deleted = selector == Selector::Latest && !is_permanent;
    let visibility = if skips_deleted { Visibility::Live } else { Visibility::All };
    let (number, version) = table.version(subject, selector, visibility)?;
    check_expected(subject, (number, version), expected)?;
    table.check_writable(subject)?;
    if version.deleted && !is_permanent {
        return Err(Code::VersionSoftDeleted.error(format!(
            "Subject '{subject}' Version {number} was soft deleted. Set permanent=true to delete permanently"
        )));
    }
    if !version.deleted && is_permanent {
        return Err(Code::VersionNotSoftDeleted.error(format!(
            "Subject '{subject}' Version {number} was not deleted first before being permanently deleted"
        )));
    }
    let batches = delete(table, subject, &[(number, version)].into(), is_permanent)?;
    Ok(Plan { batches, response: json!(number) })
}

/// The batches that delete `versions`, newest first, because a version may refer to an older one of its subject.
fn delete(
    table: &Table,
    subject: &str,
    versions: &BTreeMap<i32, Version>,
    is_permanent: bool,
) -> Result<Vec<Vec<Record>>, Error> {
    let counted = if is_permanent { Visibility::All } else { Visibility::Live };
    let remains = |(name, number): (&str, i32)| name != subject || !versions.contains_key(&number);
    for number in versions.keys() {
        let mut uses = table.referrers(subject, *number).flat_map(|id| table.uses(id, counted));
        if let Some((other, other_number)) = uses.find(|each| remains(*each)) {
            return Err(Code::Referenced.error(format!(
                "One or more references exist to version {number} of subject '{subject}', \
                 for example from version {other_number} of subject '{other}'"
            )));
        }
    }
    // A schema is removed with its oldest version here, unless another version still has it.
    let oldest: HashMap<i32, i32> = versions.iter().rev().map(|(n, v)| (v.id, *n)).collect();
    let records = |(number, version): (&i32, &Version)| {
        let (id, kept) = (version.id, Version { deleted: true, ..*version });
        let mut records =
            vec![Record::Version(subject.to_owned(), *number, (!is_permanent).then_some(kept))];
        if is_permanent && oldest.get(&id) == Some(number) && !table.uses(id, counted).any(remains)
        {
            records.extend([Record::LastId(table.last_id()), Record::Schema(id, None)]);
        }
        records
    };
    let newest_first: Vec<_> = versions.iter().rev().collect();
    let chunks = newest_first.chunks(VERSIONS_PER_BATCH);
    let mut batches: Vec<Vec<Record>> =
        chunks.map(|chunk| chunk.iter().copied().flat_map(records).collect()).collect();
    let is_emptied = table.versions(subject, counted).all(|(n, _)| versions.contains_key(&n));
    if let Some(last) = batches.last_mut().filter(|_| is_emptied) {
        last.extend(table.own_config(subject).map(|_| Record::Config(subject.to_owned(), None)));
        last.extend(table.own_mode(subject).map(|_| Record::Mode(subject.to_owned(), None)));
    }
    Ok(batches)
}
