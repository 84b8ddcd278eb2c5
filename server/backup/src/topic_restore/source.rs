//! Finds the point to restore a topic from, and says what exists if there is none, or several topics had the name.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use kafka_protocol::ResponseError;
use prost::Message;

use super::store_failed;
use jangbu_base::protocol::proto::metadata::{State, Topic};
use jangbu_broker::topics::Refusal;
use jangbu_remote::points::{self, PointId};
use jangbu_remote::proto::Point;
use jangbu_remote::{Error, Store};

pub(super) const PARALLEL_READS: usize = 16;
/// The incarnations that a refusal lists, besides the oldest.
const LISTED_MAX: usize = 20;

/// One of the topics that had a name.
#[derive(Debug)]
pub(super) struct Incarnation {
    first: PointId,
    pub(super) last: PointId,
    /// As of `last`.
    pub(super) topic: Topic,
    /// Why the point after `last`, which may have it too, is unreadable.
    doubt: Option<Error>,
}

/// The topic in the point in force at `to_ms`, or else every topic that had the name, oldest first. Never none.
pub(super) async fn find(
    store: &Store,
    name: &str,
    to_ms: Option<i64>,
) -> Result<Vec<Incarnation>, Refusal> {
    let all = points::list(store).await.map_err(store_failed)?;
    let (point, range) = in_force(&all, to_ms)?;
    if to_ms.is_some()
        && let Some(topic) = probe(store, point, name).await.map_err(store_failed)?.topic
    {
        return Ok(vec![Incarnation { first: point, last: point, topic, doubt: None }]);
    }
    let found = incarnations(store, &all, name).await.map_err(store_failed)?;
    match found.last() {
        Some(_) if to_ms.is_none() => Ok(found),
        Some(newest) => absent(format!(
            "the restore point of {} has no topic '{name}'; the newest that has it is of {}",
            point.time(),
            newest.last.time()
        )),
        None => absent(format!("no restore point has a topic '{name}'; {range}")),
    }
}

/// The last of `points` that has a topic of this name. Damaged ones count as lacking it.
pub(super) async fn last_named(
    store: &Store,
    points: &[PointId],
    name: &str,
) -> Result<Option<PointId>, Error> {
    if points.is_empty() {
        return Ok(None);
    }
    match incarnations(store, points, name).await {
        Err(error) if error.is_damage() => Ok(None),
        found => Ok(found?.last().map(|newest| newest.last)),
    }
}

/// Refuses to choose between several.
pub(super) fn only(mut found: Vec<Incarnation>) -> Result<Incarnation, Refusal> {
    if let [Incarnation { topic, .. }, _, ..] = &found[..] {
        let skipped = found.len().saturating_sub(LISTED_MAX + 1);
        let line = |one: &Incarnation| {
            let (count, first, last) =
                (one.topic.partitions.len(), one.first.time(), one.last.time());
            format!(
                "as of {last} (--to {last}), since {first}, with {count} partition{}",
                if count == 1 { "" } else { "s" }
            )
        };
        let lines: Vec<_> = found[..1].iter().chain(&found[1 + skipped..]).map(line).collect();
        let (count, name, list) = (found.len(), &topic.name, lines.join("; "));
        let text =
            format!("the backup has {count} topics that were named '{name}'; choose one: {list}");
        return Err(Refusal::new(ResponseError::InvalidRequest, text));
    }
    let only = found.pop().expect("a search finds one, or fails");
    match &only.doubt {
        Some(error) => {
            let time = only.last.time();
            Err(store_failed(format!(
                "{error}; restore the point before it, of {time} (--to {time})"
            )))
        }
        None => Ok(only),
    }
}

/// The point in force at `to_ms`, and the range of all points in words.
pub(super) fn in_force(all: &[PointId], to_ms: Option<i64>) -> Result<(PointId, String), Refusal> {
    let (Some(&first), Some(&last)) = (all.first(), all.last()) else {
        return absent("there is no restore point yet".to_owned());
    };
    let range = format!("the points range from {} to {}", first.time(), last.time());
    match points::find(all, to_ms) {
        Some(point) => Ok((point, range)),
        None => absent(format!("there is no restore point at or before that time; {range}")),
    }
}

fn absent<T>(text: String) -> Result<T, Refusal> {
    Err(Refusal::new(ResponseError::UnknownTopicOrPartition, text))
}

pub(super) fn metadata(store: &Store, point: &Point) -> Result<State, Error> {
    State::decode(&point.metadata[..]).map_err(|why| store.damaged(&PointId::of(point).name(), why))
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
    let state = metadata(store, &point)?;
    Ok(Probe {
        topic: state.topics.into_iter().find(|topic| topic.name == name),
        next_group: state.restores.is_empty().then_some(state.next_group),
    })
}

/// Whether the points between two have the same topic as these, or none.
fn is_settled(left: &Result<Probe, Error>, right: &Result<Probe, Error>) -> bool {
    let (Ok(left), Ok(right)) = (left, right) else { return false };
    match (&left.topic, &right.topic) {
        (Some(left), Some(right)) => left.id == right.id,
        (None, None) => left.next_group.is_some() && left.next_group == right.next_group,
        _ => false,
    }
}

/// Bisects, so that it reads few of many points.
async fn incarnations(
    store: &Store,
    all: &[PointId],
    name: &str,
) -> Result<Vec<Incarnation>, Error> {
    let (mut probes, mut wanted) = (BTreeMap::new(), vec![0, all.len() - 1]);
    while !wanted.is_empty() {
        let read = move |at: usize| async move {
            match probe(store, all[at], name).await {
                Err(error) if !error.is_damage() => Err(error),
                probed => Ok((at, probed)),
            }
        };
        let read = stream::iter(wanted).map(read).buffered(PARALLEL_READS).boxed();
        probes.extend(read.try_collect::<Vec<_>>().await?);
        let pairs = probes.iter().zip(probes.iter().skip(1));
        let open =
            pairs.filter(|(left, right)| left.0 + 1 < *right.0 && !is_settled(left.1, right.1));
        wanted = open.map(|(left, right)| left.0.midpoint(*right.0)).collect();
    }
    let (mut found, mut damage) = (Vec::<Incarnation>::new(), None);
    for (at, probed) in probes {
        match (probed.map(|probe| probe.topic), found.last_mut()) {
            (Ok(Some(topic)), Some(same)) if same.topic.id == topic.id => {
                (same.last, same.topic, same.doubt) = (all[at], topic, None);
            }
            (Ok(Some(topic)), _) => {
                found.push(Incarnation { first: all[at], last: all[at], topic, doubt: None })
            }
            (Err(error), Some(before)) if before.last == all[at - 1] => before.doubt = Some(error),
            (other, _) => damage = other.err().or(damage),
        }
    }
    damage.filter(|_| found.is_empty()).map_or(Ok(found), Err)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jangbu_remote::testing::Memory;

    #[tokio::test(start_paused = true)]
    async fn a_short_lived_topic_is_found_without_reading_every_point() {
        let store = Memory::new().store();
        let lives = [("a", 1..2), ("b", 20..90), ("c", 77..78), ("b", 140..143), ("d", 200..201)];
        for time_ms in 1..=200_i64 {
            let mut state = State::default();
            for (name, life) in &lives {
                state.next_group += u32::from(life.start <= time_ms);
                let (name, id) = ((*name).to_owned(), life.start.to_be_bytes().into());
                let topic = Topic { name, id, ..Topic::default() };
                state.topics.extend(life.contains(&time_ms).then_some(topic));
            }
            let (manifest, metadata) = (time_ms.unsigned_abs(), state.encode_to_vec());
            let point = Point { manifest, time_ms, metadata, ..Point::default() };
            points::write(&store, &point).await.unwrap();
        }
        for (name, newest) in [("a", &[1][..]), ("b", &[89, 142]), ("c", &[77]), ("e", &[])] {
            let gets = store.stats().gets;
            let found = find(&store, name, None).await.unwrap_or_default();
            assert_eq!(Vec::from_iter(found.iter().map(|one| one.last.time_ms)), newest);
            assert!(store.stats().gets - gets < 50);
        }
        let refusal = only(find(&store, "b", None).await.unwrap()).unwrap_err().message;
        assert!(
            refusal.contains("(--to 1970-01-01T00:00:00.089Z), since 1970-01-01T00:00:00.020Z")
        );
        assert_eq!(only(find(&store, "b", Some(50)).await.unwrap()).unwrap().last.time_ms, 50);
        assert!(find(&store, "b", Some(100)).await.unwrap_err().message.ends_with("00.142Z"));
    }
}
