//! The life of a secured node's credentials: renewals, added nodes and a lost administrator.
//!
//! Not here: key stores, whose test needs a JDK (`tests/system/key_stores.rs`).

#[expect(dead_code, reason = "the Kafka port serves `tests/system/key_stores.rs`")]
mod site;

use std::fs;
use std::os::unix::fs::PermissionsExt;

use site::Site;

const ALICE: &str = "--user alice --password-file password";

#[test]
fn health_warns_until_a_usable_renewal_is_in_place() {
    let mut site = Site::new("--days 3");
    site.restart("");
    site.wait_for_health("expires soon");
    assert!(site.http("GET", "cluster/health").contains("expires soon"));

    let (first, other) = (site.read("node-1/tls.pem"), Site::new(""));
    other.write("node-1/tls.key", &site.read("node-1/tls.key"));
    other.ok("jangbu cert renew .");
    site.write("node-1/tls.pem", &other.read("node-1/tls.pem"));
    site.wait_for_health("unknown CA");
    site.fails("jangbu cert renew .", "another CA");

    site.write("node-1/tls.pem", &first);
    let path = site.dir.path().join("node-1/tls.pem");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
    site.ok("jangbu cert renew . --host kafka.example");
    site.wait_for_health("\"status\":\"ok\"");
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o640);

    site.write("node-1/tls.pem", &first);
    site.wait_for_health("lacks the subject alternative names kafka.example");
}

#[test]
fn an_added_node_gets_a_certificate_of_the_ca_and_nothing_is_overwritten() {
    let site = Site::new("");
    site.ok("jangbu cert add . --host D.example,192.0.2.7");
    site.ok("jangbu cert renew .");
    site.ok("openssl verify -x509_strict -CAfile ca.pem -purpose sslserver \
             -verify_hostname d.example -verify_ip 192.0.2.7 node-2/tls.pem");
    assert_eq!(site.read("node-2/peer.secret"), site.read("node-1/peer.secret"));
    let before = site.read("node-1/tls.pem");
    site.fails("jangbu cert add . --node 1 --host e.example", "exists");
    site.fails("jangbu cert renew . --node 1,3", "no node-3");
    site.fails("jangbu cert renew . --host e.example:9092", "invalid host");
    site.write("node-2/tls.key", "");
    site.fails("jangbu cert renew .", "no private key");
    site.write("ca.key", &site.read("node-1/tls.key"));
    site.fails("jangbu cert renew .", "does not match");
    assert_eq!(site.read("node-1/tls.pem"), before);
}

#[test]
fn the_last_administrator_is_kept_or_restored() {
    let mut site = Site::new("");
    site.restart("");
    site.ok("jangbu user create alice --new-password-file password");
    let users = site.ok("jangbu user list");
    site.fails("jangbu user delete admin", "last administrator");
    assert!(site.http("DELETE", "users/admin").contains("last administrator"));
    assert_eq!(site.ok("jangbu user list"), users, "both credentials remain");

    site.ok("jangbu acl add --allow-principal alice --operation alter --cluster-resource");
    site.ok(&format!("jangbu user delete admin {ALICE}"));
    site.fails(&format!("jangbu user delete alice {ALICE}"), "last administrator");
    site.restart("");
    assert!(!site.ok(&format!("jangbu user list {ALICE}")).contains("admin"));

    let on_cluster = format!("--operation alter --cluster-resource {ALICE}");
    for change in ["add --deny-principal *", "remove --allow-principal alice"] {
        site.fails(&format!("jangbu acl {change} {on_cluster}"), "last administrator");
    }

    // Without the flag, the cluster is left without an administrator.
    site.restart("--super-users User:alice");
    site.ok(&format!("jangbu acl add --deny-principal * {on_cluster}"));
    site.restart("");
    assert_eq!(site.ok("jangbu user list"), users);
}
