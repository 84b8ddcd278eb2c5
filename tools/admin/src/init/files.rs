//! The contents of the files that `jangbu init --secure` writes.
//!
//! Nodes authenticate each other by a shared secret, so no certificate of the CA can pass as a node's.

use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use jangbu_cli::InitArgs;

use super::certificates::Authority;
use super::nodes::{Node, has_peer_port};

pub(super) const CA: &str = "ca.pem";
pub(super) const CA_KEY: &str = "ca.key";
pub(super) const PASSWORD: &str = "admin.password";
pub(super) const CLUSTERS: &str = "clusters.toml";
pub(super) const PROPERTIES: &str = "client.properties";
pub(super) const NODE_CONFIG: &str = "jangbu.toml";
pub(super) const NODE_CERT: &str = "tls.pem";
pub(super) const NODE_KEY: &str = "tls.key";
const BOOTSTRAP_USER: &str = "bootstrap-user";
pub(super) const PEER_SECRET: &str = "peer.secret";

pub(super) struct File {
    /// Relative to the output directory.
    pub(super) path: PathBuf,
    pub(super) text: String,
    pub(super) is_secret: bool,
}

pub(super) fn public(path: impl Into<PathBuf>, text: String) -> File {
    File { path: path.into(), text, is_secret: false }
}

pub(super) fn private(path: impl Into<PathBuf>, text: String) -> File {
    File { path: path.into(), text, is_secret: true }
}

/// All files, with new keys and secrets.
pub(super) fn all(args: &InitArgs, dir: &Path, nodes: &[Node]) -> anyhow::Result<Vec<File>> {
    let (user, password, peer_secret) = (&args.admin, random::<16>()?, random::<32>()?);
    let (authority, ca) = Authority::new(&format!("jangbu CA {}", random::<4>()?))
        .context("cannot generate the CA")?;
    let mut files = vec![
        public(CA, ca.certificate.clone()),
        private(CA_KEY, ca.key),
        private(PASSWORD, format!("{password}\n")),
        public(CLUSTERS, profile(nodes, user)),
        private(PROPERTIES, properties(nodes, user, &password, &dir.join(CA))?),
    ];
    for node in nodes {
        let at = |name: &str| Path::new(&node.name()).join(name);
        let pair = authority
            .issue(&format!("jangbu node {}", node.id), &node.host, args.days)
            .with_context(|| format!("cannot generate a certificate for {}", node.host))?;
        files.extend([
            public(at(NODE_CONFIG), node_config(args, node, nodes)?),
            public(at(CA), ca.certificate.clone()),
            public(at(NODE_CERT), pair.certificate),
            private(at(NODE_KEY), pair.key),
            private(at(BOOTSTRAP_USER), format!("{user}:{password}\n")),
            private(at(PEER_SECRET), format!("{peer_secret}\n")),
        ]);
    }
    Ok(files)
}

/// `N` random bytes in hexadecimal.
///
/// # Errors
/// If the system has no entropy source.
pub fn random<const N: usize>() -> anyhow::Result<String> {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| anyhow!("cannot generate random numbers"))?;
    Ok(bytes.map(|byte| format!("{byte:02x}")).concat())
}

fn list(nodes: &[Node], item: impl Fn(&Node) -> String) -> String {
    nodes.iter().map(item).collect::<Vec<_>>().join(",")
}

fn brokers(nodes: &[Node]) -> String {
    list(nodes, |node| node.address(node.kafka_port))
}

pub(super) fn utf8(path: &Path) -> anyhow::Result<&str> {
    path.to_str().with_context(|| format!("{} is not valid UTF-8", path.display()))
}

/// The settings with which a single node accepts others.
pub(super) fn peer_lines(node: &Node) -> String {
    let (bound, address) = (node.bound(node.peer_port), node.address(node.peer_port));
    format!("peer_listen = \"{bound}\"\npeer_advertise = \"{address}\"\n")
}

fn node_config(args: &InitArgs, node: &Node, nodes: &[Node]) -> anyhow::Result<String> {
    let value = |path: &Path| utf8(path).map(toml::Value::from);
    let file = |name: &str| value(&node.dir.join(name));
    let cluster = match nodes {
        [_] if has_peer_port(args) => peer_lines(node),
        [_] => String::new(),
        _ => format!(
            "cluster = \"{}\"\npeer_listen = \"{}\"\n",
            list(nodes, |each| format!("{}@{}", each.id, each.address(each.peer_port))),
            node.bound(node.peer_port)
        ),
    };
    Ok(format!(
        "node = {id}\n\
         data = {data}\n\
         listen = \"SASL_SSL://{listen}\"\n\
         advertise = \"SASL_SSL://{advertise}\"\n\
         http = \"{http}\"\n\
         {cluster}\
         \n\
         # The Kafka and HTTP ports. The node reloads both files when they change.\n\
         tls_cert = {cert}\n\
         tls_key = {key}\n\
         http_tls = true\n\
         # A renewed certificate must come from a CA in this file.\n\
         tls_issuer_ca = {ca}\n\
         \n\
         # The same on every node, including those that join later.\n\
         peer_secret_file = {secret}\n\
         \n\
         # Only a cluster without users needs this; remove the line and the file once the cluster has run.\n\
         bootstrap_user_file = {user}\n\
         authorize = true\n",
        id = node.id,
        data = value(&args.data.clone().unwrap_or_else(|| node.default_data()))?,
        listen = node.bound(node.kafka_port),
        advertise = node.address(node.kafka_port),
        http = node.bound(node.http_port),
        cert = file(NODE_CERT)?,
        ca = file(CA)?,
        key = file(NODE_KEY)?,
        secret = file(PEER_SECRET)?,
        user = file(BOOTSTRAP_USER)?,
    ))
}

fn profile(nodes: &[Node], user: &str) -> String {
    format!(
        "# Select this file with JANGBU_CLUSTERS. Paths are relative to it.\n\
         default = \"secure\"\n\
         \n\
         [clusters.secure]\n\
         brokers = \"{brokers}\"\n\
         http = \"{http}\"\n\
         registry = \"{registry}\"\n\
         tls = true\n\
         tls_ca = \"{CA}\"\n\
         user = \"{user}\"\n\
         password_file = \"{PASSWORD}\"\n",
        brokers = brokers(nodes),
        http = list(nodes, Node::url),
        registry = list(nodes, |node| format!("{}/registry", node.url())),
    )
}

fn properties(nodes: &[Node], user: &str, password: &str, ca: &Path) -> anyhow::Result<String> {
    Ok(format!(
        "bootstrap.servers={brokers}\n\
         security.protocol=SASL_SSL\n\
         sasl.mechanism=SCRAM-SHA-512\n\
         sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
         username=\"{user}\" password=\"{password}\";\n\
         ssl.truststore.type=PEM\n\
         ssl.truststore.location={location}\n",
        brokers = brokers(nodes),
        location = escaped(utf8(ca)?),
    ))
}

/// A property value in ASCII, which reads the same in Java's ISO 8859-1 and in UTF-8.
fn escaped(text: &str) -> String {
    let unit = |unit: u16| match u8::try_from(unit) {
        Ok(byte @ b' '..=b'~') if byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    text.encode_utf16().map(unit).collect()
}

#[cfg(test)]
mod tests {
    use super::escaped;

    #[test]
    fn a_path_survives_a_properties_file() {
        let path = "/a b/caf\u{e9}/\u{c7a5}\u{bd80}/x\\y=z#\n/ca.pem";
        let line = format!("key={}\n", escaped(path));
        assert!(line.is_ascii());
        assert_eq!(java_properties::read(line.as_bytes()).unwrap()["key"], path);
    }
}
