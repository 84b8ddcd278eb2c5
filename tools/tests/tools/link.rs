//! `jangbu link` between two nodes. `server/tests/clients/links` has Kafka as the source, and the simulation has the faults.

mod failover;
mod gaps;
mod ownership;
mod status;

use std::collections::BTreeMap;
use std::process::Output;
use std::time::Duration;

use jangbu_client::{Client, Config, Record, TopicPartition, TransactionConfig};
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Cli, Cluster, WAIT_MAX, free_addresses, jangbu, retry, until};

struct Side(Cluster);

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Runtime::new().unwrap().block_on(work)
}

/// Its transactions outlast a test.
fn lasting(id: &str) -> TransactionConfig {
    TransactionConfig::new(id).with_timeout(Duration::from_secs(600))
}

fn all_text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

impl Side {
    fn start(flags: &[&str]) -> Self {
        Self(Cluster::start(1, flags))
    }

    fn ok(&self, line: &str) -> String {
        self.0.ok(&words(line))
    }

    #[track_caller]
    fn refuses(&self, line: &str, code: i32, reason: &str) {
        let output = self.0.run(&words(line));
        assert!(
            output.status.code() == Some(code) && all_text(&output).contains(reason),
            "{line}: {output:?}"
        );
    }

    fn feed(&self, line: &str, input: &str) -> Output {
        self.0.feed(&words(line), input)
    }

    #[track_caller]
    fn put(&self, line: &str, input: &str) -> String {
        let output = self.feed(line, input);
        assert!(output.status.success(), "{line}: {output:?}");
        all_text(&output)
    }

    fn read(&self, topic: &str) -> String {
        let line = format!("consume {topic} --from-beginning --isolation read-committed");
        String::from_utf8(self.0.run(&words(&line)).stdout).unwrap()
    }

    fn shows(&self, topic: &str, records: &str) {
        until(&format!("{topic} has {records:?}"), || (self.read(topic) == records).then_some(()));
    }

    fn link_to(&self, source: &Self) {
        self.ok(&format!("link create old --source {}", source.0.brokers()));
    }

    fn status(&self) -> Value {
        serde_json::from_str(&self.ok("link status old --json")).unwrap()
    }

    /// Waits until the link lists something of this kind whose detail has `text`.
    #[track_caller]
    fn lists(&self, kind: &str, text: &str) {
        retry(WAIT_MAX, || {
            let list = self.status()["not_protected"].clone();
            let is_it =
                |it: &Value| it["kind"] == kind && it["detail"].as_str().unwrap().contains(text);
            list.as_array().unwrap().iter().any(is_it).then_some(()).ok_or(list.to_string())
        });
    }

    #[track_caller]
    fn protects_everything(&self) {
        retry(WAIT_MAX, || {
            let status = self.status();
            let is_clean =
                status["not_protected"] == Value::Array(Vec::new()) && status["lag_records"] == 0;
            is_clean.then_some(()).ok_or(status.to_string())
        });
    }

    /// In partition 0.
    fn position(&self, group: &str, topic: &str) -> Option<i64> {
        let committed = block_on(async { self.client().await.committed(group).await.unwrap() });
        committed.get(&TopicPartition::new(topic, 0)).map(|it| it.offset)
    }

    #[track_caller]
    fn reaches(&self, group: &str, topic: &str, offset: i64) {
        until(&format!("{group} is at {offset}"), || {
            (self.position(group, topic) == Some(offset)).then_some(())
        });
    }

    #[track_caller]
    fn share_reaches(&self, group: &str, offset: i64) {
        until(&format!("{group} starts at {offset}"), || {
            let offsets = block_on(async { self.client().await.share_offsets(group).await.ok() })?;
            offsets.values().any(|it| it.start == offset).then_some(())
        });
    }

    fn commit(&self, group: &str, topic: &str, offset: i64) {
        let offsets = BTreeMap::from([(TopicPartition::new(topic, 0), offset)]);
        block_on(async { self.client().await.commit_offsets(group, &offsets).await.unwrap() });
    }

    fn mirror(&self, topic: &str) -> Value {
        self.status()["topics"]
            .as_array()
            .unwrap()
            .iter()
            .find(|it| it["topic"] == topic)
            .cloned()
            .unwrap_or_default()
    }

    async fn client(&self) -> Client {
        Client::connect(Config::for_brokers(&self.0.brokers())).await.unwrap()
    }

    fn compare(&self, target: &Self) -> Output {
        let arguments = ["compare", &self.0.brokers(), &target.0.brokers()];
        jangbu().args(arguments).output().unwrap()
    }
}

#[test]
fn a_promoted_link_leaves_a_cluster_that_agrees_with_its_source() {
    let flags = ["--authorize", "--super-users", "User:ANONYMOUS"];
    let (old, new) = (Side::start(&flags), Side::start(&flags));
    old.ok("topic create jobs --config retention.ms=-1");
    old.put("produce jobs", "a\nb\nc\nd\n");
    old.ok("consume jobs --group readers --from-beginning --count 1");
    new.link_to(&old);
    new.shows("jobs", "a\nb\nc\nd\n");
    assert!(all_text(&new.feed("produce jobs", "x\n")).contains("read-only mirror"));
    new.refuses("topic grow jobs --partitions 2", 1, "read-only mirror");
    new.refuses("link delete old", 1, "still mirrors");
    let requeued = block_on(async {
        new.client().await.requeue_once("workers", &TopicPartition::new("jobs", 0), &[(0, 1)]).await
    });
    assert!(requeued.unwrap_err().to_string().contains("read-only mirror"));

    new.ok("link pause old");
    old.put("produce jobs", "e\n");
    until("the lag shows", || (new.mirror("jobs")["lag_records"] == 1).then_some(()));
    new.refuses("link promote old", 1, "paused");
    old.ok("consume jobs --share --group workers --from-beginning --follow --count 2");
    old.ok("config set topic jobs max.message.bytes=5000");
    old.ok("config set group workers share.record.lock.duration.ms=20000");
    old.ok("acl add --allow-principal ada --consumer --topic jobs --group readers");
    old.put("schema register jobs-value - --type avro", r#""string""#);
    old.put("produce devices.heartbeats", "alive\n");
    let differences = all_text(&old.compare(&new));
    for expected in ["topic devices.heartbeats", "User:ada", "jobs-value", "max.message.bytes"] {
        assert!(differences.contains(expected), "{expected}: {differences}");
    }

    new.ok("link resume old");
    for _ in 0..2 {
        assert!(new.ok("link promote old").contains("promoted 2 topics"));
    }
    let compared = old.compare(&new);
    assert!(
        compared.status.success() && !all_text(&compared).contains("not compared"),
        "{compared:?}"
    );
    new.put("produce jobs", "f\n");
    assert_eq!(new.ok("consume jobs --group readers --count 5"), "b\nc\nd\ne\nf\n");
    assert_eq!(new.ok("consume jobs --share --group workers --follow --count 4"), "c\nd\ne\nf\n");
    old.put("produce jobs", "stranded\n");
    until("the late record shows", || {
        new.mirror("jobs")["problem"].as_str().map(|it| assert!(it.contains("received 1"), "{it}"))
    });
    new.ok("link delete old");
    new.refuses("link status old", 5, "does not exist");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failover_aborts_transactions_and_a_reversal_copies_the_difference() {
    let (mut old, new) = (Side::start(&[]), Side::start(&[]));
    for topic in ["clean", "open"] {
        old.put(&format!("produce {topic}"), "a\n");
    }
    let (client, place) = (old.client().await, TopicPartition::new("clean", 0));
    client.commit_offsets("readers", &BTreeMap::from([(place.clone(), 1)])).await.unwrap();
    let mut producer = client.transactional_producer(lasting("job")).await.unwrap();
    producer.begin().await.unwrap();
    producer.send_batch("open", Some(0), &[Record::new(None::<&str>, "pending")]).await.unwrap();
    producer.flush().await.unwrap();
    new.link_to(&old);
    new.refuses("link promote old", 1, "open transaction");
    until("the mirror has the transaction", || {
        (new.mirror("open")["partitions"][0]["end_offset"] == 2).then_some(())
    });
    new.shows("clean", "a\n");
    old.0.kill(0);
    new.refuses("link promote old", 1, "link failover");

    let cuts = new.ok("link failover old");
    assert!(cuts.contains("in open-0, from offset 1"), "{cuts}");
    for topic in ["clean", "open"] {
        new.put(&format!("produce {topic}"), "b\n");
        assert_eq!(new.read(topic), "a\nb\n");
    }
    new.client()
        .await
        .commit_offsets("readers", &BTreeMap::from([(place.clone(), 2)]))
        .await
        .unwrap();

    old.0.restart(0);
    new.refuses("link reverse old --discard-diverged", 1, "open-0 has an open transaction");
    old.client().await.abort_transaction("job").await.unwrap();
    new.refuses("link reverse old", 1, "open-0 ends at offset 3, but was cut at 2");
    let reversed = new.put("link reverse old --discard-diverged", "");
    assert!(
        reversed.contains("deleted topic open") && !reversed.contains("topic clean"),
        "{reversed}"
    );
    assert_eq!(new.ok("link status --json"), "");
    assert!(old.ok("link status --json").contains(r#""problems":[]"#));
    for topic in ["clean", "open"] {
        old.shows(topic, "a\nb\n");
    }
    assert!(all_text(&old.feed("produce clean", "x\n")).contains("read-only mirror"));

    old.ok("link reverse old");
    assert_eq!(old.client().await.committed("readers").await.unwrap()[&place].offset, 2);
    old.put("produce clean", "c\n");
    new.shows("clean", "a\nb\nc\n");
}

#[test]
fn a_recreated_topic_fails_its_mirror_alone() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    for topic in ["kept", "recreated"] {
        old.put(&format!("produce {topic}"), "a\n");
    }
    new.link_to(&old);
    new.shows("recreated", "a\n");
    old.ok("topic delete recreated");
    for topic in ["kept", "recreated"] {
        old.put(&format!("produce {topic}"), "b\nc\n");
    }
    until("the mirror fails", || (new.mirror("recreated")["state"] == "failed").then_some(()));
    assert_eq!(new.read("recreated"), "a\n");
    new.shows("kept", "a\nb\nc\n");
    assert!(
        all_text(&new.0.run(&["cluster", "health"])).contains("recreated: the topic was deleted")
    );
    new.refuses("link promote old", 1, "has failed");
    new.ok("topic delete recreated");
    new.shows("recreated", "b\nc\n");
}

#[test]
fn a_recreated_topic_is_copied_again_if_it_is_the_only_one() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce only", "a\n");
    new.link_to(&old);
    new.shows("only", "a\n");
    old.ok("topic delete only");
    old.put("produce only", "b\nc\n");
    until("the mirror fails", || (new.mirror("only")["state"] == "failed").then_some(()));
    new.ok("topic delete only");
    new.shows("only", "b\nc\n");
}

#[test]
fn a_wrong_source_is_named_and_no_secret_is_stored() {
    let (dir, [secured, unused]) = (TempDir::new().unwrap(), free_addresses::<2>());
    let old =
        Side::start(&["--listen", &format!("SASL_PLAINTEXT://{secured}"), "--http-auth=optional"]);
    old.put("user create ada --new-password-file -", "open-sesame");
    old.put("produce t", "a\n");
    let new = Side::start(&["--link-credentials-dir", dir.path().to_str().unwrap()]);
    let login = |name: &str, more: &str| {
        let text = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username=ada\n{more}"
        );
        std::fs::write(dir.path().join(name), text).unwrap();
    };
    login("wrong", "sasl.password=open-barley");
    login("bound", "sasl.password=open-sesame\nbootstrap.servers=127.0.0.1:1");
    login("right", "sasl.password=open-sesame");
    let create = |flags: &str| format!("link create old --skip schemas --source {flags}");
    new.refuses(&create(&unused.to_string()), 1, &unused.to_string());
    new.refuses(&create(&new.0.brokers()), 1, "is this cluster");
    new.refuses(&create(&secured.to_string()), 1, "--credentials");
    for (name, code, reason) in [
        ("wrong", 1, "check the login"),
        ("bound", 1, "bootstrap.servers"),
        ("none", 1, "cannot read"),
        ("../right", 4, "name of a file"),
    ] {
        new.refuses(&create(&format!("{secured} --credentials {name}")), code, reason);
    }
    assert_eq!(new.ok("link status --json"), "");

    let file = format!(
        "links:\n  - {{name: old, source: '{secured}', credentials: right, skip: schemas, rate: 1.5MiB}}\ntopics: []\n"
    );
    assert!(new.put("apply -", &file).contains("+ link old"));
    new.shows("t", "a\n");
    assert!(new.put("apply - --prune topics,links", &file).contains("no changes"));
    let exported = new.ok("cluster export");
    assert!(
        exported.contains("credentials = \"right\"")
            && !exported.contains("name = \"t\"")
            && !exported.contains("sesame"),
        "{exported}"
    );
    assert!(new.put("apply -", &exported).contains("no changes"));
    assert!(
        all_text(&new.feed("apply - --prune links", "links: []")).contains("still has mirrors")
    );
}
