//! Where `consume --share` starts, and when it has finished the backlog.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use jangbu_cli::ConsumeArgs;
use jangbu_client::{Client, ConfigResource, ErrorCode, Position, TopicPartition};
use jangbu_terminal::explain::{Late, ensure_share};
use jangbu_terminal::output;
use tokio::time::timeout;

use crate::consume::spans::{AllGaps, spans};

const OFFSET_RESET: &str = "share.auto.offset.reset";
/// How long a slow coordinator may hold up a member that still gets records.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(300);
/// After this long without a record, the command says what it waits for, ...
const QUIET: Duration = Duration::from_secs(3);
/// ... and it fails if that does not shrink for this long, which outlasts the longest default lock.
const PATIENCE: Duration = Duration::from_secs(70);

/// The end offsets when the command began.
pub(super) struct Ends<'a> {
    client: &'a Client,
    group: &'a str,
    topic: &'a str,
    offsets: BTreeMap<TopicPartition, i64>,
    gaps: AllGaps,
    /// The lowest lag while it was idle, and since when.
    waiting: Option<(i64, Instant)>,
}

/// Checks the topic and the group, and applies `--from-beginning`. Returns nothing with `--follow`.
pub(super) async fn prepare<'a>(
    client: &'a Client,
    args: &'a ConsumeArgs,
    group: &'a str,
    json: bool,
) -> anyhow::Result<Option<Ends<'a>>> {
    let topic = client.topic(&args.topic).await?;
    ensure_share(&client.describe_group(group).await?)?;
    let (mut starts, mut offsets) = (BTreeMap::new(), BTreeMap::new());
    let (spans, gaps) = spans(client, args, &topic, json).await?;
    for (partition, span) in spans {
        let at = TopicPartition::new(&*args.topic, partition);
        starts.insert(at.clone(), span.start);
        offsets.insert(at, span.end);
    }
    if args.from_beginning {
        start_at(client, group, starts).await?;
    }
    Ok((!args.follow).then_some(Ends {
        client,
        group,
        topic: &args.topic,
        offsets,
        gaps,
        waiting: None,
    }))
}

/// Sets the start offsets that the group lacks. Unlike the group config, this needs only the right to consume, and does
/// not affect other topics.
async fn start_at(
    client: &Client,
    group: &str,
    mut earliest: BTreeMap<TopicPartition, i64>,
) -> anyhow::Result<()> {
    let known = client.share_offsets(group).await?;
    earliest.retain(|at, _| !known.contains_key(at));
    if earliest.is_empty() {
        return Ok(());
    }
    match client.reset_share_offsets(group, &earliest).await {
        Err(error) if error.code() == Some(ErrorCode::NonEmptyGroup) => {}
        other => return Ok(other?),
    }
    // A command that was started at the same time may have set them.
    let known = client.share_offsets(group).await?;
    let Some(at) = earliest.keys().find(|at| !known.contains_key(at)) else { return Ok(()) };
    let configs =
        client.configs(&ConfigResource::Group(group.to_owned())).await.unwrap_or_default();
    ensure!(
        configs.iter().any(|it| it.name == OFFSET_RESET && it.value.as_deref() == Some("earliest")),
        "--from-beginning cannot set the start offset of {at} while share group {group} has members; stop them, or run \
         `jangbu config set group {group} {OFFSET_RESET}=earliest`"
    );
    Ok(())
}

impl Ends<'_> {
    /// Whether the group has finished everything below the ends. This member has been `idle` for so long. Fails if the rest does
    /// not shrink.
    pub(super) async fn are_reached(
        &mut self,
        idle: Duration,
        printed: u64,
    ) -> anyhow::Result<bool> {
        let (Self { client, group, topic, offsets, gaps, waiting }, is_idle) =
            (self, idle >= QUIET);
        let known = if is_idle {
            client.share_offsets(group).await?
        } else {
            let Ok(Ok(known)) = timeout(LOOKUP_TIMEOUT, client.share_offsets(group)).await else {
                return Ok(false);
            };
            known
        };
        let (mut is_finished, mut lag) = (true, 0);
        for (at, end) in offsets.iter() {
            let ahead = |start| gaps[&at.partition].count(start..*end);
            let left =
                known.get(at).map(|it| ahead(it.start).min(it.lag.unwrap_or(i64::MAX)).max(0));
            is_finished &= left == Some(0);
            lag += left.unwrap_or(0);
        }
        if !is_finished && !is_idle {
            return Ok(false);
        }
        if lag > 0 {
            let all = Vec::from_iter(offsets.keys().cloned());
            let led = client.offsets(&all, Position::Latest).await?;
            if let Some(at) = all.iter().find(|at| !led.contains_key(at)) {
                bail!("partition {at} has no leader or was deleted; retry");
            }
            let holders = "with other members, or waiting for redelivery, a transaction or the dead-letter topic";
            let records = output::plural(lag, "record");
            match *waiting {
                None => output::note(&format!("waiting for {records} ({holders})")),
                Some((before, _)) if lag < before => {}
                Some((_, since)) if since.elapsed().min(idle) < PATIENCE => return Ok(false),
                Some(_) => bail!(Late(format!("timed out with {records} left ({holders})"))),
            }
            *waiting = Some((lag, Instant::now()));
            return Ok(false);
        } else if printed == 0 {
            output::note(&format!(
                "no records for share group {group}; add --follow to wait for new ones, or rewind with \
                 `jangbu group reset {group} --topic {topic} --to-earliest`"
            ));
        }
        Ok(true)
    }
}
