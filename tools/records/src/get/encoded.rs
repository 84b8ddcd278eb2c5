//! Finds a key that is encoded with a schema.
//!
//! A key's bytes include its schema id, unless that is in a header. So each recent version is searched in both forms.

use anyhow::anyhow;
use bytes::Bytes;
use jangbu_cli::GetArgs;
use jangbu_client::{Client, KeyQuery, KeySearch, Received};
use jangbu_formats::read::encode::Target;
use jangbu_schemas::key_forms::{self, Form, VERSIONS_MAX};

use crate::resolver;

/// The records of all forms of the key, newest first.
pub(super) async fn search(
    client: &Client,
    args: &GetArgs,
    subject: &str,
    query: impl Fn(Bytes) -> KeyQuery,
) -> anyhow::Result<KeySearch> {
    let recency = |found: &Received| (found.record.timestamp_ms, found.offset);
    let mut searches = Vec::new();
    for form in forms(args, subject).await? {
        let mut search = client.search(&args.topic, &query(form.bytes.clone().into())).await?;
        search.answer.records.retain(|found| {
            form.accepts(found.record.headers.iter().map(|each| each.name.as_bytes()))
        });
        searches.push(search);
    }
    searches.sort_by_key(|search| search.answer.records.first().map(recency));
    let mut newest = searches.pop().ok_or_else(|| anyhow!("subject {subject:?} has no version"))?;
    let records = &mut newest.answer.records;
    let count = records.len();
    records.extend(searches.into_iter().flat_map(|search| search.answer.records));
    if records.len() > count {
        records.sort_by_key(|found| std::cmp::Reverse(recency(found)));
        records.truncate(args.history.map_or(1, |count| count as usize));
    }
    Ok(newest)
}

async fn forms(args: &GetArgs, subject: &str) -> anyhow::Result<Vec<Form>> {
    let resolver = resolver::connect(&args.registry, &args.brokers).await?;
    let versions = match args.key_schema.key_schema_version {
        Some(version) => vec![version],
        None => {
            // This names the subject if it is missing.
            resolver.resolve_subject(subject, None).await?;
            resolver.registry().versions(subject, false).await?
        }
    };
    let mut encodings = Vec::new();
    for version in versions.into_iter().rev().take(VERSIONS_MAX) {
        let resolved = resolver.resolve_subject(subject, Some(version)).await?;
        let target = Target::new(resolved, subject, args.key_schema.key_message.clone())?;
        encodings.push((target.kind(), target.key(args.key.as_bytes())));
    }
    key_forms::of_encodings(encodings).map_err(anyhow::Error::msg)
}
