//! The query parameters that the reading routes share, and the cursor and selection that they amount to.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::http::HeaderMap;
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

use super::cursor::{Cursor, Direction, Position, Span, Times};
use super::payload::Rendering;
use super::workers::Lane;
use crate::v1::context::{Context, require};
use crate::v1::error::{ApiError, Kind};
use crate::v1::produce::encoder::{Encoder, Notation, refusal};
use crate::v1::topics;
use crate::v1::typed::IntegerOrText;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_controller::Topic;
use jangbu_schemas::key_forms::{self, Form, VERSIONS_MAX};

/// The most records of a page.
pub(super) const LIMIT_MAX: usize = 1000;
const LIMIT_DEFAULT: usize = 100;
/// Of all forms of a key, which every call to a leader carries.
const FORMS_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum IsolationLevel {
    #[default]
    ReadCommitted,
    ReadUncommitted,
}

#[derive(Debug, Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum LogEnd {
    Earliest,
    Latest,
}

/// Which records a leader returns, and how.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Selection {
    pub(super) isolation: IsolationLevel,
    /// The first form of the key, which never needs a header. A leader of release 0.5.0 looks only for this one.
    pub(super) key: Option<Vec<u8>>,
    #[serde(default)]
    pub(super) other_keys: Vec<Form>,
    #[serde(default)]
    pub(super) times: Times,
    pub(super) filter: Option<String>,
    pub(super) rendering: Rendering,
}

impl Selection {
    pub(super) fn with_key(self, forms: Vec<Form>) -> Self {
        let mut forms = forms.into_iter();
        Self { key: forms.next().map(|form| form.bytes), other_keys: forms.collect(), ..self }
    }

    /// Empty if every key is selected.
    pub(super) fn key_forms(&self) -> Arc<[Form]> {
        let first = self.key.clone().map(Form::exact);
        first.into_iter().chain(self.other_keys.iter().cloned()).collect()
    }
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ViewParams {
    /// Partition numbers, separated by commas. The default is all.
    partition: Option<String>,
    /// Whether each payload also has its stored bytes in `base64`.
    raw: Option<bool>,
    /// Cuts the `data` of larger payloads to about this many bytes.
    truncate: Option<usize>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct StartParams {
    /// Starts at this offset in each partition.
    #[param(minimum = 0)]
    offset: Option<i64>,
    /// Starts at the first record with this timestamp or a later one: Unix milliseconds, or RFC 3339. A tail or a search also
    /// leaves out the earlier timestamps after it.
    timestamp: Option<String>,
    /// Starts at one end of each partition.
    #[param(inline)]
    from: Option<LogEnd>,
    /// Continues an earlier response or stream.
    cursor: Option<String>,
    /// The default is `read_committed`.
    #[param(inline)]
    isolation: Option<IsolationLevel>,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct KeyParams {
    /// The key, as text. A JSON object or array is also found in the spacings that serializers write.
    key: Option<String>,
    /// The exact key, in Base64.
    key_base64: Option<String>,
    /// Encodes `key` with the schema of this subject. The key is JSON then, but a string needs no quotes.
    key_schema: Option<String>,
    /// The version of `key_schema`. By default, the last 100 are tried.
    #[param(minimum = 1)]
    key_schema_version: Option<i32>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct FilterParams {
    /// A CEL expression over `key`, `value`, `key_text`, `value_text`, `headers`, `timestamp`, `timestamp_ms`, `partition` and `offset`.
    r#where: Option<String>,
}

/// The topic of this name, if the caller may read it.
///
/// # Errors
/// 403 whether or not it exists; otherwise 404.
pub(super) async fn readable(context: &Context, name: &str) -> Result<Arc<Topic>, ApiError> {
    require(&context.access, Operation::Read, Resource::Topic(name))?;
    topics::existing(&context.broker, name).await
}

/// The size of a page.
pub(super) fn limit(name: &str, given: Option<usize>) -> Result<usize, ApiError> {
    match given.unwrap_or(LIMIT_DEFAULT) {
        limit @ 1..=LIMIT_MAX => Ok(limit),
        _ => Err(ApiError::invalid(format!("{name} must be between 1 and {LIMIT_MAX}"))),
    }
}

/// Parses Unix milliseconds, or a time as the commands take it.
pub(super) fn time(name: &str, text: &str) -> Result<i64, ApiError> {
    let text = text.trim();
    let parse = |text: &str| match text.parse::<i64>() {
        Ok(time_ms) => IntegerOrText::Number(time_ms).time_ms().ok(),
        Err(_) => IntegerOrText::Text(text.to_owned()).time_ms().ok(),
    };
    // The plus of a UTC offset arrives as a space unless it is percent-encoded.
    let with_plus = || parse(&text.rsplit_once(' ').map(|(time, zone)| format!("{time}+{zone}"))?);
    parse(text).or_else(with_plus).ok_or_else(|| {
        ApiError::invalid(format!(
            "{name} must be Unix milliseconds, a time such as 2025-01-31T12:00:00Z, or how long ago, not '{text:.64}'"
        ))
    })
}

pub(super) fn recreated(name: &str) -> ApiError {
    ApiError::conflict(format!(
        "the cursor belongs to another topic, or {name} was deleted and created again"
    ))
}

impl ViewParams {
    pub(super) fn selection(&self) -> Selection {
        let rendering = Rendering { raw: self.raw.unwrap_or(false), truncate: self.truncate };
        Selection { rendering, ..Selection::default() }
    }

    /// A forward cursor at `from` in each chosen partition.
    pub(super) fn cursor(&self, topic: &Topic, from: Position) -> Result<Cursor, ApiError> {
        let chosen = self.partitions(topic)?;
        let is_whole_topic = chosen.is_none();
        let partitions = chosen.unwrap_or_else(|| (0..).take(topic.partitions.len()).collect());
        let span = |partition| Span { partition, from, until: None };
        let spans = partitions.into_iter().map(span).collect();
        let since_ms = if let Position::Time(time_ms) = from { Some(time_ms) } else { None };
        let times = Times { since_ms, until_ms: None };
        Ok(Cursor {
            topic_id: topic.id,
            direction: Direction::Forward,
            is_whole_topic,
            spans,
            times,
        })
    }

    /// The cursor of `text`, reduced to the chosen partitions.
    fn resumed(&self, topic: &Topic, text: &str) -> Result<Cursor, ApiError> {
        let mut cursor = Cursor::decode(text)?;
        if cursor.topic_id != topic.id {
            return Err(recreated(&topic.name));
        }
        cursor.add_partitions(topic.partitions.len());
        if let Some(chosen) = self.partitions(topic)? {
            cursor.spans.retain(|span| chosen.contains(&span.partition));
            cursor.is_whole_topic = false;
            if cursor.spans.len() < chosen.len() {
                return Err(ApiError::invalid("the cursor does not cover all of these partitions"));
            }
        }
        Ok(cursor)
    }

    fn partitions(&self, topic: &Topic) -> Result<Option<BTreeSet<i32>>, ApiError> {
        let Some(list) = self.partition.as_deref().filter(|list| !list.trim().is_empty()) else {
            return Ok(None);
        };
        let (name, count) = (&topic.name, topic.partitions.len());
        let parse = |text: &str| match text.trim().parse::<i32>() {
            Ok(number) if usize::try_from(number).is_ok_and(|index| index < count) => Ok(number),
            Ok(number) => Err(ApiError::not_found(format!(
                "topic {name} has no partition {number}; its partition count is {count}"
            ))),
            Err(_) => Err(ApiError::invalid(format!(
                "partition must be numbers separated by commas, not '{list:.64}'"
            ))),
        };
        list.split(',').map(parse).collect::<Result<_, _>>().map(Some)
    }
}

impl StartParams {
    pub(super) fn isolation(&self) -> IsolationLevel {
        self.isolation.unwrap_or_default()
    }

    /// How many starts are given.
    pub(super) fn count(&self) -> usize {
        let Self { offset, timestamp, from, cursor, .. } = self;
        let given = [offset.is_some(), timestamp.is_some(), from.is_some(), cursor.is_some()];
        given.into_iter().filter(|is_given| *is_given).count()
    }

    /// Where a page starts.
    pub(super) fn cursor(
        &self,
        topic: &Topic,
        view: &ViewParams,
        default: Position,
    ) -> Result<Cursor, ApiError> {
        if self.count() > 1 {
            return Err(ApiError::invalid("give only one of offset, timestamp, from and cursor"));
        }
        if let Some(text) = &self.cursor {
            return view.resumed(topic, text);
        }
        let from = match (self.offset, &self.timestamp, self.from) {
            (Some(..0), ..) => {
                return Err(ApiError::invalid("offset must not be negative; use last or from"));
            }
            (Some(offset), ..) => Position::Offset(offset),
            (_, Some(text), _) => Position::Time(time("timestamp", text)?),
            (.., Some(LogEnd::Earliest)) => Position::Earliest,
            (.., Some(LogEnd::Latest)) => Position::Latest,
            (None, None, None) => default,
        };
        view.cursor(topic, from)
    }

    /// Where a stream starts. `Last-Event-ID` overrides the query, which a reconnecting client repeats.
    pub(super) fn stream_cursor(
        &self,
        topic: &Topic,
        view: &ViewParams,
        default: Position,
        headers: &HeaderMap,
    ) -> Result<Cursor, ApiError> {
        let cursor = match headers.get("last-event-id").filter(|id| !id.is_empty()) {
            Some(id) => view.resumed(topic, &String::from_utf8_lossy(id.as_bytes()))?,
            None => self.cursor(topic, view, default)?,
        };
        if cursor.direction == Direction::Backward {
            return Err(ApiError::invalid("a stream cannot start at previous_cursor"));
        }
        Ok(cursor)
    }
}

impl KeyParams {
    /// The bytes that the key may be stored as, the likeliest first; none if no key is given.
    pub(super) async fn forms(self, context: &Context) -> Result<Vec<Form>, ApiError> {
        let (subject, version, key) = match self {
            Self { key_schema: None, key_schema_version: None, .. } => return self.plain(),
            Self { key_schema: Some(subject), key: Some(key), key_base64: None, .. } => {
                (subject, self.key_schema_version, key)
            }
            _ => return Err(ApiError::invalid("a key schema needs key_schema and key")),
        };
        let encoders = match version {
            Some(_) => Encoder::by_subject(context, subject, version).await.map(|one| vec![one]),
            None => Encoder::by_versions(context, &subject, VERSIONS_MAX).await,
        };
        let encoders = encoders.map_err(|error| refusal(error, Kind::InvalidRequest))?;
        let work = move || {
            key_forms::of_encodings(encoders.iter().map(|encoder| {
                let encode = |text: &str| {
                    let mut out = Vec::new();
                    encoder.encode(text, Notation::Plain { message: None }, &mut out).map(|()| out)
                };
                let quoted = || encode(&Value::from(key.as_str()).to_string());
                (encoder.kind(), encode(&key).or_else(|reason| quoted().or(Err(reason))))
            }))
        };
        let forms = context.services.records.run(Lane::Plain, work).await?;
        let forms = forms.map_err(ApiError::invalid)?;
        if forms.iter().map(|form| form.bytes.len()).sum::<usize>() > FORMS_BYTES_MAX {
            let advice = "the key is too long to try every version; give key_schema_version";
            return Err(ApiError::invalid(advice));
        }
        Ok(forms)
    }

    fn plain(self) -> Result<Vec<Form>, ApiError> {
        match (self.key, self.key_base64) {
            (Some(_), Some(_)) => Err(ApiError::invalid("give only one of key and key_base64")),
            (key, None) => Ok(key.as_deref().map(key_forms::of_text).unwrap_or_default()),
            (None, Some(text)) => {
                // Both alphabets are accepted, and a plus that has arrived as a space.
                let text = text.trim_end_matches('=').replace([' ', '-'], "+").replace('_', "/");
                let invalid = |_| ApiError::invalid("key_base64 is not valid Base64");
                let bytes = STANDARD_NO_PAD.decode(text).map_err(invalid)?;
                Ok(vec![Form::exact(bytes)])
            }
        }
    }
}

impl FilterParams {
    /// The expression, once it has compiled.
    pub(super) async fn checked(self, context: &Context) -> Result<Option<String>, ApiError> {
        let source = self.r#where.filter(|source| !source.trim().is_empty());
        context.services.records.compile(source.clone()).await?;
        Ok(source)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_accepted_as_people_put_it_in_a_url() {
        let spellings = [
            "86400000",
            " 86400000 ",
            "1970-01-02T00:00:00Z",
            "1970-01-02 00:00:00.000z",
            "1970-01-02T09:00:00+09:00",
            "1970-01-02T09:00:00 09:00",
        ];
        for text in spellings {
            assert_eq!(time("until", text), Ok(86_400_000), "{text}");
        }
        for text in ["", "-1", "yesterday", "1970-01-02T00:00:00", "1.5"] {
            assert!(time("until", text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_base64_key_may_use_either_alphabet() {
        for text in ["+/8=", " /8=", "-_8"] {
            let params = KeyParams { key_base64: Some(text.to_owned()), ..KeyParams::default() };
            assert_eq!(params.plain().unwrap()[0].bytes, [0xfb, 0xff], "{text}");
        }
    }
}
