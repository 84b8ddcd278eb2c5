//! What an error tells: where it happened, and whether to try again.

use std::sync::Arc;
use std::time::Duration;

use super::{About, Error, ErrorCode};
use crate::{
    Client, ConsumerConfig, GroupConfig, KeyQuery, Position, ProducerConfig, Record, Result,
    TopicPartition,
};

#[test]
fn a_code_of_zero_is_no_error_and_others_keep_topic_and_words() {
    assert!(Error::check(0, None, String::new).is_ok());
    let error = Error::check(36, Some("it is there"), || "create topic t").unwrap_err();
    assert_eq!(error.to_string(), "create topic t: it is there (TopicAlreadyExists)");
    assert_eq!(error.code(), Some(ErrorCode::TopicAlreadyExists));
    assert!(!error.is_retriable());
}

#[test]
fn a_moved_leader_is_retriable() {
    let error = Error::check(6, None, || "produce to t-0").unwrap_err();
    assert!(error.is_retriable());
    assert_eq!(error.to_string(), "produce to t-0: broker returned NotLeaderOrFollower");
}

#[test]
fn a_refusal_tells_what_it_is_about() {
    let about = || About::from("commit").place("t", 3).offset(7).group("g");
    let error = Error::check(16, None, about).unwrap_err();
    assert_eq!((error.topic(), error.partition()), (Some("t"), Some(3)));
    assert_eq!((error.offset(), error.group()), (Some(7), Some("g")));
    assert!(error.is_retriable());
    let elsewhere = Error::check(16, None, || "the cluster").unwrap_err();
    assert_eq!((elsewhere.topic(), elsewhere.partition()), (None, None));
}

#[test]
fn an_undelivered_record_can_be_sent_again_unless_it_may_be_in_the_log() {
    let undelivered = |in_doubt| Error::Undelivered {
        topic: "t".into(),
        partition: 3,
        after: Duration::from_secs(120),
        in_doubt,
        last: Arc::new(Error::refused("produce", ErrorCode::NotEnoughReplicas)),
    };
    assert!(undelivered(false).is_retriable());
    assert!(!undelivered(true).is_retriable());
    assert_eq!(undelivered(true).code(), Some(ErrorCode::NotEnoughReplicas));
    assert_eq!(
        undelivered(false).to_string(),
        "record for t-3 was not acknowledged within 120 s: \
         produce: broker returned NotEnoughReplicas"
    );
}

#[test]
fn a_record_that_is_too_large_tells_where_it_was_to_go() {
    let error = Error::RecordTooLarge { topic: "t".into(), partition: Some(3), bytes: 2, limit: 1 };
    assert_eq!((error.topic(), error.partition()), (Some("t"), Some(3)));
    assert!(!error.is_retriable());
}

#[tokio::test]
async fn what_is_asked_of_a_partition_names_it_when_nobody_responds() {
    fn check<T>(what: &str, result: Result<T>) {
        let Err(error) = result else { panic!("{what}: there is no broker") };
        assert!(matches!(error, Error::Unreachable { .. }), "{what}: {error}");
        assert_eq!((error.topic(), error.partition()), (Some("t"), Some(3)), "{what}: {error}");
        assert!(error.is_retriable());
    }
    let client = Client::alone();
    let place = TopicPartition::new("t", 3);
    let at = [(place.clone(), 7)].into();
    check("offset", client.offset("t", 3, Position::Latest).await);
    check("offsets", client.offsets(std::slice::from_ref(&place), Position::Latest).await);
    check("keys", client.look_up("t", &KeyQuery::key("k").partition(3)).await);
    check("deletion", client.delete_records(&[(place, None)].into()).await);
    check("commit", client.commit_offsets("g", &at).await);
    let record = Record::new(None::<&str>, "v");
    check(
        "produce",
        client.producer(ProducerConfig::default()).send_to("t", Some(3), record).await,
    );
    let group = ConsumerConfig::default().with_group(GroupConfig::new("g"));
    check("a member's commit", client.consumer(group).committer().unwrap().commit(&at).await);
}

#[test]
fn a_lost_or_late_response_says_what_was_asked() {
    let about = || About::from("offsets of t-3").place("t", 3);
    let late = Error::Timeout { about: None, what: "ListOffsets", after: Duration::from_secs(1) };
    let lost = Error::Disconnected { about: None, broker: "b:1".into(), reason: "reset".into() };
    assert_eq!((late.topic(), late.partition()), (None, None));
    let (late, lost) = (late.asking(about), lost.asking(about));
    assert_eq!(late.to_string(), "offsets of t-3: timed out after 1000 ms waiting for ListOffsets");
    assert_eq!(lost.to_string(), "offsets of t-3: connection to b:1 lost: reset");
    for error in [late, lost] {
        assert_eq!((error.topic(), error.partition()), (Some("t"), Some(3)));
        assert!(error.is_retriable());
    }
}
