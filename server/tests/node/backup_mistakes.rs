//! A backup after copies, lost objects and changed flags, and what a restore keeps.
//!
//! Random sequences of such mistakes are tested in the cluster simulation.

use std::path::Path;
use std::time::Duration;

use jangbu_client::{BackupChange, BackupStatus, ClusterHealth};
use jangbu_remote::Store;
use jangbu_remote::catalog::{Catalog, Update};
use jangbu_remote::testing::Memory;
use jangbu_server::restore::{Request, Restore};
use jangbu_server::{Config, Node};
use tempfile::{TempDir, tempdir};

use crate::backup_rounds::back_up;
use crate::configs::{SET, TOPIC, edit};
use crate::forming::stop_all;
use crate::harness::{Client, NO_SEQUENCE, Sequence, batch, config, noise, start_node};
use crate::replication::until;
use crate::restore::{backed_up, produce, restore, store};
use crate::retention::{create_with, delete_records};
use crate::tiering::{EARLIEST_LOCAL, offset, reaches};
use crate::transaction_client::{Producer, Protocol, consume, stable_end};

pub(crate) const TIERED: [(&str, &str); 2] =
    [("remote.storage.enable", "true"), ("local.retention.bytes", "0")];
const DAY: Duration = Duration::from_secs(86_400);

async fn start_with(dir: &Path, objects: Option<&Memory>, change: fn(&mut Config)) -> Vec<Node> {
    let mut settings = Config { retention_check_ms: 200, memory: Some(64 << 20), ..config(dir) };
    if let Some(objects) = objects {
        settings = backed_up(settings, objects);
    }
    change(&mut settings);
    vec![start_node(settings).await.unwrap()]
}

async fn start(dir: &Path, objects: &Memory) -> Vec<Node> {
    start_with(dir, Some(objects), |_| {}).await
}

async fn create(nodes: &[Node], name: &str, configs: &[(&'static str, &str)]) {
    let configs = [configs, &[("retention.ms", "-1")]].concat();
    create_with(&mut Client::connect(&nodes[0]).await, name, &configs).await;
}

fn client_config(nodes: &[Node]) -> jangbu_client::Config {
    jangbu_client::Config::for_brokers(&nodes[0].kafka_addr().to_string())
}

async fn admin(nodes: &[Node]) -> jangbu_client::Client {
    jangbu_client::Client::connect(client_config(nodes)).await.unwrap()
}

async fn status_with(
    nodes: &[Node],
    what: &str,
    holds: impl Fn(&BackupStatus) -> bool,
) -> BackupStatus {
    until(what, async || {
        let health = ClusterHealth::fetch(&client_config(nodes)).await.ok()?;
        health.backup().ok()?.filter(&holds)
    })
    .await
}

fn cluster(objects: &Memory) -> Store {
    objects.store().for_cluster(objects.names()[0].split('/').next().unwrap())
}

fn holders(objects: &Memory, text: &str) -> Vec<String> {
    let holds = |name: &String| {
        objects
            .read(name)
            .is_some_and(|bytes| bytes.windows(text.len()).any(|at| at == text.as_bytes()))
    };
    objects.names().into_iter().filter(holds).collect()
}

fn copy(dir: &TempDir) -> TempDir {
    let copy = tempdir().unwrap();
    let copied =
        std::process::Command::new("cp").arg("-aT").args([dir.path(), copy.path()]).status();
    assert!(copied.unwrap().success());
    copy
}

/// The records of `t` in the newest point.
async fn restored(objects: &Memory) -> Vec<String> {
    let dir = tempdir().unwrap();
    restore(&Request::new(config(dir.path()), store(objects))).await.unwrap();
    let nodes = start_with(dir.path(), None, |_| {}).await;
    let records = consume(&nodes, "t", 0).await;
    stop_all(nodes).await;
    records
}

async fn tier(nodes: &[Node]) {
    reaches(nodes, EARLIEST_LOCAL, stable_end(nodes, "t", 0).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_is_fenced_and_takes_over_only_once_the_original_has_stopped() {
    let (objects, dir) = (Memory::new(), tempdir().unwrap());
    let nodes = start(dir.path(), &objects).await;
    create(&nodes, "t", &TIERED).await;
    produce(&nodes, "t", batch(&["shared"], NO_SEQUENCE)).await;
    tier(&nodes).await;
    stop_all(nodes).await;
    let (copied, nodes) = (copy(&dir), start(dir.path(), &objects).await);
    produce(&nodes, "t", batch(&["original"], NO_SEQUENCE)).await;
    back_up(&nodes[0]).await;

    let copy = start(copied.path(), &objects).await;
    produce(&copy, "t", batch(&["copy"], NO_SEQUENCE)).await;
    status_with(&copy, "the fence", |status| status.is_fenced).await;
    let refusal = admin(&copy).await.take_over_backup(|_| ()).await.unwrap_err().to_string();
    assert!(refusal.contains("is running"), "{refusal}");
    assert_eq!(restored(&objects).await, ["shared", "original"]);
    stop_all(nodes).await;

    admin(&copy).await.take_over_backup(|_| ()).await.unwrap();
    tier(&copy).await;
    assert_eq!(consume(&copy, "t", 0).await, ["shared", "copy"]);
    stop_all(copy).await;
    assert_eq!(restored(&objects).await, ["shared", "copy"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_is_fenced_by_a_stopped_original_even_if_its_later_manifests_are_unreadable() {
    let (objects, dir) = (Memory::new(), tempdir().unwrap());
    let nodes = start(dir.path(), &objects).await;
    create(&nodes, "t", &[]).await;
    back_up(&nodes[0]).await;
    stop_all(nodes).await;
    let (copied, shared) = (copy(&dir), objects.names());
    let nodes = start(dir.path(), &objects).await;
    produce(&nodes, "t", batch(&["original"], NO_SEQUENCE)).await;
    back_up(&nodes[0]).await;
    stop_all(nodes).await;

    for is_damaged in [false, true] {
        for name in objects.names().iter().filter(|name| is_damaged && !shared.contains(name)) {
            if name.contains(jangbu_remote::names::MANIFESTS) {
                objects.write(name, "damaged".into());
            }
        }
        let (before, copy) = (objects.names(), start(copied.path(), &objects).await);
        let refusal = admin(&copy).await.back_up(|_| ()).await.unwrap_err().to_string();
        assert!(refusal.contains("another copy of this cluster"), "{refusal}");
        stop_all(copy).await;
        assert_eq!(objects.names(), before);
    }
    let copy = start(copied.path(), &objects).await;
    admin(&copy).await.take_over_backup(|_| ()).await.unwrap();
    stop_all(copy).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn health_names_a_store_that_a_symbolic_link_puts_inside_the_data_directory() {
    let (dir, outside) = (tempdir().unwrap(), tempdir().unwrap());
    let (inside, link) = (dir.path().join("back up"), outside.path().join("link"));
    stop_all(start_with(dir.path(), None, |_| {}).await).await;
    std::fs::create_dir(&inside).unwrap();
    std::os::unix::fs::symlink(inside, &link).unwrap();
    let mut settings = config(dir.path());
    settings.object_store = Some(format!("file://{}", link.display()));
    let nodes = vec![start_node(settings).await.unwrap()];
    status_with(&nodes, "the finding", |status| {
        let found = status.findings.iter().find(|it| it.reason.contains("inside the data dir"));
        found.is_some_and(|it| it.remedy.contains("move the store"))
    })
    .await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chain_with_the_epoch_and_the_end_of_the_log_but_another_batch_is_replaced() {
    let (objects, dir) = (Memory::new(), tempdir().unwrap());
    let nodes = start(dir.path(), &objects).await;
    create(&nodes, "t", &[]).await;
    back_up(&nodes[0]).await;
    stop_all(nodes).await;
    let (copied, writer) = (copy(&dir), Catalog::load(&cluster(&objects)).await.unwrap().writer());
    let (nodes, copy) =
        (start(dir.path(), &objects).await, start_with(copied.path(), None, |_| {}).await);
    produce(&nodes, "t", batch(&["original"], NO_SEQUENCE)).await;
    produce(&copy, "t", batch(&["copy"], NO_SEQUENCE)).await;
    back_up(&nodes[0]).await;
    stop_all(nodes).await;
    stop_all(copy).await;

    // The take-over then trusts the catalog, and uploads nothing again by itself.
    let mut catalog = Catalog::load(&cluster(&objects)).await.unwrap();
    catalog.commit(Update { writer, ..Update::default() }).await.unwrap();
    let copy = start(copied.path(), &objects).await;
    admin(&copy).await.take_over_backup(|_| ()).await.unwrap();
    back_up(&copy[0]).await;
    stop_all(copy).await;
    assert_eq!(restored(&objects).await, ["copy"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_segment_costs_only_its_offsets_even_with_the_markers_of_earlier_records() {
    let (objects, dir) = (Memory::new(), tempdir().unwrap());
    let nodes = start(dir.path(), &objects).await;
    create(&nodes, "t", &[]).await;
    let mut producers = Vec::new();
    for id in ["committed", "aborted"] {
        producers.push(Producer::init(&nodes, id, Protocol::V2).await);
        producers.last_mut().unwrap().send(&nodes, "t", 0, id).await;
    }
    // These fill segments, so the markers lie in a later one.
    for seed in 0..20 {
        produce(&nodes, "t", batch(&[&noise(seed, 400_000)], NO_SEQUENCE)).await;
    }
    let lost = noise(99, 60);
    produce(&nodes, "t", batch(&[&lost], NO_SEQUENCE)).await;
    producers[0].commit(&nodes).await;
    producers[1].abort(&nodes).await;
    let edits = TIERED.map(|(name, value)| (name, SET, value));
    assert_eq!(edit(&mut Client::connect(&nodes[0]).await, TOPIC, "t", &edits).await.0, 0);
    reaches(&nodes, EARLIEST_LOCAL, 25).await;
    produce(&nodes, "t", batch(&["later"], NO_SEQUENCE)).await;
    tier(&nodes).await;
    stop_all(nodes).await;
    let catalog = Catalog::load(&cluster(&objects)).await.unwrap();
    let chain = catalog.chains().values().find(|chain| chain.end == 26).unwrap();
    let segment = chain.extents.iter().find(|extent| extent.end == 25).unwrap();
    assert!(segment.start > 2, "{chain:?}");
    cluster(&objects).delete(&jangbu_remote::names::of(segment)).await.unwrap();
    let gap = format!("offsets {} to 24 of t-0", segment.start);
    let assert_rest = |mut records: Vec<String>| {
        assert_eq!(records.len(), usize::try_from(segment.start).unwrap());
        records.retain(|record| record.len() < 100);
        assert_eq!(records, ["committed", "later"]);
    };

    for target in [None, Some(Memory::new())] {
        let new = tempdir().unwrap();
        let mut request = Request::new(config(new.path()), store(&objects));
        request.node.object_store = target.as_ref().map(Memory::register);
        let strict = Restore::prepare(request.clone()).await.unwrap();
        assert_eq!(strict.lost_offsets(&strict.run().await.unwrap_err()).await, Some(gap.clone()));
        Restore::prepare_with_gaps(request, &|_, _| {}).await.unwrap().run().await.unwrap();
        let nodes = start_with(new.path(), target.as_ref(), |_| {}).await;
        assert_rest(consume(&nodes, "t", 0).await);
        stop_all(nodes).await;
    }

    let nodes = start(dir.path(), &objects).await;
    let admin = admin(&nodes).await;
    assert!(admin.back_up(|_| ()).await.unwrap_err().to_string().contains(&gap));
    assert!(!admin.restore_points().await.unwrap().pop().unwrap().is_restorable);
    let refusal = admin.restore_topic("t", "u", None, DAY, |_| ()).await.unwrap_err().to_string();
    assert!(refusal.contains(&gap) && refusal.contains("--allow-gaps"), "{refusal}");
    assert_eq!(
        admin.restore_topic_with_gaps("t", "u", None, DAY, |_| ()).await.unwrap().gaps.len(),
        1
    );
    assert_rest(consume(&nodes, "u", 0).await);
    assert_eq!(admin.accept_backup_loss(|_| ()).await.unwrap().1, Some(gap));
    assert_rest(consume(&nodes, "t", 0).await);
    status_with(&nodes, "a healthy backup", |status| status.findings.is_empty()).await;
    stop_all(nodes).await;
    assert_rest(restored(&objects).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_objects_are_uploaded_again_and_their_points_stay_marked_after_a_restart() {
    let (objects, dir) = (Memory::new(), tempdir().unwrap());
    let hourly = |settings: &mut Config| settings.backup_interval_ms = 3_600_000;
    let nodes = start_with(dir.path(), Some(&objects), hourly).await;
    let empty = back_up(&nodes[0]).await;
    create(&nodes, "t", &[]).await;
    produce(&nodes, "t", batch(&["one"], NO_SEQUENCE)).await;
    let damaged = back_up(&nodes[0]).await;
    objects
        .names()
        .iter()
        .filter(|name| name.contains("/data/"))
        .for_each(|name| objects.remove(name));
    let healed = back_up(&nodes[0]).await;
    assert_eq!(restored(&objects).await, ["one"]);
    stop_all(nodes).await;

    let nodes = start_with(dir.path(), Some(&objects), hourly).await;
    let status = status_with(&nodes, "the finding", |status| status.unrestorable_points > 0).await;
    assert!(status.damaged_objects > 0 && status.last_check.is_some());
    let points = admin(&nodes).await.restore_points().await.unwrap();
    let is_restorable = |ms| points.iter().find(|point| point.time_ms == ms).unwrap().is_restorable;
    assert_eq!([empty, damaged, healed].map(is_restorable), [true, false, true]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shorter_window_is_announced_and_keeps_some_points() {
    let (objects, dir) = (Memory::new(), tempdir().unwrap());
    let nodes = start(dir.path(), &objects).await;
    let first = back_up(&nodes[0]).await;
    stop_all(nodes).await;
    let short = |settings: &mut Config| settings.backup_retention_ms = 1000;
    let nodes = start_with(dir.path(), Some(&objects), short).await;
    let counts = |status: &BackupStatus| {
        status.findings.iter().any(|it| it.reason.contains("takes effect in"))
    };
    assert!(status_with(&nodes, "the announcement", counts).await.erasure_delay.is_some());
    until("an old point", async || (back_up(&nodes[0]).await > first + 2500).then_some(())).await;
    let admin = admin(&nodes).await;
    assert!(admin.restore_points().await.unwrap()[0].time_ms <= first);

    let mut change = BackupChange::default();
    change.skips_delay = true;
    admin.configure_backup(&change, |_| ()).await.unwrap();
    until("expiry", async || {
        let points = admin.restore_points().await.unwrap();
        assert!(points.len() >= 3);
        (points[0].time_ms > first).then_some(())
    })
    .await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_after_a_restore_is_no_duplicate_even_if_its_batch_stays_tiered() {
    for configs in [&[][..], &TIERED] {
        let (objects, [dir, new]) = (Memory::new(), [(); 2].map(|()| tempdir().unwrap()));
        let nodes = start(dir.path(), &objects).await;
        create(&nodes, "t", configs).await;
        let idempotent = |value, first| batch(&[value], Sequence { producer_id: 77, first });
        produce(&nodes, "t", idempotent("one", 0)).await;
        if !configs.is_empty() {
            tier(&nodes).await;
        }
        back_up(&nodes[0]).await;
        let mut request = Request::new(config(new.path()), store(&objects));
        request.node.object_store = Some(objects.register());
        restore(&request).await.unwrap();
        Client::connect(&nodes[0]).await.delete_topic("t").await;
        admin(&nodes).await.restore_topic("t", "t", None, DAY, |_| ()).await.unwrap();
        for nodes in [nodes, start(new.path(), &objects).await] {
            for (value, first) in [("one", 0), ("two", 1)] {
                produce(&nodes, "t", idempotent(value, first)).await;
            }
            assert_eq!(consume(&nodes, "t", 0).await, ["one", "two"]);
            stop_all(nodes).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_record_leaves_a_tiered_batch_whose_rest_stays_tiered_in_a_restore() {
    let (objects, [dir, new]) = (Memory::new(), [(); 2].map(|()| tempdir().unwrap()));
    let hasty = |settings: &mut Config| {
        (settings.backup_retention_ms, settings.erase_deadline_ms) = (1000, 1000);
    };
    let nodes = start_with(dir.path(), Some(&objects), hasty).await;
    create(&nodes, "t", &TIERED).await;
    let secret = noise(1, 40);
    produce(&nodes, "t", batch(&[&secret, "kept"], NO_SEQUENCE)).await;
    tier(&nodes).await;
    assert!(!holders(&objects, &secret).is_empty());
    delete_records(&mut Client::connect(&nodes[0]).await, "t", 1).await;
    until("the erasure", async || holders(&objects, &secret).is_empty().then_some(())).await;
    stop_all(nodes).await;

    let mut request = Request::new(config(new.path()), store(&objects));
    request.node.object_store = Some(objects.register());
    restore(&request).await.unwrap();
    for dir in [dir, new] {
        let nodes = start(dir.path(), &objects).await;
        // In the restored log, it goes on to the end of the gap.
        let is_remote = async || (offset(&nodes, "t", EARLIEST_LOCAL).await >= 2).then_some(());
        until("the batch is remote", is_remote).await;
        assert_eq!(consume(&nodes, "t", 1).await, ["kept"]);
        stop_all(nodes).await;
    }
}
