//! Holds records back until their schemas are here, so that whatever a failover keeps can be decoded.
//!
//! Any bytes may look like a schema id. So keys or values of a topic that keep naming unknown ids are not checked for a while.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use bytes::Bytes;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::link_status::finding;
use jangbu_base::protocol::proto::links::Finding;
use jangbu_base::protocol::proto::links::finding::{Kind, Severity};
use jangbu_controller::links::Item;
use jangbu_engine::batch::{HEADER_BYTES, Header};
use jangbu_engine::records::{self, codec};
use jangbu_panics::sync::Mutex;
use jangbu_schemas::frame::{self, KEY_HEADER, Tag, VALUE_HEADER};
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use crate::registry;
use crate::runner::Runner;
use crate::source::Result;

/// Tags that are remembered; then all are forgotten.
const KNOWN_MAX: usize = 100_000;
/// Distinct tags of keys, and of values, that are taken from one response.
const TAGS_MAX: usize = 1000;
/// Tags that could not be copied, and are looked up again.
const MISSING_MAX: usize = 1000;
/// Unknown tags within [`MUTE`] after which a topic's keys or values are not checked for the rest of that time.
const MISSES_MAX: u32 = 8;
const MUTE: Duration = Duration::from_secs(60);
/// How long records wait for a registry that fails while the brokers respond.
const PATIENCE: Duration = Duration::from_secs(10);
const DECOMPRESSED_BYTES_MAX: u64 = 64 << 20;
/// Is recorded as a missing schema for records that were not checked.
const ANY: &str = "*";
const UNCHECKED: &str = "records were copied while the source's registry failed, and those with new schemas cannot be decoded here";

/// Where the schema is that a record seems to name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Presence {
    Here,
    /// Also if the link's user may not read it there.
    OnSource,
    Nowhere,
}

#[derive(Default)]
pub(crate) struct SchemaGate(Mutex<State>);

#[derive(Default)]
struct State {
    /// Those that are here, or that the link cannot copy.
    known: HashSet<Tag>,
    /// By topic and side, since when, and how many.
    misses: BTreeMap<(Uuid, usize), (Instant, u32)>,
    /// The first and the last failure of a series.
    failing: Option<(Instant, Instant)>,
    /// When records last passed because of such a series, unless schemas were copied since.
    unchecked: Option<Instant>,
}

impl SchemaGate {
    /// Whether records that this node has copied wait for a round of schemas, which the controller cannot know.
    pub(crate) fn awaits_round(&self) -> bool {
        self.0.lock().unchecked.is_some()
    }

    /// A round that began then has copied the schemas.
    pub(crate) fn note_round(&self, begun: Instant) {
        self.0.lock().unchecked.take_if(|at| *at <= begun);
    }
}

impl State {
    fn is_muted(&self, side: (Uuid, usize)) -> bool {
        let is_full =
            |(since, count): &(Instant, u32)| *count >= MISSES_MAX && since.elapsed() < MUTE;
        self.misses.get(&side).is_some_and(is_full)
    }

    /// The registry has failed for a while, and did so a moment ago.
    fn has_given_up(&self) -> bool {
        self.failing
            .is_some_and(|(first, last)| last - first >= PATIENCE && last.elapsed() < PATIENCE)
    }

    fn note(&mut self, side: (Uuid, usize), tag: Tag, presence: Presence) {
        self.failing = None;
        if presence == Presence::Nowhere {
            self.misses.retain(|_, (since, _)| since.elapsed() < MUTE);
            self.misses.entry(side).or_insert((Instant::now(), 0)).1 += 1;
            return;
        }
        if self.known.len() >= KNOWN_MAX {
            self.known.clear();
        }
        self.known.insert(tag);
    }
}

impl Runner {
    /// Whether records can name schemas that the link copies.
    pub(super) async fn checks_schemas(&self) -> bool {
        let has_registry = async { self.source().await?.registry().await.map(|it| it.is_some()) };
        !self.link.spec.skips_schemas && timeout(PATIENCE / 4, has_registry).await != Ok(Ok(false))
    }

    /// After an error the batches must be fetched again, which shows that the source still runs.
    pub(super) async fn await_schemas(
        &self,
        topic: Uuid,
        batches: &[(Header, Bytes)],
    ) -> Result<()> {
        let gate = &self.schemas.0;
        if batches.is_empty() {
            return Ok(());
        }
        let found = if batches.iter().all(|(header, _)| header.codec() == 0) {
            tags(batches)
        } else {
            let (_permit, batches) = (self.broker().recoding.acquire().await, batches.to_vec());
            spawn_blocking(move || tags(&batches)).await.unwrap_or_default()
        };
        for (side, tags) in found.into_iter().enumerate() {
            for tag in tags {
                let is_settled =
                    |state: &State| state.known.contains(&tag) || state.is_muted((topic, side));
                if is_settled(&gate.lock()) {
                    continue;
                }
                if gate.lock().has_given_up() {
                    gate.lock().unchecked = Some(Instant::now());
                    if !self.has_unchecked_records() {
                        self.keep(&[Item::MissingSchema(ANY.to_owned())], &[]).await?;
                    }
                    return Ok(());
                }
                let begun = Instant::now();
                let silent = |_| Err("the registry does not respond".to_owned());
                match timeout(PATIENCE, self.fetch_schema(tag)).await.unwrap_or_else(silent) {
                    Ok(presence) => {
                        if presence == Presence::OnSource {
                            self.record_missing(tag).await?;
                        }
                        gate.lock().note((topic, side), tag, presence);
                    }
                    Err(reason) => {
                        let failing = &mut gate.lock().failing;
                        let series = failing.filter(|(_, last)| last.elapsed() < MUTE);
                        *failing = Some((series.map_or(begun, |(first, _)| first), Instant::now()));
                        return Err(format!("waiting for the schema of a record: {reason}"));
                    }
                }
            }
        }
        Ok(())
    }

    /// Where the schema is after an attempt to copy it.
    async fn fetch_schema(&self, tag: Tag) -> Result<Presence> {
        let presence = self.find_schema(tag).await?;
        if presence != Presence::OnSource {
            return Ok(presence);
        }
        self.follow_schemas(Instant::now()).await?;
        self.find_schema(tag).await
    }

    async fn find_schema(&self, tag: Tag) -> Result<Presence> {
        Ok(match self.source().await?.registry().await? {
            Some(_) if registry::has(&registry::own(&self.node.registry)?, tag).await? => {
                Presence::Here
            }
            Some(source) if registry::has(&source, tag).await? => Presence::OnSource,
            _ => Presence::Nowhere,
        })
    }

    /// The schemas of stored records that only the source has.
    fn missing_schemas(&self) -> Vec<Tag> {
        let recorded = self.kept().into_iter().filter_map(|item| match item {
            Item::MissingSchema(name) => parse(&name),
            _ => None,
        });
        recorded.collect()
    }

    /// Whether the metadata records that some were stored while the registry failed.
    pub(crate) fn has_unchecked_records(&self) -> bool {
        self.kept().contains(&Item::MissingSchema(ANY.to_owned()))
    }

    /// Precedes the append of the record, so that no restart makes the link look protected.
    async fn record_missing(&self, tag: Tag) -> Result<()> {
        let missing = self.missing_schemas();
        if missing.contains(&tag) || missing.len() >= MISSING_MAX {
            return Ok(());
        }
        self.keep(&[Item::MissingSchema(name_of(tag))], &[]).await
    }

    /// The entry for records that may lack their schemas.
    pub(crate) fn schema_finding(&self) -> Option<Finding> {
        let detail = match self.missing_schemas().first() {
            Some(tag) => format!(
                "records name schema {}, which the link cannot copy, so they cannot be decoded here; \
                 check that its user may read the schema's subject, and that no alias hides it",
                name_of(*tag)
            ),
            None if self.schemas.awaits_round() || self.has_unchecked_records() => {
                UNCHECKED.to_owned()
            }
            None => return None,
        };
        Some(finding(Kind::Subject, Severity::Warning, "", &detail))
    }

    /// Forgets the missing schemas that a round has copied, up to the first that it has not. `had_unchecked` is from its start.
    pub(crate) async fn recheck_schemas(&self, had_unchecked: bool) -> Result<()> {
        let mut found = Vec::from_iter(had_unchecked.then(|| Item::MissingSchema(ANY.to_owned())));
        for tag in self.missing_schemas() {
            if !self.find_schema(tag).await.is_ok_and(|it| it != Presence::OnSource) {
                break;
            }
            found.push(Item::MissingSchema(name_of(tag)));
        }
        self.keep(&[], &found).await
    }
}

fn name_of(tag: Tag) -> String {
    match tag {
        Tag::Id(id) => id.to_string(),
        Tag::Guid(guid) => Uuid::from_bytes(guid).to_string(),
    }
}

fn parse(name: &str) -> Option<Tag> {
    let guid = || Some(Tag::Guid(Uuid::try_parse(name).ok()?.into_bytes()));
    name.parse().ok().map(Tag::Id).or_else(guid)
}

/// What the keys and the values name, in the order of their first use.
fn tags(batches: &[(Header, Bytes)]) -> [Vec<Tag>; 2] {
    let mut found = [Vec::new(), Vec::new()];
    for (header, batch) in batches.iter().filter(|(header, _)| !header.is_control()) {
        let bytes_max = if header.codec() == 0 { u64::MAX } else { DECOMPRESSED_BYTES_MAX };
        let plain = codec::decompress_within(header.codec(), &batch[HEADER_BYTES..], bytes_max);
        let Ok(plain) = plain else { continue };
        for record in records::each(&plain, header.record_count).flatten() {
            let sides = [(record.key, KEY_HEADER), (record.value, VALUE_HEADER)];
            for ((bytes, name), found) in sides.into_iter().zip(&mut found) {
                let tag = match records::last_header(record.headers, name.as_bytes()) {
                    Some(header) => frame::split_header(header).map(|(tag, _)| tag),
                    None => bytes
                        .and_then(frame::split_prefix)
                        .filter(|(id, _)| *id > 0)
                        .map(|(id, _)| Tag::Id(id)),
                };
                if let Some(tag) = tag.filter(|tag| found.len() < TAGS_MAX && !found.contains(tag))
                {
                    found.push(tag);
                }
            }
        }
    }
    found
}
