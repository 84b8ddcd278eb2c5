//! Decodes keys and values in Confluent's wire format to JSON, for `--decode`.
//!
//! Invariants:
//! - A record that cannot be decoded is reported and keeps its stored bytes.
//! - If the registry fails, decoding returns an error instead, because the record may be valid.

use std::collections::HashMap;
use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::bail;
use bytes::Bytes;
use jangbu_cli::{Brokers, RegistryArgs};
use jangbu_client::Received;
use jangbu_external::resolver::{Resolver, is_unusable, unframe};
use jangbu_formats::write::decoded::{Decoded, Part};
use jangbu_formats::{Resolved, parallel};
use jangbu_schemas::frame::{KEY_HEADER, Tag, VALUE_HEADER};
use jangbu_terminal::{incomplete, output};

use crate::resolver;

/// Undecodable records that get an error of their own.
const REPORTS_MAX: u64 = 20;
/// Tags without a usable schema that are remembered, and for how long: the schema may be imported later.
const UNKNOWN_MAX: usize = 10_000;
const UNKNOWN_AGE: Duration = Duration::from_secs(5);
/// The newest versions of a subject that contribute columns before a record uses them.
const VERSIONS_MAX: usize = 100;

/// A decoded key or value, or why it is invalid.
pub(super) type Outcome = Result<Part, String>;

/// Decodes records with `--decode`, and otherwise suggests that flag once on a terminal.
#[derive(Debug)]
pub(crate) struct Decoder {
    resolver: Option<Resolver>,
    may_hint: bool,
    unknown: HashMap<Tag, (Instant, String)>,
    failures: u64,
    as_json: bool,
}

impl Decoder {
    /// A decoder that uses `registry`, or decodes nothing for `None`.
    ///
    /// # Errors
    /// If the registry's URL is invalid or cannot be found.
    pub(crate) async fn new(
        registry: Option<&RegistryArgs>,
        brokers: &Brokers,
        as_json: bool,
    ) -> anyhow::Result<Self> {
        let resolver = match registry {
            Some(args) => Some(resolver::connect(args, brokers).await?),
            None => None,
        };
        let may_hint = io::stdout().is_terminal();
        Ok(Self { resolver, may_hint, unknown: HashMap::new(), failures: 0, as_json })
    }

    /// For records that do not go to standard output.
    pub(super) fn never_hint(&mut self) {
        self.may_hint = false;
    }

    /// Decodes the framed parts of a record. Cancel safe.
    ///
    /// # Errors
    /// If the registry is unreachable or fails.
    pub(crate) async fn decode(&mut self, received: &Received) -> anyhow::Result<Decoded> {
        self.decode_rest(received, None).await
    }

    /// Decodes values whose schemas are cached, on several threads. The result may be shorter than `records`.
    pub(super) fn values_ahead(&self, records: &[Received]) -> Vec<Option<Outcome>> {
        let Some(resolver) = &self.resolver else { return Vec::new() };
        let framed = records.iter().map(|Received { record, .. }| {
            let (tag, payload) =
                unframe(record.value.as_ref(), &record.headers, VALUE_HEADER).ok()??;
            Some((tag, resolver.cached(tag)?, payload))
        });
        let values = parallel::ahead(
            framed.collect(),
            |framed: Option<(Tag, Arc<Resolved>, Bytes)>| {
                framed.map(|(tag, resolved, payload)| Part::decode(tag, resolved, payload))
            },
            |value: &Option<Outcome>| value.iter().flatten().map(|part| part.json.len()).sum(),
        );
        values.map(|value| value.ok().flatten()).collect()
    }

    /// As [`Self::decode`], given the record's result of [`Self::values_ahead`].
    pub(super) async fn decode_rest(
        &mut self,
        received: &Received,
        value: Option<Outcome>,
    ) -> anyhow::Result<Decoded> {
        let mut decoded = Decoded::default();
        if self.resolver.is_none() && !self.may_hint {
            return Ok(decoded);
        }
        let (record, mut errors) = (&received.record, Vec::new());
        let parts = [
            ("key", &record.key, KEY_HEADER, None, &mut decoded.key),
            ("value", &record.value, VALUE_HEADER, value, &mut decoded.value),
        ];
        for (name, bytes, header, ahead, part) in parts {
            let outcome = match ahead {
                Some(outcome) => outcome.map(Some),
                None => match unframe(bytes.as_ref(), &record.headers, header) {
                    Ok(None) => continue,
                    Ok(Some((tag, payload))) => self.part(tag, payload).await?,
                    Err(reason) => Err(reason),
                },
            };
            match outcome {
                Ok(found) => *part = found,
                Err(reason) => errors.push(format!("{name}: {reason}")),
            }
        }
        if self.resolver.is_some() && !errors.is_empty() {
            let reason = errors.join("; ");
            self.report(received, &reason);
            decoded.error = Some(reason);
        }
        Ok(decoded)
    }

    /// The inner error is the record's own.
    async fn part(
        &mut self,
        tag: Tag,
        payload: Bytes,
    ) -> anyhow::Result<Result<Option<Part>, String>> {
        let Some(resolver) = &self.resolver else {
            if std::mem::take(&mut self.may_hint) {
                let text =
                    "these records are encoded with a schema; add --decode to print them as JSON";
                output::labelled("hint", text, self.as_json);
            }
            return Ok(Ok(None));
        };
        if let Some((_, reason)) =
            self.unknown.get(&tag).filter(|(at, _)| at.elapsed() < UNKNOWN_AGE)
        {
            return Ok(Err(reason.clone()));
        }
        match resolver.resolve_tag(tag).await {
            Ok(resolved) => Ok(Part::decode(tag, resolved, payload).map(Some)),
            Err(error) if is_unusable(&error) => {
                if self.unknown.len() >= UNKNOWN_MAX {
                    self.unknown.clear();
                }
                self.unknown.insert(tag, (Instant::now(), format!("{error:#}")));
                Ok(Err(format!("{error:#}")))
            }
            Err(error) => Err(error),
        }
    }

    fn report(&mut self, received: &Received, reason: &str) {
        self.failures += 1;
        let Received { topic, partition, offset, .. } = received;
        if self.failures <= REPORTS_MAX {
            let text = format!("cannot decode offset {offset} of {topic}-{partition}: {reason}");
            incomplete::report(&output::visible(&text), self.as_json);
        } else if self.failures == REPORTS_MAX + 1 {
            output::labelled("note", "further undecodable records are only counted", self.as_json);
        }
    }

    /// Ends a run.
    ///
    /// # Errors
    /// If a record could not be decoded.
    pub(crate) fn finish(&self) -> anyhow::Result<()> {
        match self.failures {
            0 => Ok(()),
            1 => bail!("1 record could not be decoded and was written as stored"),
            count => bail!(
                "{} records could not be decoded and were written as stored",
                output::grouped(count)
            ),
        }
    }

    /// All versions of `part`'s record type, oldest first, as far as the registry lists them.
    pub(super) async fn related_versions(&self, topic: &str, part: &Part) -> Vec<Arc<Resolved>> {
        let mut subject = format!("{topic}-value");
        if let (Some(resolver), Tag::Id(id)) = (&self.resolver, part.tag) {
            let usages = resolver.registry().usages(id).await.unwrap_or_default();
            if usages.iter().all(|(name, _)| *name != subject) {
                subject = usages.into_iter().next().map_or(subject, |(name, _)| name);
            }
        }
        let (own, payload) = (&part.resolved.schema, &part.payload);
        let mut versions = self.versions(&subject).await;
        versions.retain(|other| {
            let other = &other.schema;
            other.kind() == own.kind() && other.record_name(payload) == part.record_name()
        });
        versions
    }

    /// All versions of the topic's own subject.
    pub(super) async fn topic_versions(&self, topic: &str) -> Vec<Arc<Resolved>> {
        self.versions(&format!("{topic}-value")).await
    }

    /// Those that can be loaded, oldest first. A version that is missed only adds its columns later.
    async fn versions(&self, subject: &str) -> Vec<Arc<Resolved>> {
        let Some(resolver) = &self.resolver else { return Vec::new() };
        let numbers = resolver.registry().versions(subject, false).await.unwrap_or_default();
        let mut versions = Vec::new();
        for number in &numbers[numbers.len().saturating_sub(VERSIONS_MAX)..] {
            match resolver.resolve_subject(subject, Some(*number)).await {
                Ok(version) => versions.push(version),
                Err(error) if is_unusable(&error) => {}
                Err(_) => break,
            }
        }
        versions
    }
}
