//! `jangbu run` gives a command throwaway brokers, keeps it from every other cluster, and leaves nothing behind.
//!
//! Each run has a `TMPDIR` of its own, which must be empty afterwards.

use std::fs;
use std::io::{BufRead, BufReader, Lines, Write};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Output, Stdio};

use rustix::process::{Pid, kill_process};
use tempfile::TempDir;

use crate::harness::{JANGBU, Signal, feed, jangbu, program, signal, stdout, until};

struct Site {
    work: TempDir,
    tmp: TempDir,
}

impl Site {
    fn new() -> Self {
        Self { work: TempDir::new().unwrap(), tmp: TempDir::new().unwrap() }
    }

    /// Runs a script that finds the binary in `$J`.
    fn run(&self, flags: &[&str], script: &str) -> Command {
        let mut command = jangbu();
        command.arg("run").args(flags).args(["--", "sh", "-ec", script]);
        self.enter(&mut command);
        command
    }

    fn enter(&self, command: &mut Command) {
        command.current_dir(self.work.path()).env("TMPDIR", self.tmp.path()).env("J", JANGBU);
    }

    /// The brokers and the shells that watch them.
    fn processes(&self, word: &str) -> Vec<Pid> {
        let processes = fs::read_dir("/proc").unwrap().flatten().filter_map(|entry| {
            let line = String::from_utf8(fs::read(entry.path().join("cmdline")).ok()?).ok()?;
            let is_ours = line.contains(self.tmp.path().to_str()?) && line.contains(word);
            Pid::from_raw(entry.file_name().to_str().filter(|_| is_ours)?.parse().ok()?)
        });
        processes.collect()
    }

    fn is_clean(&self) -> bool {
        self.processes("").is_empty() && fs::read_dir(self.tmp.path()).unwrap().next().is_none()
    }
}

fn start(command: &mut Command) -> (Child, Lines<BufReader<ChildStdout>>) {
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    (child, lines)
}

fn line(lines: &mut Lines<BufReader<ChildStdout>>) -> String {
    lines.next().unwrap().unwrap().trim().to_owned()
}

fn is_running(pid: &str) -> bool {
    fs::read_to_string(Path::new("/proc").join(pid).join("stat"))
        .is_ok_and(|it| !it.contains(") Z "))
}

#[track_caller]
fn failure(output: &Output, code: i32) -> String {
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(code), "{errors}");
    errors
}

#[test]
fn the_command_has_the_streams_and_the_exit_code_and_its_leftovers_are_ended() {
    let site = Site::new();
    let script = r#"
        "$J" produce lines --brokers "$KAFKA_BOOTSTRAP_SERVERS" >/dev/null
        "$J" consume lines --group readers --from-beginning --count 1
        curl -s --noproxy '*' "$SCHEMA_REGISTRY_URL/subjects"
        sh -c 'trap "" TERM; sleep 600 & echo $! >left; wait' &
        until [ -s left ]; do sleep 0.01; done
        exit 7"#;
    let output = feed(&mut site.run(&["--log", "log", "--strict"], script), b"hello\n");
    assert!(!failure(&output, 7).contains("open files limit"), "warnings of the start are noise");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "hello\n[]");
    let read = |name| fs::read_to_string(site.work.path().join(name)).unwrap();
    assert!(!is_running(read("left").trim()));
    assert!(read("log").contains("received SIGTERM"));
    assert!(site.is_clean());
}

#[test]
fn nothing_in_the_environment_or_the_file_leads_to_a_real_cluster() {
    let (site, real) = (Site::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    let (address, work) = (real.local_addr().unwrap().to_string(), site.work.path());
    fs::create_dir(work.join("jangbu")).unwrap();
    let named = format!("default = 'prod'\n[clusters.prod]\nbrokers = '{address}'\n");
    fs::write(work.join("jangbu/clusters.toml"), named).unwrap();
    let file = format!(
        "[[topics]]\nname = 'orders'\npartitions = 2\nreplication_factor = 5\n\
         [[users]]\nname = 'billing'\npassword_env = 'JANGBU_USER_BILLING_PASSWORD'\n\
         [[acls]]\nprincipal = 'User:*'\npermission = 'deny'\noperations = ['all']\ntopic = 'orders'\n\
         [[links]]\nname = 'prod'\nsource = '{address}'\n"
    );
    fs::write(work.join("cluster.toml"), file).unwrap();
    let script = r#"
        env | grep -o '^JANGBU_[A-Z_]*' | grep -v ^JANGBU_RUN_ | sort
        if "$J" topic list --cluster prod; then exit 1; fi
        env -u JANGBU_BROKERS "$J" topic describe orders --json >orders.json
        "$J" schema list >/dev/null"#;
    let mut run = site.run(&["--nodes", "3", "--apply", "cluster.toml"], script);
    run.env("XDG_CONFIG_HOME", work).env("JANGBU_DATA", work.join("data"));
    run.envs(
        ["JANGBU_BROKERS", "JANGBU_JOIN", "KAFKA_BOOTSTRAP_SERVERS"].map(|name| (name, &address)),
    );
    run.envs(
        ["JANGBU_USER", "JANGBU_PASSWORD", "JANGBU_USER_BILLING_PASSWORD"]
            .map(|name| (name, "long secret")),
    );
    let output = run.env("JANGBU_REGISTRY", format!("http://{address}")).output().unwrap();
    assert!(failure(&output, 0).contains("links are skipped"));
    assert_eq!(stdout(output), "JANGBU_BINARY\nJANGBU_BROKERS\nJANGBU_CLUSTERS\n");
    let orders: serde_json::Value =
        serde_json::from_slice(&fs::read(work.join("orders.json")).unwrap()).unwrap();
    assert_eq!(orders["partitions"][1]["replicas"].as_array().unwrap().len(), 3, "{orders}");
    real.set_nonblocking(true).unwrap();
    assert!(real.accept().is_err() && !work.join("data").exists());
    assert!(site.is_clean());
}

#[test]
fn signals_reach_the_command_while_the_brokers_still_serve() {
    let site = Site::new();
    let script = r#"
        trap 'echo reloaded' HUP
        trap '"$J" topic create last >/dev/null; trap - TERM; kill $$' TERM
        echo started
        while :; do sleep 0.05; done"#;
    let (run, mut lines) = start(&mut site.run(&[], script));
    assert_eq!(line(&mut lines), "started");
    signal(&run, Signal::HUP);
    assert_eq!(line(&mut lines), "reloaded");
    signal(&run, Signal::TERM);
    failure(&run.wait_with_output().unwrap(), 128 + 15);
    assert!(site.is_clean());
}

#[test]
fn an_interrupted_run_dies_of_the_signal_so_that_a_shell_ends_its_loop() {
    let site = Site::new();
    assert_eq!(site.run(&[], "exit 130").status().unwrap().code(), Some(130));
    let status = site.run(&[], "kill -INT $PPID; exec sleep 600").status().unwrap();
    assert_eq!(status.signal(), Some(Signal::INT.as_raw()));
    assert!(site.is_clean());
}

/// `setsid` takes the command away from the terminal, so it gets only what the run forwards.
#[test]
fn ctrl_c_is_not_sent_to_the_command_a_second_time() {
    let site = Site::new();
    let script =
        "trap 'exit 2' INT; trap 'exit 15' TERM; echo run $PPID; while :; do sleep 0.05; done";
    let mut terminal = program("script");
    terminal.args(["-qec", r#"exec "$J" run setsid sh -c "$SCRIPT""#, "/dev/null"]);
    site.enter(terminal.env("SCRIPT", script).env("SHELL", "/bin/sh"));
    let (mut terminal, mut lines) = start(&mut terminal);
    assert!(line(&mut lines).contains("console at http://127.0.0.1:"));
    let run =
        Pid::from_raw(line(&mut lines).strip_prefix("run ").unwrap().parse().unwrap()).unwrap();
    terminal.stdin.as_ref().unwrap().write_all(b"\x03\n").unwrap();
    assert_eq!(line(&mut lines), "^C");
    kill_process(run, Signal::TERM).unwrap();
    let _input = terminal.stdin.take();
    assert_eq!(terminal.wait().unwrap().code(), Some(15));
}

#[test]
fn a_killed_run_takes_its_brokers_its_files_and_its_command_with_it() {
    let site = Site::new();
    let (mut run, mut lines) = start(&mut site.run(&[], "echo $$; kill -9 $PPID; exec sleep 600"));
    let command = line(&mut lines);
    assert_eq!(run.wait().unwrap().code(), None);
    until("nothing is left", || (site.is_clean() && !is_running(&command)).then_some(()));
}

#[test]
fn a_broker_that_dies_fails_the_run_however_the_command_ends() {
    for script in ["echo $$; exec sleep 600", "echo $$; read -r line"] {
        let site = Site::new();
        let (mut run, mut lines) = start(&mut site.run(&[], script));
        let command = line(&mut lines);
        kill_process(site.processes("\0serve\0")[0], Signal::KILL).unwrap();
        // The run may have stopped the command already.
        let _ = run.stdin.take().unwrap().write_all(b"\n");
        let errors = failure(&run.wait_with_output().unwrap(), 125);
        assert!(errors.contains("broker 1 exited") && errors.contains("memory budget"), "{errors}");
        assert!(site.is_clean() && !is_running(&command));
    }
}

#[test]
fn mistakes_have_exit_codes_of_their_own_and_the_command_does_not_run() {
    let site = Site::new();
    fs::write(site.work.path().join("bad.toml"), "[[topics]]\nnme = 'orders'\n").unwrap();
    for (name, content) in [("zeroed", &[0; 4096][..]), ("crlf", b"#!/bin/sh\r\n")] {
        let path = site.work.path().join(name);
        fs::write(&path, content).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }
    let mistakes: [(&[&str], i32, &str); 10] = [
        (&["./crlf"], 127, "#! line ends with CRLF"),
        (&["./zeroed"], 126, "cannot run `./zeroed`"),
        (&["--apply", "bad.toml", "--log", "./bad.toml", "touch", "ran"], 2, "would overwrite"),
        (&["--serve-arg=--config=none.toml", "touch", "ran"], 125, "none.toml"),
        (&["--apply", "bad.toml", "touch", "ran"], 125, "bad.toml:2"),
        (&["--serve-arg=--memory=1", "touch", "ran"], 125, "memory"),
        (&["--cluster", "prod", "touch", "ran"], 2, "--cluster does not apply"),
        (&["--nodes", "0", "touch", "ran"], 2, "--nodes"),
        (&["touch ran"], 127, "sh -c"),
        (&["./bad.toml"], 126, "cannot run `./bad.toml`"),
    ];
    for (args, code, text) in mistakes {
        let mut run = jangbu();
        site.enter(run.arg("run").args(args));
        let errors = failure(&run.output().unwrap(), code);
        assert!(errors.contains(text) && !errors.contains("{\"error"), "{args:?}: {errors}");
        assert!(site.is_clean() && !site.work.path().join("ran").exists(), "{args:?}");
    }
}
