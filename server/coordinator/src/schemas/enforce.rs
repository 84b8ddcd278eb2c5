//! Checks the keys and values of a batch against the registry, as a topic's configs require.
//!
//! The first pass uses this node's cache and can only accept. Anything else is decided by a second pass with schemas
//! fetched from the leader, because clients do not retry a rejected record.
//!
//! Not here: decompression and error codes (`server/produce/src/schemas.rs`).

use std::collections::HashMap;
use std::sync::Arc;

use jangbu_boxed::boxed;
use jangbu_engine::records::{self, Record};
use jangbu_schemas::SchemaType;
use jangbu_schemas::frame::{self, KEY_HEADER, Tag, VALUE_HEADER};
use uuid::Uuid;

use super::Registry;
use super::cache::{Binding, Cache};
use super::error::Error;
use super::request::Wanted;
use jangbu_base::config::kafka::{Enforcement, SubjectStrategy};
use jangbu_controller::Topic;

/// Distinct schemas in one batch.
const SCHEMAS_MAX: usize = 1000;
/// Unknown ids after which the rest of a batch is not looked up.
const UNKNOWN_MAX: usize = 16;
/// Records that a rejection names.
const REJECTED_MAX: usize = 100;

/// Schemas by what records call them; `None` for one that does not exist.
type Bindings = HashMap<Wanted, Option<Arc<Binding>>>;

/// The tag of a key or value, the message indexes if a header has them, and the payload.
type Parts<'a> = (Option<Tag>, &'a [u8], &'a [u8]);

/// Checks batches for one topic.
#[derive(Debug, Clone)]
pub struct Checker {
    topic: Arc<Topic>,
    known: Known,
}

#[derive(Debug, Clone)]
enum Known {
    Cached(Arc<Cache>),
    Fetched(Arc<Bindings>),
}

/// The result of a pass.
#[derive(Debug)]
pub enum Verdict {
    Valid,
    /// The batch is to be checked again with these schemas fetched.
    Undecided(Vec<Wanted>),
    /// Record indexes and reasons; at least one.
    Invalid(Vec<(i32, String)>),
}

impl Registry {
    /// A checker for the first pass.
    pub fn checker(&self, topic: Arc<Topic>) -> Checker {
        Checker { topic, known: Known::Cached(Arc::clone(&self.cache)) }
    }

    /// A checker for the second pass, which is never undecided.
    ///
    /// # Errors
    /// If the registry is unavailable.
    #[boxed]
    pub async fn fetch(
        self: &Arc<Self>,
        topic: Arc<Topic>,
        wanted: Vec<Wanted>,
    ) -> Result<Checker, Error> {
        let (mut bindings, mut unknown) = (Bindings::new(), 0);
        for wanted in wanted {
            let binding = self.fetch_binding(&wanted).await?;
            unknown += usize::from(binding.is_none());
            bindings.insert(wanted, binding);
            if unknown == UNKNOWN_MAX {
                break;
            }
        }
        Ok(Checker { topic, known: Known::Fetched(Arc::new(bindings)) })
    }
}

impl Checker {
    /// Whether it runs validators, whose time depends on the schema.
    pub fn reads_payloads(&self) -> bool {
        let sides = [self.topic.extra.key_schema, self.topic.extra.value_schema];
        let is_named = |side: &Enforcement| side.is_on() && side.strategy != SubjectStrategy::Topic;
        sides.iter().any(|side| side.checks_payload || is_named(side))
    }

    /// Checks the `count` well-formed, uncompressed records in `body`.
    pub fn check(&self, body: &[u8], count: i32) -> Verdict {
        let (name, extra) = (self.topic.name.as_str(), &self.topic.extra);
        let sides = [(true, extra.key_schema), (false, extra.value_schema)];
        let sides = sides.into_iter().filter(|(_, rules)| rules.is_on());
        let mut sides: Vec<_> =
            sides.map(|(is_key, rules)| Side::new(name, is_key, rules)).collect();
        let mut lookup = Lookup { known: &self.known, seen: Vec::new() };
        let mut rejected = Vec::new();
        for (index, record) in (0..).zip(records::each(body, count).flatten()) {
            for side in &mut sides {
                if let Err(reason) = side.check(&record, &mut lookup)
                    && rejected.last().is_none_or(|(last, _)| *last != index)
                {
                    rejected.push((index, format!("{}: {reason}", side.name())));
                }
            }
            // The first pass goes on without schemas, to learn which ones the batch needs.
            if rejected.len() >= REJECTED_MAX {
                if matches!(self.known, Known::Fetched(_)) {
                    break;
                }
                rejected.truncate(1);
                sides.iter_mut().for_each(Side::stop_validating);
            }
        }
        match self.known {
            _ if rejected.is_empty() => Verdict::Valid,
            Known::Fetched(_) => Verdict::Invalid(rejected),
            Known::Cached(_) => Verdict::Undecided(lookup.seen.into_iter().map(|s| s.0).collect()),
        }
    }
}

/// The schemas of one pass.
struct Lookup<'a> {
    known: &'a Known,
    seen: Vec<(Wanted, Option<Arc<Binding>>)>,
}

impl Lookup<'_> {
    fn find(&mut self, wanted: Wanted) -> Result<Arc<Binding>, String> {
        let binding = match self.known {
            Known::Fetched(bindings) => bindings.get(&wanted).cloned().ok_or_else(|| {
                format!(
                    "the batch has more than {SCHEMAS_MAX} schemas or {UNKNOWN_MAX} unknown ones"
                )
            })?,
            Known::Cached(cache) => match self.seen.iter().find(|(seen, _)| *seen == wanted) {
                Some((_, binding)) => binding.clone(),
                None if self.seen.len() == SCHEMAS_MAX => None,
                None => {
                    let binding = cache.binding(&wanted);
                    self.seen.push((wanted.clone(), binding.clone()));
                    binding
                }
            },
        };
        binding.ok_or_else(|| match wanted {
            Wanted::Id(id) => format!("schema id {id} is not registered"),
            Wanted::Guid(guid) => format!("schema GUID {guid} is not registered"),
            Wanted::Latest(subject) => format!("subject '{subject}' has no schema"),
        })
    }
}

/// Checks either the keys or the values of a batch.
struct Side<'a> {
    topic: &'a str,
    is_key: bool,
    rules: Enforcement,
    /// The schema of the previous record, by its tag. Under the topic name strategy it is known to be in the subject.
    previous: Option<(Option<Tag>, Arc<Binding>)>,
    /// `TOPIC-key` or `TOPIC-value`.
    topic_subject: String,
    /// A buffer for the subject under the other strategies.
    subject: String,
    /// Joins the message indexes in a header with their payload.
    joined: Vec<u8>,
}

impl<'a> Side<'a> {
    fn new(topic: &'a str, is_key: bool, rules: Enforcement) -> Self {
        let topic_subject = [topic, if is_key { "-key" } else { "-value" }].concat();
        Self {
            topic,
            is_key,
            rules,
            previous: None,
            topic_subject,
            subject: String::new(),
            joined: Vec::new(),
        }
    }

    fn name(&self) -> &'static str {
        if self.is_key { "key" } else { "value" }
    }

    fn stop_validating(&mut self) {
        self.rules.checks_payload = false;
    }

    fn check(&mut self, record: &Record<'_>, lookup: &mut Lookup<'_>) -> Result<(), String> {
        let Some(bytes) = (if self.is_key { record.key } else { record.value }) else {
            return Ok(());
        };
        let (tag, indexes, payload) = self.split(record, bytes)?;
        let binding = match self.previous.take() {
            Some((previous, binding)) if previous == tag => binding,
            _ => self.resolve(tag, lookup)?,
        };
        let mut joined = std::mem::take(&mut self.joined);
        let payload = if indexes.is_empty() {
            payload
        } else {
            joined.clear();
            joined.extend_from_slice(indexes);
            joined.extend_from_slice(payload);
            &joined
        };
        if tag.is_some() && self.rules.strategy != SubjectStrategy::Topic {
            self.check_record_subject(&binding, payload)?;
        }
        if self.rules.checks_payload {
            let invalid = |violation| format!("{violation} (schema id {})", binding.id);
            binding.schema.validate(payload).map_err(invalid)?;
        }
        (self.previous, self.joined) = (Some((tag, binding)), joined);
        Ok(())
    }

    fn split<'r>(&self, record: &Record<'r>, bytes: &'r [u8]) -> Result<Parts<'r>, String> {
        let name = if self.is_key { KEY_HEADER } else { VALUE_HEADER };
        if let Some(header) = records::last_header(record.headers, name.as_bytes()) {
            let malformed = || format!("header {name} is not a schema id or GUID");
            let (tag, indexes) = frame::split_header(header).ok_or_else(malformed)?;
            return Ok((Some(tag), indexes, bytes));
        }
        Ok(match frame::split_prefix(bytes) {
            Some((id, payload)) => (Some(Tag::Id(id)), &[], payload),
            None => (None, &[], bytes),
        })
    }

    fn resolve(&self, tag: Option<Tag>, lookup: &mut Lookup<'_>) -> Result<Arc<Binding>, String> {
        const UNFRAMED: &str = "no schema id: expected magic byte 0 and a 4-byte id";
        let binding = match tag {
            Some(Tag::Id(id)) => lookup.find(Wanted::Id(id))?,
            Some(Tag::Guid(guid)) => lookup.find(Wanted::Guid(Uuid::from_bytes(guid)))?,
            None if self.rules.requires_id => return Err(UNFRAMED.to_owned()),
            None => {
                let binding = lookup.find(Wanted::Latest(self.topic_subject.clone()))?;
                return match binding.schema.kind() {
                    SchemaType::Json | SchemaType::Xml => Ok(binding),
                    kind => Err(format!("{UNFRAMED}, which {kind} requires")),
                };
            }
        };
        if self.rules.strategy == SubjectStrategy::Topic {
            check_subject(&binding, &self.topic_subject)?;
        }
        Ok(binding)
    }

    fn check_record_subject(&mut self, binding: &Binding, payload: &[u8]) -> Result<(), String> {
        let name = binding.schema.record_name(payload).ok_or_else(|| {
            format!("schema id {} gives no record name for the subject name strategy", binding.id)
        })?;
        let checked = self.check_named(binding, &name);
        if checked.is_err() && binding.schema.kind() == SchemaType::Protobuf {
            // Confluent's JavaScript serializer names the subject after the file's first message.
            let first = binding.schema.record_name(&[0]);
            if first.is_some_and(|first| self.check_named(binding, &first).is_ok()) {
                return Ok(());
            }
        }
        checked
    }

    fn check_named(&mut self, binding: &Binding, name: &str) -> Result<(), String> {
        self.subject.clear();
        if self.rules.strategy == SubjectStrategy::TopicRecord {
            self.subject.extend([self.topic, "-"]);
        }
        self.subject.push_str(name);
        check_subject(binding, &self.subject)
    }
}

fn check_subject(binding: &Binding, subject: &str) -> Result<(), String> {
    if binding.subjects.contains(subject) {
        return Ok(());
    }
    Err(format!("schema id {} is not registered under subject '{subject:.256}'", binding.id))
}
