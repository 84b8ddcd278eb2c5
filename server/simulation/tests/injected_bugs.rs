//! The seeds reach the hard cases, and the checks find the bugs of `jangbu_replication::mutation`.

#[path = "program/run.rs"]
mod run;

use run::{simulate, simulate_mutant};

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
        "topics restored twice under their name",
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
fn every_cause_of_a_loss_reuses_an_offset_if_no_gap_follows() {
    for (cause, first, step) in [
        ("after a topic restore", 2007, 8),
        ("after a cluster restore", 5086, 32),
        ("after a recovery", 8157, 128),
        ("after a lost disk", 4003, 32),
    ] {
        let is_caught = (first..).step_by(step).take(30).any(|seed: u64| {
            let (_, runs) = simulate_mutant("no-gap", &[&seed.to_string()]);
            let failure = runs[0]["failure"].as_str().unwrap_or_default();
            failure.starts_with("safety/offset-reused") && failure.contains(cause)
        });
        assert!(is_caught, "no seed finds a reused offset {cause}");
    }
}

#[test]
fn link_seeds_find_a_position_that_is_ahead_of_a_mirror() {
    let is_caught = (6000..6400).any(|seed: u64| {
        let (_, runs) = simulate_mutant("hasty-positions", &[&seed.to_string()]);
        runs[0]["failure"].as_str().is_some_and(|text| text.starts_with("safety/committed-offset"))
    });
    assert!(is_caught, "no seed finds hasty-positions");
}

#[test]
fn copy_and_balance_seeds_find_their_injected_bugs() {
    for (mutation, first, checks) in [
        ("hasty-balancer", 8093, &["safety/balance"][..]),
        ("dial-former-addresses", 8125, &["safety/copy", "liveness/copy", "node/"]),
        ("ignore-outdated", 8157, &["node/"]),
    ] {
        let is_caught = (first..).step_by(128).take(30).any(|seed: u64| {
            let (_, runs) = simulate_mutant(mutation, &[&seed.to_string()]);
            runs[0]["failure"]
                .as_str()
                .is_some_and(|text| checks.iter().any(|check| text.starts_with(check)))
        });
        assert!(is_caught, "no seed finds {mutation}");
    }
}
