//! How a consumer applies Fetch responses.

mod broker;
mod epochs;
mod runtimes;
mod sessions;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::fetch_response::{EpochEndOffset, PartitionData};

use uuid::Uuid;

use super::request::{Asked, Fetched, Part, read_part};
use crate::batch::{Builder, Identity};
use crate::cluster::BrokerId;
use crate::{
    Client, Compression, Consumer, ConsumerConfig, Error, ErrorCode, Isolation, OffsetReset,
    Record, Result, TopicPartition,
};

fn batch(base: i64, count: u8) -> BytesMut {
    let mut builder = Builder::new();
    for number in 0..count {
        builder.push(&Record::new(None::<Bytes>, vec![number]), 0);
    }
    let sealed = builder.seal(Compression::None, None).unwrap().stamp(Identity::NONE, -1);
    let mut bytes = BytesMut::from(&sealed.into_bytes()[..]);
    bytes[..8].copy_from_slice(&base.to_be_bytes());
    bytes
}

fn ends(from: i64, bytes: BytesMut) -> (Vec<i64>, bool) {
    let data = PartitionData::default().with_records(Some(bytes.freeze()));
    let part = read_part(0, from, data, Isolation::Uncommitted);
    (part.batches.iter().map(|batch| batch.end_offset).collect(), part.corrupt.is_some())
}

fn fetched(partition: i32, offset: i64, result: Result<Vec<Part>>) -> Fetched {
    let (place, topic_id) = (TopicPartition::new("t", partition), Uuid::nil());
    let asked = vec![Asked {
        place,
        topic_id,
        offset,
        last_epoch: -1,
        leader_epoch: -1,
        gaps_until: 0,
        is_follower: false,
        is_new: false,
    }];
    Fetched {
        broker: BrokerId(1),
        channel: Box::default(),
        sent: std::time::Instant::now(),
        asked,
        result,
    }
}

/// A broker's response to a consumer that asked for this offset.
fn response(partition: i32, offset: i64, data: PartitionData) -> Fetched {
    fetched(partition, offset, Ok(vec![read_part(0, offset, data, Isolation::Uncommitted)]))
}

fn records(base: i64) -> PartitionData {
    PartitionData::default().with_records(Some(batch(base, 3).freeze()))
}

fn out_of_range() -> PartitionData {
    PartitionData::default().with_error_code(ErrorCode::OffsetOutOfRange.code())
}

fn consumer() -> Consumer {
    let mut consumer = Client::alone().consumer(ConsumerConfig::default());
    (0..2).for_each(|partition| consumer.assign("t", partition, 5));
    consumer
}

#[tokio::test]
async fn an_error_comes_once_and_before_what_other_partitions_have() {
    let mut consumer = consumer();
    for _ in 0..3 {
        consumer.fetched(response(0, 5, out_of_range()));
    }
    consumer.fetched(response(1, 5, records(5)));
    let error = consumer.next_record().await.unwrap_err();
    assert!(matches!(error, Error::OffsetOutOfRange { partition: 0, .. }), "{error}");
    let next = consumer.next_record().await.unwrap();
    assert_eq!((next.partition, next.offset), (1, 5));
}

#[tokio::test]
async fn a_partition_that_keeps_failing_does_not_starve_the_others() {
    let mut consumer = consumer();
    let code = ErrorCode::TopicAuthorizationFailed;
    let denied = || response(0, 5, PartitionData::default().with_error_code(code.code()));
    consumer.fetched(denied());
    assert_eq!(consumer.next_record().await.unwrap_err().code(), Some(code));
    consumer.fetched(denied());
    consumer.fetched(response(1, 5, records(5)));
    assert_eq!(consumer.poll(std::time::Duration::ZERO).await.unwrap().len(), 3);
    assert_eq!(consumer.next_record().await.unwrap_err().code(), Some(code));
}

#[tokio::test]
async fn a_fetch_that_fails_as_a_whole_names_what_was_to_be_read() {
    let mut consumer = consumer();
    let result = Err(Error::malformed("a response", "it is no Kafka broker"));
    consumer.fetched(fetched(1, 5, result));
    let error = consumer.next_record().await.unwrap_err();
    assert_eq!((error.topic(), error.partition(), error.offset()), (Some("t"), Some(1), Some(5)));
}

#[tokio::test]
async fn an_error_comes_behind_what_lies_before_it_and_not_after_a_seek() {
    let mut consumer = consumer();
    consumer.fetched(response(0, 5, records(5)));
    consumer.fetched(response(0, 8, out_of_range()));
    for offset in 5..8 {
        assert_eq!(consumer.next_record().await.unwrap().offset, offset);
    }
    consumer.seek("t", 0, 5);
    consumer.fetched(response(0, 8, out_of_range()));
    consumer.fetched(response(0, 5, records(5)));
    assert_eq!(consumer.next_record().await.unwrap().offset, 5);
}

#[tokio::test]
async fn a_reader_goes_on_where_the_log_was_cut_or_is_told_of_it() {
    let cut_at = |end| {
        let end = EpochEndOffset::default().with_epoch(1).with_end_offset(end);
        PartitionData::default().with_diverging_epoch(end)
    };
    let place = TopicPartition::new("t", 0);
    for (reset, next) in
        [(OffsetReset::Error, None), (OffsetReset::Auto, Some(6)), (OffsetReset::Latest, Some(6))]
    {
        let mut consumer = consumer();
        consumer.config.offset_reset = reset;
        consumer.fetched(response(0, 5, records(5)));
        assert_eq!(consumer.next_record().await.unwrap().offset, 5);
        consumer.fetched(response(0, 8, cut_at(7)));
        assert!(consumer.buffer.ready.is_empty(), "what lies behind is read again");
        consumer.fetched(response(0, 6, records(6)));
        for offset in 6..9 {
            assert_eq!(consumer.next_record().await.unwrap().offset, offset);
        }
        consumer.fetched(response(0, 9, cut_at(6)));
        match next {
            Some(next) => assert_eq!(consumer.assigned[&place].next, next),
            None => {
                let error = consumer.next_record().await.unwrap_err();
                assert!(matches!(error, Error::OffsetOutOfRange { offset: 9, .. }), "{error}");
            }
        }
    }
}

#[tokio::test]
async fn a_gap_is_no_lag_and_no_loss() {
    const END: i64 = 1 << 40;
    let with_gap = |partition, start, data| {
        let mut part = read_part(0, 5, data, Isolation::Uncommitted);
        part.gaps = Some(crate::Gaps::from_bounds(&[start, END]));
        fetched(partition, 5, Ok(vec![part]))
    };
    let mut consumer = consumer();
    consumer.fetched(with_gap(0, 8, records(5).with_high_watermark(END + 2)));
    assert_eq!(consumer.lag("t", 0), Some(5));
    consumer.fetched(with_gap(1, 5, out_of_range()));
    assert_eq!(consumer.position("t", 1), Some(END));
    assert!(consumer.errors.is_empty() && consumer.take_skipped().is_empty());
}

#[tokio::test]
async fn a_paused_partition_keeps_what_is_buffered_and_in_flight() {
    let mut consumer = consumer();
    consumer.fetched(response(0, 5, records(5)));
    consumer.fetched(response(1, 5, records(5)));
    assert_eq!(consumer.next_record().await.unwrap().offset, 5);
    consumer.pause("t", 0);
    consumer.fetched(response(0, 8, records(8)));
    assert_eq!(polled(&mut consumer).await, [(1, 5), (1, 6), (1, 7)]);
    assert_eq!(consumer.position("t", 0), Some(6));
    consumer.resume("t", 0);
    assert_eq!(polled(&mut consumer).await, [(0, 6), (0, 7), (0, 8), (0, 9), (0, 10)]);
}

#[tokio::test]
async fn paused_partitions_keep_no_more_than_the_prefetch_limit() {
    let mut consumer = consumer();
    consumer.config.prefetch_bytes_max = 1;
    for partition in 0..2 {
        consumer.fetched(response(partition, 5, records(5)));
        consumer.pause("t", partition);
    }
    let next = consumer.assigned.values().map(|assigned| (assigned.held.len(), assigned.next));
    assert_eq!(next.collect::<Vec<_>>(), [(1, 8), (0, 5)]);
}

async fn polled(consumer: &mut Consumer) -> Vec<(i32, i64)> {
    let records = consumer.poll(std::time::Duration::ZERO).await.unwrap();
    records.iter().map(|received| (received.partition, received.offset)).collect()
}

#[tokio::test]
async fn a_reset_waits_until_the_records_before_it_are_returned() {
    let mut consumer = consumer();
    consumer.config.offset_reset = OffsetReset::Latest;
    consumer.fetched(response(0, 5, records(5)));
    consumer.fetched(response(0, 8, out_of_range()));
    assert_eq!(consumer.position("t", 0), Some(5));
    assert_eq!(polled(&mut consumer).await.len(), 3);
    consumer.fetched(response(0, 8, out_of_range()));
    assert_eq!(consumer.position("t", 0), None);
}

#[tokio::test]
async fn offsets_that_compaction_has_removed_hold_no_commit_back() {
    for is_batch in [false, true] {
        let mut consumer = consumer();
        (consumer.is_tracking, consumer.store) = (true, crate::OffsetStore::new(true));
        consumer.assign("t", 0, 5);
        // Offsets 5 and 6 are gone, and so are 10 and 11 at the end of the batch.
        let mut bytes = batch(7, 3);
        bytes[23..27].copy_from_slice(&4_i32.to_be_bytes());
        let crc = crc32c::crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        consumer.fetched(response(
            0,
            5,
            PartitionData::default().with_records(Some(bytes.freeze())),
        ));
        let wait = std::time::Duration::ZERO;
        let records = match is_batch {
            true => consumer.poll_batch(wait).await.unwrap().unwrap().records().unwrap(),
            false => consumer.poll(wait).await.unwrap(),
        };
        let tracker = consumer.assigned[&TopicPartition::new("t", 0)].tracker.clone();
        let commits = [1, 0, 2].map(|at| {
            consumer.offset_store().mark_processed(&records[at]);
            tracker.lock().committable(12)
        });
        assert_eq!(commits, [7, 9, 12]);
    }
}

#[test]
fn whole_batches_below_the_offset_are_skipped_and_one_around_it_is_kept() {
    let both = || BytesMut::from(&[batch(10, 5), batch(15, 5)].concat()[..]);
    assert_eq!(ends(12, both()), (vec![15, 20], false));
    assert_eq!(ends(15, both()), (vec![20], false));
}

#[test]
fn a_batch_cut_off_at_the_end_is_left_for_the_next_fetch() {
    let mut bytes = BytesMut::from(&[batch(0, 3), batch(3, 3)].concat()[..]);
    bytes.truncate(bytes.len() - 1);
    assert_eq!(ends(0, bytes), (vec![3], false));
}

#[test]
fn what_stands_before_a_corrupt_batch_is_kept() {
    let mut bytes = BytesMut::from(&[batch(0, 3), batch(3, 3)].concat()[..]);
    let last = bytes.len() - 1;
    bytes[last] ^= 1;
    assert_eq!(ends(0, bytes), (vec![3], true));
}

#[tokio::test]
async fn responses_shrink_until_they_arrive_in_time() {
    let [broker] = broker::Broker::cluster(1).await;
    broker.believe(0, 1, 1);
    broker.state().timely_bytes_max = Some(4 << 20);
    let config = broker.config().with_request_timeout(std::time::Duration::from_secs(1));
    let mut consumer = Client::connect(config).await.unwrap().consumer(ConsumerConfig::default());
    consumer.assign("t", 0, 0);
    assert_eq!(broker::next(&mut consumer).await.unwrap(), (0, 0));
}
