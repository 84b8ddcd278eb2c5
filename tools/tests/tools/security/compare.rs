//! `jangbu compare` with a principal that may not see everything. Both sides are one node, so only ACLs can fail it.

use super::site::Site;

#[test]
fn nothing_that_the_principal_may_not_read_passes_a_comparison() {
    let site = Site::start();
    site.write_profile();
    site.write("rows.txt", "one\n");
    for line in ["topic create open", "topic create secret", "produce open rows.txt"] {
        site.run(line).prints("");
    }
    site.run("compare secure secure").prints("agree on 2 topics");
    let plain = site.address("PLAINTEXT");
    let compare = |flags: &str| site.run(&format!("compare {plain} {plain} {flags}"));
    let allow =
        |rule: &str| site.run(&format!("acl add --allow-principal ANONYMOUS {rule}")).prints("");
    compare("").ends(1, "topic *: not checked");
    allow("--topic * --operation describe");
    compare("--topic open --skip groups").ends(1, "topic open: not checked");
    allow("--topic * --operation describe-configs");
    site.run(&format!("compare secure {plain}")).ends(1, "open-0: not checked: on the target");
    allow("--topic * --operation read");
    compare("--topic open --skip groups").ends(1, "ACLs: not checked");
    compare("--topic open --skip groups,acls,schemas").prints("agree on 1 topic,");
    compare("--topic open").ends(1, "group *: not checked");
    site.run("acl add --deny-principal ANONYMOUS --topic sec --pattern prefixed --operation all")
        .prints("");
    compare("--skip groups").ends(1, "may hide some");
    allow("--cluster-resource --operation describe --operation describe-configs");
    compare("").ends(1, "topic sec*: not checked");
    compare("--exclude-topic sec*").ends(1, "schemas: not checked");
    compare("--exclude-topic sec* --skip schemas").prints("agree on 1 topic,");
    compare("--exclude-topic sec* --skip schemas").prints("not compared: schemas; topics sec*");
}

#[test]
fn subjects_that_the_principal_may_not_read_do_not_pass_a_comparison() {
    let site = Site::start();
    site.write_profile();
    site.run("user create reader --new-password-file password").prints("");
    let allow =
        |rule: &str| site.run(&format!("acl add --allow-principal reader {rule}")).prints("");
    allow(
        "--topic * --group * --cluster-resource --operation describe --operation describe-configs",
    );
    let entry = format!(
        "[clusters.reader]\nbrokers = '{}'\ntls_ca = '../ca.pem'\nuser = 'reader'\npassword_file = '../password'",
        site.address("SASL_SSL")
    );
    let stored = std::fs::read_to_string(site.path("config/clusters.toml")).unwrap();
    site.write("config/clusters.toml", &format!("{stored}\n{entry}"));
    site.run("compare reader secure").ends(1, "schemas of *: not checked");
    allow("--topic * --operation read");
    site.run("compare reader secure").prints("agree");
}
