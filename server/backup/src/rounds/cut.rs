//! Chooses an end offset for every partition, such that together they are a state after a crash.
//!
//! While the transaction log stands still, groups are read and then data; schemas and the metadata
//! follow. Each step begins after the one before has ended, so nothing refers to what the cut lacks.
//!
//! A reading counts if it covers all that was acknowledged before its step. That is so if a majority
//! is still in the leader's term afterwards, or if a majority had no records.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jangbu_base::protocol::proto::backup::request::Kind;
use jangbu_base::protocol::proto::backup::response::Kind as Reply;
use jangbu_base::protocol::proto::backup::{Class, Empty, Pause, Position, Read, Voters};
use jangbu_controller::TopicPartition;
use jangbu_remote::proto::Committing;
use jangbu_replication::mutation::{self, Mutation};

use super::STEP_TIMEOUT;
use super::positions::class_of;
use crate::Backups;

/// Where a partition ends.
#[derive(Debug, PartialEq)]
pub(super) enum End<'a> {
    /// As this node, its leader, has read it.
    Led(i32, &'a Position),
    /// It has no leader yet, or was created during the cut.
    Empty,
    Unknown,
}

/// What the nodes have reported.
#[derive(Default)]
pub(super) struct Cut {
    /// By group, the leader with the highest term.
    led: BTreeMap<u32, (i32, Position)>,
    /// For each step and node that responded to it.
    nonempty: BTreeMap<(Class, i32), BTreeSet<u32>>,
    /// By group and replica, after all readings.
    terms: BTreeMap<(u32, u64), u64>,
    /// By group, the offset as of which each node has listed prepared commits.
    listed_at: BTreeMap<u32, Vec<i64>>,
    pub(super) committing: Vec<Committing>,
    /// The nodes that dropped out.
    pub(super) errors: BTreeMap<i32, String>,
}

impl Cut {
    pub(super) async fn take(
        backups: &Backups,
        round: u64,
        mut nodes: Vec<i32>,
        pause: Duration,
    ) -> Self {
        let read = |class: Class| (Kind::Read(Read { class: class.into() }), Some(class));
        let duration_ms = u32::try_from(pause.as_millis()).unwrap_or(u32::MAX);
        let steps = [
            (Kind::Pause(Pause { duration_ms }), None),
            read(Class::Groups),
            read(Class::Data),
            (Kind::Resume(Empty {}), Some(Class::Transactions)),
            read(Class::Schemas),
            (Kind::Confirm(Empty {}), None),
        ];
        let mut replies = Vec::new();
        for (request, class) in
            steps.into_iter().skip(mutation::is_on(Mutation::CutPerPartition).into())
        {
            let step = backups.call_all(round, &nodes, request, STEP_TIMEOUT).await;
            nodes.retain(|node| step.get(node).is_some_and(Result::is_ok));
            replies.push((class, step));
        }
        let mut cut = Self::default();
        for (class, step) in replies {
            step.into_iter().for_each(|(node, reply)| cut.add(node, class, reply));
        }
        cut.committing.sort_unstable_by_key(|producer| producer.producer_id);
        cut.committing.dedup();
        cut
    }

    /// Asks again which replicas have records. The readings miss a topic whose restore began after them.
    pub(super) async fn confirm_empty(&mut self, backups: &Backups, round: u64) {
        let asked = self.nonempty.keys().filter(|(class, _)| *class == Class::Data);
        let nodes: Vec<_> = asked.map(|(_, node)| *node).collect();
        let read = Kind::Read(Read { class: Class::Data.into() });
        for (node, reply) in backups.call_all(round, &nodes, read, STEP_TIMEOUT).await {
            self.add_later(node, reply);
        }
    }

    /// Its positions are not part of the cut.
    fn add_later(&mut self, node: i32, reply: Result<Reply, String>) {
        let key = (Class::Data, node);
        if let (Some(mut known), Ok(Reply::Positions(later))) = (self.nonempty.remove(&key), reply)
        {
            known.extend(later.nonempty);
            self.nonempty.insert(key, known);
        }
    }

    fn add(&mut self, node: i32, class: Option<Class>, reply: Result<Reply, String>) {
        match reply {
            Ok(Reply::Positions(positions)) => {
                for position in positions.led {
                    if self
                        .led
                        .get(&position.group)
                        .is_none_or(|(_, known)| known.term < position.term)
                    {
                        self.led.insert(position.group, (node, position));
                    }
                }
                if let Some(class) = class {
                    self.nonempty.insert((class, node), positions.nonempty.into_iter().collect());
                }
                for (group, offset) in positions.listed_at {
                    self.listed_at.entry(group).or_default().push(offset);
                }
                self.committing.extend(positions.committing);
            }
            Ok(Reply::Terms(terms)) => {
                self.terms.extend(terms.groups.into_iter().zip(terms.replicas).zip(terms.terms));
            }
            Ok(_) => {}
            Err(error) => drop(self.errors.insert(node, error)),
        }
    }

    /// A restored topic has records as soon as it appears, which may be after the readings.
    pub(super) fn end(&self, topic: &str, is_restored: bool, placed: &TopicPartition) -> End<'_> {
        let group = placed.group.0;
        if let Some((node, position)) = self.led.get(&group)
            && self.is_confirmed(position)
        {
            return End::Led(*node, position);
        }
        let reports =
            placed.brokers.iter().filter_map(|node| self.nonempty.get(&(class_of(topic), *node)));
        let empty = reports.filter(|nonempty| !nonempty.contains(&group)).count();
        // A later replica may lack what a majority once had.
        let has_first_replicas = placed.next_epoch <= 1 && placed.reassignment == 0;
        if has_first_replicas && !is_restored && 2 * empty > placed.brokers.len() {
            End::Empty
        } else {
            End::Unknown
        }
    }

    fn is_confirmed(&self, position: &Position) -> bool {
        let follows =
            |replica: &&u64| self.terms.get(&(position.group, **replica)) == Some(&position.term);
        let has_majority = |voters: &Voters| {
            2 * voters.replicas.iter().filter(follows).count() > voters.replicas.len()
        };
        !position.configs.is_empty() && position.configs.iter().all(has_majority)
    }

    /// Whether a partition of the transaction log had this end throughout the cut.
    pub(super) fn stood_still(&self, position: &Position) -> bool {
        let listed = self.listed_at.get(&position.group).map_or(&[0][..], Vec::as_slice);
        listed.iter().all(|offset| *offset == position.end)
            || mutation::is_on(Mutation::CutPerPartition)
    }
}

#[cfg(test)]
mod tests {
    use jangbu_base::protocol::proto::backup::{Positions, Terms};
    use jangbu_engine::PartitionId;

    use super::*;

    fn placed() -> TopicPartition {
        TopicPartition::new(PartitionId(7), vec![1, 2, 3])
    }

    fn position(configs: &[&[u64]]) -> Position {
        let configs = configs.iter().map(|ids| Voters { replicas: ids.to_vec() }).collect();
        Position { group: 7, term: 4, end: 10, stable: 10, configs }
    }

    #[test]
    fn a_leader_counts_only_if_a_majority_of_each_configuration_is_still_in_its_term() {
        let counts = |configs: &[&[u64]], terms: &[u64]| {
            let mut cut = Cut::default();
            let read = Positions { led: vec![position(configs)], ..Positions::default() };
            cut.add(1, Some(Class::Data), Ok(Reply::Positions(read)));
            let terms =
                Terms { groups: vec![7; 5], replicas: (1..=5).collect(), terms: terms.to_vec() };
            cut.add(1, None, Ok(Reply::Terms(terms)));
            cut.end("t", false, &placed()) != End::Unknown
        };
        assert!(counts(&[&[1, 2, 3]], &[4, 4]));
        assert!(!counts(&[&[1, 2, 3]], &[4, 5, 5, 4]));
        assert!(!counts(&[&[1, 2, 3], &[1, 4, 5]], &[4, 4, 4]));
        assert!(counts(&[&[1, 2, 3], &[1, 4, 5]], &[4, 4, 4, 4]));
    }

    #[test]
    fn a_leaderless_partition_is_empty_only_if_most_of_its_first_replicas_are() {
        let report =
            |nonempty| Ok(Reply::Positions(Positions { nonempty, ..Positions::default() }));
        let mut cut = Cut::default();
        cut.add(1, Some(Class::Data), report(vec![7]));
        cut.add(2, Some(Class::Data), report(vec![]));
        cut.add(3, Some(Class::Groups), report(vec![]));
        assert_eq!(cut.end("t", false, &placed()), End::Unknown);
        cut.add(3, Some(Class::Data), report(vec![]));
        assert_eq!(cut.end("t", false, &placed()), End::Empty);
        assert_eq!(cut.end("t", true, &placed()), End::Unknown, "restored during the cut");
        assert_eq!(
            cut.end("t", false, &TopicPartition { next_epoch: 2, ..placed() }),
            End::Unknown
        );
    }

    #[test]
    fn a_topic_that_appeared_during_the_cut_is_empty_only_if_it_still_is() {
        let report =
            |nonempty| Ok(Reply::Positions(Positions { nonempty, ..Positions::default() }));
        let mut cut = Cut::default();
        (1..=3).for_each(|node| cut.add(node, Some(Class::Data), report(vec![])));
        cut.add_later(1, Err("no response".to_owned()));
        cut.add_later(2, report(vec![]));
        assert_eq!(cut.end("t", false, &placed()), End::Empty);
        cut.add_later(3, report(vec![7]));
        assert_eq!(cut.end("t", false, &placed()), End::Unknown);
    }

    #[test]
    fn a_late_commit_or_a_stale_coordinator_invalidates_the_pause() {
        let stood_still = |offsets: &[i64]| {
            let mut cut = Cut::default();
            for (node, offset) in (1..).zip(offsets) {
                let paused = Positions { listed_at: [(7, *offset)].into(), ..Positions::default() };
                cut.add(node, None, Ok(Reply::Positions(paused)));
            }
            cut.stood_still(&position(&[]))
        };
        assert!(stood_still(&[10]));
        assert!(!stood_still(&[9]));
        assert!(!stood_still(&[10, 9]));
        assert!(!stood_still(&[]));
    }
}
