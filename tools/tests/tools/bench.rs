//! `jangbu bench` against a node that runs as a process, and against the engine.

use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Cli, Cluster, JANGBU, Signal, jangbu, program, signal};

/// Runs it against a cluster, as short as can be, and returns what it printed as JSON.
fn bench(cluster: &Cluster, args: &[&str]) -> Value {
    let short = ["--seconds", "1", "--warm-up", "0", "--json"];
    let printed = cluster.ok(&[&["bench"], args, &short].concat());
    serde_json::from_str(&printed).unwrap()
}

fn number(value: &Value, path: &str) -> f64 {
    value.pointer(path).and_then(Value::as_f64).unwrap_or_else(|| panic!("{path} of {value:#}"))
}

#[test]
fn two_sides_are_compared_and_a_page_shows_both() {
    let cluster = Cluster::start(1, &[]);
    let dir = TempDir::new().unwrap();
    let page = dir.path().join("page.html");
    let brokers = cluster.brokers();
    let args = [
        "latency",
        "--rate",
        "200",
        "--rounds",
        "2",
        "--against",
        &brokers,
        "--names",
        "one,<other>",
        "--report",
        page.to_str().unwrap(),
    ];
    let pid = cluster.node(0).pid().to_string();
    let looked_at = ["--producers", "2", "--pid", &pid, "--against-pid", &pid];
    // Records of 1 KiB by themselves, which the topic takes only when they are compressed.
    let packed = ["--batch", "1KiB", "--compression", "zstd", "--config", "max.message.bytes=900"];
    let told = bench(&cluster, &[&args[..], &looked_at, &packed].concat());
    let names: Vec<&str> = told["sides"]
        .as_array()
        .unwrap()
        .iter()
        .map(|side| side["name"].as_str().unwrap())
        .collect();
    assert_eq!(names, ["one", "<other>"]);
    for side in told["sides"].as_array().unwrap() {
        let run = &side["runs"][0];
        assert_eq!(run["acknowledged"]["count"], 200, "two producers share the rate: {run:#}");
        assert!(number(run, "/broker_resident_bytes") > 0.0);
    }
    assert_eq!(told["load"]["producers"], 2);
    assert!(number(&told, "/figures/0/ratio") > 0.0);
    let page = std::fs::read_to_string(page).unwrap();
    assert!(
        page.contains("one : &lt;other&gt;") && page.contains("<td>acknowledged p99, ms</td>"),
        "{page}"
    );
    assert_eq!(page.matches("<svg").count(), 4, "throughput, two latencies and CPU");
    assert!(page.contains(">&lt;other&gt;: client</text>"), "{page}");
}

#[test]
fn the_slowest_reads_count_too_when_the_broker_stands_still_at_the_end() {
    let cluster = Cluster::start(1, &[]);
    let load = ["--acks", "0", "--rate", "200", "--size", "100", "--rounds", "1"];
    let time = ["--seconds", "3", "--warm-up", "0", "--json"];
    let bench = cluster.spawn(&[&["bench", "latency"], &load[..], &time].concat());
    let topic = loop {
        let topics = cluster.ok(&["topic", "list"]);
        let of_bench = |name: &&str| name.starts_with("jangbu-bench-");
        if let Some(name) = topics.split_whitespace().find(of_bench) {
            break name.to_owned();
        }
    };
    while cluster.ok(&["topic", "describe", &topic]).contains(" 0 offsets") {}
    cluster.node(0).signal(Signal::STOP);
    // Longer than the run takes: nobody waits for a response, so all is sent meanwhile, and nothing read.
    std::thread::sleep(Duration::from_secs(4));
    cluster.node(0).signal(Signal::CONT);
    let output = bench.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let told: Value = serde_json::from_slice(&output.stdout).unwrap();
    let run = &told["sides"][0]["runs"][0];
    assert_eq!(run["end_to_end"]["count"], 600, "{run:#}");
}

#[test]
fn what_a_broker_refuses_ends_it_and_names_the_side() {
    let cluster = Cluster::start(1, &[]);
    let args = [
        "bench",
        "produce",
        "--seconds",
        "1",
        "--names",
        "mine",
        "--config",
        "max.message.bytes=100",
    ];
    let output = cluster.run(&args);
    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{error}");
    assert!(error.contains("benchmark of mine failed in round 1"), "{error}");
    let output = cluster.run(&["bench", "produce", "--pid", "0"]);
    assert!(String::from_utf8(output.stderr).unwrap().contains("process 0"));
}

#[test]
fn the_engine_alone_is_measured_and_leaves_nothing() {
    let (dir, pages) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let page = pages.path().join("page.html");
    let output = jangbu()
        .args([
            "bench",
            "engine",
            "--partitions",
            "10",
            "--bytes",
            "1MiB",
            "--rounds",
            "1",
            "--json",
            "--report",
        ])
        .args([page.as_path(), dir.path()])
        .output()
        .unwrap();
    let told: Value = serde_json::from_slice(&output.stdout).unwrap();
    let passes = told["passes"].as_array().unwrap();
    assert_eq!(passes.len(), 4);
    for pass in passes {
        assert!(number(pass, "/mb_per_s/0") > 0.0);
    }
    assert!(number(&passes[0], "/written_per_byte/0") >= 1.0, "what is appended is written");
    assert!(
        number(&told, "/baseline/write_mb_per_s") > 0.0
            && number(&passes[0], "/percent_of_disk/0") > 0.0
    );
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    let page = std::fs::read_to_string(page).unwrap();
    assert_eq!(page.matches("<svg").count(), 2 + 2 * passes.len(), "{page}");
}

/// Runs `bench engine` in `dir`. Returns what it printed, or its error.
fn engine(dir: &TempDir, flags: &str) -> Result<String, String> {
    let output = jangbu()
        .args(["bench", "engine"])
        .args(flags.split(' '))
        .current_dir(dir)
        .output()
        .unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

fn passes(dir: &TempDir, flags: &str) -> Vec<Value> {
    let printed = engine(dir, &format!("--rounds=1 --json {flags}")).unwrap();
    serde_json::from_str::<Value>(&printed).unwrap()["passes"].as_array().unwrap().clone()
}

#[test]
fn the_flush_of_small_batches_counts_as_written() {
    // The system's temporary directory may be a tmpfs.
    let dir = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    for workload in ["", " --workload=append --concurrency=64"] {
        let passes = passes(&dir, &format!("--batch=1KiB --bytes=4MiB --partitions=500{workload}"));
        assert!(number(&passes[0], "/written_per_byte/0") >= 2.0, "{workload}");
    }
}

#[test]
fn every_workload_of_the_engine_runs_on_its_defaults_and_leaves_nothing() {
    let dir = TempDir::new().unwrap();
    for (workload, figures) in [
        ("append", &["/0/p99_ms", "/0/syncs_per_s"][..]),
        ("mixed", &["/1/percent_of_alone", "/2/p50_ms", "/4/mb_per_s"]),
        ("replay", &["/0/percent_of_disk", "/2/p99_9_ms", "/5/max_ms"]),
        ("lookup", &["/0/mb_per_s", "/1/ops_per_s", "/2/p50_ms"]),
        ("retention", &["/0/space_amplification", "/0/verified"]),
        ("recovery", &["/0/start_ms", "/0/acknowledged", "/1/mb_per_s"]),
    ] {
        for size in ["--bytes=1", "--bytes=2MiB --payload=json"] {
            let passes = Value::from(passes(&dir, &format!("--workload={workload} {size}")));
            assert!(
                figures.iter().all(|figure| number(&passes, &format!("{figure}/0")) > 0.0),
                "{passes:#}"
            );
        }
    }
    assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 0);
}

#[test]
fn a_rate_that_the_engine_cannot_reach_shows_as_latency() {
    let dir = TempDir::new().unwrap();
    let pass = &passes(
        &dir,
        "--workload=append --batch=128 --rate=100000000 --concurrency=1 --bytes=64KiB",
    )[0];
    // All were due at once, so half of the 512 have waited for 256 others.
    let waited_for = number(pass, "/p50_ms/0") / 1000.0 * number(pass, "/ops_per_s/0");
    assert!(waited_for > 2.0, "{pass:#}");
    let slow = &passes(&dir, "--workload=append --rate=2 --seconds=1")[0];
    assert!(number(slow, "/ops_per_s/0") <= 2.0, "{slow:#}");
}

#[test]
fn a_run_of_the_engine_on_a_users_file_is_compared_with_an_earlier_one() {
    let dir = TempDir::new().unwrap();
    std::fs::write(
        dir.path().join("rows.csv"),
        String::from_iter((0..50_000).map(|row| format!("{row},a\n"))),
    )
    .unwrap();
    let flags = "--workload=recovery --bytes=1MiB --rounds=1 --input=rows.csv";
    let mut earlier: Value =
        serde_json::from_str(&engine(&dir, &format!("{flags} --json")).unwrap()).unwrap();
    earlier["passes"][0]["start_ms"] = [1e9].into();
    std::fs::write(dir.path().join("earlier.json"), format!("\u{feff}{earlier:#}")).unwrap();
    let printed = engine(&dir, &format!("{flags} --compare=earlier.json")).unwrap();
    assert!(
        printed.lines().any(|line| line.contains("start ms") && line.ends_with("-100 %")),
        "{printed}"
    );
    let lost = printed.lines().find(|line| line.contains("records lost"));
    assert!(lost.is_some_and(|line| line.trim_end().ends_with(" 0")), "{printed}");
    for (flags, error) in [
        ("--compare=earlier.json", "measured with --workload recovery"),
        ("--compare=rows.csv", "not the output of"),
        ("--input=earlier.json", "less than one record"),
        ("--bytes=1000000GiB", "could fill the disk"),
        ("--workload=append --seconds=30000000", "could fill the disk"),
        ("--workload=append --concurrency=1000000", "exceeds 1 GiB"),
        ("--report=missing/page.html", "does not exist"),
        ("missing", "cannot create a directory in missing"),
    ] {
        let refused = engine(&dir, flags).unwrap_err();
        assert!(refused.contains(error), "{flags}: {refused}");
    }
}

#[test]
fn both_cold_scans_of_the_engine_read_from_the_disk() {
    const BYTES: u64 = 8 << 20;
    const BASELINE_BYTES: u64 = 32 << 20;
    // The system's temporary directory may be a tmpfs.
    let dir = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    // A shell's counters include those of the children that it has waited for.
    let output = program("sh")
        .args(["-c", r#""$@" && grep ^read_bytes /proc/$$/io; exit"#, "sh"])
        .args([JANGBU, "bench", "engine", "--partitions", "10"])
        .args(["--batch", "16KiB", "--bytes", &BYTES.to_string(), "--rounds", "1"])
        .arg(dir.path())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let printed = String::from_utf8(output.stdout).unwrap();
    let read: u64 = printed.split_whitespace().last().unwrap().parse().unwrap();
    assert!(read > BASELINE_BYTES + BYTES * 3 / 2, "{printed}");
}

#[test]
fn the_engine_leaves_nothing_when_it_is_stopped() {
    let dir = TempDir::new().unwrap();
    let mut bench = jangbu()
        .args(["bench", "engine", "--partitions", "10", "--bytes", "1GiB", "--rounds", "1"])
        .arg(dir.path())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let left = || std::fs::read_dir(dir.path()).unwrap().count();
    while left() == 0 {
        assert!(bench.try_wait().unwrap().is_none(), "it has ended");
    }
    signal(&bench, Signal::TERM);
    assert_eq!((bench.wait().unwrap().code(), left()), (Some(1), 0));
}
