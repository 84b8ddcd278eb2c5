//! `jangbu cert`: renews node certificates and adds nodes in a directory that `jangbu init --secure` wrote.
//!
//! Invariants:
//! - Every certificate is issued before the first is written.
//! - A renewal replaces one file per node, atomically and with its owner and mode.
//! - Adding a node changes no other file, except the config of a single node that accepts no others yet.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use jangbu_cli::cert::{AddArgs, CertCommand, IssueArgs};
use jangbu_terminal::explain::{BadUsage, NotFound};
use jangbu_terminal::output::{self, say};
use jangbu_terminal::{incomplete, secret};
use jangbu_wire::keystore;
use rcgen::KeyPair;
use serde_json::{Value, json};

use super::certificates::Authority;
use super::files::{CA, CA_KEY, NODE_CERT, NODE_CONFIG, NODE_KEY, PEER_SECRET, private, public};
use super::newcomer::{self, Member, Newcomer};
use super::nodes;

/// Runs `jangbu cert`.
pub fn run(command: &CertCommand, json: bool) -> anyhow::Result<()> {
    let (CertCommand::Renew { issue, host, .. } | CertCommand::Add(AddArgs { issue, host, .. })) =
        command;
    let parse = |text: &String| {
        let host = nodes::host(text).map_err(|_| BadUsage("expected a host name or an IP address"));
        host.with_context(|| format!("invalid host {text:?} in --host"))
    };
    let hosts = host.iter().map(parse).collect::<anyhow::Result<_>>()?;
    let password = issue.ca_key_password_file.as_deref().map(secret::read).transpose()?;
    let key = read_key(&issue.dir.join(CA_KEY), password.as_deref())?;
    let authority = Authority::open(&read_certificates(&issue.dir.join(CA))?, key)
        .with_context(|| format!("cannot use the CA in {}", issue.dir.display()))?;
    let site = Site { args: issue, authority, hosts, json };
    match command {
        CertCommand::Renew { node, .. } => site.renew(node),
        CertCommand::Add(args) => site.add(args),
    }
}

struct Site<'a> {
    args: &'a IssueArgs,
    authority: Authority,
    hosts: Vec<String>,
    json: bool,
}

impl Site<'_> {
    fn dir(&self, node: u32) -> PathBuf {
        self.args.dir.join(format!("node-{node}"))
    }

    fn nodes(&self) -> io::Result<BTreeSet<u32>> {
        let id = |it: fs::DirEntry| it.file_name().to_str()?.strip_prefix("node-")?.parse().ok();
        fs::read_dir(&self.args.dir)?.filter_map(|entry| entry.map(id).transpose()).collect()
    }

    fn renew(&self, named: &[u32]) -> anyhow::Result<()> {
        let all = self.nodes()?;
        let nodes = if named.is_empty() { all.clone() } else { named.iter().copied().collect() };
        if nodes.is_empty() || !nodes.is_subset(&all) {
            let missing = nodes.difference(&all).next().map_or("ID".to_owned(), u32::to_string);
            bail!(NotFound(format!(
                "{} has no node-{missing}; create it with `jangbu cert add`",
                self.args.dir.display()
            )));
        }
        let renewed = nodes.iter().map(|node| self.reissue(*node));
        for (node, pem) in nodes.iter().zip(renewed.collect::<anyhow::Result<Vec<_>>>()?) {
            let path = self.dir(*node).join(NODE_CERT);
            replace(&path, &pem).with_context(|| format!("cannot replace {}", path.display()))?;
            let (text, value) = self.describe("renewed", *node)?;
            say(self.json, &text, value)?;
        }
        if !self.json {
            output::note(
                "copy each file to its node, unless that runs from here; no restart is needed",
            );
        }
        Ok(())
    }

    fn reissue(&self, node: u32) -> anyhow::Result<String> {
        let path = self.dir(node).join(NODE_CERT);
        let old = &read_certificates(&path)?[0];
        ensure!(self.authority.is_named_by(old), "{} is from another CA", path.display());
        let hosts = [keystore::hosts(old), self.hosts.clone()].concat();
        let name = keystore::common_name(old).unwrap_or_else(|| format!("jangbu node {node}"));
        let key = read_key(&self.dir(node).join(NODE_KEY), None)?;
        Ok(self.authority.certify(&name, &hosts, &key, self.args.days)?)
    }

    fn add(&self, args: &AddArgs) -> anyhow::Result<()> {
        let others = self.nodes()?;
        let id = args.node.unwrap_or_else(|| others.last().map_or(1, |id| id.saturating_add(1)));
        let dir = std::path::absolute(self.dir(id))?;
        ensure!(!others.contains(&id), "{} exists; use `jangbu cert renew`", dir.display());
        let members = others.iter().filter_map(|id| Member::read(&self.dir(*id), *id).transpose());
        let mut members = members.collect::<anyhow::Result<Vec<_>>>()?;
        let new = match members.is_empty() {
            true => None,
            false => Some(newcomer::plan(args, (id, &self.hosts[0]), &dir, &mut members)?),
        };
        let (name, key) = (format!("jangbu node {id}"), KeyPair::generate()?);
        let mut files = vec![
            public(NODE_CERT, self.authority.certify(&name, &self.hosts, &key, self.args.days)?),
            private(NODE_KEY, key.serialize_pem()),
            public(CA, secret::read_text(&self.args.dir.join(CA))?),
        ];
        files.extend(new.iter().map(|new| public(NODE_CONFIG, new.config.clone())));
        let mut secrets = others.iter().map(|id| self.dir(*id).join(PEER_SECRET));
        if let Some(path) = secrets.find(|it| it.exists()) {
            files.push(private(PEER_SECRET, secret::read_text(&path)?));
        }
        if let Some(text) = new.as_ref().and_then(|new| new.opened_model.as_deref()) {
            let path = &members[0].file;
            replace(path, text).with_context(|| format!("cannot replace {}", path.display()))?;
        }
        files.iter().try_for_each(|file| super::write(&dir, file))?;
        for name in [NODE_CONFIG, PEER_SECRET].into_iter().filter(|it| !dir.join(it).exists()) {
            let source = self.args.dir.display();
            let text = format!("{name} was not written, because no node in {source} has one");
            incomplete::report(&format!("{text}; take it from a running node"), self.json);
        }
        let (text, value) = self.describe("wrote", id)?;
        match new {
            Some(new) => self.report_added(&new, &members[0], (text, value)),
            None => say(self.json, &text, value),
        }
    }

    /// Completes the description of the certificate with the config and the next steps.
    fn report_added(
        &self,
        new: &Newcomer,
        model: &Member,
        (mut text, mut value): (String, Value),
    ) -> anyhow::Result<()> {
        let (node, site) = (&new.node, std::path::absolute(&self.args.dir)?);
        if node.is_local() != model.node.is_local() {
            let (host, other) = (&node.host, &model.node.host);
            let text =
                format!("one of {host} and {other} is loopback, so both must be one machine");
            output::warning(&text, self.json);
        }
        text +=
            &format!("\nwrote {}\n", self.args.dir.join(node.name()).join(NODE_CONFIG).display());
        if new.opened_model.is_some() {
            text += &format!(
                "\nNode {} ran alone, so {} now opens port {} for other nodes.\n\
                 Restart it with that file first.\n",
                model.node.id,
                model.file.display(),
                model.node.peer_port
            );
        }
        for path in &new.lacking {
            text += &format!("\nProvide {}, as on node {}.\n", path.display(), model.node.id);
        }
        text += &format!(
            "\nStart the new node:\n{}\nThen move its share of the partitions onto it:\n  jangbu cluster add {}",
            super::start_steps(&site, node),
            node.id
        );
        value["directory"] = json!(site.join(node.name()).display().to_string());
        value["config"] = json!(node.dir.join(NODE_CONFIG));
        value["kafka"] = node.address(node.kafka_port).into();
        value["http"] = node.url().into();
        value["restart"] = json!(Vec::from_iter(new.opened_model.as_ref().map(|_| model.node.id)));
        value["missing_files"] = json!(new.lacking);
        say(self.json, &output::escaped(&text), value)
    }

    /// A node's certificate, as text and as JSON.
    fn describe(&self, verb: &str, node: u32) -> anyhow::Result<(String, Value)> {
        let path = self.dir(node).join(NODE_CERT);
        let der = &read_certificates(&path)?[0];
        let (hosts, expires) = (keystore::hosts(der), super::certificates::expiry(der)?);
        let (path, expires) = (path.display().to_string(), expires.to_string());
        let text = format!("{verb} {path} for {}, valid until {expires}", hosts.join(", "));
        let value =
            json!({ "node": node, "certificate": path, "hosts": hosts, "expires": expires });
        Ok((output::visible(&text), value))
    }
}

fn read_certificates(path: &Path) -> anyhow::Result<Vec<Vec<u8>>> {
    keystore::certificates(secret::read_text(path)?.as_bytes(), None)
        .with_context(|| format!("cannot use {}", path.display()))
}

fn read_key(path: &Path, password: Option<&str>) -> anyhow::Result<KeyPair> {
    let context = || format!("cannot use {}", path.display());
    let der = keystore::private_key(secret::read_text(path)?.as_bytes(), password);
    KeyPair::try_from(der.with_context(context)?.as_slice()).with_context(context)
}

/// Replaces the file that `path` is or links to.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    let path = fs::canonicalize(path)?;
    let (old, dir) = (fs::metadata(&path)?, path.parent().unwrap_or(&path));
    let mut new = tempfile::NamedTempFile::new_in(dir)?;
    new.write_all(text.as_bytes())?;
    fchown(&new, Some(old.uid()), Some(old.gid()))?;
    new.as_file().set_permissions(old.permissions())?;
    new.as_file().sync_all()?;
    new.persist(&path)?;
    fs::File::open(dir)?.sync_all()
}
