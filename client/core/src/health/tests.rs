//! The findings for snapshots of each kind of fault.

use jangbu_wire::protobuf::health::{Access, GroupAcls};

use super::HealthStatus::{Critical, Notice, Unknown, Warning};
use super::view::{Source, View};
use super::wire::{Damage, Node, Partition, Snapshot, Space, State, Topic, Vitals};
use super::*;

/// Healthy brokers with ids from 0, and one partition with a replica on each of the first `replicas`.
fn cluster(brokers: i32, replicas: i32) -> Snapshot {
    let vitals = Vitals {
        disk_free_bytes: 100 << 30,
        disk_reserve_bytes: 5 << 30,
        access: Some(Access::default()),
        group_acls: Some(GroupAcls::default()),
        ..Vitals::default()
    };
    let node = |id| Node {
        id,
        address: format!("host{id}:9092"),
        state: State::Running.into(),
        release: "0.6.0".to_owned(),
        version_max: 14,
        vitals: Some(vitals.clone()),
        ..Node::default()
    };
    let replicas: Vec<i32> = (0..replicas).collect();
    let partition =
        Partition { in_sync: replicas.clone(), replicas, leader: Some(0), ..Partition::default() };
    let voters: Vec<i32> = (0..if brokers < 3 { 1 } else { 3 }).collect();
    Snapshot {
        nodes: (0..brokers).map(node).collect(),
        topics: vec![Topic {
            name: "t".to_owned(),
            min_insync_replicas: 1,
            partitions: vec![partition],
        }],
        voters_in_sync: voters.clone(),
        voters,
        controller: Some(0),
        metadata_version: 14,
        ..Snapshot::default()
    }
}

fn health(snapshot: &Snapshot) -> ClusterHealth {
    ClusterHealth { view: View::new(snapshot.clone(), Source::Survey) }
}

fn failing(checks: &[HealthCheck]) -> Vec<&'static str> {
    checks.iter().filter(|check| !check.status().is_healthy()).map(|check| check.name).collect()
}

fn problems(snapshot: &Snapshot) -> Vec<&'static str> {
    failing(&health(snapshot).checks())
}

fn obstacles(snapshot: &Snapshot, broker: i32) -> Vec<&'static str> {
    failing(&health(snapshot).checks_for_stopping(BrokerId(broker)).unwrap())
}

fn finding(snapshot: &Snapshot, name: &str) -> HealthFinding {
    let checks = health(snapshot).checks();
    checks.into_iter().find(|check| check.name == name).unwrap().findings.remove(0)
}

fn kill(snapshot: &mut Snapshot, broker: usize) {
    snapshot.nodes[broker].set_state(State::Down);
    snapshot.nodes[broker].vitals = None;
}

fn vitals(snapshot: &mut Snapshot, broker: usize) -> &mut Vitals {
    snapshot.nodes[broker].vitals.as_mut().unwrap()
}

fn partition(snapshot: &mut Snapshot) -> &mut Partition {
    &mut snapshot.topics[0].partitions[0]
}

const NONE: [&str; 0] = [];

#[test]
fn a_healthy_cluster_passes_every_named_check_and_can_stop_any_broker() {
    let snapshot = cluster(3, 3);
    let checks = health(&snapshot).checks();
    assert_eq!(checks.iter().map(|check| check.name).collect::<Vec<_>>(), HealthCheck::NAMES);
    assert!(checks.iter().all(|check| check.findings.is_empty()), "{checks:?}");
    (0..3).for_each(|broker| assert_eq!(obstacles(&snapshot, broker), NONE));
    assert_eq!(health(&snapshot).checks_for_stopping(BrokerId(3)), None);
}

#[test]
fn a_standalone_broker_is_healthy_but_cannot_be_stopped_safely() {
    assert_eq!(problems(&cluster(1, 1)), NONE);
    assert_eq!(obstacles(&cluster(1, 1), 0), [FAULT_TOLERANCE]);
}

#[test]
fn layouts_that_tolerate_no_failure_are_warnings() {
    let mut strict = cluster(3, 3);
    strict.topics[0].min_insync_replicas = 5;
    for snapshot in [cluster(3, 1), cluster(3, 2), cluster(2, 2), strict] {
        assert_eq!(problems(&snapshot), [FAULT_TOLERANCE]);
        assert_eq!(obstacles(&snapshot, 0), [FAULT_TOLERANCE]);
    }
    assert_eq!(obstacles(&cluster(3, 2), 2), NONE, "it holds no replica");
    let kafka = ClusterHealth { view: View::new(cluster(3, 2), Source::Kafka) };
    assert_eq!(failing(&kafka.checks()), NONE, "Kafka needs no majority");
}

#[test]
fn with_one_broker_down_no_other_can_stop() {
    let mut snapshot = cluster(3, 3);
    kill(&mut snapshot, 2);
    assert_eq!(problems(&snapshot), [QUORUM, BROKERS, UNDER_REPLICATED, FAULT_TOLERANCE]);
    assert_eq!(finding(&snapshot, BROKERS).reason, "not responding: broker 2 (host2:9092)");
    assert_eq!(obstacles(&snapshot, 1), [QUORUM, OFFLINE]);
    assert_eq!(obstacles(&snapshot, 2), NONE);
}

#[test]
fn a_silent_broker_is_one_finding_and_internal_partitions_are_counted_apart() {
    let mut snapshot = cluster(3, 3);
    let internal = Topic { name: "__consumer_offsets".to_owned(), ..snapshot.topics[0].clone() };
    snapshot.topics.insert(0, internal);
    kill(&mut snapshot, 2);
    let checks = health(&snapshot).checks();
    let findings = checks.iter().flat_map(|check| &check.findings);
    let unknown = Vec::from_iter(findings.filter(|finding| finding.status == Unknown));
    assert_eq!(unknown.len(), 1, "{unknown:?}");
    assert!(unknown[0].reason.contains("from broker 2 (also for clock_skew, scrub"), "{unknown:?}");
    assert_eq!(checks.iter().find(|check| check.name == SCRUB).unwrap().status(), Unknown);
    let behind = finding(&snapshot, UNDER_REPLICATED);
    assert!(behind.reason.starts_with("1 partition (and 1 internal) under-"), "{behind:?}");
    assert_eq!(behind.partitions, ["t-0", "__consumer_offsets-0"]);
}

#[test]
fn a_lost_majority_is_named_although_the_metadata_shows_a_leader_and_a_full_isr() {
    let mut snapshot = cluster(4, 3);
    kill(&mut snapshot, 1);
    kill(&mut snapshot, 2);
    for controller in [Some(0), None] {
        snapshot.controller = controller;
        let quorum = finding(&snapshot, QUORUM);
        assert!(quorum.reason.contains("lost its majority: 1 of 3 voters"), "{quorum:?}");
        assert_eq!((quorum.status, quorum.brokers), (Critical, vec![BrokerId(1), BrokerId(2)]));
        assert_eq!(finding(&snapshot, OFFLINE).partitions, ["t-0"]);
        assert_eq!(obstacles(&snapshot, 3), [QUORUM], "it could not start again");
    }
    let checks = health(&snapshot).checks();
    assert_eq!(checks.iter().find(|check| check.name == CORRUPT).unwrap().status(), Unknown);
}

#[test]
fn only_followers_that_could_acknowledge_a_write_now_count() {
    let faults: [fn(&mut Snapshot); 6] = [
        |snapshot| partition(snapshot).catching_up = vec![2],
        |snapshot| partition(snapshot).in_sync = vec![0, 1],
        |snapshot| snapshot.nodes[2].set_state(State::Starting),
        |snapshot| snapshot.nodes[2].set_state(State::Stopping),
        |snapshot| vitals(snapshot, 2).sync_ms = 600,
        |snapshot| vitals(snapshot, 2).unreachable = vec![1],
    ];
    for (number, fault) in faults.iter().enumerate() {
        let mut snapshot = cluster(3, 3);
        fault(&mut snapshot);
        assert!(obstacles(&snapshot, 0).contains(&OFFLINE), "fault {number}");
        assert_eq!(obstacles(&snapshot, 2), NONE, "fault {number}");
    }
    let lagging_voter = Snapshot { voters_in_sync: vec![0, 1], ..cluster(3, 3) };
    assert_eq!(obstacles(&lagging_voter, 1), [QUORUM]);
}

#[test]
fn min_insync_replicas_counts_beside_the_majority() {
    let mut snapshot = cluster(5, 5);
    snapshot.topics[0].min_insync_replicas = 4;
    assert_eq!(obstacles(&snapshot, 3), NONE);
    partition(&mut snapshot).in_sync = vec![0, 1, 2, 3];
    assert_eq!(obstacles(&snapshot, 3), [MIN_INSYNC]);
    partition(&mut snapshot).in_sync = vec![0, 1, 2];
    assert_eq!(finding(&snapshot, MIN_INSYNC).status, Critical);
}

#[test]
fn both_sets_of_voters_need_a_majority_during_a_reassignment() {
    let mut snapshot = cluster(5, 3);
    partition(&mut snapshot).target = vec![0, 3, 4];
    partition(&mut snapshot).in_sync = vec![0, 1, 2, 3];
    assert_eq!((obstacles(&snapshot, 3), obstacles(&snapshot, 1)), (vec![OFFLINE], vec![]));
}

#[test]
fn corruption_is_critical_once_no_intact_replica_is_left() {
    let (mut replicated, mut single) = (cluster(3, 3), cluster(1, 1));
    for snapshot in [&mut replicated, &mut single] {
        partition(snapshot).corrupt = vec![0];
        partition(snapshot).in_sync.remove(0);
    }
    assert_eq!(finding(&replicated, CORRUPT).status, Warning);
    assert_eq!(finding(&single, CORRUPT).status, Critical);
    partition(&mut replicated).stopped = vec![1, 2];
    assert!(problems(&replicated).contains(&OFFLINE));
}

#[test]
fn each_fault_of_a_broker_is_attributed_to_it() {
    type Fault = fn(&mut Vitals);
    let faults: [(Fault, &str, HealthStatus); 10] = [
        (|v| v.disk_full = true, DISKS, Critical),
        (|v| v.disk_free_bytes = 6 << 30, DISKS, Notice),
        (|v| v.space.get_or_insert_default().erasure_overdue = true, DISKS, Notice),
        (|v| v.sync_ms = 600, DISKS, Warning),
        (|v| v.sync_ms = 60_000, DISKS, Warning),
        (|v| v.disk_slow = true, DISKS, Warning),
        (|v| v.clock_offset_ms = i64::MIN, CLOCK_SKEW, Warning),
        (|v| v.scrub_unresolved = 1, SCRUB, Warning),
        (|v| v.scrub_errors = 1, SCRUB, Notice),
        (|v| v.unreachable = vec![2], BROKERS, Warning),
    ];
    for (fault, name, status) in faults {
        let mut snapshot = cluster(3, 3);
        fault(vitals(&mut snapshot, 1));
        let found = finding(&snapshot, name);
        assert_eq!((found.status, &found.brokers[..]), (status, &[BrokerId(1)][..]), "{found:?}");
    }
}

#[test]
fn disk_figures_are_unknown_for_older_releases_and_brokers_that_are_down() {
    let mut snapshot = cluster(3, 3);
    vitals(&mut snapshot, 0).space = Some(Space {
        largest_topics: Some("a,b".to_owned()),
        largest_topic_bytes: vec![9, 4],
        ..Space::default()
    });
    kill(&mut snapshot, 2);
    let disks = health(&snapshot).disks();
    let space = disks[0].space.clone().unwrap();
    assert_eq!(space.largest_topics.unwrap(), [("a".to_owned(), 9), ("b".to_owned(), 4)]);
    assert_eq!(space.erased_before_ms, None);
    assert_eq!((disks[1].free_bytes, &disks[1].space), (Some(100 << 30), &None));
    assert_eq!((disks[2].free_bytes, &disks[2].space), (None, &None));
}

#[test]
fn skew_is_measured_from_the_median_and_beyond_the_error() {
    let mut snapshot = cluster(3, 3);
    vitals(&mut snapshot, 1).clock_offset_ms = 5_000;
    vitals(&mut snapshot, 2).clock_offset_ms = 5_000;
    assert_eq!(finding(&snapshot, CLOCK_SKEW).reason, "clock skew: broker 0 (5000 ms behind)");
    vitals(&mut snapshot, 1).clock_error_ms = 4_500;
    vitals(&mut snapshot, 2).clock_error_ms = 4_500;
    assert_eq!(problems(&snapshot), NONE);
}

#[test]
fn a_rolling_upgrade_is_reported_and_healthy() {
    let mut snapshot = Snapshot { metadata_version: 13, ..cluster(3, 3) };
    assert!(finding(&snapshot, VERSIONS).reason.starts_with("the metadata version is 13"));
    let old = &mut snapshot.nodes[2];
    (old.version_max, old.release, old.vitals) = (13, "0.5.0".to_owned(), None);
    assert_eq!(finding(&snapshot, VERSIONS).brokers, [BrokerId(2)]);
    assert_eq!(finding(&snapshot, DISKS).status, Unknown);
    assert_eq!((problems(&snapshot), obstacles(&snapshot, 1)), (vec![], vec![]));
}

#[test]
fn findings_stay_short_with_many_partitions_and_brokers() {
    let mut snapshot = cluster(100, 3);
    let one = partition(&mut snapshot).clone();
    snapshot.topics[0].partitions = vec![one; 10_000];
    (1..100).for_each(|broker| kill(&mut snapshot, broker));
    let offline = finding(&snapshot, OFFLINE);
    assert_eq!((offline.partition_count, offline.partitions.len()), (10_000, 5));
    for check in health(&snapshot).checks() {
        assert!(check.findings.len() <= 2 && check.findings.iter().all(|f| f.reason.len() < 300));
    }
}

#[test]
fn the_last_broker_with_free_disk_space_cannot_stop() {
    let mut snapshot = cluster(3, 3);
    vitals(&mut snapshot, 1).disk_full = true;
    assert_eq!(obstacles(&snapshot, 0), NONE);
    vitals(&mut snapshot, 2).disk_full = true;
    assert_eq!(obstacles(&snapshot, 0), [OFFLINE]);
    assert_eq!(obstacles(&snapshot, 1), NONE);
}

#[test]
fn an_encoded_snapshot_gives_the_same_findings() {
    use prost::Message;

    let mut snapshot = cluster(3, 3);
    snapshot.nodes[2].state = State::Down.into();
    let decoded = ClusterHealth::from_snapshot(&snapshot.encode_to_vec()).unwrap();
    assert_eq!(decoded.checks(), health(&snapshot).checks());
    assert!(decoded.checks().iter().any(|check| !check.status().is_healthy()));
    assert!(ClusterHealth::from_snapshot(&[0xff]).is_err());
    snapshot.error_code = 31;
    assert!(ClusterHealth::from_snapshot(&snapshot.encode_to_vec()).is_err());
}

#[test]
fn a_rack_with_a_majority_of_the_voters_is_a_warning_if_the_controller_could_avoid_it() {
    let status = |racks: &str| {
        let mut snapshot = cluster(4, 3);
        for (node, rack) in snapshot.nodes.iter_mut().zip(racks.split(',')) {
            node.rack = rack.to_owned();
        }
        quorum::fault_tolerance(&health(&snapshot).view).first().map(|finding| finding.status)
    };
    assert_eq!(status("a,a,b,c"), Some(Warning));
    assert_eq!(status("a,a,b,b"), Some(Notice));
    assert_eq!(["a,b,c,a", "a,a,a,a", ",,b,c"].map(status), [None; 3]);
}

#[test]
fn a_partition_whose_majority_shares_one_of_three_racks_is_listed() {
    let listed = |racks: &str| {
        let mut snapshot = cluster(4, 3);
        for (node, rack) in snapshot.nodes.iter_mut().zip(racks.split(',')) {
            node.rack = rack.to_owned();
        }
        partitions::fault_tolerance(&health(&snapshot).view).pop()
    };
    let finding = listed("a,b,a,c").unwrap();
    assert_eq!((finding.status, finding.partitions), (Notice, vec!["t-0".to_owned()]));
    assert!(finding.reason.ends_with("brokers 0, 2"), "{}", finding.reason);
    assert!(["a,b,c,a", "a,a,b,b", ",,b,c"].into_iter().all(|racks| listed(racks).is_none()));
}

#[test]
fn a_cluster_with_leaders_that_clients_cannot_use_is_not_healthy() {
    let [mut stalled, mut misrouted, mut stale] = [(); 3].map(|()| cluster(4, 3));
    partition(&mut stalled).stalled = true;
    partition(&mut misrouted).misrouting = vec![3];
    stale.observers_behind = vec![3];
    assert_eq!([&stalled, &misrouted, &stale].map(problems), [[OFFLINE], [OFFLINE], [BROKERS]]);
}

#[test]
fn lost_offsets_are_listed_once_and_apart_from_those_being_repaired() {
    let mut snapshot = cluster(3, 3);
    partition(&mut snapshot).corrupt = vec![0, 1, 2];
    for broker in 0..3 {
        vitals(&mut snapshot, broker).damage = Some(Damage {
            lost: 1,
            topics: "t,t,".to_owned(),
            partitions: vec![0, 0],
            starts: vec![5, 30],
            ends: vec![8, 31],
            ..Damage::default()
        });
    }
    let findings = health(&snapshot).checks().into_iter().flat_map(|check| check.findings);
    let (statuses, reasons): (Vec<_>, Vec<_>) = findings.map(|it| (it.status, it.reason)).unzip();
    assert_eq!(statuses, [Critical, Warning]);
    assert_eq!(reasons[0], "no intact copy: t-0 offsets 5-7; corrupt on brokers 0, 1, 2");
    assert_eq!(reasons[1], "being repaired: t-0 offset 30; corrupt on brokers 0, 1, 2");
}

#[test]
fn only_repeated_damage_makes_a_disk_unhealthy() {
    let mut snapshot = cluster(3, 3);
    vitals(&mut snapshot, 1).damage = Some(Damage { incidents: 1, ..Damage::default() });
    assert_eq!(finding(&snapshot, DISKS).status, Notice);
    vitals(&mut snapshot, 1).damage =
        Some(Damage { incidents: 3, is_disk_failing: true, ..Damage::default() });
    assert_eq!(problems(&snapshot), [DISKS]);
    assert!(finding(&snapshot, DISKS).reason.starts_with("failing disk: broker 1"));
}

#[test]
fn a_certificate_is_more_urgent_the_sooner_it_expires() {
    let mut snapshot = cluster(3, 3);
    for (days, status) in [(-1, Critical), (0, Warning), (13, Warning), (14, Notice), (29, Notice)]
    {
        vitals(&mut snapshot, 1).certificate_seconds_left = Some(days * 86_400);
        let found = finding(&snapshot, CERTIFICATES);
        assert_eq!((found.status, found.brokers), (status, vec![BrokerId(1)]));
    }
    vitals(&mut snapshot, 1).certificate_seconds_left = Some(30 * 86_400);
    assert!(health(&snapshot).checks().iter().all(|check| check.findings.is_empty()));
}

#[test]
fn the_backup_is_judged_by_the_newest_point_that_any_broker_knows() {
    use jangbu_wire::protobuf::health::Backup;
    let reporting = |reports: [&Backup; 3]| {
        let mut snapshot = cluster(3, 3);
        for (broker, report) in reports.into_iter().enumerate() {
            vitals(&mut snapshot, broker).backup = Some(report.clone());
        }
        snapshot
    };
    let off = Backup::default();
    let fresh = Backup { store: "s3://b".into(), newest_point_ms: Some(2), ..off.clone() };
    let old =
        Backup { newest_point_ms: Some(1), age_ms: 600_000, is_overdue: true, ..fresh.clone() };
    let retrying = Backup { last_error: Some("refused".into()), ..fresh.clone() };
    let damaged = Backup { damaged_objects: 1, damage_example: "a.pack".into(), ..old.clone() };

    assert!(matches!(health(&cluster(3, 3)).backup(), Err(crate::Error::Unsupported { .. })));
    assert_eq!(health(&reporting([&off; 3])).backup().unwrap(), None);
    for reports in [[&off; 3], [&old, &fresh, &old], [&retrying; 3]] {
        assert_eq!(problems(&reporting(reports)), NONE);
    }
    for (reports, reason) in [
        ([&old; 3], "the newest restore point is 10 min old"),
        ([&fresh, &damaged, &fresh], "1 object is damaged or missing: a.pack"),
        ([&fresh, &fresh, &off], "the backup settings differ: broker 2 (no object store is set)"),
    ] {
        let snapshot = reporting(reports);
        assert_eq!(problems(&snapshot), [BACKUP]);
        assert_eq!(finding(&snapshot, BACKUP).reason, reason);
        assert_eq!(obstacles(&snapshot, 0), NONE);
    }
}

#[test]
fn blocked_dead_letters_are_summed_over_brokers_and_name_at_most_eight_groups() {
    use jangbu_wire::protobuf::health::BlockedLetters;
    let mut snapshot = cluster(3, 3);
    let encode = |group: u8| {
        let letters = BlockedLetters { group: group.to_string(), count: 2, ..Default::default() };
        prost::Message::encode_length_delimited_to_vec(&letters)
    };
    for broker in 0..2 {
        vitals(&mut snapshot, broker).blocked_letters = (0..9).flat_map(encode).collect();
        vitals(&mut snapshot, broker).blocked_letter_count = 18;
    }
    vitals(&mut snapshot, 2).blocked_letters = vec![0xff; 3];
    let findings = dead_letters::check(&health(&snapshot).view);
    assert_eq!((findings.len(), findings[0].brokers.len()), (9, 2));
    assert!(findings[0].reason.starts_with("4 dead letters of group 0 "));
    assert!(findings[8].reason.ends_with(": 4"));
}

#[test]
fn a_group_acl_that_cannot_apply_is_a_warning_only_if_it_denies() {
    let reading =
        GroupAcls { exist: true, deny_logins: true, reads_groups: true, ..GroupAcls::default() };
    let absent = GroupAcls { absent_claim: Some("lacking".to_owned()), ..reading.clone() };
    let unread = GroupAcls { reads_groups: false, ..reading.clone() };
    let allowing = GroupAcls { deny_logins: false, ..unread.clone() };
    let [groups, roles] = ["groups", "roles"]
        .map(|claim| GroupAcls { token_claim: Some(claim.to_owned()), ..reading.clone() });
    for (first, second, expected) in [
        (&groups, groups.clone(), HealthStatus::Ok),
        (&groups, roles, Warning),
        (&reading, reading.clone(), HealthStatus::Ok),
        (&GroupAcls::default(), GroupAcls::default(), HealthStatus::Ok),
        (&reading, unread, Warning),
        (&reading, GroupAcls { is_misnamed: true, ..absent.clone() }, Warning),
        (&reading, absent, Notice),
        (&allowing, allowing.clone(), Notice),
    ] {
        let mut snapshot = cluster(2, 1);
        vitals(&mut snapshot, 0).group_acls = Some(first.clone());
        vitals(&mut snapshot, 1).group_acls = Some(second);
        let checks = health(&snapshot).checks();
        let check = checks.iter().find(|check| check.name == GROUP_ACLS).unwrap();
        assert_eq!(check.status(), expected, "{check:?}");
    }
}

#[test]
fn unenforced_acls_and_missing_keys_are_reported() {
    let enforcing = Access { has_acls: true, enforces_acls: true, ..Access::default() };
    let open = Access { enforces_acls: false, ..enforcing.clone() };
    let keyless = Access { key_set_error: Some("refused".to_owned()), ..enforcing.clone() };
    for (first, second, expected) in [
        (&enforcing, enforcing.clone(), HealthStatus::Ok),
        (&enforcing, open.clone(), Warning),
        (&open, open.clone(), Notice),
        (&Access { trusts_anonymous: true, ..enforcing.clone() }, open.clone(), Notice),
        (&Access { has_acls: false, ..enforcing.clone() }, Access::default(), Warning),
        (&enforcing, Access { allows_if_no_acl: true, ..enforcing.clone() }, Warning),
        (&enforcing, Access { lacks_authorize: true, ..enforcing.clone() }, Warning),
        (&enforcing, keyless.clone(), Warning),
        (&enforcing, Access { has_earlier_keys: true, ..keyless }, Notice),
    ] {
        let mut snapshot = cluster(2, 1);
        vitals(&mut snapshot, 0).access = Some(first.clone());
        vitals(&mut snapshot, 1).access = Some(second);
        let checks = health(&snapshot).checks();
        let check = checks.iter().find(|check| check.name == ACCESS).unwrap();
        assert_eq!(check.status(), expected, "{check:?}");
    }
}
