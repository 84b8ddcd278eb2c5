//! A seed gives the same run in every process, and the runner reports what did not pass.

#[path = "program/run.rs"]
mod run;

use run::simulate;

#[test]
fn two_processes_give_the_same_trace_whatever_they_log() {
    let (_, runs) = simulate(&["1", "2"]);
    assert!(runs[0]["simulated_ms"].as_u64() > Some(10_000), "too short to tell: {runs:?}");
    assert_ne!(runs[0]["digest"], runs[1]["digest"]);
    assert_eq!(simulate(&["1", "2", "--verbose"]).1, runs);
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
