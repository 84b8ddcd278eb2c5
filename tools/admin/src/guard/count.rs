//! Counts the records that changes would take from topics, with a few requests for all of them.
//!
//! Invariant: a request that fails or is late leaves its facts unknown.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::LocalBoxFuture;
use jangbu_client::{
    Client, ConsumerConfig, Isolation, PartitionGaps, Position, Topic, TopicPartition, links,
};
use jangbu_external::topic_status::HELD_UNTIL;
use jangbu_terminal::progress::{Progress, Unit};
use jangbu_wire::loss::{Budget, Cause, Change, Contents, Keys, Loss, Needs, assess};
use tokio::time::Instant;

/// For one request with its retries, and for all reads of records together.
const TIMEOUT: Duration = Duration::from_secs(15);
/// How long to wait for a partition without a leader, such as a new one.
const LEADER_WAIT: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(100);

type Offsets = BTreeMap<TopicPartition, i64>;

/// A topic that may lose records.
struct Subject<'a> {
    name: &'a str,
    causes: Vec<Cause>,
    needs: Needs,
    is_tiered: bool,
    /// Empty if the user may not describe the topic.
    places: Vec<TopicPartition>,
}

/// What the brokers have reported of the subjects' partitions.
#[derive(Default)]
struct Facts {
    starts: Offsets,
    ends: Offsets,
    gaps: PartitionGaps,
    local_starts: Offsets,
    unexpired: Offsets,
    bytes: BTreeMap<TopicPartition, u64>,
}

/// The losses of each topic that has any. Sends no request unless a change has a cause.
pub fn losses<'a>(
    client: &'a Client,
    changes: &'a [(String, Change)],
) -> LocalBoxFuture<'a, BTreeMap<String, Vec<Loss>>> {
    Box::pin(count(client, changes))
}

/// Whether a restore or a link's promotion holds back a topic's retention and compaction. True if the broker does not tell.
pub fn is_paused<'a>(client: &'a Client, topic: &'a str) -> LocalBoxFuture<'a, bool> {
    Box::pin(async move {
        let status = known(async {
            let brokers = client.describe_cluster().await?.brokers;
            match brokers.iter().find(|it| it.alive) {
                Some(broker) => links::topic_status(client, broker.id, topic, &[HELD_UNTIL]).await,
                None => Ok(BTreeMap::new()),
            }
        });
        let until_ms = status.await.get(HELD_UNTIL).and_then(|ms| ms.parse::<i64>().ok());
        until_ms.is_none_or(|ms| ms > now_ms())
    })
}

fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

async fn count(client: &Client, changes: &[(String, Change)]) -> BTreeMap<String, Vec<Loss>> {
    let now_ms = now_ms();
    let (mut subjects, mut found) = (Vec::new(), BTreeMap::new());
    for (name, change) in changes {
        let (causes, is_tiered) = (change.causes(now_ms), change.before.is_tiered);
        if !causes.is_empty() {
            let needs = Needs::of(&causes);
            subjects.push(Subject { name, causes, needs, is_tiered, places: Vec::new() });
        }
    }
    if subjects.is_empty() {
        return found;
    }
    let topics = known(client.list_topics_at_controller()).await;
    let by_name: BTreeMap<_, _> = topics.iter().map(|it| (it.name.as_str(), it)).collect();
    for subject in &mut subjects {
        let (name, topic) = (subject.name, by_name.get(subject.name));
        let partitions = topic.into_iter().flat_map(|it| &it.partitions);
        subject.places = partitions.map(|it| TopicPartition::new(name, it.number)).collect();
    }
    let facts = Facts::read(client, &subjects, &topics).await;
    let (mut budget, deadline) = (Budget::default(), Instant::now() + TIMEOUT);
    let mut progress = Progress::new(subjects.len() as u64, Unit::Items("topics checked"));
    for (done, subject) in (1..).zip(&subjects) {
        let mut partitions = Vec::new();
        for place in &subject.places {
            let mut contents = facts.contents(place, subject.is_tiered);
            if let Some((offsets, records)) = facts.offsets(place).zip(contents.records)
                && subject.needs.keys
                && budget.admit(records)
            {
                let reading = read_keys(client, place, offsets, &mut budget);
                let keys = tokio::time::timeout_at(deadline, reading).await.ok().flatten();
                contents = contents.with_keys(keys.as_ref());
            }
            partitions.push(contents);
        }
        if partitions.is_empty() {
            partitions.push(Contents::default());
        }
        found.insert(subject.name.to_owned(), assess(&subject.causes, &partitions));
        if progress.is_due() {
            progress.show(done, 0);
        }
    }
    progress.finish();
    found.retain(|_, losses| !losses.is_empty());
    found
}

/// The response, or nothing.
async fn known<T: Default>(request: impl Future<Output = jangbu_client::Result<T>>) -> T {
    tokio::time::timeout(TIMEOUT, request).await.ok().and_then(Result::ok).unwrap_or_default()
}

fn places(subjects: &[Subject<'_>], wanted: impl Fn(&Subject<'_>) -> bool) -> Vec<TopicPartition> {
    subjects.iter().filter(|it| wanted(it)).flat_map(|it| it.places.iter().cloned()).collect()
}

impl Facts {
    async fn read(client: &Client, subjects: &[Subject<'_>], topics: &[Arc<Topic>]) -> Self {
        let (all, mut facts) = (places(subjects, |_| true), Self::default());
        let deadline = Instant::now() + LEADER_WAIT;
        loop {
            facts.starts = known(client.offsets(&all, Position::Earliest)).await;
            if facts.starts.len() == all.len() || Instant::now() >= deadline {
                break;
            }
            tokio::time::sleep(POLL).await;
        }
        if facts.starts.is_empty() {
            return facts;
        }
        (facts.ends, facts.gaps) = known(client.ends_with_gaps(&all, Isolation::Uncommitted)).await;
        let tiered = places(subjects, |it| it.is_tiered);
        if !tiered.is_empty() {
            facts.local_starts = known(client.local_start_offsets(&tiered)).await;
        }
        let times: BTreeSet<i64> = subjects.iter().filter_map(|it| it.needs.before_ms).collect();
        for time in times {
            let aging = places(subjects, |it| it.needs.before_ms == Some(time));
            facts.unexpired.extend(known(client.offsets(&aging, Position::Timestamp(time))).await);
        }
        let sized: BTreeSet<_> =
            subjects.iter().filter(|it| it.needs.bytes).map(|it| it.name).collect();
        let mut led = BTreeMap::<_, Vec<_>>::new();
        for topic in topics.iter().filter(|it| sized.contains(it.name.as_str())) {
            for partition in &topic.partitions {
                let place = TopicPartition::new(topic.name.as_str(), partition.number);
                led.entry(partition.leader).or_default().push(place);
            }
        }
        for (leader, places) in led {
            let Some(leader) = leader else { continue };
            let storage = known(client.storage_of_broker(leader)).await;
            for place in places {
                let bytes = storage.partitions.get(&place).map(|it| it.logical.live_bytes);
                facts.bytes.extend(bytes.map(|bytes| (place, bytes)));
            }
        }
        facts
    }

    fn offsets(&self, place: &TopicPartition) -> Option<Range<i64>> {
        Some(*self.starts.get(place)?..*self.ends.get(place)?)
    }

    fn contents(&self, place: &TopicPartition, is_tiered: bool) -> Contents {
        let Some(Range { start, end }) = self.offsets(place) else { return Contents::default() };
        let gaps = self.gaps.of(place);
        let below = |offsets: &Offsets| Some(gaps.records(start..*offsets.get(place)?));
        let remote = if is_tiered { below(&self.local_starts) } else { Some(0) };
        Contents {
            records: Some(gaps.records(start..end)),
            expired: below(&self.unexpired),
            // Brokers report only the local size.
            bytes: self.bytes.get(place).copied().filter(|_| remote == Some(0)),
            remote,
            ..Contents::default()
        }
    }
}

/// `None` if the records cannot be read, exceed the budget, or end in an open transaction.
async fn read_keys(
    client: &Client,
    place: &TopicPartition,
    offsets: Range<i64>,
    budget: &mut Budget,
) -> Option<Keys> {
    let (topic, partition, mut keys) = (&*place.topic, place.partition, Keys::default());
    if client.stable_offset(topic, partition).await.ok()? < offsets.end {
        return None;
    }
    let config = ConsumerConfig::default()
        .with_wait_max(Duration::ZERO)
        .with_isolation(Isolation::Committed);
    let mut consumer = client.consumer(config);
    consumer.assign(topic, partition, offsets.start);
    while consumer.position(topic, partition).is_none_or(|at| at < offsets.end) {
        for received in consumer.poll(POLL).await.ok()? {
            let (key, value) = (received.record.key.as_deref(), received.record.value.as_deref());
            if received.offset < offsets.end && !keys.read(key, value, budget) {
                return None;
            }
        }
    }
    Some(keys)
}
