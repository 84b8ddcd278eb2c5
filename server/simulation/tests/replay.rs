//! A seed gives the same run in every process, the runner reports what did not pass, and the checks find injected bugs.

use std::process::Command;

use serde_json::Value;

/// The exit code, and the line of each seed.
fn simulate(arguments: &[&str]) -> (Option<i32>, Vec<Value>) {
    simulate_mutant("", arguments)
}

fn simulate_mutant(mutation: &str, arguments: &[&str]) -> (Option<i32>, Vec<Value>) {
    let logs = tempfile::tempdir().expect("a directory can be created");
    let mut command = Command::new(env!("CARGO_BIN_EXE_jangbu-simulation"));
    command.args(["--json", "--jobs", "1", "--keep"]).arg(logs.path()).args(arguments);
    command.env("JANGBU_TEST_MUTATION", mutation);
    let output = command.output().expect("the program starts");
    let lines = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    let lines = lines.map(|line| line.expect("the output is JSON"));
    (output.status.code(), lines.filter(|line| line["seed"].is_u64()).collect())
}

#[test]
fn two_processes_give_the_same_trace_whatever_they_log() {
    let (_, runs) = simulate(&["1", "2"]);
    assert!(runs[0]["simulated_ms"].as_u64() > Some(10_000), "too short to tell: {runs:?}");
    assert_ne!(runs[0]["digest"], runs[1]["digest"]);
    assert_eq!(simulate(&["1", "2", "--verbose"]).1, runs);
}

/// Any change to the code changes the histories, so the tests try these seeds until one shows what they need.
fn backup_seeds() -> impl Iterator<Item = String> {
    (2007..).step_by(8).take(30).map(|seed: u64| seed.to_string())
}

#[test]
fn backup_seeds_restore_every_point_and_reach_the_hard_cases() {
    let mut missing = vec![
        "aborts by restore",
        "commits by restore",
        "compacted points",
        "delete records",
        "delete topic",
        "points with a copy",
        "points with records deleted later",
        "reassign",
        "remote aborted records",
        "resumed clusters",
        "store faults",
        "topic restores under faults",
    ];
    for seed in backup_seeds() {
        let (code, runs) = simulate(&[&seed]);
        assert_eq!(code, Some(0), "{runs:?}");
        missing.retain(|name| runs[0]["operations"][*name].as_u64().unwrap_or(0) == 0);
        if missing.is_empty() {
            assert_eq!(simulate(&[&seed]).1, runs, "the seed replays identically");
            return;
        }
    }
    panic!("no seed has {missing:?}");
}

#[test]
fn backup_seeds_fail_if_each_partition_is_cut_on_its_own() {
    let is_caught = backup_seeds().any(|seed| {
        let (_, runs) = simulate_mutant("cut-per-partition", &[&seed]);
        runs[0]["failure"].as_str().is_some_and(|text| text.starts_with("restore/atomicity"))
    });
    assert!(is_caught);
}

#[test]
fn queue_seeds_fail_if_an_acknowledgement_is_confirmed_before_it_is_stored() {
    let is_caught = (3001..).step_by(4).take(100).any(|seed: u64| {
        let (_, runs) = simulate_mutant("early-share-ack", &[&seed.to_string()]);
        runs[0]["failure"].as_str().is_some_and(|text| text.starts_with("safety/redelivered"))
    });
    assert!(is_caught);
}

#[test]
fn streams_seeds_fail_if_a_task_is_granted_before_its_release() {
    let is_caught = (7008..).step_by(16).take(30).any(|seed: u64| {
        let (_, runs) = simulate_mutant("eager-tasks", &[&seed.to_string()]);
        runs[0]["failure"].as_str().is_some_and(|text| text.starts_with("safety/tasks"))
    });
    assert!(is_caught);
}

/// Each bug, the remainders modulo 32 of the seeds that can find it, and the checks that may.
const MUTATIONS: [(&str, &[u64], &[&str]); 10] = [
    ("ignore-survivor", &[19], &["safety/lost"]),
    ("renewal-needs-all-nodes", &[3, 21], &["liveness/renewal"]),
    ("unbounded-window", &[5], &["memory/"]),
    ("no-transfer-notices", &[5], &["bandwidth/"]),
    ("ignore-leader-durability", &[6, 25], &["safety/unsynced"]),
    ("no-divergence-guard", &[6, 25, 11], &["safety/diverged", "safety/lost"]),
    ("ignore-outdated", &[9], &["safety/clone"]),
    ("ignore-joiner", &[14], &["liveness/membership"]),
    ("early-retention", &[1, 14, 22], &["safety/log-start"]),
    ("unconfirmed-share-fetch", &[17], &["safety/redelivered"]),
];

#[test]
fn incident_seeds_find_every_injected_bug() {
    let is_missed = |(mutation, remainders, checks): &&(&str, &[u64], &[&str])| {
        let seeds = (4000..).filter(|seed| remainders.contains(&(seed % 32)));
        !seeds.take(100).any(|seed: u64| {
            let (_, runs) = simulate_mutant(mutation, &[&seed.to_string()]);
            let failure = runs[0]["failure"].as_str().unwrap_or_default();
            checks.iter().any(|check| failure.starts_with(check))
        })
    };
    let missed: Vec<_> = MUTATIONS.iter().filter(is_missed).map(|(name, ..)| name).collect();
    assert!(missed.is_empty(), "no seed finds {missed:?}");
}

#[test]
fn careless_seeds_pass_and_fail_without_the_fence_or_the_findings() {
    let seeds = || {
        (5000..6600).filter(|seed| matches!(seed % 32, 27 | 30)).map(|seed: u64| seed.to_string())
    };
    for (mutation, check) in [("no-writer-fence", "safety/served"), ("ignore-findings", "restore/")]
    {
        let is_caught = seeds().any(|seed| {
            let (_, runs) = simulate_mutant(mutation, &[&seed]);
            runs[0]["failure"].as_str().is_some_and(|text| text.starts_with(check))
        });
        assert!(is_caught, "no seed finds {mutation}");
    }
    for seed in seeds() {
        let (code, runs) = simulate(&[&seed]);
        assert_eq!(code, Some(0), "{runs:?}");
    }
}

#[test]
fn a_seed_that_overruns_fails_and_the_next_one_still_runs() {
    let (code, runs) = simulate(&["1-2", "--timeout", "0"]);
    assert_eq!((code, runs.len()), (Some(1), 2));
    assert!(runs[1]["failure"].as_str().unwrap().starts_with("watchdog"));
}

#[test]
fn an_empty_selection_of_seeds_is_an_error() {
    for arguments in [&["5-1"][..], &["x"], &[]] {
        assert_eq!(simulate(arguments), (Some(2), Vec::new()));
    }
}
