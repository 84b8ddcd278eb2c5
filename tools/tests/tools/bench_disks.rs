//! `jangbu bench engine` names what it has measured, and compares directories, workloads and earlier runs.

use std::fs;

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::jangbu;

/// Returns the standard output and the standard error.
fn bench(dir: &TempDir, flags: &str) -> Result<(String, String), String> {
    let mut command = jangbu();
    command.args(["bench", "engine", "--bytes=64KiB"]).args(flags.split(' ')).current_dir(dir);
    let output = command.output().unwrap();
    let [printed, notes] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    if output.status.success() { Ok((printed, notes)) } else { Err(notes) }
}

fn site() -> TempDir {
    let dir = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    ["a", "<b>"].iter().for_each(|name| fs::create_dir(dir.path().join(name)).unwrap());
    dir
}

#[test]
fn directories_take_turns_in_each_workload_and_one_device_has_no_winner() {
    let dir = site();
    let (printed, notes) =
        bench(&dir, "a <b> --workload=append,recovery --rounds=2 --json").unwrap();
    let turns = notes.lines().filter_map(|line| line.split_once(" in ")?.1.split_once(':'));
    let turns: Vec<_> = turns.map(|(name, _)| name).collect();
    assert_eq!(turns.join(" "), "a <b> a <b> <b> a <b> a");
    let all: Value = serde_json::from_str(&printed).unwrap();
    assert_eq!(all["verdict"]["outcome"], "same_device");
    let last = &all["runs"][3];
    assert!(last["disk"]["directory"].as_str().unwrap().ends_with("/<b>"), "{last}");
    assert_eq!(last["passes"][0]["start_ms"].as_array().unwrap().len(), 2);

    fs::write(dir.path().join("all.json"), printed).unwrap();
    let flags = "--workload=append --rounds=1 --compare=all.json";
    let (printed, _) = bench(&dir, &format!("<b> a {flags} --report=page.html")).unwrap();
    let page = fs::read_to_string(dir.path().join("page.html")).unwrap();
    assert!(!page.contains("/<b>") && !page.contains(" <b> ") && page.contains("/&lt;b&gt;"));
    let [device, file_system] =
        ["device", "file_system"].map(|it| last["disk"][it].as_str().unwrap());
    for shown in [printed, page] {
        for text in
            [device, file_system, "same device", "/a compared with all.json", "beyond the noise"]
        {
            assert!(shown.contains(text), "{text}: {shown}");
        }
    }
    assert!(bench(&dir, &format!(". {flags}")).unwrap_err().contains("several directories"));
    assert!(!bench(&dir, "a missing").unwrap_err().contains("baseline"));
    assert!(bench(&dir, "a a a a a a a a a").unwrap_err().contains("at most 8"));
}

#[test]
fn a_link_leads_to_its_own_device_and_results_of_0_5_0_are_compared() {
    let (dir, memory) = (site(), TempDir::new_in("/dev/shm").unwrap());
    std::os::unix::fs::symlink(&memory, dir.path().join("link")).unwrap();
    let released =
        r#"{"load":{"workload":null},"baseline":{},"passes":[{"what":"append","mb_per_s":[1e9]}]}"#;
    fs::write(dir.path().join("old.json"), released).unwrap();
    let flags = "a link --partitions=2 --rounds=1 --compare=old.json --json";
    let all: Value = serde_json::from_str(&bench(&dir, flags).unwrap().0).unwrap();
    assert_eq!(all["runs"][1]["disk"]["file_system"], "tmpfs");
    assert_eq!(all["runs"][1]["comparison"][0]["beyond_noise"], true);
    assert_ne!(all["verdict"]["outcome"], "same_device");
    assert_eq!(all["verdict"]["passes"].as_array().unwrap().len(), 3, "a warm scan uses no disk");
}

#[test]
fn a_run_removes_the_directory_of_a_killed_run_but_not_one_in_use() {
    let dir = site();
    // No process has such an id.
    let names = ["scratch-4000000000", "scratch-4000000001", "4000000002"];
    let paths = names.map(|name| dir.path().join(format!("a/jangbu-bench-{name}")));
    paths.iter().for_each(|path| fs::create_dir_all(path.join("store")).unwrap());
    let in_use = fs::File::open(&paths[1]).unwrap();
    in_use.lock().unwrap();
    bench(&dir, "a --workload=append --rounds=1").unwrap();
    assert_eq!(paths.map(|path| path.exists()), [false, true, true]);
}
