//! The Kafka port.

use std::collections::BTreeSet;

use kafka_protocol::messages::{self as kafka, ApiKey};
use kafka_protocol::protocol::Request;

use super::Site;
use crate::harness::until;
use crate::requests::{self, exchange, request, text};

/// The APIs that only read.
const READS: &[i16] = &[
    1, 2, 9, 10, 15, 16, 17, 18, 23, 29, 32, 35, 36, 46, 48, 50, 55, 60, 61, 65, 66, 69, 74, 75,
    77, 89, 90, 10_000, 10_001, 10_007,
];
/// Those with which applications produce and consume: records, transactions, membership and acknowledgements.
const TRAFFIC: &[i16] = &[0, 11, 12, 14, 22, 24, 25, 26, 28, 68, 76, 78, 79, 88];
/// AlterReplicaLogDirs changes nothing, because there is one directory.
const INERT: i16 = 34;
/// These need an older release or a second history: `node/released.rs` and `recover/old_copies.rs` check their events.
const ELSEWHERE: [i16; 2] = [57, 10_004];

fn ask<R: Request>(site: &Site, request: &R, version: i16) -> R::Response {
    requests::ask(site.node.kafka(), request, version)
}

struct Walk {
    site: Site,
    covered: BTreeSet<i16>,
}

impl Walk {
    #[track_caller]
    fn command(&mut self, key: i16, action: &str, line: &str) {
        self.site.expect(action, |site| site.run(line));
        self.covered.insert(key);
    }

    #[track_caller]
    fn request<R: Request<Response: std::fmt::Debug>>(
        &mut self,
        action: &str,
        version: i16,
        request: &R,
    ) {
        self.site.expect(action, |site| ask(site, request, version));
        self.covered.insert(R::KEY);
    }

    #[track_caller]
    fn raw(&mut self, key: i16, action: &str, body: &[u8]) {
        self.site.expect(action, |site| exchange(site.node.kafka(), (key, 0, 2), body));
        self.covered.insert(key);
    }

    fn topics(&mut self) {
        let auto =
            kafka::metadata_request::MetadataRequestTopic::default().with_name(Some(text("auto")));
        self.request("create_topic", 12, &request!(MetadataRequest { topics = Some(vec![auto]); }));
        self.command(19, "create_topic", "topic create u --replication-factor 1");
        self.command(37, "create_partitions", "topic grow u --partitions 2");
        self.command(44, "alter_topic_configs", "config set topic u retention.ms=100000");
        let legacy = request!(AlterConfigsRequest { resources { resource_type = 2; resource_name = text("u"); } });
        self.request("alter_topic_configs", 2, &legacy);
        let trim = request!(DeleteRecordsRequest { timeout_ms = 10_000; topics { name = text("t"); partitions { offset = 1; } } });
        self.request("delete_records", 2, &trim);
        let abort = request!(WriteTxnMarkersRequest {
            markers { producer_id = 77.into(); topics { name = text("t"); partition_indexes {} } }
        });
        self.request("write_transaction_marker", 1, &abort);
        self.command(20, "delete_topic", "topic delete u");
    }

    fn groups(&mut self) {
        let commit = request!(OffsetCommitRequest { group_id = text("g"); topics { name = text("t"); partitions {} } });
        self.request("reset_offsets", 8, &commit);
        let offsets = request!(OffsetDeleteRequest { group_id = text("g"); topics { name = text("t"); partitions {} } });
        self.request("delete_offsets", 0, &offsets);
        let join = request!(JoinGroupRequest {
            group_id = text("static"); group_instance_id = Some(text("i")); protocol_type = text("p");
            session_timeout_ms = 60_000; rebalance_timeout_ms = 100; protocols { name = text("n"); }
        });
        assert_eq!(ask(&self.site, &join, 5).error_code, 0);
        let leave = request!(LeaveGroupRequest { group_id = text("static"); members { group_instance_id = Some(text("i")); } });
        self.request("remove_member", 3, &leave);
        ask(&self.site, &commit, 8);
        self.command(42, "delete_group", "group delete g");
        self.site.run("consume t --share --group q --from-beginning --count 1");
        // The group, the topic, partition 0, and offset 1 for the first time.
        self.raw(10_006, "requeue_records", b"\x02q\x02t\0\0\0\0\x02\0\0\0\0\0\0\0\x01\0\x01\0\0");
        let reset = request!(AlterShareGroupOffsetsRequest { group_id = text("q"); topics { topic_name = text("t"); partitions {} } });
        self.request("reset_offsets", 0, &reset);
        let delete = request!(DeleteShareGroupOffsetsRequest { group_id = text("q"); topics { topic_name = text("t"); } });
        self.request("delete_offsets", 0, &delete);
    }

    fn security(&mut self) {
        let acl = "--allow-principal a --producer --topic t";
        self.command(30, "create_acl", &format!("acl add {acl}"));
        self.command(31, "delete_acl", &format!("acl remove {acl}"));
        let user = request!(AlterUserScramCredentialsRequest {
            upsertions { name = text("a"); mechanism = 1; iterations = 4096; salt = vec![1; 16].into(); salted_password = vec![1; 32].into(); }
        });
        self.request("set_credential", 0, &user);
        let quota = request!(AlterClientQuotasRequest {
            entries { entity { entity_type = text("user"); entity_name = Some(text("a")); } ops { key = text("producer_byte_rate"); value = 1e6; } }
        });
        self.request("alter_quotas", 1, &quota);
    }

    fn cluster(&mut self) {
        self.command(10_003, "write_restore_point", "backup now");
        self.command(10_003, "configure_backup", "backup configure --retention 8d");
        self.command(10_003, "restore_topic", "topic restore t --as restored");
        self.raw(10_002, "discard_lost", b"\x0a\x01t\x20\x01");
        let source = super::super::node();
        self.command(
            10_005,
            "create_link",
            &format!("link create l --source {} --skip schemas,acls,groups", source.kafka()),
        );
        self.command(10_005, "delete_link", "link delete l");
        let moved = |replicas: &[i32]| {
            let replicas = Some(replicas.iter().copied().map(Into::into).collect());
            request!(AlterPartitionReassignmentsRequest { topics { name = text("t"); partitions { replicas = replicas; } } })
        };
        self.request("reassign_partition", 0, &moved(&[1, 2]));
        let settle = |site: &Site| {
            let moving = request!(ListPartitionReassignmentsRequest { topics = None; });
            until("the move has ended", || ask(site, &moving, 0).topics.is_empty().then_some(()));
        };
        settle(&self.site);
        let elect = request!(ElectLeadersRequest { topic_partitions = None; timeout_ms = 5000; });
        // The node may return the leadership by itself first.
        let mut order = [1, 2];
        until("an election", || {
            order.reverse();
            ask(&self.site, &moved(&order), 0);
            settle(&self.site);
            ask(&self.site, &elect, 2);
            self.site.new_actions().contains(&"elect_leader".to_owned()).then_some(())
        });
        self.covered.insert(ApiKey::ElectLeaders as i16);
        ask(&self.site, &moved(&[1]), 0);
        settle(&self.site);
        self.site.run("topic delete auto");
        self.site.run("topic delete restored");
        self.site.run("cluster drain 2");
        self.site.kill_peer();
        self.command(64, "unregister_broker", "cluster remove 2");
    }
}

#[test]
fn every_kafka_api_that_changes_something_is_audited() {
    let site = Site::start(1);
    let mut walk = Walk {
        site,
        covered: [READS, TRAFFIC, &[INERT], &ELSEWHERE].concat().into_iter().collect(),
    };
    walk.topics();
    walk.groups();
    walk.security();
    walk.cluster();
    let served = ask(&walk.site, &kafka::ApiVersionsRequest::default(), 0).api_keys;
    assert_eq!(walk.covered, served.iter().map(|api| api.api_key).collect());
}
