//! `jangbu link` between two nodes. `server/tests/clients/links` has Kafka as the source, and the simulation has the faults.

mod gaps;
mod groups;
mod obstacles;
mod ownership;
mod positions;
mod retention;
mod reversal;
mod schemas;
mod side;
mod status;

use std::collections::BTreeMap;

use jangbu_client::{Record, TopicPartition};
use tempfile::TempDir;

use self::side::{AUTHORIZE, Side, all_text, block_on, lasting};
use crate::harness::{Cli, Cluster, free_addresses, until};

#[test]
fn a_promoted_link_leaves_a_cluster_that_agrees_with_its_source() {
    let (old, new) = (Side::start(&AUTHORIZE), Side::start(&AUTHORIZE));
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
    new.lists("stranded-records:jobs");
    assert!(new.mirror("jobs")["problem"].as_str().unwrap().contains("received 1"));
    new.refuses("link resume old", 1, "link old");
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
    new.meets("link promote old", "open-transaction:open");
    until("the mirror has the transaction", || {
        (new.mirror("open")["partitions"][0]["end_offset"] == 2).then_some(())
    });
    new.shows("clean", "a\n");
    old.0.kill(0);
    new.meets("link promote old", "unreachable-source");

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
    for topic in ["clean", "open"] {
        old.shows(topic, "a\nb\n");
    }
    old.protects_everything();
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
    assert!(all_text(&new.0.run(&["cluster", "health"])).contains("recreated has failed"));
    new.meets("link promote old", "failed-mirror:recreated");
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
fn a_link_reconnects_through_the_brokers_that_it_has_learned() {
    let (mut old, mut new) = (Side(Cluster::start(3, &[])), Side::start(&[]));
    old.ok("topic create orders --replication-factor 3");
    old.put("produce orders", "a\n");
    new.ok(&format!("link create old --skip schemas --source {}", old.0.address(0)));
    new.shows("orders", "a\n");
    new.check();
    new.0.kill(0);
    old.0.terminate(0);
    old.put("produce orders", "b\n");
    new.0.restart(0);
    new.shows("orders", "a\nb\n");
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
