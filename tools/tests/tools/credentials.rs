//! The life of a secured node's credentials: key stores from keytool and OpenSSL, renewals, and a lost administrator.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::nodes::{first_line, free_addresses, until};

const ALICE: &str = "--user alice --password-file password";

/// The directory of `jangbu init --secure` for one node, which is killed when this is dropped.
struct Site {
    dir: TempDir,
    node: Option<Child>,
    kafka: u16,
    http: u16,
}

impl Site {
    fn new(flags: &str) -> Self {
        let [kafka, http] = free_addresses().map(|address| address.port());
        let site = Self { dir: TempDir::new().unwrap(), node: None, kafka, http };
        site.ok(&format!(
            "jangbu init --secure . --nodes 127.0.0.1 --port {kafka} --http-port {http} {flags}"
        ));
        site.write("password", "changeit\n");
        site
    }

    fn command(&self, line: &str) -> Command {
        let (program, args) = line.split_once(' ').unwrap();
        let program = if program == "jangbu" { env!("CARGO_BIN_EXE_jangbu") } else { program };
        let mut command = Command::new(program);
        command.args(args.split_whitespace()).current_dir(&self.dir).stdin(Stdio::null());
        command.env_remove("JANGBU_BROKERS").env("JANGBU_CLUSTERS", "clusters.toml");
        command
    }

    /// What the command printed.
    fn run(&self, line: &str) -> Result<String, String> {
        let output = self.command(line).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        self.run(line).unwrap()
    }

    #[track_caller]
    fn fails(&self, line: &str, cause: &str) {
        let text = self.run(line).unwrap_err();
        assert!(text.contains(cause), "{line}: {text}");
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dir.path().join(name)).unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join(name), text).unwrap();
    }

    fn restart(&mut self, flags: &str) {
        self.stop();
        let line =
            format!("jangbu serve --json --memory 64MiB --config node-1/jangbu.toml {flags}");
        let node = self.command(&line).stdout(Stdio::piped()).spawn().unwrap();
        assert!(first_line(self.node.insert(node)).contains("\"ready\""));
    }

    fn stop(&mut self) {
        if let Some(mut node) = self.node.take() {
            let _ = node.kill();
            let _ = node.wait();
        }
    }

    fn http(&self, method: &str, path: &str) -> String {
        let (password, port) = (self.read("admin.password"), self.http);
        self.ok(&format!(
            "curl -sS --noproxy * --cacert ca.pem -u admin:{password} -X {method} \
             https://127.0.0.1:{port}/api/v1/{path}"
        ))
    }

    /// Waits until the check `certificates` contains `expected`.
    fn wait_for_health(&self, expected: &str) {
        until(expected, || {
            let output = self.command("jangbu cluster health --json").output().unwrap();
            let health: serde_json::Value = serde_json::from_slice(&output.stdout).ok()?;
            let check = health["checks"].as_array()?.iter().find(|it| it["name"] == "certificates");
            check?.to_string().contains(expected).then_some(())
        });
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.stop();
    }
}

#[test]
fn key_stores_and_encrypted_keys_serve_the_node_and_its_clients() {
    let mut site = Site::new("");
    let keytool = "keytool -J-XX:TieredStopAtLevel=1 -storepass changeit -noprompt";
    site.ok(&format!("{keytool} -genkeypair -keyalg EC -dname CN=app -keystore app.jks"));
    site.ok(&format!("{keytool} -importcert -file ca.pem -keystore trust.jks"));
    let export = "openssl pkcs12 -export -passout file:password";
    site.ok(&format!("{export} -legacy -in node-1/tls.pem -inkey node-1/tls.key -out node.p12"));
    site.ok("openssl pkcs12 -in app.jks -passin pass:changeit -passout pass:changeit -out app.pem");
    // Before OpenSSL 3.2, this is a version 1 certificate.
    site.ok("openssl req -new -key app.pem -passin file:password -subj /CN=old -out old.csr");
    site.ok("openssl x509 -req -in old.csr -CA ca.pem -CAkey ca.key -out old.pem");
    site.ok(&format!("{export} -nokeys -in app.pem -certfile old.pem -out clients.p12"));
    let address = format!("SSL://127.0.0.1:{}", site.kafka);
    site.restart(&format!(
        "--listen {address} --advertise {address} --tls-cert node.p12 --tls-key node.p12 \
         --tls-key-password-file password --tls-ca clients.p12 --tls-ca-password-file password \
         --tls-client-auth required --super-users User:CN=app;User:CN=old"
    ));
    let store = "ssl.keystore.location=app.jks ssl.keystore.password=changeit";
    let key = "ssl.key.location=app.pem ssl.key.password=changeit";
    for (name, settings) in [
        (
            "java",
            format!("{store} ssl.truststore.location=trust.jks ssl.truststore.password=changeit"),
        ),
        ("librdkafka", format!("{key} ssl.ca.location=ca.pem ssl.certificate.location=old.pem")),
    ] {
        let text = format!("bootstrap.servers={address} security.protocol=SSL {settings}");
        site.write(name, &text.replace(' ', "\n"));
        site.ok(&format!("jangbu topic create {name} --command-config {name}"));
        site.ok(&format!("jangbu cluster import {name} {name}"));
        assert!(site.ok(&format!("jangbu --cluster {name} topic list")).contains(name));
    }
    assert!(site.http("GET", "topics").contains("librdkafka"));
    let list = "jangbu topic list --tls-cert app.jks";
    site.fails(list, "--tls-key-password-file");
    site.fails(&format!("{list} --tls-key-password-file admin.password"), "password is wrong");
}

#[test]
fn health_warns_until_a_usable_renewal_is_in_place() {
    let mut site = Site::new("--days 3");
    site.restart("");
    site.wait_for_health("expires soon");
    assert!(site.http("GET", "cluster/health").contains("expires soon"));

    let (first, other) = (site.read("node-1/tls.pem"), Site::new(""));
    other.write("node-1/tls.key", &site.read("node-1/tls.key"));
    other.ok("jangbu cert renew .");
    site.write("node-1/tls.pem", &other.read("node-1/tls.pem"));
    site.wait_for_health("unknown CA");
    site.fails("jangbu cert renew .", "another CA");

    site.write("node-1/tls.pem", &first);
    let path = site.dir.path().join("node-1/tls.pem");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
    site.ok("jangbu cert renew . --host kafka.example");
    site.wait_for_health("\"status\":\"ok\"");
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o640);

    site.write("node-1/tls.pem", &first);
    site.wait_for_health("lacks the subject alternative names kafka.example");
}

#[test]
fn an_added_node_gets_a_certificate_of_the_ca_and_nothing_is_overwritten() {
    let site = Site::new("");
    site.ok("jangbu cert add . --host D.example,192.0.2.7");
    site.ok("jangbu cert renew .");
    site.ok("openssl verify -x509_strict -CAfile ca.pem -purpose sslserver \
             -verify_hostname d.example -verify_ip 192.0.2.7 node-2/tls.pem");
    assert_eq!(site.read("node-2/peer.secret"), site.read("node-1/peer.secret"));
    let before = site.read("node-1/tls.pem");
    site.fails("jangbu cert add . --node 1 --host e.example", "exists");
    site.fails("jangbu cert renew . --node 1,3", "no node-3");
    site.fails("jangbu cert renew . --host e.example:9092", "invalid host");
    site.write("node-2/tls.key", "");
    site.fails("jangbu cert renew .", "no private key");
    site.write("ca.key", &site.read("node-1/tls.key"));
    site.fails("jangbu cert renew .", "does not match");
    assert_eq!(site.read("node-1/tls.pem"), before);
}

#[test]
fn the_last_administrator_is_kept_or_restored() {
    let mut site = Site::new("");
    site.restart("");
    site.ok("jangbu user create alice --new-password-file password");
    let users = site.ok("jangbu user list");
    site.fails("jangbu user delete admin", "last administrator");
    assert!(site.http("DELETE", "users/admin").contains("last administrator"));
    assert_eq!(site.ok("jangbu user list"), users, "both credentials remain");

    site.ok("jangbu acl add --allow-principal alice --operation alter --cluster-resource");
    site.ok(&format!("jangbu user delete admin {ALICE}"));
    site.fails(&format!("jangbu user delete alice {ALICE}"), "last administrator");
    site.restart("");
    assert!(!site.ok(&format!("jangbu user list {ALICE}")).contains("admin"));

    let on_cluster = format!("--operation alter --cluster-resource {ALICE}");
    for change in ["add --deny-principal *", "remove --allow-principal alice"] {
        site.fails(&format!("jangbu acl {change} {on_cluster}"), "last administrator");
    }

    // Without the flag, the cluster is left without an administrator.
    site.restart("--super-users User:alice");
    site.ok(&format!("jangbu acl add --deny-principal * {on_cluster}"));
    site.restart("");
    assert_eq!(site.ok("jangbu user list"), users);
}
