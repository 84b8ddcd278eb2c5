//! The properties of consumers and their groups.

use super::Settings;
use super::problem::Fault;
use super::reader::Reader;
use super::value::{
    Parsed, boolean, choice, kafka_class, kibibytes, list, millis, number, positive, timeout,
};
use crate::{Assignor, CommitMode, GroupConfig, GroupProtocol, Isolation, OffsetReset};

/// What a Fetch response needs besides its records, by librdkafka's estimate.
const FETCH_OVERHEAD_BYTES: usize = 512;

const ASSIGNORS: &str = "partition.assignment.strategy";
const AUTO_COMMIT: &str = "enable.auto.commit";
const COMMIT_INTERVAL: &str = "auto.commit.interval.ms";
const GROUP_PROTOCOL: &str = "group.protocol";
const HEARTBEAT: &str = "heartbeat.interval.ms";
const INSTANCE: &str = "group.instance.id";
const POLL_INTERVAL: &str = "max.poll.interval.ms";
const SERVER_ASSIGNOR: &str = "group.remote.assignor";
const SESSION: &str = "session.timeout.ms";

pub(super) fn read(reader: &mut Reader<'_>, is_librdkafka: bool, settings: &mut Settings) {
    fetching(reader, settings);
    let consumer = &mut settings.consumer;
    let group = group(reader, is_librdkafka);
    settings.is_auto_commit_off = group.auto_commit.is_none();
    consumer.group = Some(group).filter(|group| !group.id.is_empty());
    consumer.rack = reader.text(&["client.rack"]).map(|rack| rack.value.to_owned());

    let levels =
        [("read_committed", Isolation::Committed), ("read_uncommitted", Isolation::Uncommitted)];
    consumer.isolation =
        reader.get(&["isolation.level"], |text| choice(text, &levels)).unwrap_or_default();

    let has_group = consumer.group.is_some();
    let reset = reader.get(&["auto.offset.reset"], |text| offset_reset(text, has_group));
    consumer.offset_reset = reset.unwrap_or_default();
    reader.get(&["allow.auto.create.topics"], |text| topic_creation(text, has_group));

    reader.set(&mut consumer.max_poll_records, &["max.poll.records"], positive);
    if reader.get(&["enable.auto.offset.store"], boolean) == Some(false) {
        consumer.commit_mode = Some(CommitMode::Processed);
    }
}

fn fetching(reader: &mut Reader<'_>, Settings { consumer, config, .. }: &mut Settings) {
    let bytes = |text| number(text, 0..=i32::MAX);
    reader.set(&mut consumer.wait_max, &["fetch.max.wait.ms", "fetch.wait.max.ms"], millis);
    reader.set(&mut consumer.bytes_min, &["fetch.min.bytes"], bytes);
    let partition = ["max.partition.fetch.bytes", "fetch.message.max.bytes"];
    reader.set(&mut consumer.partition_bytes_max, &partition, bytes);
    reader.set(&mut consumer.prefetch_bytes_max, &["queued.max.messages.kbytes"], kibibytes);

    // As in librdkafka, the limit that is not set adapts to the other.
    let fetch = reader.get(&["fetch.max.bytes"], bytes);
    let frame =
        reader.find(&["receive.message.max.bytes"], |text| number(text, 1000..=i32::MAX as usize));
    consumer.bytes_max = fetch.unwrap_or(consumer.bytes_max);
    let needed = consumer.bytes_max.unsigned_abs() as usize + FETCH_OVERHEAD_BYTES;
    config.frame_bytes_max = frame.map_or(config.frame_bytes_max.max(needed), |frame| frame.value);
    match frame.filter(|frame| frame.value < needed) {
        Some(frame) if fetch.is_some() => {
            reader.report(frame.name, Fault::conflict("must be at least fetch.max.bytes + 512"));
        }
        Some(frame) => {
            consumer.bytes_max =
                i32::try_from(frame.value - FETCH_OVERHEAD_BYTES).unwrap_or(i32::MAX);
        }
        None => {}
    }
}

fn offset_reset(text: &str, has_group: bool) -> Parsed<OffsetReset> {
    use OffsetReset::{Earliest, Error, Latest};
    if text.starts_with("by_duration:") {
        return Err(Fault::unsupported(
            "there is no reset by duration; seek to a `Position::Timestamp`",
        ));
    }
    let java = [("earliest", Earliest), ("latest", Latest), ("none", Error)];
    let librdkafka = [
        ("smallest", Earliest),
        ("beginning", Earliest),
        ("largest", Latest),
        ("end", Latest),
        ("error", Error),
    ];
    match choice(text, &[&java[..], &librdkafka].concat())? {
        Error if has_group => Err(Fault::unsupported(
            "a group without a committed offset would start at the end instead of failing; \
             to fail only on an offset that is out of range, set `OffsetReset::Error` in code",
        )),
        reset => Ok(reset),
    }
}

/// The property applies to consumers and, in librdkafka, to producers. `group.id` tells which is meant.
fn topic_creation(text: &str, has_group: bool) -> Parsed<()> {
    match (boolean(text)?, has_group) {
        (true, true) => Err(Fault::unsupported("a consumer never creates topics").ignorable()),
        (false, false) => {
            Err(Fault::unsupported("a producer always lets the broker create a missing topic"))
        }
        _ => Ok(()),
    }
}

/// Its id is empty without `group.id`.
fn group(reader: &mut Reader<'_>, is_librdkafka: bool) -> GroupConfig {
    let id = reader.text(&["group.id"]);
    let mut default = GroupConfig::new(id.map_or("", |id| id.value));
    if is_librdkafka {
        default.assignors = vec![Assignor::Range, Assignor::RoundRobin];
    }
    let mut group = default.clone();
    let protocols = [("classic", GroupProtocol::Classic), ("consumer", GroupProtocol::Consumer)];
    reader.set(&mut group.protocol, &[GROUP_PROTOCOL], |text| choice(text, &protocols));
    reader.set(&mut group.session_timeout, &[SESSION], timeout);
    reader.set(&mut group.heartbeat_interval, &[HEARTBEAT], timeout);
    reader.set(&mut group.rebalance_timeout, &[POLL_INTERVAL], timeout);
    reader.set(&mut group.assignors, &[ASSIGNORS], assignors);
    group.instance_id = reader.text(&[INSTANCE]).map(|id| id.value.to_owned());
    group.server_assignor = reader.text(&[SERVER_ASSIGNOR]).map(|name| name.value.to_owned());
    let is_automatic = reader.get(&[AUTO_COMMIT, "auto.commit.enable"], boolean).unwrap_or(true);
    reader.set(&mut group.auto_commit, &[COMMIT_INTERVAL], |text| match millis(text)? {
        interval if interval.is_zero() && is_automatic && !is_librdkafka => Err(Fault::invalid(
            "0 means no periodic commits in librdkafka and a commit at every poll in Java; use enable.auto.commit=false, or 1",
        )),
        interval => Ok(Some(interval).filter(|it| !it.is_zero())),
    });
    group.auto_commit = group.auto_commit.filter(|_| is_automatic);
    if id.is_none() {
        report_changes(reader, &group, &default);
    } else {
        check_protocol(reader, &mut group, default);
    }
    group
}

/// Reports the properties that ask for more than a consumer without a group does.
fn report_changes(reader: &mut Reader<'_>, group: &GroupConfig, default: &GroupConfig) {
    let changes = [
        (GROUP_PROTOCOL, group.protocol != default.protocol),
        (INSTANCE, group.instance_id.is_some()),
        (SERVER_ASSIGNOR, group.server_assignor.is_some()),
        (SESSION, group.session_timeout != default.session_timeout),
        (HEARTBEAT, group.heartbeat_interval != default.heartbeat_interval),
        (POLL_INTERVAL, group.rebalance_timeout != default.rebalance_timeout),
        (ASSIGNORS, group.assignors != default.assignors),
        (COMMIT_INTERVAL, group.auto_commit.is_some() && group.auto_commit != default.auto_commit),
    ];
    for (name, _) in changes.into_iter().filter(|(_, is_changed)| *is_changed) {
        reader.report(name, Fault::conflict("has no effect without group.id").ignorable());
    }
}

fn check_protocol(reader: &mut Reader<'_>, group: &mut GroupConfig, default: GroupConfig) {
    if group.protocol == GroupProtocol::Consumer {
        for name in [SESSION, HEARTBEAT, ASSIGNORS] {
            if reader.raw(name).is_some() {
                let fault = Fault::conflict("the broker decides this with group.protocol=consumer");
                // Joins across topics depend on the assignor.
                reader.report(name, fault.ignorable_if(name != ASSIGNORS));
            }
        }
        group.session_timeout = default.session_timeout;
        group.heartbeat_interval = default.heartbeat_interval;
        return;
    }
    if group.server_assignor.is_some() {
        reader.unused([SERVER_ASSIGNOR], "without group.protocol=consumer");
    }
    if group.heartbeat_interval >= group.session_timeout {
        let name = if reader.raw(HEARTBEAT).is_some() { HEARTBEAT } else { SESSION };
        let reason = "heartbeat.interval.ms must be less than session.timeout.ms, which are 3000 and 45000 if unset";
        reader.report(name, Fault::conflict(reason));
    }
}

fn assignors(text: &str) -> Parsed<Vec<Assignor>> {
    use Assignor::{CooperativeSticky, Range, RoundRobin, Sticky};
    let names = [Range, RoundRobin, Sticky, CooperativeSticky].map(|it| (it.name(), it));
    let one = |name| match kafka_class(name) {
        Some("RangeAssignor") => Ok(Range),
        Some("RoundRobinAssignor") => Ok(RoundRobin),
        Some("StickyAssignor") => Ok(Sticky),
        Some("CooperativeStickyAssignor") => Ok(CooperativeSticky),
        _ if name.contains('.') => Err(Fault::unsupported("custom assignors are not supported")),
        _ => choice(name, &names),
    };
    let all = list(text).map(one).collect::<Parsed<Vec<_>>>()?;
    if all.is_empty() { Err(Fault::expected("at least one assignor")) } else { Ok(all) }
}
