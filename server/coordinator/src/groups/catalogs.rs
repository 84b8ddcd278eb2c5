//! What the metadata says of topics, made into what groups use of it, once for each version of it that a group of the consumer
//! protocol meets.
//!
//! A catalog shares the topics and the group settings that did not change with the one before. Classic groups, which hardly need it, make do with the last.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jangbu_panics::sync::Mutex;

use super::consumer::{Catalog, Overrides, TopicFacts};
use super::share::Rules;
use crate::runtime::WriteLimit;
use jangbu_base::config::kafka::streams::StreamsSettings;
use jangbu_base::config::kafka::{ASSIGNMENT_INTERVAL, HEARTBEAT_INTERVAL, SESSION_TIMEOUT};
use jangbu_base::resources::journal::Cursor;
use jangbu_broker::topics::OFFSETS_TOPIC;
use jangbu_controller::restores::id_of;
use jangbu_controller::{Image, Topic};

/// The typed form of a group's configs.
pub(crate) fn overrides(set: &BTreeMap<String, String>) -> Overrides {
    let number = |name: &str| set.get(name).and_then(|value| value.parse().ok());
    Overrides {
        session_timeout_ms: number(SESSION_TIMEOUT),
        heartbeat_interval_ms: number(HEARTBEAT_INTERVAL),
        assignment_interval_ms: number(ASSIGNMENT_INTERVAL),
    }
}

/// The newest catalog.
#[derive(Debug)]
pub struct Catalogs {
    newest: Mutex<Newest>,
    is_restricted: bool,
}

/// A catalog, and what it was made from.
#[derive(Debug, Default)]
struct Newest {
    catalog: Arc<Catalog>,
    cursor: Cursor,
    /// `None` if the catalog has no settings of groups yet.
    settings_version: Option<u64>,
    racks: BTreeMap<i32, Arc<str>>,
}

impl Catalogs {
    /// `is_restricted`: whether the node enforces ACLs whatever the cluster's rules.
    pub fn new(is_restricted: bool) -> Self {
        Self { newest: Mutex::default(), is_restricted }
    }

    /// The last catalog, if there is one.
    pub(super) fn last(&self, image: &Image<'_>) -> Arc<Catalog> {
        let last = Arc::clone(&self.newest.lock().catalog);
        if last.layout == 0 { self.of(image) } else { last }
    }

    /// The catalog of what the image says, or a newer one.
    pub fn of(&self, image: &Image<'_>) -> Arc<Catalog> {
        let mut newest = self.newest.lock();
        if newest.catalog.layout < image.layout {
            let mut catalog = read(image, &mut newest);
            catalog.is_restricted = self.is_restricted || image.binds_holder();
            let pending = image.restores.pending.iter();
            let pending = pending.map(|(name, it)| (name.clone(), id_of(it)));
            catalog.restoring = pending.chain(image.incomplete_topics()).collect();
            catalog.write_limit = WriteLimit::of(image, OFFSETS_TOPIC);
            let version = image.group_settings_version;
            if newest.settings_version.replace(version) != Some(version) {
                read_settings(image, &mut catalog);
            }
            newest.catalog = Arc::new(catalog);
        }
        Arc::clone(&newest.catalog)
    }
}

fn read_settings(image: &Image<'_>, catalog: &mut Catalog) {
    let configs = image.group_configs();
    catalog.overrides =
        Arc::new(configs.iter().map(|(group, set)| (group.clone(), overrides(set))).collect());
    let rules = |group: &String| (group.clone(), Rules::from(image.share_settings(group)));
    catalog.share_overrides = Arc::new(configs.keys().map(rules).collect());
    // No group has an empty id.
    catalog.share_defaults = image.share_settings("").into();
    let settings = |set| StreamsSettings::new(set, image.own_configs());
    let own = configs.iter().filter(|(_, set)| set.keys().any(|it| it.starts_with("streams.")));
    catalog.streams_overrides =
        Arc::new(own.map(|(id, set)| (id.clone(), settings(set))).collect());
    catalog.streams_defaults = StreamsSettings::new(&BTreeMap::new(), image.own_configs());
}

fn read(image: &Image<'_>, last: &mut Newest) -> Catalog {
    let racks: BTreeMap<i32, Arc<str>> = image
        .brokers
        .values()
        .filter(|broker| !broker.rack.is_empty())
        .map(|broker| (broker.id, Arc::from(broker.rack.as_str())))
        .collect();
    let facts = |topic: &Arc<Topic>| {
        let of = |brokers: &[i32]| -> BTreeSet<Arc<str>> {
            brokers.iter().filter_map(|broker| racks.get(broker)).cloned().collect()
        };
        let placed = topic.partitions.iter().filter(|_| !racks.is_empty());
        let facts = TopicFacts {
            id: topic.id,
            partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
            racks: placed.map(|placed| of(&placed.brokers)).collect(),
        };
        (topic.name.clone(), facts)
    };
    let changed = image.topic_changes.since(&mut last.cursor).filter(|_| racks == last.racks);
    let Some(changed) = changed else {
        last.racks.clone_from(&racks);
        last.settings_version = None;
        return Catalog::new(image.layout, image.topics().map(facts).collect());
    };
    let mut catalog = Catalog::clone(&last.catalog);
    catalog.layout = image.layout;
    // First, because a new topic may have the name of a deleted one.
    changed.iter().for_each(|id| catalog.remove(*id));
    for (name, facts) in changed.iter().filter_map(|id| image.topic_by_id(*id)).map(facts) {
        catalog.insert(name, facts);
    }
    catalog
}
