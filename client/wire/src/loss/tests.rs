//! Which changes are losses, and how they are counted.

use super::{
    Budget, Cause, Change, Contents, GRACE_MS, Keys, Load, Policy, Precision, assess, shortens,
};

const NOW: i64 = 1_000_000;

/// Later configs take precedence.
fn policy(configs: &str) -> Policy {
    let pairs = || configs.rsplit(' ').filter_map(|it| it.split_once('='));
    Policy::from_configs(|name| pairs().find(|it| it.0 == name).map(|it| it.1))
}

fn change(before: &str, after: &str) -> Change {
    Change { before: policy(before), after: policy(after), grows: false, resumes: false }
}

fn holding(records: u64) -> Contents {
    Contents { records: Some(records), ..Contents::default() }
}

#[test]
fn only_a_change_that_keeps_less_has_a_cause() {
    let age = |ms: i64| Some(Cause::Age { before_ms: NOW + GRACE_MS - ms });
    for (before, edit, expected) in [
        ("retention.ms=-1", "retention.ms=30", age(30)),
        ("retention.ms=31", "retention.ms=30", age(30)),
        ("retention.ms=30", "retention.ms=31", None),
        ("retention.ms=30", "retention.ms=-1", None),
        ("cleanup.policy=compact retention.ms=31", "retention.ms=30", None),
        ("cleanup.policy=compact retention.ms=9", "cleanup.policy=delete", age(9)),
        ("cleanup.policy=compact retention.ms=9", "cleanup.policy=compact,delete", age(9)),
        ("cleanup.policy=compact retention.ms=9", "cleanup.policy=delete retention.ms=-1", None),
        ("retention.bytes=-1", "retention.bytes=0", Some(Cause::Size { kept_bytes: 0 })),
        (
            "cleanup.policy=delete",
            "cleanup.policy=compact",
            Some(Cause::Compaction { before_ms: None }),
        ),
        (
            "cleanup.policy=compact",
            "min.compaction.lag.ms=0",
            Some(Cause::Compaction { before_ms: None }),
        ),
        (
            "cleanup.policy=compact",
            "delete.retention.ms=0",
            Some(Cause::Tombstones { before_ms: None }),
        ),
        ("cleanup.policy=delete", "delete.retention.ms=0", None),
        ("remote.storage.enable=true", "remote.storage.enable=false", Some(Cause::Tiering)),
    ] {
        let found = change(before, &format!("{before} {edit}")).causes(NOW);
        assert_eq!(found, Vec::from_iter(expected), "{before}, then {edit}");
    }
}

#[test]
fn a_longer_retention_time_deletes_if_it_ends_a_pause() {
    let resuming = Change { resumes: true, ..change("retention.ms=30", "retention.ms=31") };
    assert_eq!(resuming.causes(NOW), [Cause::Age { before_ms: NOW - 31 }]);
    let compacted = change("cleanup.policy=compact", "cleanup.policy=compact");
    let causes = Change { resumes: true, ..compacted }.causes(NOW);
    assert_eq!(causes, [Cause::Compaction { before_ms: None }]);
}

#[test]
fn growth_strands_only_the_records_of_a_keyed_topic() {
    for (configs, records, expected) in [
        ("cleanup.policy=compact", 5, 1),
        ("jangbu.key.index=true", 5, 1),
        ("cleanup.policy=compact", 0, 0),
        ("cleanup.policy=delete", 5, 0),
    ] {
        let causes = Change { grows: true, ..change(configs, configs) }.causes(NOW);
        assert_eq!(assess(&causes, &[holding(records)]).len(), expected, "{configs}");
    }
}

#[test]
fn what_could_not_be_counted_is_a_loss() {
    let age = [Cause::Age { before_ms: 0 }];
    let fresh = Contents { expired: Some(0), ..holding(10) };
    assert!(assess(&age, &[fresh, holding(0)]).is_empty());
    let text = |partitions: &[Contents]| assess(&age, partitions)[0].to_string();
    assert!(text(&[fresh, holding(5)]).starts_with("would delete up to 5 of 15 records"));
    assert!(text(&[fresh, Contents::default()]).contains("could not be counted"));
}

#[test]
fn a_size_limit_takes_its_share_of_a_larger_partition() {
    let sized = |bytes| Contents { bytes: Some(bytes), ..holding(100) };
    let losses = assess(&[Cause::Size { kept_bytes: 250 }], &[sized(1000), sized(250)]);
    assert_eq!((losses[0].records, losses[0].precision), (75, Precision::Estimate));
}

#[test]
fn compaction_keeps_only_the_latest_value_of_each_key() {
    let (mut keys, mut budget) = (Keys::default(), Budget::default());
    for (key, is_tombstone) in [
        (Some("a"), false),
        (Some("a"), false),
        (Some("b"), false),
        (Some("b"), true),
        (None, false),
    ] {
        let value = (!is_tombstone).then_some("v".as_bytes());
        assert!(keys.read(key.map(str::as_bytes), value, &mut budget));
    }
    assert_eq!((keys.removable(), keys.tombstones()), (4, 1));
}

#[test]
fn a_load_loses_the_records_that_are_past_the_retention() {
    let mut load = Load::new(&policy("retention.ms=10"), NOW).unwrap();
    assert_eq!([None, Some(-1), Some(NOW - 10)].map(|it| load.add(it)), [false; 3]);
    assert_eq!(load.loss(), None);
    assert!(load.add(Some(NOW - 11)));
    assert_eq!(load.loss().map(|it| (it.records, it.total)), Some((1, 4)));
    for configs in ["cleanup.policy=compact", "message.timestamp.type=LogAppendTime"] {
        assert!(Load::new(&policy(&format!("retention.ms=10 {configs}")), NOW).is_none());
    }
}

#[test]
fn a_lower_limit_another_way_to_delete_or_an_unknown_value_shortens() {
    for (name, from, to, expected) in [
        ("retention.ms", "10", "9", true),
        ("retention.ms", "9", "10", false),
        ("retention.ms", "-1", "999999999999", true),
        ("retention.ms", "5", "-1", false),
        ("retention.ms", "5", "-0", true),
        ("retention.bytes", "-5", "0", true),
        ("cleanup.policy", "delete", "compact", true),
        ("cleanup.policy", "compact", "compact, delete", true),
        ("cleanup.policy", "compact,delete", "delete", false),
        ("cleanup.policy", "", "delete", true),
    ] {
        assert_eq!(shortens(name, Some(from), Some(to)), expected, "{name}: {from} to {to}");
    }
    assert!(shortens("retention.ms", Some("1"), None));
}

#[test]
fn a_shorter_delay_of_compaction_takes_only_records_that_are_older() {
    for edit in ["min.compaction.lag.ms=100000", "delete.retention.ms=100000"] {
        let before = "cleanup.policy=compact";
        let causes = change(before, &format!("{before} {edit}")).causes(NOW);
        assert_eq!(super::Needs::of(&causes).before_ms, Some(NOW + GRACE_MS - 100_000));
        let lost = |expired| {
            let contents =
                Contents { expired, removable: Some(4), tombstones: Some(4), ..holding(10) };
            assess(&causes, &[contents]).pop().map(|it| (it.records, it.precision))
        };
        assert_eq!(lost(Some(0)), None, "{edit}");
        assert_eq!(lost(Some(3)), Some((3, Precision::AtMost)), "{edit}");
        assert_eq!([Some(10), None].map(lost), [Some((4, Precision::Exact)); 2], "{edit}");
    }
}
