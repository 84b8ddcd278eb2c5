//! Finds the point to restore a topic from, and says what exists if there is none.

use kafka_protocol::ResponseError;
use prost::Message;

use jangbu_base::protocol::proto::metadata::{State, Topic};
use jangbu_broker::topics::Refusal;
use jangbu_remote::points::{self, PointId};
use jangbu_remote::{Error, Store};

/// The point in force at `to_ms`, or else the newest that has the topic.
pub(super) async fn find(
    store: &Store,
    name: &str,
    to_ms: Option<i64>,
) -> Result<(PointId, Topic), Refusal> {
    let failed = |error: Error| Refusal::new(ResponseError::KafkaStorageError, error.to_string());
    let absent = |text: String| Err(Refusal::new(ResponseError::UnknownTopicOrPartition, text));
    let all = points::list(store).await.map_err(failed)?;
    let (Some(&first), Some(&last)) = (all.first(), all.last()) else {
        return absent("there is no restore point yet".to_owned());
    };
    let range = format!("the points range from {} to {}", first.time(), last.time());
    let Some(point) = points::find(&all, to_ms) else {
        return absent(format!("there is no restore point at or before that time; {range}"));
    };
    if let Some(topic) = probe(store, point, name).await.map_err(failed)?.topic {
        return Ok((point, topic));
    }
    match newest_with(store, &all, name).await.map_err(failed)? {
        Some(found) if to_ms.is_none() => Ok(found),
        Some((newest, _)) => absent(format!(
            "the restore point of {} has no topic '{name}'; the newest that has it is of {}",
            point.time(),
            newest.time()
        )),
        None => absent(format!("no restore point has a topic '{name}'; {range}")),
    }
}

#[derive(Default)]
struct Probe {
    topic: Option<Topic>,
    /// No topic has appeared between two points that have the same.
    next_group: Option<u32>,
}

async fn probe(store: &Store, id: PointId, name: &str) -> Result<Probe, Error> {
    let point = match points::load(store, id).await {
        // It has just expired.
        Err(Error::Missing { .. }) => return Ok(Probe::default()),
        point => point?,
    };
    let state = State::decode(&point.metadata[..]).map_err(|why| store.damaged(&id.name(), why))?;
    Ok(Probe {
        topic: state.topics.into_iter().find(|topic| topic.name == name),
        next_group: state.restores.is_empty().then_some(state.next_group),
    })
}

/// Bisects, so that it reads few of many points. Fails if a damaged one might be the answer.
async fn newest_with(
    store: &Store,
    all: &[PointId],
    name: &str,
) -> Result<Option<(PointId, Topic)>, Error> {
    // No point from `end` on has the topic.
    let (mut end, mut end_group) = (all.len(), None);
    let mut probes = vec![(0, probe(store, all[0], name).await)];
    while let Some((at, probed)) = probes.pop() {
        let group = probed.as_ref().ok().filter(|p| p.topic.is_none()).and_then(|p| p.next_group);
        let is_settled = at + 1 == end || group.is_some() && group == end_group;
        if !is_settled && !probed.as_ref().is_err_and(Error::is_outage) {
            let middle = at.midpoint(end);
            probes.extend([(at, probed), (middle, probe(store, all[middle], name).await)]);
        } else if let Some(topic) = probed?.topic {
            return Ok(Some((all[at], topic)));
        } else {
            (end, end_group) = (at, group);
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jangbu_remote::proto::Point;
    use jangbu_remote::testing::Memory;

    #[tokio::test(start_paused = true)]
    async fn a_short_lived_topic_is_found_without_reading_every_point() {
        let store = Memory::new().store();
        let lives = [("a", 1..2), ("b", 20..90), ("c", 77..78), ("b", 140..143), ("d", 200..201)];
        for time_ms in 1..=200_i64 {
            let mut state = State::default();
            for (name, life) in &lives {
                state.next_group += u32::from(life.start <= time_ms);
                let topic = Topic { name: (*name).to_owned(), ..Topic::default() };
                state.topics.extend(life.contains(&time_ms).then_some(topic));
            }
            let (manifest, metadata) = (time_ms.unsigned_abs(), state.encode_to_vec());
            let point = Point { manifest, time_ms, metadata, ..Point::default() };
            points::write(&store, &point).await.unwrap();
        }
        for (name, newest) in [("a", Some(1)), ("b", Some(142)), ("c", Some(77)), ("e", None)] {
            let gets = store.stats().gets;
            assert_eq!(find(&store, name, None).await.ok().map(|(at, _)| at.time_ms), newest);
            assert!(store.stats().gets - gets < 40);
        }
        assert_eq!(find(&store, "b", Some(50)).await.unwrap().0.time_ms, 50);
        assert!(find(&store, "b", Some(100)).await.unwrap_err().message.ends_with("00.142Z"));
    }
}
