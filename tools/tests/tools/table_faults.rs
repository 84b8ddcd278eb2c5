//! Every committed record is exactly one row of its table, whatever happens to the writer, the store or the topic.
//!
//! `JANGBU_TABLE_COMMITS` sets the length of the test of a long history.

mod reader;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use jangbu_client::{Client, Config, Producer, ProducerConfig, Record};
use jangbu_diagnostics::table::{TableState, TableStatus};
use jangbu_remote::testing::{Fault, Memory, Op};
use jangbu_tables::{Destination, Error, Mode, Settings, Table, Until};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use reader::{Row, edit, metadata, rows};
use serde_json::Value;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::harness::{Cli, Node, Serve, until_async};

const LIMIT: Duration = Duration::from_secs(120);
const DAY_MS: i64 = 86_400_000;

/// The topic `t` of two partitions, its table, and the rows that the table must have.
struct Site {
    node: Node,
    client: Client,
    producer: Producer,
    lake: Memory,
    settings: Settings,
    expected: Vec<Row>,
    random: StdRng,
}

impl Site {
    async fn start(mode: Mode, configs: &str) -> Self {
        let node = Serve::new().small().start();
        let policy = if mode == Mode::Latest { "compact" } else { "delete" };
        let create = format!(
            "topic create t --partitions 2 --config cleanup.policy={policy} --config retention.ms=-1 {configs}"
        );
        node.ok(&Vec::from_iter(create.split_whitespace()));
        let settings = Settings {
            mode: Some(mode),
            interval: Duration::from_millis(10),
            keep_snapshots: Duration::ZERO,
            ..Settings::new("t")
        };
        let (client, producer) = connect(&node).await;
        let random = StdRng::seed_from_u64(7);
        Self { node, client, producer, lake: Memory::new(), settings, expected: Vec::new(), random }
    }

    fn table(&self) -> Table {
        let destination = Destination::Directory(self.lake.store());
        Table::new(self.client.clone(), Ok(None), destination, self.settings.clone())
    }

    async fn send(&mut self, key: &str, value: Option<&str>, days_ago: i64) {
        let now_ms = i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
        let mut record = Record::tombstone(key.to_owned());
        record.value = value.map(|value| value.to_owned().into());
        record.timestamp_ms = Some(now_ms - days_ago * DAY_MS);
        let sent = self.producer.send("t", record).await.unwrap().await.unwrap();
        if self.settings.mode == Some(Mode::Latest) {
            self.expected.retain(|row| row.2 != key);
        }
        if value.is_some() || self.settings.mode == Some(Mode::Append) {
            let value = value.unwrap_or_default().to_owned();
            self.expected.push((
                sent.partition.into(),
                sent.offset.unwrap(),
                key.to_owned(),
                value,
            ));
            self.expected.sort();
        }
    }

    /// Values and tombstones of a few keys, over two days.
    async fn produce(&mut self, count: usize) {
        for _ in 0..count {
            let key = format!("k{}", self.random.random_range(0..20));
            let value =
                self.random.random_bool(0.8).then(|| self.random.random::<u32>().to_string());
            let days_ago = self.random.random_range(0..2);
            self.send(&key, value.as_deref(), days_ago).await;
        }
    }

    async fn try_sync(&self) -> Result<TableStatus, Error> {
        let table = self.table();
        table.sync(Until::CaughtUp, &CancellationToken::new()).await.map(|()| table.status())
    }

    async fn sync(&self, context: &str) {
        let status = self.try_sync().await.unwrap();
        assert_eq!(rows(&self.lake), self.expected, "{context}");
        let expected = (TableState::Current, self.expected.len() as u64, 0);
        assert_eq!((status.state, status.rows, status.lag_records), expected, "{context}");
    }

    /// The table stops without a change, and has the expected rows after a resume.
    async fn stops(&self, reason: &str) {
        let before = self.lake.names();
        let error = self.try_sync().await.unwrap_err();
        assert!(matches!(&error, Error::Stopped(text) if text.contains(reason)), "{error}");
        assert_eq!(self.lake.names(), before);
        let table = self.table();
        assert_eq!(table.inspect().await.unwrap().state, TableState::Stopped);
        assert_eq!((table.resume().await.unwrap(), table.resume().await.unwrap()), (true, false));
        self.sync(reason).await;
    }

    /// Restarts the node on `dir`.
    async fn restart(&mut self, dir: &std::path::Path) {
        self.node.terminate();
        self.node = Serve::new().small().data(dir).start();
        (self.client, self.producer) = connect(&self.node).await;
    }
}

async fn connect(node: &Node) -> (Client, Producer) {
    let client = Client::connect(Config::for_brokers(node.kafka())).await.unwrap();
    let producer = client.producer(ProducerConfig::default().with_linger(Duration::ZERO));
    (client, producer)
}

/// The sync that follows creates the table, or commits, merges, expires and deletes. It is cut at each write in turn.
async fn survives_a_fault_at_each_write(site: &Site) -> usize {
    let lake = &site.lake;
    let before = lake.fork();
    for step in 0.. {
        for fault in [Fault::Hang, Fault::LoseReply] {
            lake.names().iter().for_each(|name| lake.remove(name));
            before.names().iter().for_each(|name| lake.write(name, before.read(name).unwrap()));
            let (writes, hit) = (Arc::new(AtomicUsize::new(0)), Arc::new(Notify::new()));
            let (count, notify) = (Arc::clone(&writes), Arc::clone(&hit));
            lake.set_hook(move |op, _| {
                let is_write = matches!(op, Op::Put | Op::Delete);
                if is_write && count.fetch_add(1, Ordering::Relaxed) == step {
                    notify.notify_one();
                    return fault;
                }
                Fault::None
            });
            tokio::select! {
                result = site.try_sync() => drop(result.unwrap()),
                () = hit.notified(), if fault == Fault::Hang => drop(site.try_sync().await.unwrap()),
            }
            assert_eq!(rows(lake), site.expected, "{fault:?} at write {step}");
            if writes.load(Ordering::Relaxed) <= step {
                lake.set_hook(|_, _| Fault::None);
                return step;
            }
        }
    }
    unreachable!()
}

#[tokio::test]
async fn a_kill_or_a_lost_response_at_each_write_changes_no_row() {
    for mode in [Mode::Append, Mode::Latest] {
        let mut site = Site::start(mode, "").await;
        site.produce(10).await;
        assert!(survives_a_fault_at_each_write(&site).await >= 5);
        site.settings.maintain = false;
        for _ in 0..8 {
            site.send("a", Some("small files to merge"), 0).await;
            site.sync("before the faults").await;
        }
        site.settings.maintain = true;
        site.produce(5).await;
        assert!(survives_a_fault_at_each_write(&site).await >= 20);
    }
}

#[tokio::test]
async fn two_writers_with_late_and_failing_requests_agree_with_the_topic() {
    for mode in [Mode::Append, Mode::Latest] {
        let mut site = Site::start(mode, "").await;
        let stop = CancellationToken::new();
        let random = Mutex::new(StdRng::seed_from_u64(1));
        site.lake.set_hook(move |_, _| match random.lock().unwrap().random_range(0..200) {
            0 => Fault::Fail,
            1 => Fault::LoseReply,
            2 => Fault::Late(Duration::from_millis(300)),
            3..8 => Fault::Delay(Duration::from_millis(300)),
            _ => Fault::None,
        });
        let writers = [site.table(), site.table()].map(|table| {
            let stop = stop.clone();
            tokio::spawn(async move { table.sync(Until::Stopped, &stop).await })
        });
        while metadata(&site.lake).is_none_or(|(version, _)| version < 40) {
            assert!(writers.iter().all(|writer| !writer.is_finished()));
            site.produce(2).await;
            let mut places: Vec<_> =
                rows(&site.lake).into_iter().map(|row| (row.0, row.1)).collect();
            let count = places.len();
            places.dedup();
            assert_eq!(places.len(), count, "a record is in the table twice");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        stop.cancel();
        for writer in writers {
            assert!(writer.await.unwrap().err().is_none_or(|error| error.is_transient()));
        }
        site.lake.set_hook(|_, _| Fault::None);
        site.sync("after two writers").await;
    }
}

#[tokio::test]
async fn a_rolled_back_table_stops_also_once_its_history_is_gone() {
    for (mode, hides) in
        [Mode::Append, Mode::Latest].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let mut site = Site::start(mode, "").await;
        site.settings.maintain = false;
        site.produce(10).await;
        site.send("a", Some("1"), 0).await;
        site.sync("first").await;
        // What another program's maintenance leaves: snapshots without a position.
        let hide = |document: &mut Value| {
            for snapshot in
                document["snapshots"].as_array_mut().unwrap().iter_mut().filter(|_| hides)
            {
                snapshot["summary"].as_object_mut().unwrap().remove("jangbu.position");
            }
        };
        edit(&site.lake, hide);
        let first = metadata(&site.lake).unwrap().1["current-snapshot-id"].clone();
        site.send("a", Some("2"), 0).await;
        site.sync("second").await;
        edit(&site.lake, |document| {
            hide(document);
            document["refs"]["main"]["snapshot-id"] = first.clone();
            document["current-snapshot-id"] = first;
        });
        site.stops("rolled back").await;
    }
}

#[tokio::test]
async fn a_log_that_went_back_stops_the_table_although_it_has_grown_again() {
    for mode in [Mode::Append, Mode::Latest] {
        let mut site = Site::start(mode, "").await;
        let dir = tempfile::TempDir::new().unwrap();
        let (data, copy) = (dir.path().join("data"), dir.path().join("copy"));
        site.restart(&data).await;
        let policy =
            format!("cleanup.policy={}", if mode == Mode::Latest { "compact" } else { "delete" });
        site.node.ok(&["topic", "create", "t", "--partitions", "2", "--config", &policy]);
        site.produce(20).await;
        let kept = site.expected.clone();
        site.restart(&dir.path().join("idle")).await;
        assert!(
            std::process::Command::new("cp")
                .arg("-a")
                .args([&data, &copy])
                .status()
                .unwrap()
                .success()
        );
        site.restart(&data).await;
        site.produce(10).await;
        site.sync("before the restore").await;
        site.restart(&copy).await;
        if mode == Mode::Latest {
            site.expected = kept;
        }
        site.produce(60).await;
        site.stops("is not the record that the table has read").await;
    }
}

#[tokio::test]
async fn a_gap_is_reported_until_it_is_accepted() {
    let mut site = Site::start(Mode::Append, "").await;
    site.send("a", Some("read"), 0).await;
    site.sync("before the gap").await;
    site.send("a", Some("lost"), 0).await;
    let partition = site.expected.pop().unwrap().0;
    site.send("a", Some("read too"), 0).await;
    site.node.ok(&["topic", "trim", &format!("t:{partition}"), "--before-offset", "2"]);
    for _ in 0..2 {
        let status = site.try_sync().await.unwrap();
        let gaps: Vec<_> = status.gaps.iter().map(|gap| gap.from..gap.to).collect();
        assert_eq!((status.state, gaps.len(), gaps.first()), (TableState::Gap, 1, Some(&(1..2))));
        assert_eq!(rows(&site.lake), site.expected);
    }
    assert!(site.table().resume().await.unwrap());
    site.sync("after the gap").await;
}

#[tokio::test]
async fn an_append_table_commits_nothing_once_compaction_has_removed_unread_records() {
    let mut site = Site::start(Mode::Append, "").await;
    // Another key, since the loss of the last record read is noticed anyway.
    site.send("b", Some("read"), 0).await;
    site.sync("before compaction").await;
    let expected = site.expected.clone();
    for value in ["lost", "kept"] {
        site.send("a", Some(value), 0).await;
    }
    // The writer has read the topic's configs when it first reads the table.
    let loading = Arc::new(Notify::new());
    let notify = Arc::clone(&loading);
    site.lake.set_hook(move |_, _| {
        notify.notify_one();
        Fault::None
    });
    let mut syncing = std::pin::pin!(site.try_sync());
    tokio::select! {
        result = &mut syncing => panic!("{result:?}"),
        () = loading.notified() => {}
    }
    site.node.ok(&["config", "set", "broker", "every", "log.cleaner.backoff.ms=10"]);
    let compact = "config set topic t cleanup.policy=compact max.compaction.lag.ms=1 --yes";
    site.node.ok(&Vec::from_iter(compact.split(' ')));
    until_async(LIMIT, "compaction", async || {
        !site.node.ok(&["consume", "t", "--from-beginning"]).contains("lost")
    })
    .await;
    for result in [syncing.await, site.try_sync().await, site.table().inspect().await] {
        let error = result.unwrap_err();
        assert!(error.to_string().contains("is compacted"), "{error}");
    }
    assert_eq!(rows(&site.lake), expected);
}

#[tokio::test]
async fn without_a_registry_a_value_that_looks_framed_is_a_row_with_an_error() {
    let site = Site::start(Mode::Append, "").await;
    let mut record = Record::tombstone("a");
    record.value = Some(b"\0\0\0\0\x07binary".to_vec().into());
    site.producer.send("t", record).await.unwrap().await.unwrap();
    let status = site.try_sync().await.unwrap();
    assert_eq!((status.state, status.rows, status.undecodable), (TableState::Current, 1, 1));
}

#[tokio::test]
async fn the_first_record_after_an_idle_period_does_not_wait_for_the_interval() {
    let mut site = Site::start(Mode::Append, "").await;
    site.send("a", Some("1"), 0).await;
    site.sync("before the idle period").await;
    edit(&site.lake, |document| {
        let stored = &mut document["properties"]["jangbu.position"];
        let mut position: Value = stored.as_str().unwrap().parse().unwrap();
        position["complete-ms"] = 0.into();
        *stored = position.to_string().into();
    });
    site.settings.interval = Duration::from_hours(1);
    // The sweep follows the first commit, which does not wait either.
    let sweeping = Arc::new(Notify::new());
    let notify = Arc::clone(&sweeping);
    site.lake.set_hook(move |op, name| {
        if op == Op::List && !name.contains("metadata") {
            notify.notify_one();
        }
        Fault::None
    });
    let (table, stop) = (site.table(), CancellationToken::new());
    let committed = async {
        sweeping.notified().await;
        site.send("a", Some("2"), 1).await;
        until_async(LIMIT, "the commit", async || table.status().rows == 2).await;
    };
    tokio::select! {
        result = table.sync(Until::Stopped, &stop) => panic!("{result:?}"),
        () = committed => {}
    }
}

#[tokio::test]
async fn a_resume_adds_what_a_replay_has_corrected_and_hides_no_gap() {
    let mut site = Site::start(Mode::Append, "").await;
    // Windows of two rows for each partition.
    site.settings.memory = 4 * 16 * 4;
    let replay = |node: &Node, values: &str| {
        node.ok(&["topic", "delete", "t"]);
        node.ok(&["topic", "create", "t", "--partitions", "2", "--config", "retention.ms=-1"]);
        let record = |value| {
            format!("{{\"timestamp\":1700000000000,\"value\":\"{value}\",\"headers\":[]}}\n")
        };
        let records: String = values.chars().map(record).collect();
        node.ok_with(&["produce", "t", "--partition", "1", "--format", "json"], &records);
    };
    let add = |site: &mut Site, rows: &[(i64, &str)]| {
        site.expected
            .extend(rows.iter().map(|(at, value)| (1, *at, String::new(), (*value).into())));
        site.expected.sort();
    };
    replay(&site.node, "abcde");
    add(&mut site, &[(0, "a"), (1, "b"), (2, "c"), (3, "d"), (4, "e")]);
    site.sync("the first topic").await;
    replay(&site.node, "aXcdef");
    add(&mut site, &[(1, "X"), (5, "f")]);
    site.stops("created again").await;

    // Retention removes what the table has, before it is read again.
    replay(&site.node, "aXcdefg");
    assert!(site.table().resume().await.unwrap());
    site.node.ok(&["topic", "trim", "t:1", "--before-offset", "3"]);
    add(&mut site, &[(6, "g")]);
    site.sync("after retention").await;

    // A log that starts after the table's position, and another log that starts before it.
    for (values, start, gap) in [("aXcdefghij", "9", (1, 7, 9)), ("wxyz", "2", (1, 0, 2))] {
        replay(&site.node, values);
        site.node.ok(&["topic", "trim", "t:1", "--before-offset", start]);
        assert!(site.table().resume().await.unwrap());
        let gaps = site.try_sync().await.unwrap().gaps;
        assert_eq!(Vec::from_iter(gaps.iter().map(|it| (it.partition, it.from, it.to))), [gap]);
        assert!(site.table().resume().await.unwrap());
    }
}

#[tokio::test]
async fn another_cluster_does_not_take_over_a_table() {
    let mut site = Site::start(Mode::Append, "").await;
    site.produce(3).await;
    site.sync("the first cluster").await;
    let mut other = Site::start(Mode::Append, "").await;
    (other.lake, other.expected) = (site.lake, site.expected);
    other.stops("a copy needs a table of its own").await;
}

#[tokio::test]
async fn a_deleted_key_leaves_every_file_of_an_idle_table() {
    let mut site = Site::start(Mode::Latest, "--config max.compaction.lag.ms=2000").await;
    site.settings.keep_snapshots = Duration::from_secs(3600);
    site.produce(30).await;
    site.send("zz-ada", Some("zz-secret"), 0).await;
    site.sync("with the key").await;
    let holders = || {
        let holds = |name: &String| match name.rsplit('.').next().unwrap() {
            "parquet" => format!("{:?}", reader::parquet(&site.lake, name)).contains("zz-"),
            // The bounds of a manifest, as arrays of bytes.
            "avro" => {
                Value::from(reader::avro(&site.lake, name)).to_string().contains("[122,122,45,")
            }
            _ => false,
        };
        site.lake.names().into_iter().filter(holds).count()
    };
    assert_eq!(holders(), 2);
    site.producer.send("t", Record::tombstone("zz-ada")).await.unwrap().await.unwrap();
    let (table, stop) = (site.table(), CancellationToken::new());
    tokio::select! {
        result = table.sync(Until::Stopped, &stop) => panic!("{result:?}"),
        () = until_async(LIMIT, "the erasure", async || holders() == 0) => {}
    }
    site.expected.retain(|row| row.2 != "zz-ada");
    site.sync("without the key").await;
}

#[tokio::test]
async fn a_table_that_may_have_missed_a_tombstone_is_filled_again() {
    let configs = "--config max.compaction.lag.ms=1 --config delete.retention.ms=1";
    let mut site = Site::start(Mode::Latest, configs).await;
    site.send("a", Some("deleted"), 0).await;
    site.send("b", Some("kept"), 0).await;
    site.sync("with the key").await;
    site.node.ok(&["config", "set", "broker", "every", "log.cleaner.backoff.ms=10"]);
    site.send("a", None, 0).await;
    // The last record of a partition is never compacted.
    site.produce(20).await;
    until_async(LIMIT, "compaction", async || {
        !site.node.ok(&["consume", "t", "--from-beginning", "--format", "json"]).contains(r#""a""#)
    })
    .await;
    site.sync("without the tombstone").await;
}

#[tokio::test]
async fn memory_bounds_the_keys_and_retention_drops_days() {
    let mut site = Site::start(Mode::Latest, "").await;
    site.settings.memory = 128 * 3;
    for key in ["a", "b", "c", "d"] {
        site.sync("within the bound").await;
        site.send(key, Some("v"), 0).await;
    }
    let error = site.try_sync().await.unwrap_err();
    assert!(error.to_string().contains("more than 3 keys"), "{error}");

    let mut site = Site::start(Mode::Append, "").await;
    site.settings.retention = Some(Duration::from_hours(48));
    site.send("old", Some("v"), 3).await;
    site.send("young", Some("v"), 2).await;
    site.expected.retain(|row| row.2 != "old");
    site.sync("with a retention").await;
}

#[tokio::test]
async fn the_first_run_after_the_erasure_time_removes_a_deleted_row() {
    let mut site = Site::start(Mode::Latest, "--config max.compaction.lag.ms=2000").await;
    (site.settings.interval, site.settings.keep_snapshots) = (LIMIT, LIMIT);
    for key in 0..20 {
        site.send(&format!("k{key}"), Some("v"), 0).await;
    }
    site.sync("with all rows").await;
    let first = Vec::from_iter(site.lake.names().into_iter().filter(|it| it.ends_with("parquet")));
    site.send("k0", None, 0).await;
    site.sync("with a tombstone").await;
    // The erasure time itself.
    tokio::time::sleep(Duration::from_secs(2)).await;
    site.sync("after the erasure time").await;
    assert!(first.iter().any(|name| !site.lake.names().contains(name)), "the row's file is gone");
}

#[tokio::test]
async fn files_and_metadata_follow_the_size_of_a_long_history() {
    let commits = std::env::var("JANGBU_TABLE_COMMITS").map_or(80, |text| text.parse().unwrap());
    for mode in [Mode::Append, Mode::Latest] {
        let mut site = Site::start(mode, "").await;
        site.settings.keep_snapshots = Duration::from_millis(500);
        let (table, stop) = (Arc::new(site.table()), CancellationToken::new());
        let writer = tokio::spawn({
            let (table, stop) = (Arc::clone(&table), stop.clone());
            async move { table.sync(Until::Stopped, &stop).await }
        });
        for count in 1..=commits {
            site.produce(1).await;
            while table.status().records_read < count || table.status().lag_records > 0 {
                assert!(!writer.is_finished());
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            tokio::time::sleep(site.settings.interval * 2).await;
        }
        stop.cancel();
        writer.await.unwrap().unwrap();
        let sequence = metadata(&site.lake).unwrap().1["last-sequence-number"].as_u64().unwrap();
        site.settings.keep_snapshots = Duration::ZERO;
        site.sync("after a long history").await;
        let mut kinds = BTreeMap::<String, (usize, usize)>::new();
        for name in site.lake.names() {
            let kind = kinds.entry(name.rsplit('.').next().unwrap().to_owned()).or_default();
            *kind = (kind.0 + 1, kind.1 + site.lake.read(&name).unwrap().len());
        }
        assert!(sequence > commits / 2, "{sequence} commits");
        // At most 7 files of each size class on each of two days.
        let files_max = 2 * 7 * (commits.ilog(8) as usize + 1);
        assert!(kinds["parquet"].0 <= files_max && kinds["avro"].0 <= 15, "{kinds:?}");
        assert!(kinds["json"].0 <= 10 && kinds["json"].1 < 2 << 20, "{kinds:?}");
    }
}
