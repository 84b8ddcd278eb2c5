//! Properties of both clients become the right settings, and none is dropped without a report.

mod guide;
mod security;

use std::time::Duration;

use proptest::proptest;

use super::PropertyProblemKind::{self, Conflict, Invalid, Missing, Unknown, Unsupported};
use super::{Properties, Settings};
use crate::{Acks, Assignor, CommitMode, Compression, Isolation, OffsetReset, Partitioner, Record};

/// Properties separated by `|`, with a broker that is never contacted.
fn properties(text: &str) -> Properties {
    Properties::parse(&format!("bootstrap.servers=127.0.0.1:1\n{}", text.replace('|', "\n")))
        .unwrap()
}

fn settings(text: &str) -> Settings {
    properties(text).build().unwrap()
}

/// Asserts that even a lenient build fails with this one problem, and that no output has the secret `hunter2`.
#[track_caller]
fn assert_refused(text: &str, name: &str, kind: PropertyProblemKind) {
    let properties = properties(text);
    let error = properties.build_lenient().expect_err(text);
    let found: Vec<_> = error.problems().iter().map(|it| (it.name(), it.kind())).collect();
    assert_eq!(found, [(name, kind)], "{text}: {error}");
    let shown = format!("{error} {error:?} {properties:?}");
    assert!(!shown.contains("hunter2"), "{shown}");
}

#[test]
fn java_and_librdkafka_spellings_give_the_same_settings() {
    let java = settings(
        "linger.ms=20|delivery.timeout.ms=9000|compression.type=zstd|compression.zstd.level=7|acks=all|buffer.memory=2097152|\
         max.request.size=4096|group.id=g|auto.offset.reset=earliest|fetch.max.wait.ms=70|max.partition.fetch.bytes=99|\
         partition.assignment.strategy=org.apache.kafka.clients.consumer.CooperativeStickyAssignor|\
         key.serializer=org.apache.kafka.common.serialization.StringSerializer|client.dns.lookup=use_all_dns_ips",
    );
    let librdkafka = settings(
        "queue.buffering.max.ms=20|message.timeout.ms=9000|compression.codec=ZSTD|compression.level=7|request.required.acks=-1|\
         queue.buffering.max.kbytes=2048|message.max.bytes=4096|group.id=g|auto.offset.reset=smallest|fetch.wait.max.ms=70|\
         fetch.message.max.bytes=99|partition.assignment.strategy=cooperative-sticky|enable.partition.eof=false",
    );
    assert_eq!(format!("{java:?}"), format!("{librdkafka:?}"));
    let Settings { producer, consumer, .. } = java;
    assert_eq!(
        (producer.linger, producer.delivery_timeout),
        (Duration::from_millis(20), Duration::from_secs(9))
    );
    assert_eq!((producer.compression, producer.compression_level), (Compression::Zstd, Some(7)));
    assert_eq!(
        (producer.buffer_bytes, producer.batch_bytes_max, producer.record_bytes_max),
        (2 << 20, 4096, 4096)
    );
    assert_eq!(consumer.offset_reset, OffsetReset::Earliest);
    assert_eq!(consumer.group.unwrap().assignors, [Assignor::CooperativeSticky]);
}

#[test]
fn the_preset_changes_only_what_is_not_set() {
    let of = |it: Settings| {
        (it.producer.partitioner.unwrap(), it.consumer.isolation, it.consumer.offset_reset)
    };
    let preset = |text| properties(text).with_librdkafka_defaults().build().unwrap();
    assert_eq!(of(settings("")), (Partitioner::Murmur2, Isolation::Committed, OffsetReset::Auto));
    assert_eq!(of(preset("")), (Partitioner::Crc32, Isolation::Committed, OffsetReset::Auto));
    assert_eq!(
        of(preset(
            "partitioner=murmur2_random|isolation.level=read_uncommitted|auto.offset.reset=latest"
        )),
        (Partitioner::Murmur2, Isolation::Uncommitted, OffsetReset::Latest)
    );
    assert_eq!(
        preset("group.id=g|auto.commit.interval.ms=0").consumer.group.unwrap().auto_commit,
        None
    );
}

#[test]
fn special_values_keep_their_meaning() {
    let it = settings(
        "linger.ms=0.5|message.timeout.ms=0|acks=1|max.in.flight=1000000|enable.auto.offset.store=false",
    );
    assert_eq!(it.producer.linger, Duration::from_micros(500));
    assert_eq!(it.producer.delivery_timeout, crate::config::LONGEST);
    assert_eq!(
        (it.producer.acks, it.producer.idempotent, it.producer.in_flight_max),
        (Acks::Leader, false, 5)
    );
    assert_eq!(it.consumer.commit_mode, Some(CommitMode::Processed));
    let it = settings("bootstrap.servers=PLAINTEXT://a:1, b,[::1]|transactional.id=t|linger.ms=9");
    assert_eq!(it.config.bootstrap, ["a:1", "b:9092", "[::1]:9092"]);
    assert_eq!(it.transaction.unwrap().producer.linger, Duration::from_millis(9));
    assert!(settings("fetch.max.bytes=500000000").config.frame_bytes_max > 500_000_000);
    assert_eq!(settings("receive.message.max.bytes=10512").consumer.bytes_max, 10_000);
    assert!(settings("session.timeout.ms=45000|enable.auto.commit=false").consumer.group.is_none());
}

#[test]
fn partitioners_that_are_not_a_plain_hash_become_functions() {
    let choose = |text| settings(text).producer.custom_partitioner.unwrap().0;
    let (keyless, keyed) = (Record::from_value("v"), Record::from_value("v").with_key("k"));
    let consistent = choose("partitioner=consistent");
    assert_eq!((consistent("t", &keyless, 7), consistent("t", &keyed, 7)), (Some(0), None));
    let turns = choose("partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner");
    assert_eq!(["a", "b", "a", "a"].map(|topic| turns(topic, &keyed, 2).unwrap()), [0, 0, 1, 0]);
    let random = choose("partitioner=random");
    let seen: std::collections::BTreeSet<_> =
        (0..500).filter_map(|_| random("t", &keyed, 3)).collect();
    assert_eq!(Vec::from_iter(seen), [0, 1, 2]);
}

#[test]
fn one_error_lists_every_problem_in_order() {
    let pairs = [
        ("LINGER_MS", "1"),
        ("acks", "2"),
        ("compression.type", "lz4"),
        ("compression.codec", "gzip"),
        ("retries", "3"),
    ];
    let error = Properties::from_iter(pairs).build().unwrap_err();
    let found: Vec<_> = error.problems().iter().map(|it| (it.name(), it.kind())).collect();
    let expected = [
        ("LINGER_MS", Unknown),
        ("acks", Invalid),
        ("compression.codec", Conflict),
        ("retries", Unsupported),
        ("bootstrap.servers", Missing),
    ];
    assert_eq!(found, expected);
    assert!(crate::Error::from(error).to_string().contains("did you mean linger.ms?"));
}

#[test]
fn a_lenient_build_returns_what_it_skips() {
    let text = "retries=3|debug=all|my.app.name=x|schema.registry.url=x|socket.timeout.ms=1|request.timeout.ms=2|lingr.ms=1";
    let (settings, ignored) = properties(text).build_lenient().unwrap();
    let names: Vec<_> = ignored.iter().map(|it| it.name()).collect();
    assert_eq!(
        names,
        ["retries", "debug", "my.app.name", "schema.registry.url", "socket.timeout.ms", "lingr.ms"]
    );
    assert_eq!(settings.config.request_timeout, Duration::from_millis(2));
}

#[test]
fn nothing_that_protects_records_is_skipped() {
    for (text, name, kind) in [
        ("enable.auto.comit=false", "enable.auto.comit", Unknown),
        ("akcs=all", "akcs", Unknown),
        ("producer.acks=all", "producer.acks", Unknown),
        ("partitoner=murmur2", "partitoner", Unknown),
        ("partitioner.class=com.example.DefaultPartitioner", "partitioner.class", Unsupported),
        (
            "partitioner=consistent|partitioner.ignore.keys=true",
            "partitioner.ignore.keys",
            Conflict,
        ),
        ("interceptor.classes=com.example.Encrypt", "interceptor.classes", Unsupported),
        ("acks=1|retries=0", "retries", Unsupported),
        ("acks=1|enable.idempotence=true", "enable.idempotence", Conflict),
        ("acks=0|transactional.id=t", "transactional.id", Conflict),
        ("linger.ms=10|message.timeout.ms=10", "message.timeout.ms", Conflict),
        ("linger.ms=NaN", "linger.ms", Invalid),
        ("group.id=g|auto.offset.reset=none", "auto.offset.reset", Unsupported),
        ("group.id=g|auto.commit.interval.ms=0", "auto.commit.interval.ms", Invalid),
        ("group.id=g|session.timeout.ms=2000", "session.timeout.ms", Conflict),
        ("group.id=g|group.remote.assignor=range", "group.remote.assignor", Conflict),
        ("bootstrap.servers=", "bootstrap.servers", Invalid),
    ] {
        assert_refused(text, name, kind);
    }
}

proptest! {
    #[test]
    fn any_value_is_applied_or_reported(index in 0..1000_usize, value in r#"-?[0-9]{0,22}|[a-z."'=;\\ ]{0,20}|.{0,9}"#) {
        let names = Vec::from_iter(guide::supported());
        let _ = properties("group.id=g").set(names[index % names.len()], &value).set(value, "x").build();
    }
}
