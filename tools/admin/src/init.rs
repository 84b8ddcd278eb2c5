//! `jangbu init --secure`: writes the certificates, secrets and configs of a secured cluster.
//!
//! Invariants:
//! - Nothing is overwritten, and nothing is written unless the arguments are valid.
//! - Only the owner can read a file that holds a key, a password or a secret. None is printed.

pub mod cert;
mod certificates;
mod files;
pub mod issue;
mod newcomer;
mod nodes;

use std::borrow::Cow;
use std::fs::{self, DirBuilder, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

use anyhow::{Context, bail};
use jangbu_cli::InitArgs;
use jangbu_terminal::{output, secret};
use serde_json::json;

use self::files::File;
pub use self::files::random;
use self::nodes::Node;

/// Writes the files and prints the next commands.
/// Runs `jangbu init`.
pub fn run(args: &InitArgs, json: bool) -> anyhow::Result<()> {
    let dir = std::path::absolute(&args.dir)
        .with_context(|| format!("cannot resolve {}", args.dir.display()))?;
    let nodes = nodes::plan(args, &dir)?;
    let files = files::all(args, &dir, &nodes)?;
    check_unused(&dir)?;
    for file in &files {
        write(&dir, file).with_context(|| {
            format!("{} is incomplete; remove it before you try again", dir.display())
        })?;
    }
    if !json {
        return Ok(output::line(&next_steps(args, &dir, &nodes))?);
    }
    let node = |node: &Node| {
        json!({
            "id": node.id,
            "host": node.host,
            "directory": dir.join(node.name()),
            "config": node.dir.join(files::NODE_CONFIG),
            "kafka": node.address(node.kafka_port),
            "http": node.url(),
        })
    };
    Ok(output::json_line(&json!({
        "directory": dir,
        "ca": dir.join(files::CA),
        "user": args.admin,
        "password_file": dir.join(files::PASSWORD),
        "clusters": dir.join(files::CLUSTERS),
        "client_properties": dir.join(files::PROPERTIES),
        "nodes": nodes.iter().map(node).collect::<Vec<_>>(),
    }))?)
}

fn check_unused(dir: &Path) -> anyhow::Result<()> {
    match fs::read_dir(dir).map(|mut entries| entries.next().is_none()) {
        Ok(true) => Ok(()),
        Ok(false) => {
            bail!("{} is not empty, and init never overwrites; name a new directory", dir.display())
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error).with_context(|| format!("cannot use {}", dir.display())),
    }
}

fn write(dir: &Path, file: &File) -> anyhow::Result<()> {
    let path = dir.join(&file.path);
    let parent = path.parent().unwrap_or(dir);
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(parent)
        .with_context(|| format!("cannot create {}", parent.display()))?;
    secret::create(&path, file.text.as_bytes())?;
    if !file.is_secret {
        fs::set_permissions(&path, Permissions::from_mode(0o644))
            .with_context(|| format!("cannot set the mode of {}", path.display()))?;
    }
    Ok(())
}

/// The commands that start a node whose files were written to `dir`.
fn start_steps(dir: &Path, node: &Node) -> String {
    let (written, name, host) = (dir.join(node.name()), node.name(), &node.host);
    let (from, to) = (quoted(&written), quoted(&node.dir));
    if node.is_service() {
        return format!(
            "  # Copy {from} to {host}, install the Debian package, and run there:\n  \
             sudo cp -P {name}/* {to}\n  \
             sudo systemctl enable --now jangbu\n"
        );
    }
    let serve = format!("  jangbu serve --config {}\n", quoted(&node.dir.join(files::NODE_CONFIG)));
    if written == node.dir && node.is_local() {
        return serve;
    }
    format!("  # Copy {from} to {to} on {host}, and run there:\n{serve}")
}

fn next_steps(args: &InitArgs, dir: &Path, nodes: &[Node]) -> String {
    let starts: String = nodes.iter().map(|node| start_steps(dir, node)).collect();
    let brokers = nodes.first().map(|node| node.address(node.kafka_port)).unwrap_or_default();
    format!(
        "Wrote {dir}. The password of {admin} is in {password}.\n\
         Keep {ca_key} private: `jangbu cert` renews and adds certificates with it, and no node needs it.\n\
         \n\
         Start {which}:\n{starts}\
         \n\
         Connect as {admin}:\n  \
         export JANGBU_CLUSTERS={clusters}\n  \
         jangbu topic create orders\n  \
         kafka-topics.sh --bootstrap-server {brokers} --command-config {properties} --list\n\
         \n\
         Give each application its own user and ACLs: see `jangbu user --help` and `jangbu acl --help`.",
        dir = dir.display(),
        admin = args.admin,
        password = files::PASSWORD,
        ca_key = files::CA_KEY,
        which = if nodes.len() == 1 { "the node" } else { "the nodes" },
        clusters = quoted(&dir.join(files::CLUSTERS)),
        properties = quoted(&dir.join(files::PROPERTIES)),
    )
}

/// A path as one word of a shell.
pub fn quoted(path: &Path) -> Cow<'_, str> {
    let text = path.to_string_lossy();
    if text.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c)) {
        return text;
    }
    format!("'{}'", text.replace('\'', r"'\''")).into()
}
