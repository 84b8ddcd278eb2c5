//! Compares the committed offsets of groups, and the start offsets of share groups, by the records that they point to, and sets them with `--sync-groups`.
//!
//! A partition whose records differ has no translation. It is already reported, so its positions are not.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use jangbu_client::{Client, TopicPartition, links};
use jangbu_terminal::progress::read_each;

use super::positions::Translation;
use super::report::Kind;
use super::{Comparison, SIDES, TARGET};

/// Committed offsets by partition and group.
pub(super) type Commits = BTreeMap<TopicPartition, BTreeMap<String, [Option<i64>; 2]>>;

impl Comparison<'_> {
    pub(super) async fn commits(&mut self, groups: &[String]) -> anyhow::Result<Commits> {
        let read = read_each(groups, "groups read", async |group| {
            Ok(self.both(async |client| self.offsets(client, group).await).await)
        });
        let (read, mut commits) = (read.await?, Commits::new());
        for (group, sides) in groups.iter().zip(read) {
            let sides =
                sides.inspect_err(|error| self.report.unchecked(format!("group {group}"), error));
            for (side, committed) in sides.into_iter().flatten().enumerate() {
                for (place, at) in committed {
                    commits.entry(place).or_default().entry(group.clone()).or_default()[side] =
                        Some(at);
                }
            }
        }
        Ok(commits)
    }

    pub(super) async fn positions(
        &mut self,
        commits: &Commits,
        translations: &BTreeMap<TopicPartition, Translation>,
    ) -> anyhow::Result<()> {
        let mut wanted = BTreeMap::<&str, BTreeMap<_, _>>::new();
        let on_source = commits.values().flatten().filter(|(_, [source, _])| source.is_some());
        let on_source: BTreeSet<_> = on_source.map(|(group, _)| group).collect();
        for (place, translation) in translations {
            for (group, offsets @ [source, target]) in commits.get(place).into_iter().flatten() {
                self.report.positions += 1;
                // A link sets this offset, so that the group skips nothing. Neither side has consumed a record.
                let is_at_start = target.is_some_and(|it| translation.is_target_start(it));
                if source.is_none() && is_at_start && on_source.contains(group) {
                    continue;
                }
                let Some(message) = difference(*offsets, translation) else { continue };
                match source.and_then(|offset| translation.translate(offset)) {
                    Some(offset) if self.args.sync_groups => {
                        wanted.entry(group).or_default().insert(place.clone(), offset);
                    }
                    _ => self.report.add(
                        Kind::Position,
                        format!("group {group} on {place}"),
                        message,
                    ),
                }
            }
        }
        let wanted = Vec::from_iter(wanted);
        let synced = read_each(&wanted, "groups synced", async |(group, offsets)| {
            Ok(self.sync(group, offsets, commits).await)
        });
        for ((group, offsets), result) in wanted.iter().zip(synced.await?) {
            match result {
                Ok(()) => self.report.synced += offsets.len(),
                Err(error) => self.report.add(
                    Kind::Position,
                    format!("group {group}"),
                    error.context("not synced"),
                ),
            }
        }
        Ok(())
    }

    async fn sync(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, i64>,
        commits: &Commits,
    ) -> anyhow::Result<()> {
        links::check_group(&self.clients[TARGET], group).await?;
        for (side, client) in self.clients.iter().enumerate() {
            let name = SIDES[side];
            ensure!(
                !client.describe_group(group).await?.is_live(),
                "it has members on the {name}; stop them"
            );
            let now = self.offsets(client, group).await?;
            ensure!(
                offsets.keys().all(|at| now.get(at).copied() == commits[at][group][side]),
                "it committed on the {name} during the comparison"
            );
        }
        match self.share_groups.contains(group) {
            true => Ok(self.clients[TARGET].reset_share_offsets(group, offsets).await?),
            false => Ok(self.clients[TARGET].commit_offsets(group, offsets).await?),
        }
    }

    async fn offsets(
        &self,
        client: &Client,
        group: &str,
    ) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
        Ok(match self.share_groups.contains(group) {
            true => jangbu_external::queues::finished(client, group).await?,
            false => {
                client.committed(group).await?.into_iter().map(|(at, it)| (at, it.offset)).collect()
            }
        })
    }
}

fn difference([source, target]: [Option<i64>; 2], translation: &Translation) -> Option<String> {
    let Some(source) = source else { return Some("only the target has a committed offset".into()) };
    if target.is_some_and(|target| translation.agree(source, target)) {
        return None;
    }
    let Some(wanted) = translation.translate(source) else {
        return Some(format!(
            "source offset {source} has no equivalent, because the target has the keys in another order"
        ));
    };
    let found = match target {
        None => "has no committed offset there".to_owned(),
        Some(target) if target < wanted => format!("is behind at {target}"),
        Some(target) => format!("is ahead at {target}"),
    };
    Some(format!(
        "source offset {source} is target offset {wanted}, but the group {found}; --sync-groups sets it"
    ))
}
