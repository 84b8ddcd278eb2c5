//! Finds a key that is encoded with a schema.
//!
//! A key's bytes include its schema id, unless that is in a header. So each recent version is searched in both forms.

use anyhow::anyhow;
use bytes::Bytes;
use jangbu_cli::GetArgs;
use jangbu_client::{Client, KeyQuery, KeySearch, Received};
use jangbu_formats::read::compact_json;
use jangbu_formats::read::encode::Target;
use jangbu_schemas::SchemaType;
use jangbu_schemas::frame::{KEY_HEADER, split_prefix};

use crate::resolver;

/// The newest versions of the subject that are tried.
const VERSIONS_MAX: usize = 10;

/// Bytes that the key may be stored as.
#[derive(Debug, PartialEq, Eq)]
struct Form {
    bytes: Bytes,
    /// Without the header, these bytes are another key.
    needs_header: bool,
}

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
        let mut search = client.search(&args.topic, &query(form.bytes)).await?;
        search.answer.records.retain(|found| {
            !form.needs_header || found.record.headers.iter().any(|each| each.name == KEY_HEADER)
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
    let (mut forms, mut mismatch) = (Vec::new(), None);
    for version in versions.into_iter().rev().take(VERSIONS_MAX) {
        let resolved = resolver.resolve_subject(subject, Some(version)).await?;
        let target = Target::new(resolved, subject, args.key_schema.key_message.clone())?;
        match target.key(args.key.as_bytes()) {
            Ok(framed) => {
                for form in forms_of(&framed, target.kind()) {
                    if !forms.contains(&form) {
                        forms.push(form);
                    }
                }
            }
            Err(reason) => _ = mismatch.get_or_insert(reason),
        }
    }
    match mismatch {
        Some(reason) if forms.is_empty() => {
            Err(anyhow!("the key does not match its schema: {reason}"))
        }
        _ => Ok(forms),
    }
}

fn forms_of(framed: &[u8], kind: SchemaType) -> Vec<Form> {
    let Some((_, payload)) = split_prefix(framed) else { return Vec::new() };
    let prefix = &framed[..framed.len() - payload.len()];
    let mut spellings = vec![payload.to_vec()];
    if let (SchemaType::Json, Ok(text)) = (kind, std::str::from_utf8(payload)) {
        let compact = compact_json(text);
        spellings.extend([spaced(&compact), compact.into_bytes()]);
    }
    let both = spellings.into_iter().flat_map(|payload| {
        let bare = if kind == SchemaType::Protobuf { after_indexes(&payload) } else { &payload };
        [
            Form { bytes: [prefix, &payload].concat().into(), needs_header: false },
            Form { bytes: Bytes::copy_from_slice(bare), needs_header: true },
        ]
    });
    both.filter(|form| !form.bytes.is_empty()).collect()
}

/// Compact JSON with a space after each separator, as Python writes it.
fn spaced(json: &str) -> Vec<u8> {
    let (mut out, mut in_string, mut is_escaped) = (Vec::new(), false, false);
    for byte in json.bytes() {
        in_string ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        out.push(byte);
        if !in_string && matches!(byte, b',' | b':') {
            out.push(b' ');
        }
    }
    out
}

/// A Protobuf payload without its message indexes: a zigzag count below 64, and as many varints.
fn after_indexes(payload: &[u8]) -> &[u8] {
    let count = usize::from(payload.first().map_or(0, |count| count / 2));
    let mut ends = payload.iter().enumerate().filter(|(_, byte)| **byte < 0x80);
    ends.nth(count).map_or(&[], |(last, _)| &payload[last + 1..])
}

#[cfg(test)]
mod tests {
    use super::{after_indexes, spaced};

    #[test]
    fn other_serializers_forms_of_a_key_are_derived() {
        assert_eq!(spaced(r#"{"a:\"":1,"b":","}"#), br#"{"a:\"": 1, "b": ","}"#);
        assert_eq!(after_indexes(&[0, 8, 1]), [8, 1]);
        assert_eq!(after_indexes(&[4, 0x80, 1, 2, 8, 1]), [8, 1]);
    }
}
