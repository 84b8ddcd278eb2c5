//! What reaches the log, and what the rate limits keep out of it.

use std::io;
use std::sync::Arc;

use tracing::Dispatch;
use tracing::subscriber::NoSubscriber;

use super::*;

#[derive(Clone, Default)]
struct Buffer(Arc<Mutex<Vec<u8>>>);

impl io::Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The lines that `work` logs in the human-readable format.
fn logged(work: impl FnOnce()) -> Vec<String> {
    // With a single dispatcher, tracing lets another test's thread disable a call site for all threads.
    let _second = Dispatch::new(NoSubscriber::default());
    let buffer = Buffer::default();
    let writer = buffer.clone();
    let log = tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone());
    tracing::subscriber::with_default(log.finish(), work);
    let bytes = buffer.0.lock().clone();
    String::from_utf8(bytes).unwrap().lines().map(str::to_owned).collect()
}

fn caller(name: &str) -> Caller {
    Caller { principal: Principal::user(name), host: [10, 0, 0, 1].into() }
}

fn count(lines: &[String], text: &str) -> usize {
    lines.iter().filter(|line| line.contains(text)).count()
}

#[test]
fn text_from_a_client_is_bounded_and_cannot_forge_a_line() {
    let audit = Audit::default();
    let name = format!("x\n\u{1b}[2J\" event=\"changed{}", "é".repeat(100_000));
    let lines = logged(|| {
        audit.login_failed(caller("").host, "SASL_SSL", &name, Some(&name), &name);
        audit.denied(&caller(&name), Operation::Read, Resource::Group(&name));
        audit.changed(&caller(&name), "create_topic", &name, &name);
    });
    assert_eq!(
        (lines.len(), count(&lines, "jangbu::audit"), count(&lines, "host=10.0.0.1")),
        (3, 3, 3)
    );
    assert_eq!(count(&lines, " event=\"changed"), 1);
    assert!(lines.iter().all(|line| line.len() < 6000 && !line.contains('\u{1b}')));
    assert!(lines[1].contains("operation=Read resource_type=Group"), "{}", lines[1]);
}

#[tokio::test(start_paused = true)]
async fn a_flood_hides_no_other_kind_or_principal_and_its_size_is_logged() {
    let audit = Audit::default();
    let lines = logged(|| {
        for _ in 0..1000 {
            audit.denied(&caller("noisy"), Operation::Read, Resource::Topic("t"));
        }
        for host in 0..1000_u32 {
            audit.login_failed(host.to_be_bytes().into(), "L", "PLAIN", None, "wrong password");
        }
        audit.denied(&caller("quiet"), Operation::Alter, Resource::Cluster);
        audit.changed(&caller("noisy"), "create_acl", "t", "");
        audit.report_dropped();
        audit.report_dropped();
    });
    assert_eq!(count(&lines, "event=\"denied\" principal=\"User:noisy\""), 50);
    assert_eq!(count(&lines, "event=\"login_failed\""), 500);
    for once in
        ["User:quiet", "create_acl", "kind=\"denied\" count=950", "kind=\"login_failed\" count=500"]
    {
        assert_eq!(count(&lines, once), 1, "{once}");
    }
    assert_eq!(
        audit.counts(),
        Counts { logins_failed: 1000, denials: 1001, changes: 1, dropped: 1450 }
    );
    assert_eq!(audit.windows.lock()["login_failed"].by_source.len(), 500);

    tokio::time::advance(WINDOW).await;
    let lines = logged(|| audit.denied(&caller("noisy"), Operation::Read, Resource::Topic("t")));
    assert_eq!(lines.len(), 1);
}
