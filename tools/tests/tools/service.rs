//! What a service manager relies on: the node reports its state, and SIGHUP does not stop it.

use std::fs::{self, File};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tempfile::{TempDir, tempdir};

use crate::nodes::until;

struct Service {
    process: Child,
    manager: UnixDatagram,
    dir: TempDir,
}

impl Service {
    fn start(config: &str, is_abstract: bool) -> Self {
        let dir = tempdir().unwrap();
        let path = dir.path().join("notify").display().to_string();
        let (address, name) = if is_abstract {
            (SocketAddr::from_abstract_name(&path), format!("@{path}"))
        } else {
            (SocketAddr::from_pathname(&path), path)
        };
        let manager = UnixDatagram::bind_addr(&address.unwrap()).unwrap();
        manager.set_read_timeout(Some(Duration::from_secs(120))).unwrap();
        fs::write(dir.path().join("jangbu.toml"), config).unwrap();
        let mut serve = Command::new(env!("CARGO_BIN_EXE_jangbu"));
        serve.args("serve --config jangbu.toml --listen 127.0.0.1:0 --http 127.0.0.1:0".split(' '));
        serve.current_dir(&dir).env("NOTIFY_SOCKET", name).stdout(Stdio::null());
        let process = serve.stderr(File::create(dir.path().join("log")).unwrap()).spawn().unwrap();
        Self { process, manager, dir }
    }

    fn next_state(&self) -> std::io::Result<String> {
        let mut buffer = [0; 256];
        loop {
            match self.manager.recv(&mut buffer) {
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                received => return Ok(String::from_utf8_lossy(&buffer[..received?]).into()),
            }
        }
    }

    fn signal(&self, name: &str) {
        let status = Command::new("kill").args([name, &self.process.id().to_string()]).status();
        assert!(status.unwrap().success());
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn a_node_reports_its_start_and_stop_and_outlives_reloads() {
    for is_abstract in [false, true] {
        let mut service = Service::start("rack = 'a'", is_abstract);
        assert_eq!(service.next_state().unwrap(), "READY=1\nSTATUS=serving clients");
        for (config, logged) in [
            ("num_partitions = 2", r#"{"num_partitions", "rack"}"#),
            ("rak = 1", "restart would fail"),
        ] {
            fs::write(service.dir.path().join("jangbu.toml"), config).unwrap();
            service.signal("-HUP");
            let log = service.dir.path().join("log");
            until(logged, || fs::read_to_string(&log).ok().filter(|log| log.contains(logged)));
        }
        service.signal("-TERM");
        assert!(service.next_state().unwrap().starts_with("STOPPING=1"));
        assert!(service.process.wait().unwrap().success());
    }
}

#[test]
fn a_failed_start_is_not_reported_as_ready() {
    for config in ["rak = 1", "data = '/dev/null/data'", "tls_cert = 'a'\ntls_key = 'b'"] {
        let mut service = Service::start(config, false);
        assert!(!until(config, || service.process.try_wait().unwrap()).success());
        service.manager.set_nonblocking(true).unwrap();
        let reason = service.next_state().unwrap();
        assert!(reason.starts_with("STATUS=") && !reason.contains('\n'), "{reason}");
        assert!(service.next_state().is_err(), "{config}");
    }
}
