//! What a service manager relies on: the node reports its state, and SIGHUP does not stop it.

use std::fs;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use tempfile::{TempDir, tempdir};

use crate::harness::{Node, Serve, Signal, jangbu};

struct Service {
    node: Node,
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
        let mut command = jangbu();
        command.current_dir(&dir).env("NOTIFY_SOCKET", name);
        let flags = "--config jangbu.toml --listen 127.0.0.1:0 --http 127.0.0.1:0";
        Self { node: Serve::through(command).bare().line(flags).launch(), manager, dir }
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
            service.node.signal(Signal::HUP);
            service.node.await_log(logged);
        }
        service.node.signal(Signal::TERM);
        assert!(service.next_state().unwrap().starts_with("STOPPING=1"));
        assert!(service.node.await_exit().success());
    }
}

#[test]
fn a_failed_start_is_not_reported_as_ready() {
    for config in ["rak = 1", "data = '/dev/null/data'", "tls_cert = 'a'\ntls_key = 'b'"] {
        let mut service = Service::start(config, false);
        assert!(!service.node.await_exit().success(), "{config}");
        service.manager.set_nonblocking(true).unwrap();
        let reason = service.next_state().unwrap();
        assert!(reason.starts_with("STATUS=") && !reason.contains('\n'), "{reason}");
        assert!(service.next_state().is_err(), "{config}");
    }
}
