//! The example of a whole service publishes each change exactly once, through kills of itself and of the broker.
//!
//! The service runs in a child process: this test again, with its arguments in a variable.

#[path = "../../../examples/outbox_service.rs"]
mod outbox_service;

use std::collections::BTreeMap;
use std::env;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use jangbu_client::BrokerId;
use jangbu_client::testing::TestCluster;
use tempfile::TempDir;

use crate::harness::{JANGBU, Signal, jangbu, signal, stdout, until};

const ARGUMENTS: &str = "OUTBOX_SERVICE_ARGUMENTS";
const ACCOUNTS: [&str; 3] = ["ada", "bob", "ada"];

struct Service {
    child: Child,
    address: String,
}

impl Service {
    fn start(brokers: &str, dir: &TempDir) -> Self {
        let mut child = Command::new(env::current_exe().unwrap())
            .args(["--nocapture", "--exact", std::thread::current().name().unwrap()])
            .env(ARGUMENTS, format!("{brokers} {}", dir.path().display()))
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
        let address = lines.find_map(|line| Some(line.split_once("listening on ")?.1.to_owned()));
        Self { child, address: address.expect("the service starts") }
    }

    fn get(&self, path: &str) -> String {
        request(&self.address, &format!("GET {path}"), "").unwrap()
    }

    /// Deposits from several threads, and kills the service after `count` acknowledgements.
    fn kill_under_load(mut self, count: usize, highest: &Mutex<BTreeMap<&str, u64>>) {
        let (acknowledged, address) = (AtomicUsize::new(0), &self.address);
        std::thread::scope(|scope| {
            for account in ACCOUNTS {
                let acknowledged = &acknowledged;
                scope.spawn(move || {
                    while let Some(balance) = deposit(address, account) {
                        let mut highest = highest.lock().unwrap();
                        let known = highest.entry(account).or_default();
                        *known = balance.max(*known);
                        acknowledged.fetch_add(1, Ordering::Relaxed);
                    }
                });
            }
            until("deposits", || (acknowledged.load(Ordering::Relaxed) >= count).then_some(()));
            self.child.kill().unwrap();
        });
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn request(address: &str, line: &str, body: &str) -> std::io::Result<String> {
    let (mut stream, mut response) = (TcpStream::connect(address)?, String::new());
    write!(stream, "{line} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len())?;
    stream.read_to_string(&mut response).map(|_| response)
}

fn deposit(address: &str, account: &str) -> Option<u64> {
    let response = request(address, &format!("POST /accounts/{account}"), "1").ok()?;
    response.split_once("\r\n\r\n")?.1.strip_suffix('\n')?.parse().ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_outbox_service_publishes_each_change_once_through_kills() {
    if let Ok(arguments) = env::var(ARGUMENTS) {
        let (brokers, dir) = arguments.split_once(' ').unwrap();
        return outbox_service::run(brokers, "balances", dir, "127.0.0.1:0").await.unwrap();
    }
    let cluster = TestCluster::builder().with_binary(JANGBU).start().await.unwrap();
    cluster.create_topic("balances", 3).await.unwrap();
    let (brokers, dir, highest) =
        (cluster.bootstrap_servers(), TempDir::new().unwrap(), Mutex::default());
    let shows = |service: &Service, parts: &[&str]| {
        until("the health", || {
            let health = service.get("/health");
            parts.iter().all(|part| health.contains(part)).then_some(())
        });
    };
    for round in 0..8 {
        let service = Service::start(&brokers, &dir);
        if round == 4 {
            shows(&service, &["503", "cluster: disconnected"]);
        } else {
            shows(&service, &["200 OK"]);
        }
        if round == 3 {
            cluster.kill(BrokerId(1)).unwrap();
        }
        service.kill_under_load(40 + round * 7, &highest);
        if round == 4 {
            cluster.restart(BrokerId(1)).await.unwrap();
        }
    }
    let mut service = Service::start(&brokers, &dir);
    let last = ["ada", "bob"].map(|account| (account, deposit(&service.address, account).unwrap()));
    shows(&service, &["200 OK", "backlog: 0\n"]);
    let metrics = service.get("/metrics");
    let produced =
        r#"jangbu_client_records_produced_total{client_id="jangbu-client",topic="balances"}"#;
    assert!(
        metrics.contains(produced) && metrics.contains("outbox_backlog_records 0"),
        "{metrics}"
    );
    signal(&service.child, Signal::TERM);
    assert!(service.child.wait().unwrap().success());

    let client = cluster.client().await.unwrap();
    for transaction in client.list_transactions().await.unwrap() {
        // Returns when the last markers are written.
        client.abort_transaction(&transaction.id).await.unwrap();
    }
    let consume =
        ["consume", "balances", "--from-beginning", "--format=key-value", "--brokers", &brokers];
    let published = stdout(jangbu().args(consume).output().unwrap());
    for (account, balance) in last {
        assert!(balance > highest.lock().unwrap()[account], "an acknowledged deposit is lost");
        let own = published.lines().filter_map(|line| line.strip_prefix(account));
        let balances: Vec<u64> = own.map(|line| line.trim().parse().unwrap()).collect();
        assert_eq!(balances, Vec::from_iter(1..=balance), "{account}");
    }
}
