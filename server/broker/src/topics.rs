//! Topics: Kafka's rules for names, creating one and waiting for it.

pub mod creation;
pub mod deletion;
pub mod factor;
pub mod growth;
pub mod mirror;
pub mod movement;
pub mod quota;
pub mod trimming;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::ResponseError;
use uuid::Uuid;

use crate::{Broker, Lookup};
pub use jangbu_base::config::kafka::{
    OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC, is_internal,
};
use jangbu_boxed::boxed;
use jangbu_controller::{Candidate, NewTopic, TopicPartition, candidates, place};
use jangbu_wire::topic::NAME_BYTES_MAX;
pub use jangbu_wire::topic::is_valid_name;

/// What Kafka keeps its metadata in.
const METADATA_TOPIC: &str = "__cluster_metadata";
/// How long a request waits at most for new partitions to have leaders.
const READY_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a topic cannot be created, as Kafka reports it.
#[derive(Debug, Clone)]
pub struct Refusal {
    pub code: ResponseError,
    pub message: String,
}

impl Refusal {
    pub fn new(code: ResponseError, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// An authorization failure, with Kafka's message.
    pub fn denied(code: ResponseError) -> Self {
        Self::new(code, crate::error_codes::denial_message(code))
    }
}

impl From<jangbu_controller::Error> for Refusal {
    fn from(error: jangbu_controller::Error) -> Self {
        Self::new(crate::error_codes::controller_code(&error), error.to_string())
    }
}

/// Sees what other brokers have acknowledged before now. A node that is cut off goes by what it knows.
#[boxed]
pub async fn catch_up(broker: &Broker) {
    if let Err(error) = broker.controller.linearize().await {
        jangbu_log::debug!(%error, "failed to sync with the controller; metadata may be stale");
    }
}

/// Refuses new `configs` with which the schema registry or the transaction coordinator could lose records, or that a
/// link would overwrite.
///
/// # Errors
/// POLICY_VIOLATION.
pub fn check_protected(
    topic: &jangbu_controller::Topic,
    configs: &BTreeMap<String, String>,
) -> Result<(), Refusal> {
    mirror::check_configs(topic, configs)?;
    let is_changed = |name: &&str| configs.get(*name) != topic.configs.get(*name);
    match ["cleanup.policy", "jangbu.durability"].into_iter().find(is_changed) {
        Some(name) if matches!(topic.name.as_str(), SCHEMAS_TOPIC | TRANSACTIONS_TOPIC) => {
            let text = format!("{name} of {} cannot be changed", topic.name);
            Err(Refusal::new(ResponseError::PolicyViolation, text))
        }
        _ => Ok(()),
    }
}

/// Checks a new topic's name, alone and against the topics that exist: `.` and `_` are one in
/// Kafka's metrics, so names that differ only in them are refused.
///
/// # Errors
/// INVALID_TOPIC_EXCEPTION, TOPIC_ALREADY_EXISTS, TOPIC_AUTHORIZATION_FAILED.
pub fn check_name(broker: &Broker, name: &str) -> Result<(), Refusal> {
    if !is_valid_name(name) {
        let rule = format!(
            "topic name '{name}' is invalid: it must be 1 to {NAME_BYTES_MAX} characters from \
             a-z, A-Z, 0-9, '.', '_' and '-', and must not be '.' or '..'"
        );
        return Err(Refusal::new(ResponseError::InvalidTopicException, rule));
    }
    if name == METADATA_TOPIC {
        let text = format!("Creation of internal topic {METADATA_TOPIC} is prohibited.");
        return Err(Refusal::new(ResponseError::TopicAuthorizationFailed, text));
    }
    let image = broker.controller.image();
    if image.topic(name).is_some() {
        let text = format!("Topic '{name}' already exists.");
        return Err(Refusal::new(ResponseError::TopicAlreadyExists, text));
    }
    if image.restores.reserves(name) {
        let text = format!("Topic '{name}' is being restored from a backup.");
        return Err(Refusal::new(ResponseError::TopicAlreadyExists, text));
    }
    if let Some(other) = image.colliding_topic(name) {
        let text = format!("Topic '{name}' collides with existing topic: {}", other.name);
        return Err(Refusal::new(ResponseError::InvalidTopicException, text));
    }
    Ok(())
}

/// Replicas for `count` more partitions of a topic that has `existing` ones.
///
/// # Errors
/// INVALID_REPLICATION_FACTOR when there are too few brokers, or too few of them are alive for a majority.
pub fn assign(
    broker: &Broker,
    replication_factor: usize,
    existing: &[TopicPartition],
    count: usize,
) -> Result<Vec<Vec<i32>>, Refusal> {
    let mut candidates = candidates(&broker.controller.image());
    candidates.retain(|candidate| !candidate.closed);
    check_factor(&candidates, replication_factor)?;
    narrow(&mut candidates, &suspects(broker), replication_factor);
    let existing: Vec<Vec<i32>> = existing.iter().map(|p| p.brokers.clone()).collect();
    Ok(place(&candidates, &existing, replication_factor, count))
}

/// Brokers that this node has lost contact with, or that give up leadership, for example because they are stopping. The
/// metadata marks a broker as dead only later.
fn suspects(broker: &Broker) -> BTreeSet<i32> {
    let own = broker.steps_back().then_some(broker.id());
    let states = broker.peers.states();
    let states = states.borrow();
    // Incarnation 0: this node has just started and has not connected to the peer yet.
    let peers = states.iter().filter(|(_, s)| s.steps_back || (!s.alive && s.incarnation != 0));
    peers.map(|(id, _)| *id).chain(own).collect()
}

/// Makes suspects the last resort, as far as the others suffice. A partition whose first replica is unreachable takes seconds
/// to elect its first leader.
fn narrow(candidates: &mut [Candidate], suspects: &BTreeSet<i32>, replication_factor: usize) {
    let is_sound = |candidate: &Candidate| candidate.usable && !suspects.contains(&candidate.id);
    if candidates.iter().filter(|candidate| is_sound(candidate)).count() > replication_factor / 2 {
        for candidate in candidates {
            candidate.usable = is_sound(candidate);
        }
    }
}

fn check_factor(candidates: &[Candidate], replication_factor: usize) -> Result<(), Refusal> {
    let refuse = |why: String| {
        let text = format!("Unable to replicate the partition {replication_factor} time(s): {why}");
        Refusal::new(ResponseError::InvalidReplicationFactor, text)
    };
    let usable = candidates.iter().filter(|candidate| candidate.usable).count();
    if usable == 0 {
        return Err(refuse(
            "All brokers are currently fenced, or have all their log directories cordoned."
                .to_owned(),
        ));
    }
    if replication_factor > candidates.len() {
        return Err(refuse(format!(
            "The target replication factor of {replication_factor} cannot be reached because only {} broker(s) are \
             registered or some brokers have all their log directories cordoned.",
            candidates.len()
        )));
    }
    // Unlike Kafka's, a partition needs a majority of its replicas to begin.
    if usable <= replication_factor / 2 {
        return Err(refuse(format!(
            "a majority of its replicas must be on live brokers, and only {usable} broker(s) are alive and take new replicas."
        )));
    }
    Ok(())
}

/// Checks lists of brokers that a client has chosen, one a partition; `replication_factor` is that of partitions
/// that exist. The `holders` have the partition already, so they may keep it even if they take no new replicas.
///
/// # Errors
/// INVALID_REPLICA_ASSIGNMENT with Kafka's text.
pub fn check_assignments(
    broker: &Broker,
    lists: &[Vec<i32>],
    replication_factor: Option<usize>,
    holders: &[i32],
) -> Result<(), Refusal> {
    let mut candidates = candidates(&broker.controller.image());
    candidates
        .iter_mut()
        .for_each(|candidate| candidate.closed &= !holders.contains(&candidate.id));
    check_lists(&candidates, lists, replication_factor)
        .map_err(|text| Refusal::new(ResponseError::InvalidReplicaAssignment, text))
}

fn check_lists(
    candidates: &[Candidate],
    lists: &[Vec<i32>],
    replication_factor: Option<usize>,
) -> Result<(), String> {
    let of = "The manual partition assignment includes";
    let mut expected = replication_factor;
    for list in lists {
        let Some(first) = list.first() else { return Err(format!("{of} an empty replica list.")) };
        let mut sorted = list.clone();
        sorted.sort_unstable();
        if let Some(pair) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(format!("{of} the broker {} more than once.", pair[0]));
        }
        let known = |id: &i32| candidates.iter().find(|candidate| candidate.id == *id);
        if let Some(missing) = sorted.iter().find(|id| known(id).is_none()) {
            return Err(format!("{of} broker {missing}, but no such broker is registered."));
        }
        if let Some(closed) = sorted.iter().find(|id| known(id).is_some_and(|it| it.closed)) {
            return Err(format!("{of} broker {closed}, but all its log directories are cordoned."));
        }
        match expected {
            Some(expected) if expected != list.len() => {
                return Err(format!(
                    "{of} a partition with {} replica(s), but this is not consistent with previous partitions, which \
                     have {expected} replica(s).",
                    list.len()
                ));
            }
            _ => expected = Some(list.len()),
        }
        let usable = list.iter().filter(|id| known(id).is_some_and(|c| c.usable)).count();
        if usable <= list.len() / 2 {
            return Err(format!(
                "{of} the brokers {list:?} for a partition with preferred leader {first}, but \
                 only {usable} of them are alive; a majority is required."
            ));
        }
    }
    Ok(())
}

/// Refuses new partitions that could store nothing, because no majority of their replicas has disk space.
pub fn check_space(broker: &Broker, topic: &str, partitions: &[Vec<i32>]) -> Result<(), Refusal> {
    for replicas in partitions {
        let full: Vec<_> = replicas.iter().filter(|node| broker.is_full(**node)).collect();
        if !full.is_empty() && 2 * full.len() >= replicas.len() {
            let cause = format!("the disk is nearly full on broker(s) {full:?}");
            let text = broker.disk.refuse(format_args!("new partitions of {topic}"), cause);
            return Err(Refusal::new(ResponseError::KafkaStorageError, text));
        }
    }
    Ok(())
}

/// Creates a topic, whose partitions may have no leaders yet ([`wait_until_ready`]).
///
/// # Errors
/// As the controller reports it.
#[boxed]
pub async fn create(
    broker: &Broker,
    name: String,
    partitions: Vec<Vec<i32>>,
    configs: BTreeMap<String, String>,
) -> Result<Uuid, Refusal> {
    if !is_internal(&name) {
        check_space(broker, &name, &partitions)?;
    }
    let replication_factor = partitions.first().map_or(0, Vec::len);
    let topic = NewTopic { name: name.clone(), partitions, configs };
    let id = broker.controller.create_topic(topic).await?;
    factor::log_warning(&name, replication_factor);
    Ok(id)
}

/// Waits until all partitions of the topic have leaders; those that run here run, and the others' are reported.
#[boxed]
pub async fn wait_until_ready(broker: &Broker, id: Uuid) {
    let ready = async {
        let (mut started, mut image) = (broker.replicas.changes(), broker.controller.changes());
        loop {
            let Some(topic) = broker.topic_by_id(id) else { return };
            let mut all_led = true;
            for (index, placed) in topic.partitions.iter().enumerate() {
                match broker.partition(&topic, i32::try_from(index).unwrap_or(i32::MAX)) {
                    Lookup::Here(partition) => {
                        partition.wait_for_leader(READY_TIMEOUT).await;
                    }
                    Lookup::Fenced => {}
                    Lookup::Elsewhere | Lookup::Unknown => {
                        let here = placed.replica_of(broker.id()).is_some();
                        all_led &= !here && broker.leader_of(placed.group).is_some();
                    }
                }
            }
            let stopped = tokio::select! {
                () = std::future::ready(()), if all_led => return,
                changed = started.changed() => changed.is_err(),
                changed = image.changed() => changed.is_err(),
            };
            if stopped {
                return;
            }
        }
    };
    if tokio::time::timeout(READY_TIMEOUT, ready).await.is_err() {
        jangbu_log::warn!(topic = %id, "partitions are not ready after {READY_TIMEOUT:?}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn brokers(usable: &[bool]) -> Vec<Candidate> {
        let candidate =
            |(id, usable): (i32, &bool)| Candidate { id, usable: *usable, ..Candidate::default() };
        (1..).zip(usable).map(candidate).collect()
    }

    #[test]
    fn a_factor_needs_as_many_brokers_and_a_majority_that_lives() {
        let refused = |usable: &[bool], factor| {
            check_factor(&brokers(usable), factor).err().map(|refusal| refusal.message)
        };
        assert_eq!(refused(&[true, true, false], 3), None);
        assert_eq!(
            refused(&[true], 3).unwrap(),
            "Unable to replicate the partition 3 time(s): The target replication factor of 3 cannot be reached because \
             only 1 broker(s) are registered or some brokers have all their log directories cordoned."
        );
        assert!(refused(&[true, false, false], 3).unwrap().contains("only 1 broker(s) are alive"));
        assert!(refused(&[false], 1).unwrap().contains("All brokers are currently fenced"));
    }

    #[test]
    fn a_suspect_leads_nothing_and_a_dead_broker_is_chosen_but_no_closed_one() {
        let placed = |mut candidates: Vec<Candidate>, suspects: &[i32]| {
            narrow(&mut candidates, &suspects.iter().copied().collect(), 3);
            place(&candidates, &[], 3, 2)
        };
        assert_eq!(placed(brokers(&[true; 3]), &[1]), [[2, 3, 1], [3, 2, 1]]);
        let needed = placed(brokers(&[false, false, true, true]), &[4]);
        assert!(needed.iter().all(|replicas| replicas.contains(&4)), "{needed:?}");
        let mut four = brokers(&[true, true, true, false]);
        four[0].closed = true;
        assert_eq!(placed(four, &[]), [[2, 3, 4], [3, 2, 4]]);
    }

    #[test]
    fn chosen_brokers_are_known_distinct_even_and_mostly_alive() {
        let brokers = brokers(&[true, true, false]);
        let refused = |lists: &[&[i32]], factor| {
            let lists: Vec<Vec<i32>> = lists.iter().map(|list| list.to_vec()).collect();
            check_lists(&brokers, &lists, factor).err()
        };
        assert_eq!(refused(&[&[1, 2, 3], &[3, 1, 2]], None), None);
        let of = "The manual partition assignment includes";
        for (lists, factor, text) in [
            (&[&[][..]][..], None, format!("{of} an empty replica list.")),
            (&[&[2, 9]], None, format!("{of} broker 9, but no such broker is registered.")),
            (&[&[2, 1, 2]], None, format!("{of} the broker 2 more than once.")),
            (
                &[&[1], &[1, 2]],
                None,
                format!(
                    "{of} a partition with 2 replica(s), but this is not consistent with previous partitions, which have 1 \
                     replica(s)."
                ),
            ),
        ] {
            assert_eq!(refused(lists, factor).as_ref(), Some(&text));
        }
        assert!(refused(&[&[1, 2]], Some(1)).is_some(), "the topic has one replica each");
        assert!(refused(&[&[2, 3]], None).unwrap().contains("only 1 of them are alive"));
    }

    #[test]
    fn names_follow_kafkas_rules() {
        for name in ["a", "A.b_c-9", "...", &"x".repeat(249)] {
            assert!(is_valid_name(name), "{name}");
        }
        for name in ["", ".", "..", "a b", "a/b", "ä", &"x".repeat(250)] {
            assert!(!is_valid_name(name), "{name}");
        }
    }
}
