//! What a topology says by itself: its topics, its validity, and how partition counts flow through it.

use std::collections::{BTreeMap, BTreeSet};

use jangbu_base::config::PARTITIONS_MAX;
use jangbu_broker::topics::{is_internal, is_valid_name};
use jangbu_wire::messages::{Subtopology, TopicInfo, Topology};

/// Subtopology ids, with [`ID_OVERHEAD`] each. A member's record repeats them up to four times.
const IDS_BYTES_MAX: usize = 64 << 10;
const ID_OVERHEAD: usize = 12;
/// Kafka's, which the application cannot use.
const SHARE_STATE_TOPIC: &str = "__share_group_state";

/// The source and repartition topics that a subtopology reads.
pub(super) fn inputs(subtopology: &Subtopology) -> impl Iterator<Item = &str> {
    let repartition = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
    subtopology.source_topics.iter().chain(repartition).map(String::as_str)
}

/// The topics that the coordinator creates for a subtopology.
pub(super) fn internal(subtopology: &Subtopology) -> impl Iterator<Item = &TopicInfo> {
    subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics)
}

/// Every topic that it names.
pub(super) fn topics(topology: &Topology) -> BTreeSet<&str> {
    let names = topology.subtopologies.iter().flat_map(|it| {
        let named = it.source_topics.iter().chain(&it.repartition_sink_topics);
        named.chain(internal(it).map(|topic| &topic.name))
    });
    names.map(String::as_str).collect()
}

/// Sorts what has no order, so that equal topologies compare equal.
pub(super) fn normalize(topology: &mut Topology) {
    topology.subtopologies.sort_by(|a, b| a.subtopology_id.cmp(&b.subtopology_id));
    for it in &mut topology.subtopologies {
        for topic in it.repartition_source_topics.iter_mut().chain(&mut it.state_changelog_topics) {
            topic.topic_configs.sort_by(|a, b| a.key.cmp(&b.key));
        }
    }
}

/// The first few of `names`, for a message.
pub(super) fn summarize<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let mut names = names.into_iter();
    let shown: Vec<_> = names.by_ref().take(3).map(|name| format!("{name:.249}")).collect();
    match names.count() {
        0 => shown.join(", "),
        more => format!("{} and {more} additional topics", shown.join(", ")),
    }
}

pub(super) fn check_names(names: &BTreeSet<&str>) -> Result<(), String> {
    let chosen = |test: fn(&str) -> bool| {
        let mut found = names.iter().copied().filter(|name| test(name)).peekable();
        found.peek().is_some().then(|| summarize(found))
    };
    if let Some(names) = chosen(|name| is_internal(name) || name == SHARE_STATE_TOPIC) {
        return Err(format!("a topology cannot use the broker's internal topics: {names}"));
    }
    chosen(|name| !is_valid_name(name))
        .map_or(Ok(()), |names| Err(format!("the topology has invalid topic names: {names}")))
}

/// Checks the structure of a normalized topology.
pub(super) fn check(topology: &Topology) -> Result<(), String> {
    let all = &topology.subtopologies;
    if all.iter().map(|it| it.subtopology_id.len() + ID_OVERHEAD).sum::<usize>() > IDS_BYTES_MAX {
        let (kib, each) = (IDS_BYTES_MAX >> 10, ID_OVERHEAD);
        return Err(format!(
            "subtopology ids must total at most {kib} KiB, with {each} bytes each"
        ));
    }
    if let Some(pair) = all.windows(2).find(|it| it[0].subtopology_id == it[1].subtopology_id) {
        return Err(format!("two subtopologies have the id {:.100}", pair[0].subtopology_id));
    }
    for it in all {
        let named = |problem| format!("subtopology {:.100} {problem}", it.subtopology_id);
        check_subtopology(it).map_err(named)?;
    }
    let counts = repartition_counts(topology, |_| 1);
    let read = all.iter().flat_map(|it| &it.repartition_source_topics).map(|topic| &topic.name);
    let mut needed = read.chain(all.iter().flat_map(|it| &it.repartition_sink_topics));
    needed.find(|name| !counts.contains_key(name.as_str())).map_or(Ok(()), |name| {
        Err(format!(
            "repartition topic {name} has no partition count, and no source topic leads to it"
        ))
    })
}

fn check_subtopology(it: &Subtopology) -> Result<(), String> {
    if inputs(it).next().is_none() {
        return Err("has no source topic".to_owned());
    }
    if let Some(topic) = it.state_changelog_topics.iter().find(|topic| topic.partitions != 0) {
        return Err(format!("must not set the partition count of changelog topic {}", topic.name));
    }
    let is_possible = |count| u32::try_from(count).is_ok_and(|count| count <= PARTITIONS_MAX);
    if let Some(topic) = internal(it).find(|topic| !is_possible(topic.partitions)) {
        return Err(format!("must give {} between 0 and {PARTITIONS_MAX} partitions", topic.name));
    }
    let are_within = |indexes: &[i16], count: usize| {
        indexes.iter().all(|index| usize::try_from(*index).is_ok_and(|index| index < count))
    };
    let is_valid = it.copartition_groups.iter().all(|group| {
        are_within(&group.source_topics, it.source_topics.len())
            && are_within(&group.repartition_source_topics, it.repartition_source_topics.len())
    });
    is_valid.then_some(()).ok_or_else(|| "has a copartition index out of range".to_owned())
}

/// The partition counts that the topology states.
pub(super) fn fixed_counts(topology: &Topology) -> BTreeMap<&str, i32> {
    let topics = topology.subtopologies.iter().flat_map(|it| &it.repartition_source_topics);
    topics.filter(|it| it.partitions > 0).map(|it| (it.name.as_str(), it.partitions)).collect()
}

/// Each repartition topic has its stated count, or else the largest count among the inputs of the subtopologies that write it.
pub(super) fn repartition_counts(
    topology: &Topology,
    source_count: impl Fn(&str) -> i32,
) -> BTreeMap<&str, i32> {
    let (all, mut counts) = (&topology.subtopologies, fixed_counts(topology));
    let (mut readers, mut pending) = (BTreeMap::<&str, Vec<usize>>::new(), BTreeSet::new());
    for (index, it) in all.iter().enumerate() {
        pending.extend(it.source_topics.iter().map(|name| (source_count(name), index)));
        for name in it.repartition_source_topics.iter().map(|topic| topic.name.as_str()) {
            readers.entry(name).or_default().push(index);
            pending.extend(counts.get(name).map(|count| (*count, index)));
        }
    }
    // Largest first, so that the first count to reach a subtopology or a topic is final.
    let mut is_done = vec![false; all.len()];
    while let Some((count, index)) = pending.pop_last() {
        if std::mem::replace(&mut is_done[index], true) {
            continue;
        }
        for name in all[index].repartition_sink_topics.iter().map(String::as_str) {
            if !counts.contains_key(name) {
                counts.insert(name, count);
                pending.extend(readers.get(name).into_iter().flatten().map(|it| (count, *it)));
            }
        }
    }
    counts
}
