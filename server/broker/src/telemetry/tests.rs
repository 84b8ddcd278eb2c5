//! The rules of KIP-714 that depend on the clock or on the size of the cache.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::samples::label_name;
use super::*;

const THROTTLED: Result<(), ResponseError> = Err(ResponseError::ThrottlingQuotaExceeded);
const PUSH: PushHeader =
    PushHeader { subscription_id: 7, is_terminating: false, is_codec_supported: true };

fn terms(instance: u128) -> Terms {
    let metrics = BTreeSet::from(["*".to_owned()]);
    Terms { instance: Uuid::from_u128(instance), subscription_id: 7, interval_ms: 1_000, metrics }
}

fn clock() -> impl Fn(u64) -> Instant {
    let start = Instant::now();
    move |ms| start + Duration::from_millis(ms)
}

#[test]
fn only_the_first_push_may_come_before_the_interval_is_over() {
    let (cache, terms, at) = (Telemetry::default(), terms(1), clock());
    assert_eq!(cache.subscribe(&terms, at(0)), Ok(()));
    assert_eq!(cache.subscribe(&terms, at(999)), THROTTLED);
    assert_eq!(cache.admit_push(&terms, PUSH, at(999)), Ok(()));
    assert_eq!(cache.admit_push(&terms, PUSH, at(1_998)), THROTTLED);
    assert_eq!(cache.admit_push(&terms, PUSH, at(1_999)), Ok(()));
    assert_eq!(cache.subscribe(&terms, at(2_998)), THROTTLED);
    assert_eq!(cache.subscribe(&terms, at(2_999)), Ok(()));
}

#[test]
fn an_instance_expires_after_three_intervals_or_a_minute_after_it_terminates() {
    let (cache, at) = (Telemetry::default(), clock());
    let slow = |instance| Terms { interval_ms: 100_000, ..terms(instance) };
    cache.subscribe(&terms(1), at(0)).unwrap();
    cache.subscribe(&slow(2), at(0)).unwrap();
    cache.admit_push(&slow(3), PushHeader { is_terminating: true, ..PUSH }, at(0)).unwrap();
    let kept = [59_999, 60_000, 299_999, 300_000].map(|ms| cache.samples(at(ms)).len());
    assert_eq!(kept, [3, 1, 1, 0]);
    assert!(cache.0.lock().recency.is_empty());
}

#[test]
fn a_full_cache_evicts_the_least_recently_used_instance_which_can_still_push() {
    let (cache, now) = (Telemetry::default(), Instant::now());
    for instance in 0..INSTANCES_MAX as u128 {
        cache.subscribe(&terms(instance), now).unwrap();
    }
    cache.admit_push(&terms(0), PUSH, now).unwrap();
    cache.subscribe(&terms(u128::MAX), now).unwrap();
    let kept: Vec<u128> = cache.samples(now).iter().map(|(id, _)| id.as_u128()).collect();
    assert_eq!((kept.len(), &kept[..2]), (INSTANCES_MAX, &[0, 2][..]));
    assert_eq!(cache.admit_push(&terms(1), PUSH, now), Ok(()));
}

#[test]
fn attribute_keys_become_valid_and_unreserved_label_names() {
    let names = ["node.id", "client_id", "__name__", "1st", "", "a\"b"].map(label_name);
    assert_eq!(names, ["node_id", "attr_client_id", "attr___name__", "attr_1st", "attr_", "a_b"]);
}

#[test]
fn an_instance_id_is_printed_as_kafka_prints_it() {
    assert_eq!(instance_name(Uuid::from_u128(1)), "AAAAAAAAAAAAAAAAAAAAAQ");
    assert_eq!(instance_name(Uuid::from_u128(0xfbff << 112)), "-_8AAAAAAAAAAAAAAAAAAA");
}

proptest! {
    #[test]
    fn a_metric_is_requested_if_any_prefix_fits(
        metrics in prop::collection::btree_set("[abé]{1,4}", 0..8),
        name in "[abé]{0,5}",
    ) {
        let expected = metrics.iter().any(|prefix| name.starts_with(prefix));
        prop_assert_eq!(Terms { metrics, ..terms(1) }.requests(&name), expected);
    }
}
