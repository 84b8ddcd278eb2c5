//! `jangbu group redrive`: returns a share group's parked records to it, and sends its dead letters back to their source partitions.
//!
//! Invariants:
//! - Records commit in one transaction with the offset after their letters, so no run repeats or skips one. Records for one
//!   group are requeued before that commit, and the group remembers them until just before it. A run that ends between the two
//!   repeats them.
//! - Anyone who may write to the dead-letter topic can forge a letter. So a record goes only to a topic of the group, and a copy is
//!   sent only if its original is gone, unless the letters are trusted.
//! - It stops at the end offsets of its start, so a record that fails again is not sent twice by one run.

mod letter;
pub(crate) mod reader;
mod scope;
mod sources;
mod summary;
mod writer;

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use jangbu_cli::redrive::RedriveArgs;
use jangbu_client::{
    Client, ConfigResource, Gaps, Isolation, Position, Received, ShareOffset, TopicPartition, links,
};
use jangbu_connection::connect;
use jangbu_terminal::explain::NotFound;
use jangbu_terminal::progress::{Progress, Unit};
use jangbu_terminal::stop;

use self::letter::{Letter, SEEN_MAX, Seen, Source};
use self::reader::Reader;
use self::scope::Scope;
use self::sources::{Original, Sources};
use self::summary::Summary;
use self::writer::Writer;

pub(crate) const TARGET_CONFIG: &str = "errors.deadletterqueue.topic.name";

/// Runs `jangbu group redrive`.
pub fn run(args: &RedriveArgs, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(execute(args, json))
}

/// As [`run`], without output. Once `stopped` is set, it commits what it has sent and returns the JSON summary of that.
/// With the `scope` of an earlier summary, it sends only the records that were waiting then.
pub fn run_quietly<'a>(
    client: &'a Client,
    args: &'a RedriveArgs,
    scope: Option<&'a str>,
    stopped: Arc<AtomicBool>,
) -> BoxFuture<'a, anyhow::Result<serde_json::Value>> {
    Box::pin(async move {
        let scope = scope.map(Scope::parse).transpose()?;
        let (summary, target) = redrive(client, args, scope.as_ref(), stopped, false).await?;
        let mut json = summary.json(args, target.as_deref());
        json["scope"] = summary.scope.text().into();
        Ok(json)
    })
}

async fn execute(args: &RedriveArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    let (summary, target) = redrive(&client, args, None, Arc::default(), true).await?;
    Ok(summary.print(args, target.as_deref(), json)?)
}

/// Also returns the dead-letter topic, if any. A command shows its progress, and fails if it is `stopped`.
async fn redrive(
    client: &Client,
    args: &RedriveArgs,
    scope: Option<&Scope>,
    stopped: Arc<AtomicBool>,
    is_command: bool,
) -> anyhow::Result<(Summary, Option<String>)> {
    links::check_group(client, &args.group).await?;
    let target = match target(client, args).await? {
        Some(name) => Some(client.topic(&name).await?),
        None => None,
    };
    let offsets = offsets(client, args).await?;
    if target.is_none() && offsets.is_empty() {
        let group = &args.group;
        let text = format!(
            "share group {group} has no offsets and no {TARGET_CONFIG}; check its name (--from names a dead-letter topic)"
        );
        return Err(NotFound(text).into());
    }
    let (mut writer, mut spans) = (None, Vec::new());
    if let Some(target) = &target {
        let id = progress_group(&args.group);
        links::check_group(client, &id).await?;
        // Before the progress is read, because it ends the transaction of an interrupted run.
        writer = Some(Writer::new(client, &id, args).await?);
        spans = pending(client, target, &id).await?;
    }
    let mut summary = Summary::default();
    summary.scope = Scope::new(target.as_deref(), &spans, &offsets);
    if let Some(scope) = scope {
        scope.check(&summary.scope)?;
        scope.narrow(&mut spans);
    }
    if args.from.is_none() {
        return_parked(client, args, &offsets, scope, &mut summary).await?;
    }
    let Some((target, writer)) = target.zip(writer) else { return Ok((summary, None)) };
    let total = spans.iter().map(|(_, span, gaps)| gaps.records(span.clone())).sum();
    let mut redrive = Redrive {
        args,
        letters: Reader::new(client, Isolation::Committed),
        sources: Sources::new(client),
        topics: offsets.into_keys().map(|place| place.topic).collect(),
        writer,
        summary,
        progress: is_command.then(|| Progress::new(total, Unit::Records)),
        scanned: 0,
        // Until now, a signal may end the command at once.
        stopped: if is_command { stop::noted() } else { stopped },
    };
    let mut result = Ok(());
    for (place, span, gaps) in spans {
        if result.is_ok() && !redrive.is_over() {
            result = redrive.partition(&place, span, &gaps).await;
        }
    }
    if let Some(progress) = redrive.progress.take() {
        progress.finish();
    }
    let committed = redrive.writer.close().await + redrive.summary.parked;
    if is_command && redrive.stopped.load(Ordering::Relaxed) {
        result = result.and(Err(anyhow::anyhow!("interrupted")));
    }
    result.with_context(|| {
        let committed = jangbu_terminal::output::plural(committed, "record");
        format!("the redrive stopped after {committed}; another run continues from there")
    })?;
    Ok((redrive.summary, Some(target.name.clone())))
}

/// Empty if they cannot be read and nothing depends on them.
async fn offsets(
    client: &Client,
    args: &RedriveArgs,
) -> jangbu_client::Result<BTreeMap<TopicPartition, ShareOffset>> {
    match client.share_offsets(&args.group).await {
        Err(error) if !error.is_retriable() && args.from.is_some() && args.trust_letters => {
            Ok(BTreeMap::new())
        }
        offsets => offsets,
    }
}

/// One request returns all of a partition, so this needs no progress of its own.
async fn return_parked(
    client: &Client,
    args: &RedriveArgs,
    offsets: &BTreeMap<TopicPartition, ShareOffset>,
    scope: Option<&Scope>,
    summary: &mut Summary,
) -> anyhow::Result<()> {
    for (place, offset) in offsets {
        let limit = args.limit.unwrap_or(u64::MAX).saturating_sub(summary.redriven);
        let limit = scope.map_or(limit, |scope| limit.min(scope.parked_max(place, offset.parked)));
        if offset.parked == 0 || limit == 0 {
            continue;
        }
        let returned = client.requeue_parked(&args.group, place, limit, args.dry_run).await;
        let (records, finished) = returned.with_context(|| {
            let done = if args.dry_run { 0 } else { summary.redriven };
            let done = jangbu_terminal::output::plural(done, "record");
            format!("the redrive stopped after {done}; another run continues from there")
        })?;
        summary.add_parked(place, records, finished);
        // The count of joined ranges is an estimate, and they are a fault anyway.
        if finished == 0 {
            summary.lost += limit.min(offset.parked).saturating_sub(records);
        }
    }
    Ok(())
}

/// The consumer group whose offsets are the progress. The coordinator exempts its prefix from offset expiry.
fn progress_group(group: &str) -> String {
    format!("jangbu-redrive-{group}")
}

async fn target(client: &Client, args: &RedriveArgs) -> anyhow::Result<Option<String>> {
    if let Some(topic) = &args.from {
        return Ok(Some(topic.clone()));
    }
    let configs = client.configs(&ConfigResource::Group(args.group.clone())).await?;
    let name = configs.into_iter().find(|it| it.name == TARGET_CONFIG).and_then(|it| it.value);
    Ok(name.filter(|name| !name.is_empty()))
}

/// The offsets of `target` that group `id` has not passed, with the gaps of their partitions.
async fn pending(
    client: &Client,
    target: &jangbu_client::Topic,
    id: &str,
) -> anyhow::Result<Vec<(TopicPartition, Range<i64>, Gaps)>> {
    let places: Vec<_> =
        target.partitions.iter().map(|it| TopicPartition::new(&*target.name, it.number)).collect();
    let committed = client.committed(id).await?;
    let starts = client.offsets(&places, Position::Earliest).await?;
    let (ends, gaps) = client.ends_with_gaps(&places, Isolation::Committed).await?;
    if let Some(place) =
        places.iter().find(|it| !starts.contains_key(*it) || !ends.contains_key(*it))
    {
        anyhow::bail!(
            "{place} has no leader, so its letters cannot be read; see `jangbu cluster health`"
        );
    }
    let spans = ends.into_iter().filter_map(|(place, end)| {
        let start = committed.get(&place).map(|it| it.offset).max(starts.get(&place).copied())?;
        let gaps = gaps.of(&place).clone();
        (gaps.count(start..end) > 0).then_some((place, start..end, gaps))
    });
    Ok(spans.collect())
}

struct Redrive<'a> {
    args: &'a RedriveArgs,
    letters: Reader,
    sources: Sources,
    /// Those for which the group has offsets; empty if that is unknown.
    topics: HashSet<Arc<str>>,
    writer: Writer,
    summary: Summary,
    progress: Option<Progress>,
    scanned: u64,
    stopped: Arc<AtomicBool>,
}

impl Redrive<'_> {
    fn is_over(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
            || self.args.limit.is_some_and(|limit| self.summary.redriven >= limit)
    }

    /// Also reads the letters before `span`, because an earlier run may have ended between a letter and its duplicate.
    async fn partition(
        &mut self,
        place: &TopicPartition,
        span: Range<i64>,
        gaps: &Gaps,
    ) -> anyhow::Result<()> {
        let mut seen = Seen::default();
        let (mut next, mut done) =
            (gaps.shift(span.start, -i64::from(SEEN_MAX)).max(0), span.start);
        while next < span.end && !self.is_over() {
            let records;
            (records, next) = self.letters.read(place, next..span.end).await?;
            for received in records {
                if self.is_over() {
                    next = received.offset;
                    break;
                }
                if received.offset < span.start {
                    if let Some(letter) = Letter::parse(received.record, &self.args.group) {
                        seen.insert(&letter.source);
                    }
                    continue;
                }
                let offset = received.offset;
                let at = || format!("at offset {offset} of {}-{}", place.topic, place.partition);
                let taken = self.take(received, &mut seen).await;
                if taken.as_ref().is_err_and(|it| it.is::<OnlyCopy>() || it.is::<Undecided>()) {
                    self.writer.commit(place, offset).await?;
                }
                taken.with_context(at)?;
                if self.writer.is_due() {
                    self.writer.commit(place, offset + 1).await?;
                }
            }
            done = done.max(next);
        }
        self.writer.commit(place, done).await
    }

    async fn take(&mut self, received: Received, seen: &mut Seen) -> anyhow::Result<()> {
        self.scanned += 1;
        if let Some(progress) = &mut self.progress
            && progress.is_due()
        {
            progress.show(self.scanned, self.scanned);
        }
        match Letter::parse(received.record, &self.args.group) {
            None => self.summary.others += 1,
            Some(letter) => self.send_back(letter, seen).await?,
        }
        Ok(())
    }

    async fn send_back(&mut self, letter: Letter, seen: &mut Seen) -> anyhow::Result<()> {
        let Letter { source, copy } = letter;
        let mut original = self.sources.original(&source).await?;
        // A restored topic has the original at that offset, and a recreated one has another record.
        let is_in_successor =
            matches!(original, Original::Found(_)) && self.sources.is_successor(&source).await?;
        if is_in_successor && copy.is_none() && !self.args.trust_letters {
            // Skipping it would pass a restored record for good.
            return Err(Undecided(source.place.topic, progress_group(&self.args.group)).into());
        }
        let is_foreign = !self.topics.is_empty() && !self.topics.contains(&source.place.topic);
        let differs = matches!((&original, &copy), (Original::Found(found), Some(copy))
            if (&found.key, &found.value) != (&copy.key, &copy.value));
        let looks_forged = (differs && !is_in_successor)
            || (is_foreign && !matches!(original, Original::NoPartition));
        if looks_forged && !self.args.trust_letters {
            self.summary.forged += 1;
            return Ok(());
        }
        if differs {
            original = Original::Deleted;
        }
        let is_verified =
            matches!(original, Original::Found(_)) && self.topics.contains(&source.place.topic);
        let is_new = match &original {
            Original::Found(found) => seen.insert_found(&source, found),
            Original::Deleted | Original::NoPartition => seen.insert(&source),
        };
        if !is_new {
            self.summary.duplicates += 1;
            return Ok(());
        }
        match (original, copy) {
            (Original::Found(_), _) if self.args.only_group => self.writer.requeue(&source).await?,
            (Original::Found(record), _) => self.writer.send(&source.place, record).await?,
            // Skipping it would pass the only copy for good.
            (Original::Deleted, Some(_)) if self.args.only_group => {
                return Err(OnlyCopy(source).into());
            }
            (Original::Deleted, Some(copy)) => self.writer.send(&source.place, copy).await?,
            (Original::Deleted | Original::NoPartition, _) => {
                self.summary.add_gone(source);
                return Ok(());
            }
        }
        self.summary.unverified += u64::from(!is_verified);
        self.summary.add_redriven(source.place, 1);
        Ok(())
    }
}

/// A letter whose original is deleted or differs from its copy, in a run for one group.
#[derive(Debug)]
struct OnlyCopy(Source);

impl fmt::Display for OnlyCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Source { place: TopicPartition { topic, partition }, offset, .. } = &self.0;
        write!(
            f,
            "offset {offset} of {topic}-{partition} has been deleted or differs from its letter; its copy can only be sent to every group (--only-group cannot send it)"
        )
    }
}

impl std::error::Error for OnlyCopy {}

/// A letter without a copy, whose topic has another id now; and the group that has the progress.
#[derive(Debug, thiserror::Error)]
#[error(
    "topic {0} was restored or created again after this letter was written. If it was restored, add --trust-letters; \
     otherwise skip its letters with `jangbu group reset {1}`"
)]
struct Undecided(Arc<str>, String);
