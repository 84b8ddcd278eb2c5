//! Finds the dead letters that hold a copy of a key's records.
//!
//! Every dead-letter topic is read, because a group may have named another one earlier, or have been deleted.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use jangbu_client::{Client, ConfigResource, Isolation, Position, Record, Topic, TopicPartition};
use jangbu_terminal::output;
use jangbu_terminal::progress::{Progress, Unit};

use super::Request;
use super::facts::Configs;
use crate::redrive::TARGET_CONFIG;
use crate::redrive::reader::Reader;

const ENABLE_CONFIG: &str = "errors.deadletterqueue.group.enable";
/// The default of `errors.deadletterqueue.topic.name.prefix`, which also finds a topic whose configs are hidden.
const PREFIX: &str = "dlq.";
const CONTEXT: &str = "__dlq.errors.";

/// The letters of one topic that come from the request's topic.
#[derive(Default)]
struct Count {
    copies: u64,
    /// Those without a key that have the headers of their original, which may be one of the key's.
    anonymous: u64,
}

/// The dead-letter topics with copies, and the number in each. Adds what it cannot search to `unchecked`.
pub(super) async fn search(
    client: &Client,
    request: &Request,
    unchecked: &mut Vec<String>,
) -> Vec<(Arc<Topic>, u64)> {
    let started = tokio::time::Instant::now();
    let names = candidates(client, unchecked).await.unwrap_or_else(|error| {
        unchecked.push(format!("dead letters: {error}"));
        BTreeSet::new()
    });
    let mut found = Vec::new();
    for name in names.into_iter().filter(|name| *name != request.topic) {
        let left =
            request.search_time.map_or(Duration::MAX, |it| it.saturating_sub(started.elapsed()));
        let mut count = Count::default();
        let topic = match client.topic(&name).await {
            Err(jangbu_client::Error::UnknownTopic { .. }) => continue,
            Err(error) => {
                unchecked.push(format!("dead-letter topic {name}: {error}"));
                continue;
            }
            Ok(topic) => topic,
        };
        match tokio::time::timeout(left, read(client, request, &topic, &mut count)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => unchecked.push(format!("dead-letter topic {name}: {error:#}")),
            Err(_) => unchecked.push(format!("the rest of dead-letter topic {name}; `jangbu key delete --dry-run` reads all of it")),
        }
        if count.anonymous > 0 {
            let letters = output::plural(count.anonymous, "letter");
            unchecked.push(format!("the headers of {letters} without a key in {name}"));
        }
        found.extend((count.copies > 0).then_some((topic, count.copies)));
    }
    found
}

/// The topics that accept dead letters, that a group names, or that are named like such a topic.
async fn candidates(
    client: &Client,
    unchecked: &mut Vec<String>,
) -> anyhow::Result<BTreeSet<String>> {
    let topics: Vec<String> =
        client.list_topics().await?.iter().map(|it| it.name.clone()).collect();
    let resources: Vec<_> = topics.iter().cloned().map(ConfigResource::Topic).collect();
    let mut names = BTreeSet::new();
    for (name, configs) in topics.into_iter().zip(client.configs_of(&resources).await?) {
        let accepts = configs.is_ok_and(|it| Configs(&it).get(ENABLE_CONFIG) == Some("true"));
        if accepts || name.starts_with(PREFIX) {
            names.insert(name);
        }
    }
    // They also name the topics that ACLs hide from the list.
    let groups = match client.configured_groups().await {
        Ok(groups) => groups,
        // Such a broker writes no dead letters.
        Err(jangbu_client::Error::Unsupported { .. }) => return Ok(names),
        Err(_) => {
            unchecked.push("dead-letter topics that you may not describe".to_owned());
            return Ok(names);
        }
    };
    let groups: Vec<_> = groups.into_iter().map(ConfigResource::Group).collect();
    let mut is_hidden = false;
    for configs in client.configs_of(&groups).await? {
        is_hidden |= configs.is_err();
        let configs = configs.unwrap_or_default();
        names.extend(
            Configs(&configs).get(TARGET_CONFIG).filter(|it| !it.is_empty()).map(str::to_owned),
        );
    }
    unchecked.extend(
        is_hidden.then(|| "the dead letters of groups whose configs you may not read".to_owned()),
    );
    Ok(names)
}

async fn read(
    client: &Client,
    request: &Request,
    topic: &Topic,
    count: &mut Count,
) -> anyhow::Result<()> {
    let mut reader = Reader::new(client, Isolation::Uncommitted);
    let mut progress = request
        .search_time
        .is_none()
        .then(|| Progress::new(0, Unit::Items("dead letters searched")));
    let mut searched = 0;
    for partition in topic.partitions.iter().map(|it| it.number) {
        let place = TopicPartition::new(&*topic.name, partition);
        let mut next = client.offset(&topic.name, partition, Position::Earliest).await?;
        let (end, gaps) = client.end_with_gaps(&topic.name, partition).await?;
        while gaps.records(next..end) > 0 {
            let (letters, reached) = reader.read(&place, next..end).await?;
            for letter in &letters {
                count.see(&letter.record, request);
            }
            (next, searched) = (reached, searched + letters.len() as u64);
            if let Some(progress) = progress.as_mut().filter(|progress| progress.is_due()) {
                progress.show(searched, searched);
            }
        }
    }
    progress.inspect(Progress::finish);
    Ok(())
}

impl Count {
    /// A letter that has failed again names both of its sources, so any header counts.
    fn see(&mut self, letter: &Record, request: &Request) {
        let names_topic = letter.headers.iter().any(|header| {
            header.name.strip_prefix(CONTEXT) == Some("topic")
                && header.value.as_deref() == Some(request.topic.as_bytes())
        });
        match (&letter.key, &letter.value) {
            _ if !names_topic => {}
            (Some(key), Some(_)) if request.matches(key) => self.copies += 1,
            (None, None) if letter.headers.iter().any(|it| !it.name.starts_with(CONTEXT)) => {
                self.anonymous += 1
            }
            _ => {}
        }
    }
}
