//! Derives the tasks and the internal topics of a topology from the topics that exist.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jangbu_wire::messages::{CopartitionGroup, Subtopology, TopicInfo, Topology};

use super::Status;
use super::topology::{fixed_counts, inputs, internal, repartition_counts, summarize};
use crate::groups::consumer::Catalog;

/// Input partitions of all subtopologies, which bounds the tasks. One member's record then fits the smallest write limit.
const PARTITIONS_MAX: i64 = 50_000;

type Problem = (Status, String);

/// The tasks of one subtopology.
#[derive(Debug)]
pub(super) struct Shape {
    pub(super) tasks: i32,
    pub(super) is_stateful: bool,
    /// With their partition counts.
    pub(super) inputs: Vec<(String, i32)>,
}

#[derive(Debug, Default)]
pub(super) struct Derived {
    /// The subtopology that reads each input topic.
    pub(super) readers: BTreeMap<String, Arc<str>>,
    /// By subtopology. Empty while there is a problem.
    pub(super) shapes: BTreeMap<Arc<str>, Shape>,
    /// Why the group is not ready.
    pub(super) problem: Option<Problem>,
    /// The internal topics to create, with their partition counts.
    pub(super) missing: Arc<[TopicInfo]>,
}

impl Derived {
    pub(super) fn new(topology: &Topology, topics: &Catalog) -> Self {
        let mut derived = Self::default();
        for it in &topology.subtopologies {
            let id: Arc<str> = it.subtopology_id.as_str().into();
            derived.readers.extend(inputs(it).map(|name| (name.to_owned(), Arc::clone(&id))));
        }
        derived.problem = derived.fill(topology, topics).err();
        derived
    }

    fn fill(&mut self, topology: &Topology, topics: &Catalog) -> Result<(), Problem> {
        let all = &topology.subtopologies;
        let sources = all.iter().flat_map(|it| &it.source_topics).map(String::as_str);
        let absent: BTreeSet<_> = sources.filter(|name| topics.get(name).is_none()).collect();
        if !absent.is_empty() {
            let text = format!("Source topics {} are missing.", summarize(absent));
            return Err((Status::MissingSourceTopics, text));
        }
        let mut counts = Counts::new(topology, topics);
        for it in all {
            it.copartition_groups.iter().try_for_each(|group| counts.copartition(it, group))?;
        }
        let shapes: Vec<_> = all.iter().map(|it| counts.shape(it)).collect();
        let read = shapes.iter().flat_map(|shape| &shape.inputs).map(|(_, it)| i64::from(*it));
        if read.sum::<i64>() > PARTITIONS_MAX {
            return Err(mismatch(format!(
                "a topology can read at most {PARTITIONS_MAX} partitions"
            )));
        }
        for (it, shape) in all.iter().zip(&shapes) {
            let changelogs = it.state_changelog_topics.iter().map(|topic| topic.name.as_str());
            counts.decided.extend(changelogs.map(|name| (name, shape.tasks)));
        }
        self.missing = counts.missing(topology)?;
        if !self.missing.is_empty() {
            let names = summarize(self.missing.iter().map(|topic| topic.name.as_str()));
            return Err((
                Status::MissingInternalTopics,
                format!("Internal topics are missing: {names}"),
            ));
        }
        self.shapes = all.iter().map(|it| it.subtopology_id.as_str().into()).zip(shapes).collect();
        Ok(())
    }

    pub(super) fn has_task(&self, subtopology: &str, partition: i32) -> bool {
        self.shapes.get(subtopology).is_some_and(|shape| (0..shape.tasks).contains(&partition))
    }
}

fn mismatch(text: String) -> Problem {
    (Status::IncorrectlyPartitionedTopics, text)
}

/// Partition counts.
struct Counts<'a> {
    topics: &'a Catalog,
    fixed: BTreeMap<&'a str, i32>,
    /// What the internal topics must have.
    decided: BTreeMap<&'a str, i32>,
}

impl<'a> Counts<'a> {
    fn new(topology: &'a Topology, topics: &'a Catalog) -> Self {
        let existing = |name: &str| topics.get(name).map_or(0, |facts| facts.partitions);
        let decided = repartition_counts(topology, existing);
        Self { topics, fixed: fixed_counts(topology), decided }
    }

    /// What a topic has, or will have.
    fn of(&self, name: &str) -> i32 {
        let existing = self.topics.get(name).map(|facts| facts.partitions);
        existing.or_else(|| self.decided.get(name).copied()).unwrap_or(0)
    }

    /// Source topics and stated counts must agree. The other topics take their count, or else the largest.
    fn copartition(
        &mut self,
        it: &'a Subtopology,
        group: &CopartitionGroup,
    ) -> Result<(), Problem> {
        let at = |index: &i16| usize::from(index.unsigned_abs());
        let sources =
            group.source_topics.iter().filter_map(|index| it.source_topics.get(at(index)));
        let repartition: Vec<&str> = group
            .repartition_source_topics
            .iter()
            .filter_map(|index| Some(it.repartition_source_topics.get(at(index))?.name.as_str()))
            .collect();
        let stated = repartition.iter().filter_map(|name| Some((*name, *self.fixed.get(name)?)));
        let given: BTreeMap<_, _> =
            sources.map(|name| (name.as_str(), self.of(name))).chain(stated).collect();
        let first = given.first_key_value();
        if let Some((one, count)) = first
            && let Some((other, differing)) = given.iter().find(|(_, other)| *other != count)
        {
            return Err(mismatch(format!(
                "copartitioned topics need equal partition counts, but {one} has {count} and {other} has {differing}"
            )));
        }
        let largest = || repartition.iter().map(|name| self.of(name)).max();
        let count = first.map(|(_, count)| *count).or_else(largest).unwrap_or(0);
        self.decided.extend(repartition.into_iter().map(|name| (name, count)));
        Ok(())
    }

    fn shape(&self, it: &Subtopology) -> Shape {
        let inputs: Vec<_> = inputs(it).map(|name| (name.to_owned(), self.of(name))).collect();
        let tasks = inputs.iter().map(|(_, count)| *count).max().unwrap_or(0);
        Shape { tasks, is_stateful: !it.state_changelog_topics.is_empty(), inputs }
    }

    fn missing(&self, topology: &Topology) -> Result<Arc<[TopicInfo]>, Problem> {
        let mut missing = BTreeMap::new();
        for topic in topology.subtopologies.iter().flat_map(internal) {
            let name = topic.name.as_str();
            let partitions = self.decided.get(name).copied().unwrap_or(0);
            match self.topics.get(name).map(|facts| facts.partitions) {
                None => _ = missing.insert(name, TopicInfo { partitions, ..topic.clone() }),
                Some(found) if found == partitions => {}
                Some(found) => {
                    return Err(mismatch(format!(
                        "Existing topic {name} has different number of partitions: expected {partitions}, found {found}"
                    )));
                }
            }
        }
        Ok(missing.into_values().collect())
    }
}
