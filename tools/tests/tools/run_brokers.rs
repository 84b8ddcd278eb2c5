//! The addresses that `jangbu run` takes and exports, and `jangbu test-broker`.

use std::collections::HashMap;
use std::fs;
use std::net::TcpListener;
use std::process::Output;

use tempfile::TempDir;

use crate::harness::{JANGBU, free_addresses, jangbu, stdout};

/// Runs a script in which `j` is the binary, with a `TMPDIR` that is too long for the path of a socket.
fn run(flags: &str, script: &str) -> Output {
    let dir = TempDir::new().unwrap();
    let tmp = dir.path().join("t".repeat(120));
    fs::create_dir(&tmp).unwrap();
    let users = "[[users]]\nname = 'ada'\npassword_env = 'JANGBU_USER_ADA_PASSWORD'\n\
        [[acls]]\nprincipal = 'User:ada'\noperations = ['all']\ntopic = 't'\n";
    fs::write(dir.path().join("users.toml"), users).unwrap();
    let mut command = jangbu();
    command.arg("run").args(flags.split_whitespace()).args(["--", "sh", "-ec"]);
    command.arg(format!("j() {{ \"$JANGBU_BINARY\" \"$@\"; }}\n{script}")).current_dir(&dir);
    let output =
        command.env("TMPDIR", &tmp).env("JANGBU_USER_ADA_PASSWORD", "long secret").output();
    assert_eq!(fs::read_dir(tmp).unwrap().count(), 0);
    output.unwrap()
}

/// The lists in the output of `env`.
fn lists(printed: &str) -> HashMap<&str, Vec<&str>> {
    let pairs = printed.lines().filter_map(|line| line.split_once('='));
    pairs.map(|(name, list)| (name, list.split(',').collect())).collect()
}

#[test]
fn every_listener_is_exported_and_is_back_with_the_data_after_each_kind_of_restart() {
    let [kafka, http] = free_addresses().map(|address| address.to_string());
    let flags = format!(
        "--serve-arg=--listen={kafka} --listen sasl_plaintext://localhost:0 --http {http} \
         --serve-arg=--registry-listen --serve-arg=127.0.0.1:0 --apply users.toml --strict"
    );
    let script = r#"
        env
        j topic create t >&2
        send() { echo "$1" | JANGBU_PASSWORD='long secret' j produce t -b "$JANGBU_RUN_LISTENER_SASL_PLAINTEXT" --user ada >&2; }
        is_up() { curl -s --noproxy '*' "$JANGBU_RUN_REGISTRY/subjects" >&2; }
        for steps in 'stop stop start start' 'kill restart' 'freeze thaw restart' 'freeze start'; do
            send "$steps"
            for step in $steps; do
                j test-broker "$step" >&2
                case $step in stop|kill) if is_up; then exit 1; fi;; *start) is_up;; esac
            done
        done
        j consume t --from-beginning
        j test-broker stop 1 --json"#;
    let printed = stdout(run(&flags, script));
    let records = "stop stop start start\nkill restart\nfreeze thaw restart\nfreeze start\n";
    let expected = format!("{records}{{\"action\":\"stop\",\"brokers\":[1]}}\n");
    assert!(printed.ends_with(&expected), "{printed}");
    let lists = lists(&printed);
    for name in ["KAFKA_BOOTSTRAP_SERVERS", "JANGBU_BROKERS", "JANGBU_RUN_LISTENER_PLAINTEXT"] {
        assert_eq!(lists[name], [&kafka]);
    }
    assert_eq!(lists["JANGBU_RUN_HTTP"], [&http]);
    assert_eq!(lists["JANGBU_BINARY"], [JANGBU]);
}

#[test]
fn each_broker_advertises_its_own_address_and_commands_need_no_proxy() {
    let [kafka, first, second] = free_addresses().map(|address| address.to_string());
    let flags = format!(
        "--nodes 3 --serve-arg=--listen={kafka} --serve-arg=--advertise={first},{second} \
         --listen B-2://127.0.0.1:0 --advertise B-2://localhost:0 --serve-arg=--listener-protocol=B-2:PLAINTEXT"
    );
    let script = r#"
        env
        j topic create t --replication-factor 3 >&2
        j test-broker kill 1 >&2
        echo one | j produce t >&2
        j test-broker kill >&2
        j test-broker start >&2
        j cluster status -b "$JANGBU_RUN_LISTENER_B_2" --json
        j consume t --from-beginning --count 1"#;
    let printed = stdout(run(&flags, script));
    assert!(printed.ends_with("\none\n"), "{printed}");
    let (lists, status) = (lists(&printed), printed.lines().nth_back(1).unwrap());
    let bound = &lists["KAFKA_BOOTSTRAP_SERVERS"];
    assert_eq!(bound[0], kafka);
    assert_eq!(lists["JANGBU_RUN_ADVERTISED_PLAINTEXT"], [&first, &second, bound[2]]);
    for (at, address) in lists["JANGBU_RUN_LISTENER_B_2"].iter().enumerate() {
        let alias = address.replace("127.0.0.1", "localhost");
        assert_eq!(lists["JANGBU_RUN_ADVERTISED_B_2"][at], alias);
        assert!(status.contains(&alias), "{status}");
    }
}

#[test]
fn an_address_that_cannot_work_is_refused_with_its_cause() {
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = other.local_addr().unwrap();
    for (flags, cause) in [
        (format!("--listen {taken}"), "already in use"),
        (format!("--nodes 2 --advertise {taken},{taken}"), "twice"),
        ("--listen 127.0.0.1:0,127.0.0.1:0".to_owned(), "at most one for each broker"),
        ("--advertise SSL://localhost:0".to_owned(), "no listener named SSL"),
        ("--serve-arg=--listen=9092".to_owned(), "expected [NAME://]HOST:PORT"),
        ("--serve-arg=--http".to_owned(), "needs an address"),
    ] {
        let output = run(&flags, "true");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(125) && errors.contains(cause), "{flags}: {errors}");
    }
}

#[test]
fn a_refused_step_changes_nothing_and_a_restarted_broker_is_still_watched() {
    let outside = jangbu().args(["test-broker", "stop"]).output().unwrap();
    assert_eq!(outside.status.code(), Some(2));
    let script = r#"
        stat -c %a "${JANGBU_RUN_SOCKET%/*}"
        j test-broker kill 1 2 || echo $?
        j topic create t >&2
        j test-broker restart
        kill -9 $(sed -n 's/.*"pid":\([0-9]*\).*/\1/p' "${JANGBU_RUN_SOCKET%/*}/broker-1.out")
        exec sleep 600"#;
    let output = run("", script);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(125) && errors.contains("broker 1 exited"), "{errors}");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "700\n5\nrestarted broker 1\n");
}
