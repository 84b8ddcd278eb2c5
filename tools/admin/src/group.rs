//! `jangbu group`: how far consumer and share groups are, and changing that.
//!
//! Not here: the arguments (`tools/cli/src/group.rs`); where a reset goes (`group/aim.rs`, which asks nobody).

mod aim;
mod delay;
mod describe;
mod file;
mod list;
mod reset;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use anyhow::{Context, ensure};
use futures_util::future::LocalBoxFuture;
use jangbu_cli::group::{DeleteArgs, GroupCommand, Partitions};
use jangbu_client::{
    Client, ErrorCode, Gaps, GroupDescription, GroupMember, TopicPartition, links,
};
use jangbu_connection::connect;
use jangbu_terminal::explain::{self, BadUsage, NotFound, ensure_share};
use jangbu_terminal::output;
use serde_json::json;

/// Runs one of the group commands, except `redrive`.
pub fn run(command: &GroupCommand, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(execute(command, json))
}

async fn execute(command: &GroupCommand, json: bool) -> anyhow::Result<()> {
    match command {
        GroupCommand::List(brokers) => list::run(brokers, json).await,
        GroupCommand::Describe(args) => describe::run(args, json).await,
        GroupCommand::Export(args) => file::export(args, json).await,
        GroupCommand::Reset(args) => reset::run(args, json).await,
        GroupCommand::Redrive(_) => unreachable!("the binary runs it with `jangbu-records`"),
        GroupCommand::Delete(args) => delete(args, json).await,
    }
}

/// How far a group is in each partition.
#[derive(Debug, Default)]
pub(crate) struct Offsets {
    /// The committed offsets, or a share group's start offsets.
    pub(crate) committed: BTreeMap<TopicPartition, i64>,
    /// A share group's lags, which exclude the finished records after the start offset.
    pub(crate) lags: BTreeMap<TopicPartition, i64>,
    /// A share group's parked records.
    pub(crate) parked: BTreeMap<TopicPartition, u64>,
}

impl Offsets {
    pub(crate) async fn of(
        client: &Client,
        group: &GroupDescription,
    ) -> jangbu_client::Result<Self> {
        let mut offsets = Self::default();
        if group.is_share() {
            for (at, offset) in client.share_offsets(&group.id).await? {
                offsets.lags.extend(offset.lag.map(|lag| (at.clone(), lag)));
                offsets.parked.insert(at.clone(), offset.parked);
                offsets.committed.insert(at, offset.start);
            }
        } else {
            let committed = client.committed(&group.id).await?;
            offsets.committed.extend(committed.into_iter().map(|(at, it)| (at, it.offset)));
        }
        Ok(offsets)
    }

    /// The partitions that a group has an offset for or is assigned. For a consumer group, also all others of their topics,
    /// whose number of partitions `count` returns.
    pub(crate) fn partitions(
        &self,
        group: &GroupDescription,
        count: impl Fn(&str) -> usize,
    ) -> BTreeSet<TopicPartition> {
        let assigned = group.members.iter().flat_map(|member| &member.assigned);
        let mut all: BTreeSet<_> = self.committed.keys().chain(assigned).cloned().collect();
        if !group.is_share() {
            let topics: BTreeSet<_> = all.iter().map(|at| Arc::clone(&at.topic)).collect();
            for topic in topics {
                let numbers = (0_i32..).take(count(&topic));
                all.extend(numbers.map(|number| TopicPartition::new(Arc::clone(&topic), number)));
            }
        }
        all
    }

    /// The offsets that are left in `log`, transaction markers included. A share group has none without a start offset.
    pub(crate) fn lag(
        &self,
        group: &GroupDescription,
        at: &TopicPartition,
        log: Option<Range<i64>>,
        gaps: &Gaps,
    ) -> Option<i64> {
        let position = self.committed.get(at).copied();
        let log = log.filter(|_| position.is_some() || !group.is_share());
        let remaining = log.map(|log| jangbu_wire::lag::remaining(position, &log, gaps));
        self.lags.get(at).copied().or(remaining)
    }
}

/// The members that each partition is assigned to.
pub(crate) fn readers(group: &GroupDescription) -> BTreeMap<&TopicPartition, Vec<&GroupMember>> {
    let mut readers = BTreeMap::<_, Vec<_>>::new();
    for member in &group.members {
        for at in &member.assigned {
            readers.entry(at).or_default().push(member);
        }
    }
    readers
}

/// A text that may be missing or empty, as a cell of a table.
fn cell(text: Option<&str>) -> String {
    text.filter(|text| !text.is_empty()).unwrap_or("-").to_owned()
}

async fn delete(args: &DeleteArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    let partitions = named(&client, &args.topics).await?;
    let mut outcome = Ok(());
    for group in &args.groups {
        let done = delete_one(&client, args, group, &partitions, json).await;
        explain::go_on(done, &mut outcome, json);
    }
    outcome
}

/// Deletes a group, or only what it has committed of these partitions.
async fn delete_one(
    client: &Client,
    args: &DeleteArgs,
    group: &str,
    partitions: &[TopicPartition],
    json: bool,
) -> anyhow::Result<()> {
    links::check_group(client, group).await?;
    let text = if args.topics.is_empty() {
        explain_refusal(client, group, client.delete_group(group).await).await?;
        format!("deleted {group}")
    } else {
        let done = if client.describe_group(group).await?.is_share() {
            ensure!(
                args.topics.iter().all(|topic| topic.only.is_none()),
                BadUsage("a share group's offsets are deleted by topic; omit the partitions")
            );
            let mut topics: Vec<&str> = partitions.iter().map(|at| &*at.topic).collect();
            topics.dedup();
            client.delete_share_offsets(group, &topics).await
        } else {
            client.delete_offsets(group, partitions).await
        };
        explain_refusal(client, group, done).await?;
        format!(
            "deleted the offsets of group {group} for {}",
            output::plural(partitions.len(), "partition")
        )
    };
    if json {
        let topics: Vec<&String> = args.topics.iter().map(|topic| &topic.topic).collect();
        output::json_line(&json!({ "deleted": group, "topics": topics }))?;
    } else {
        output::line(&text)?;
    }
    Ok(())
}

/// What the codes of groups mean for whoever typed the command.
async fn explain_refusal(
    client: &Client,
    group: &str,
    done: jangbu_client::Result<()>,
) -> anyhow::Result<()> {
    let Err(error) = done else { return Ok(()) };
    let has_dead_letters = error.code() == Some(ErrorCode::NonEmptyGroup)
        && client.describe_group(group).await.is_ok_and(|it| it.is_share() && !it.is_live());
    let context = match error.code() {
        _ if has_dead_letters => format!(
            "share group {group} has dead letters that are not written yet; `jangbu cluster health` says why"
        ),
        Some(ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId) => format!(
            "group {group} has active members; stop them first (`jangbu group describe {group}` lists them)"
        ),
        Some(ErrorCode::GroupIdNotFound) => missing(group).to_string(),
        Some(ErrorCode::GroupSubscribedToTopic) => {
            format!("a member of group {group} is subscribed to the topic; stop it first")
        }
        _ => return Err(error.into()),
    };
    Err(error).context(context)
}

/// The list may have one of that name: Kafka has groups of other kinds, too.
fn missing(group: &str) -> NotFound {
    NotFound(format!(
        "consumer group {group} does not exist; run `jangbu group list` to see all groups and their types"
    ))
}

/// The partitions that are named, after a look whether they exist.
async fn named(client: &Client, topics: &[Partitions]) -> anyhow::Result<Vec<TopicPartition>> {
    let mut partitions = Vec::new();
    for wanted in topics {
        let topic = client.topic(&wanted.topic).await?;
        let count = i32::try_from(topic.partitions.len()).context("too many partitions")?;
        let numbers = wanted.only.clone().unwrap_or_else(|| (0..count).collect());
        if let Some(partition) = numbers.iter().copied().find(|number| *number >= count) {
            let (topic, count) = (wanted.topic.clone(), topic.partitions.len());
            return Err(jangbu_client::Error::UnknownPartition { topic, partition, count }.into());
        }
        partitions.extend(numbers.into_iter().map(|n| TopicPartition::new(&*wanted.topic, n)));
    }
    partitions.sort();
    partitions.dedup();
    Ok(partitions)
}
