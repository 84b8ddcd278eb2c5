//! `jangbu serve --check` finds what a start would refuse, also beside a running node.

use std::os::unix::fs::PermissionsExt;

use tempfile::tempdir;

use super::start;
use crate::harness::jangbu;

#[test]
fn the_check_needs_neither_the_ports_nor_the_data_directory() {
    let dir = tempdir().unwrap();
    let (used, absent) = (dir.path().join("used"), dir.path().join("absent"));
    let node = start(&used, &[]);
    assert_eq!(used.metadata().unwrap().permissions().mode() & 0o007, 0);
    for data in [&used, &absent] {
        let mut check = jangbu();
        check.args(["serve", "--check", "--listen", node.kafka(), "--http", node.http()]);
        let output = check.arg("--data").arg(data).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    assert!(!absent.exists());
}

#[test]
fn the_check_reports_variables_settings_and_files() {
    let refusal = |variable: &str, flags: &[&str]| {
        let mut check = jangbu();
        let output = check.args(["serve", "--check"]).args(flags).env(variable, "true").output();
        let output = output.unwrap();
        assert!(!output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    let text = refusal("JANGBU_AUTHORISE", &["--super-users", "User:admin"]);
    assert!(text.contains("JANGBU_AUTHORISE") && text.contains("--super-users"), "{text}");
    let text = refusal("JANGBU_HTTP_TLS", &["--tls-cert", "missing.pem"]);
    assert!(text.contains("missing.pem"), "{text}");
}
