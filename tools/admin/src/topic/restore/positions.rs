//! The positions of groups and queues in a restore point: shows them, and sets them in the restored topic.

use std::collections::BTreeMap;
use std::fmt::Write;

use jangbu_cli::backup::TopicRestoreArgs;
use jangbu_client::{Client, Error, ErrorCode, Position, TopicPartition, links};
use jangbu_terminal::output;
use jangbu_terminal::timestamp::Timestamp;
use serde_json::{Value, json};

/// The partitions of a group that the text shows.
const SHOWN_MAX: usize = 8;

pub(super) struct Positions {
    time: Timestamp,
    groups: Vec<Group>,
    gaps: Option<String>,
    /// Whether the cluster has also set the groups that the point does not know.
    has_later_groups: bool,
}

struct Group {
    name: String,
    is_queue: bool,
    /// For a share group, the first unfinished or parked record, which can be far below its position.
    offsets: BTreeMap<i32, i64>,
    /// `None` unless it was to be restored.
    outcome: Option<Result<(), String>>,
}

impl Positions {
    pub(super) async fn read(
        client: &Client,
        args: &TopicRestoreArgs,
        to: Option<i64>,
    ) -> Result<Self, Error> {
        let target = args.only_positions.then(|| args.new_name.as_deref().unwrap_or(&args.name));
        let found = client.restore_point_positions(&args.name, to, target).await?;
        let kinds = [(found.groups, false), (found.queues, true)];
        let groups = kinds.into_iter().flat_map(|(groups, is_queue)| {
            groups.into_iter().map(move |(name, offsets)| Group {
                name,
                is_queue,
                offsets,
                outcome: None,
            })
        });
        Ok(Self {
            time: Timestamp(found.point.time_ms),
            groups: groups.collect(),
            gaps: found.gaps,
            has_later_groups: false,
        })
    }

    /// Notes that the cluster has set all of them.
    pub(super) fn mark_restored(&mut self) {
        self.groups.iter_mut().for_each(|group| group.outcome = Some(Ok(())));
        self.has_later_groups = true;
    }

    /// Sets every chosen position that can be set, and fails if any cannot.
    pub(super) async fn restore(
        &mut self,
        client: &Client,
        args: &TopicRestoreArgs,
    ) -> anyhow::Result<()> {
        let name = args.new_name.as_ref().unwrap_or(&args.name);
        if let Some(unknown) =
            args.groups.iter().find(|name| self.groups.iter().all(|group| group.name != **name))
        {
            anyhow::bail!("no position was set: the point has none of {unknown} in {}", args.name);
        }
        let places: Vec<_> = client
            .topic(name)
            .await?
            .partitions
            .iter()
            .map(|it| TopicPartition::new(name.as_str(), it.number))
            .collect();
        let ends = client.offsets(&places, Position::Latest).await?;
        let mut failed = 0;
        for group in self
            .groups
            .iter_mut()
            .filter(|group| args.groups.is_empty() || args.groups.contains(&group.name))
        {
            let outcome = group.restore(client, name, &ends).await;
            failed += usize::from(outcome.is_err());
            group.outcome = Some(outcome);
        }
        anyhow::ensure!(
            failed == 0,
            "{} not restored; to try again, run {}",
            output::counted(failed, "group"),
            self.command(args)
        );
        Ok(())
    }

    fn command(&self, args: &TopicRestoreArgs) -> String {
        let new_name =
            args.new_name.as_ref().map(|name| format!(" --as {name}")).unwrap_or_default();
        format!(
            "`jangbu topic restore {}{new_name} --to {} --only-positions`",
            args.name, self.time
        )
    }

    /// Each line follows a line break.
    pub(super) fn text(&self, args: &TopicRestoreArgs, are_set: bool) -> String {
        let mut text = String::new();
        for group in &self.groups {
            let _ = write!(text, "\n{}", group.line());
        }
        if let Some(gaps) = &self.gaps {
            let _ = write!(
                text,
                "\nsome positions may be older than the point, which lacks {}",
                output::visible(gaps)
            );
        }
        if are_set {
            text.extend(
                self.groups.is_empty().then_some("\nthe point has no positions in this topic"),
            );
            text.extend(self.has_later_groups.then_some(
                "\nyounger groups that the backup or the cluster knows have positions too; see `jangbu group describe`",
            ));
        } else if !self.groups.is_empty() {
            let _ = write!(text, "\nto restore these positions, run {}", self.command(args));
        }
        text
    }

    pub(super) fn json(&self) -> Value {
        let group = |Group { name, is_queue, offsets, outcome }: &Group| {
            json!({
                "group": name,
                "type": if *is_queue { "share" } else { "consumer" },
                "offsets": offsets.iter().map(|(partition, offset)| json!({ "partition": partition, "offset": offset })).collect::<Value>(),
                "restored": matches!(outcome, Some(Ok(()))),
                "error": outcome.as_ref().and_then(|outcome| outcome.as_ref().err()),
            })
        };
        self.groups.iter().map(group).collect()
    }
}

impl Group {
    fn line(&self) -> String {
        let Self { name, is_queue, offsets, outcome } = self;
        let place = |(number, offset)| format!("{number}:{offset}");
        let mut shown: Vec<_> = offsets.iter().take(SHOWN_MAX).map(place).collect();
        shown.extend(
            (offsets.len() > SHOWN_MAX).then(|| format!("and {} more", offsets.len() - SHOWN_MAX)),
        );
        let state = match outcome {
            None => String::new(),
            Some(Ok(())) => "; restored".to_owned(),
            Some(Err(reason)) => format!("; NOT restored: {}", output::visible(reason)),
        };
        let (kind, relation) = match is_queue {
            true => ("queue", "had finished all records before"),
            false => ("group", "was at"),
        };
        let (name, shown) = (output::visible(name), shown.join(" "));
        format!("{kind} {name} {relation} partition:offset {shown}{state}")
    }

    async fn restore(
        &self,
        client: &Client,
        topic: &str,
        ends: &BTreeMap<TopicPartition, i64>,
    ) -> Result<(), String> {
        let offsets: BTreeMap<_, _> = self
            .offsets
            .iter()
            .map(|(number, offset)| (TopicPartition::new(topic, *number), *offset))
            .collect();
        if offsets.iter().any(|(place, offset)| ends.get(place).is_none_or(|end| offset > end)) {
            return Err(format!("{topic} ends before that; was it restored from this point?"));
        }
        links::check_group(client, &self.name).await.map_err(|error| error.to_string())?;
        let set = match self.is_queue {
            true => client.reset_share_offsets(&self.name, &offsets).await,
            false => client.commit_offsets(&self.name, &offsets).await,
        };
        set.map_err(|error| match error {
            Error::Broker {
                code: ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup, ..
            } => "it has members; stop them first".to_owned(),
            error => error.to_string(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_offset_of_a_share_group_is_not_called_its_position() {
        let line = |is_queue| {
            Group { name: "g".into(), is_queue, offsets: [(0, 1)].into(), outcome: None }.line()
        };
        assert_eq!(line(false), "group g was at partition:offset 0:1");
        assert_eq!(line(true), "queue g had finished all records before partition:offset 0:1");
    }
}
