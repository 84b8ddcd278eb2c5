//! Holds records back until their schemas are here under the same ids, so that whatever a failover keeps decodes as on the source.
//!
//! Any bytes may look like a schema id. One that the source's registry does not have holds nothing back.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::link_findings::{Cause, Finding, finding, is_waived};
use jangbu_controller::links::Item;
use jangbu_engine::batch::{HEADER_BYTES, Header};
use jangbu_engine::records::{self, codec};
use jangbu_panics::sync::Mutex;
use jangbu_schemas::frame::{self, KEY_HEADER, Tag, VALUE_HEADER};
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use crate::follow::INTERVAL;
use crate::registry::{self, Copied};
use crate::runner::{Runner, ago};
use crate::source::Result;

/// Tags that are remembered beside the copied ids; then all are forgotten.
const REMEMBERED_MAX: usize = 100_000;
/// Tags that could not be copied, and are listed.
const MISSING_MAX: usize = 1000;
/// A registry assigns ids in order, and skips far fewer than this. So random bytes hardly ever cause a request.
const ID_STEP_MAX: i32 = 1 << 20;
const PARALLEL_MAX: usize = 16;
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(3);
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);
const DECOMPRESSED_BYTES_MAX: u64 = 64 << 20;

#[derive(Default)]
pub(crate) struct SchemaGate(Mutex<State>);

#[derive(Default)]
struct State {
    /// The start and the outcome of this node's last round.
    round_at: Option<Instant>,
    ids: BTreeSet<i32>,
    highest_id: i32,
    /// The GUIDs that are here, and the tags that are waived.
    passed: HashSet<Tag>,
    /// When each tag of the source was first met.
    met: HashMap<Tag, Instant>,
}

impl SchemaGate {
    pub(crate) fn note_round(&self, begun: Instant, copied: &Copied) {
        let mut state = self.0.lock();
        (state.round_at, state.highest_id) = (Some(begun), copied.highest_id);
        state.ids.clone_from(&copied.ids);
        if state.passed.len() + state.met.len() >= REMEMBERED_MAX {
            (state.passed, state.met) = Default::default();
        }
    }

    fn admits(&self, tag: Tag) -> bool {
        let state = self.0.lock();
        let is_fine =
            |id| state.ids.contains(&id) || id > state.highest_id.saturating_add(ID_STEP_MAX);
        matches!(tag, Tag::Id(id) if is_fine(id)) || state.passed.contains(&tag)
    }
}

impl Runner {
    /// Whether records can name schemas that the link copies.
    pub(super) async fn checks_schemas(&self) -> bool {
        let has_registry = async { self.source().await?.registry().await.map(|it| it.is_some()) };
        !self.link.spec.skips_schemas
            && timeout(REGISTRY_TIMEOUT, has_registry).await != Ok(Ok(false))
    }

    /// After an error the batches must be fetched again.
    pub(super) async fn await_schemas(&self, batches: &[(Header, Bytes)]) -> Result<()> {
        let found = if batches.iter().all(|(header, _)| header.codec() == 0) {
            tags(batches)
        } else {
            let (_permit, batches) = (self.broker().recoding.acquire().await, batches.to_vec());
            spawn_blocking(move || tags(&batches)).await.map_err(|error| error.to_string())?
        };
        if found.is_empty() {
            return Ok(());
        }
        let checked = timeout(CHECK_TIMEOUT, Box::pin(self.check_tags(found))).await;
        let checked = checked.unwrap_or_else(|_| Err("the registry does not respond".to_owned()));
        checked.map_err(|reason| format!("waiting for the schema of a record: {reason}"))
    }

    async fn check_tags(&self, mut tags: Vec<Tag>) -> Result<()> {
        // The controller's rounds find an id that the source has since given to another schema.
        let has_clash = self.is(|link| {
            let mut stored =
                link.checkpoint.iter().flat_map(|it| &it.parts).flat_map(|it| &it.findings);
            stored.any(|it| it.cause() == Cause::SchemaId)
        });
        if self.schemas.0.lock().round_at.is_none() || has_clash {
            self.follow_schemas(ago(INTERVAL)).await?;
        }
        tags.retain(|tag| !self.schemas.admits(*tag));
        if tags.is_empty() {
            return Ok(());
        }
        let Some(source) = &self.source().await?.registry().await? else { return Ok(()) };
        let lookups = tags
            .into_iter()
            .map(|tag| async move { Ok(registry::has(source, tag).await?.then_some(tag)) });
        let found: Result<Vec<_>> =
            stream::iter(Vec::from_iter(lookups)).buffered(PARALLEL_MAX).try_collect().await;
        for tag in found?.into_iter().flatten() {
            if !self.schemas.admits(tag) {
                self.copy_schema(tag).await?;
            }
        }
        Ok(())
    }

    /// For a tag that the source has.
    async fn copy_schema(&self, tag: Tag) -> Result<()> {
        let met = *self.schemas.0.lock().met.entry(tag).or_insert_with(Instant::now);
        self.follow_schemas(met.max(ago(INTERVAL))).await?;
        let (name, is_here) =
            (name_of(tag), registry::has(&registry::own(&self.node.registry)?, tag).await?);
        match tag {
            _ if self.schemas.admits(tag) => return Ok(()),
            // A GUID follows from its schema.
            Tag::Guid(_) if is_here => {}
            Tag::Id(_) if is_here => return Err(format!("id {name} means another schema here")),
            _ => {
                let (item, kept) = (Item::MissingSchema(name.clone()), self.kept());
                if !kept.contains(&item) && self.missing_schemas().count() < MISSING_MAX {
                    self.keep(&[item], &[]).await?;
                }
                if !is_waived(&self.waivers(&[]), Cause::MissingSchema, &name) {
                    return Err(format!("schema {name} cannot be copied"));
                }
            }
        }
        self.schemas.0.lock().passed.insert(tag);
        Ok(())
    }

    /// The entries for the schemas that records name, and that only the source has.
    pub(crate) fn missing_schemas(&self) -> impl Iterator<Item = Finding> {
        self.kept().into_iter().filter_map(|item| {
            let Item::MissingSchema(name) = item else { return None };
            let detail = format!("records name schema {name}, which the link cannot copy");
            let remedy =
                "check that its user may read the schema's subject, and that no alias hides it";
            Some(finding(Cause::MissingSchema, &name, &detail, remedy))
        })
    }

    /// After a round, forgets the missing schemas that are here now, or gone on the source, up to the first that is neither.
    pub(crate) async fn recheck_schemas(&self) -> Result<()> {
        for Finding { name, .. } in self.missing_schemas() {
            if let Some((tag, source)) = parse(&name).zip(self.source().await?.registry().await?)
                && !registry::has(&registry::own(&self.node.registry)?, tag).await?
                && registry::has(&source, tag).await?
            {
                break;
            }
            self.keep(&[], &[Item::MissingSchema(name)]).await?;
        }
        Ok(())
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

/// What the keys and the values name, each once.
fn tags(batches: &[(Header, Bytes)]) -> Vec<Tag> {
    let (mut found, mut seen, mut last) = (Vec::new(), HashSet::new(), [None; 2]);
    for (header, batch) in batches.iter().filter(|(header, _)| !header.is_control()) {
        let bytes_max = if header.codec() == 0 { u64::MAX } else { DECOMPRESSED_BYTES_MAX };
        let plain = codec::decompress_within(header.codec(), &batch[HEADER_BYTES..], bytes_max);
        let Ok(plain) = plain else { continue };
        for record in records::each(&plain, header.record_count).flatten() {
            let sides = [(record.key, KEY_HEADER), (record.value, VALUE_HEADER)];
            for ((bytes, name), last) in sides.into_iter().zip(&mut last) {
                let tag = match records::last_header(record.headers, name.as_bytes()) {
                    Some(header) => frame::split_header(header).map(|(tag, _)| tag),
                    None => bytes
                        .and_then(frame::split_prefix)
                        .filter(|(id, _)| *id > 0)
                        .map(|(id, _)| Tag::Id(id)),
                };
                found.extend(
                    tag.filter(|tag| last.replace(*tag) != Some(*tag) && seen.insert(*tag)),
                );
            }
        }
    }
    found
}
