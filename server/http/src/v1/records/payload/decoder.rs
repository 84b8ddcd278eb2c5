//! The schemas of the records that one request reads: noted while scanning, then fetched with the caller's permissions.
//!
//! Any binary payload that begins with a zero byte seems to name a schema, so failed look-ups are bounded.
//!
//! Invariant: after `resolve`, `note` is false for the records that were noted, until failures expire.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use jangbu_schemas::Schema;
use jangbu_schemas::frame::{self, KEY_HEADER, Tag, VALUE_HEADER};
use jangbu_schemas::memory::{Budget, Meter};
use tokio::time::{Instant, timeout_at};

use super::RawRecord;
use super::content::{self, Decoded, Failure};
use crate::v1::context::Context;

/// Schemas, resolved or not, that one decoder holds for keys, and as many for values.
const SCHEMAS_MAX: usize = 1000;
/// Failed look-ups after which no more are made for keys, or for values.
const FAILURES_MAX: usize = 64;
/// How long failures are remembered. The schema may be imported later, or the registry may recover.
const FAILURE_AGE: Duration = Duration::from_secs(5);
/// The time for all look-ups of one call.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(3);
/// A key or value of this size without a known schema is probably a 64-bit integer, and no error.
const LONG_BYTES: usize = 8;

/// The key or the value of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in super::super) enum Side {
    Key,
    Value,
}

/// Decodes keys and values.
#[derive(Debug, Default)]
pub(in super::super) struct Decoder {
    /// By [`Side`], so that binary keys cannot use up the look-ups of values.
    sides: [Schemas; 2],
    budget: Arc<Budget>,
}

#[derive(Debug, Default)]
struct Schemas {
    entries: HashMap<Tag, Entry>,
    failures: usize,
    failed_at: Option<Instant>,
}

#[derive(Debug)]
enum Entry {
    Noted,
    Resolved(i32, Arc<Schema>),
    Failed(Failure),
}

/// A tag, the Protobuf message indexes if a header has them, and the payload.
type Framed<'a> = (Tag, &'a [u8], &'a [u8]);

impl Side {
    fn of<'a>(self, record: &RawRecord<'a>) -> Option<&'a [u8]> {
        if self == Self::Key { record.key } else { record.value }
    }

    fn unframe<'a>(self, record: &RawRecord<'a>) -> Option<Framed<'a>> {
        let stored = self.of(record)?;
        let name = if self == Self::Key { KEY_HEADER } else { VALUE_HEADER };
        let header = record.headers.iter().rfind(|(key, _)| *key == name.as_bytes());
        if let Some((tag, indexes)) = header.and_then(|(_, value)| frame::split_header((*value)?)) {
            return Some((tag, indexes, stored));
        }
        let (id, payload) = frame::split_prefix(stored).filter(|(id, _)| *id > 0)?;
        Some((Tag::Id(id), &[], payload))
    }
}

impl Decoder {
    pub(in super::super) fn within(budget: Arc<Budget>) -> Self {
        Self { budget, sides: Default::default() }
    }

    /// The meter for the key and value of one record.
    pub(in super::super) fn meter(&self) -> Meter<'_> {
        self.budget.meter()
    }

    #[cfg(test)]
    pub(in super::super) fn new() -> Self {
        Self::default()
    }

    /// Notes the schemas that `record` names. True if one of them awaits [`Self::resolve`].
    pub(in super::super) fn note(&mut self, record: &RawRecord<'_>) -> bool {
        let mut awaits = false;
        for (side, schemas) in [Side::Key, Side::Value].into_iter().zip(&mut self.sides) {
            if let Some((tag, ..)) = side.unframe(record) {
                awaits |= schemas.note(tag);
            }
        }
        awaits
    }

    /// Fetches the noted schemas that the caller may read. Payloads of the others are shown as stored, with the reason.
    pub(in super::super) async fn resolve(&mut self, context: &Context, topic: &str) {
        let deadline = Instant::now() + RESOLVE_TIMEOUT;
        for schemas in self.sides.iter_mut().rev() {
            for tag in schemas.noted() {
                if schemas.failures >= FAILURES_MAX {
                    schemas.entries.remove(&tag);
                    continue;
                }
                let entry = look_up(context, tag, deadline).await;
                if let Entry::Failed(failure) = &entry {
                    jangbu_log::debug!(topic, reason = %failure.reason, "cannot resolve a schema");
                }
                schemas.insert(tag, entry);
            }
        }
    }

    /// The key or value of `record`; `None` if it is null.
    pub(in super::super) fn decode<'a>(
        &self,
        record: &RawRecord<'a>,
        side: Side,
        meter: &mut Meter<'_>,
    ) -> Option<Decoded<'a>> {
        let stored = side.of(record)?;
        let Some((tag, indexes, payload)) = side.unframe(record) else {
            return Some(Decoded::plain(stored));
        };
        let named = match tag {
            Tag::Id(id) => Some(id),
            Tag::Guid(_) => None,
        };
        let is_long = named.is_some() && stored.len() == LONG_BYTES;
        Some(match self.sides[side as usize].entries.get(&tag) {
            Some(Entry::Resolved(id, schema)) => {
                match content::decode(schema, indexes, payload, meter) {
                    Ok((format, content)) => {
                        let (format, schema_id) = (Some(format), Some(*id));
                        Decoded { stored, content, format, schema_id, failure: None }
                    }
                    Err(reason) if meter.is_exceeded() => {
                        Decoded::failed(stored, Some(*id), Failure::inconclusive(reason))
                    }
                    Err(reason) => {
                        let failure =
                            Failure::new(format!("not valid for schema id {id}: {reason}"));
                        Decoded::failed(stored, Some(*id), failure)
                    }
                }
            }
            Some(Entry::Failed(failure)) if failure.is_inconclusive || !is_long => {
                Decoded::failed(stored, named, failure.clone())
            }
            _ if is_long => Decoded::plain(stored),
            _ => {
                let reason = "the schema was not looked up: the records name too many schemas";
                Decoded::failed(stored, named, Failure::new(reason))
            }
        })
    }

    /// A decoder that has `schema` for keys and values.
    #[cfg(test)]
    pub(in super::super) fn with_schema(id: i32, schema: Schema) -> Self {
        let (mut decoder, schema) = (Self::new(), Arc::new(schema));
        for schemas in &mut decoder.sides {
            schemas.insert(Tag::Id(id), Entry::Resolved(id, Arc::clone(&schema)));
        }
        decoder
    }
}

impl Schemas {
    fn note(&mut self, tag: Tag) -> bool {
        if matches!(self.entries.get(&tag), Some(Entry::Resolved(..))) {
            return false;
        }
        if self.failed_at.is_some_and(|at| at.elapsed() > FAILURE_AGE) {
            self.entries.retain(|_, entry| !matches!(entry, Entry::Failed(_)));
            (self.failures, self.failed_at) = (0, None);
        }
        if self.failures < FAILURES_MAX && self.entries.len() < SCHEMAS_MAX {
            self.entries.entry(tag).or_insert(Entry::Noted);
        }
        matches!(self.entries.get(&tag), Some(Entry::Noted))
    }

    /// GUIDs and small ids first, which are the likeliest to exist.
    fn noted(&self) -> Vec<Tag> {
        let noted = self.entries.iter().filter(|(_, entry)| matches!(entry, Entry::Noted));
        let mut tags: Vec<Tag> = noted.map(|(tag, _)| *tag).collect();
        tags.sort_by_key(|tag| if let Tag::Id(id) = tag { *id } else { 0 });
        tags
    }

    fn insert(&mut self, tag: Tag, entry: Entry) {
        if matches!(entry, Entry::Failed(_)) {
            self.failures += 1;
            self.failed_at = Some(Instant::now());
        }
        self.entries.insert(tag, entry);
    }
}

async fn look_up(context: &Context, tag: Tag, deadline: Instant) -> Entry {
    let schema = context.coordinators.schemas.schema_as(&context.access, tag);
    Entry::Failed(match timeout_at(deadline, schema).await {
        Ok(Ok(Some((id, schema)))) => return Entry::Resolved(id, schema),
        Ok(Ok(None)) => Failure::new(match tag {
            Tag::Id(id) => format!("schema id {id} is not registered"),
            Tag::Guid(guid) => {
                format!("schema GUID {} is not registered", uuid::Uuid::from_bytes(guid))
            }
        }),
        Ok(Err(error)) => Failure::inconclusive(error.message),
        Err(_) => Failure::inconclusive("the schema registry did not respond in time"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn failed_look_ups_are_bounded_and_expire() {
        let mut schemas = Schemas::default();
        for tag in (1..).map(Tag::Id).take(FAILURES_MAX) {
            assert!(schemas.note(tag));
            schemas.insert(tag, Entry::Failed(Failure::new("unknown")));
            assert!(!schemas.note(tag));
        }
        assert!(!schemas.note(Tag::Id(1000)));
        tokio::time::advance(2 * FAILURE_AGE).await;
        assert!(schemas.note(Tag::Id(1000)) && schemas.note(Tag::Id(1)));
        assert_eq!(schemas.noted(), [Tag::Id(1), Tag::Id(1000)]);
    }
}
