//! `jangbu acl`: adds, lists and removes ACLs. Each command prints the ACLs that it concerns.
//!
//! Not here: the arguments (`tools/cli/src/acl.rs`) and what they select (`acl/selection.rs`).

mod selection;
pub mod slips;

use std::collections::BTreeSet;

use anyhow::bail;
use futures_util::future::LocalBoxFuture;
use jangbu_cli::Brokers;
use jangbu_cli::acl::{AclCommand, RemoveArgs};
use jangbu_client::{Acl, AclFilter, Client};
use jangbu_connection::{connect, health};
use jangbu_terminal::explain::NotFound;
use jangbu_terminal::output;
use serde_json::json;

/// Runs one of the ACL commands.
pub fn run(command: &AclCommand, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(execute(command, json))
}

async fn execute(command: &AclCommand, json: bool) -> anyhow::Result<()> {
    match command {
        AclCommand::Add(args) => {
            let acls = selection::to_add(args)?;
            connect(&args.brokers).await?.create_acls(&acls).await?;
            for slip in BTreeSet::from_iter(acls.iter().flat_map(slips::slips_in)) {
                output::warning(&output::visible(&slip), json);
            }
            if acls.iter().any(|acl| acl.principal.starts_with("Group:")) {
                for text in unread_groups(&args.brokers).await {
                    output::warning(&output::visible(&text), json);
                }
            }
            report("added", &acls, json)
        }
        AclCommand::List(args) => {
            let acls = find(&connect(&args.brokers).await?, &selection::to_list(args)).await?;
            if acls.is_empty() && !json {
                output::note("no ACLs found");
            }
            print(&acls, json)
        }
        AclCommand::Remove(args) => remove(args, json).await,
    }
}

/// Why `Group:` ACLs may not apply. These are the findings of the health check, since only the brokers know whether they read groups.
pub async fn unread_groups(brokers: &Brokers) -> Vec<String> {
    let checks = health(brokers).await.map(|health| health.checks()).unwrap_or_default();
    let checks = checks.into_iter().filter(|check| check.name == "group_acls");
    let texts =
        checks.flat_map(|check| check.findings).map(|finding| match finding.remedy.as_str() {
            "" => format!("whether Group: ACLs apply was {}", finding.reason),
            remedy => format!("{}; {remedy}", finding.reason),
        });
    texts.collect()
}

async fn remove(args: &RemoveArgs, json: bool) -> anyhow::Result<()> {
    let filters = selection::to_remove(args)?;
    let client = connect(&args.brokers).await?;
    let (verb, acls) = match args.dry_run {
        true => ("would remove", find(&client, &filters).await?),
        false => ("removed", client.delete_acls(&filters).await?),
    };
    if acls.is_empty() {
        let text = "no ACL matches; see `jangbu acl list`, and note that a prefixed ACL needs --pattern prefixed";
        bail!(NotFound(text.to_owned()));
    }
    report(verb, &acls, json)
}

/// The ACLs that any of the filters selects, sorted.
async fn find(client: &Client, filters: &[AclFilter]) -> anyhow::Result<Vec<Acl>> {
    let mut acls = BTreeSet::new();
    for filter in filters {
        acls.extend(client.describe_acls(filter).await?);
    }
    Ok(acls.into_iter().collect())
}

fn report(verb: &str, acls: &[Acl], json: bool) -> anyhow::Result<()> {
    if !json {
        let noun = if acls.len() == 1 { "ACL" } else { "ACLs" };
        output::line(&format!("{verb} {} {noun}:", acls.len()))?;
    }
    print(acls, json)
}

fn print(acls: &[Acl], json: bool) -> anyhow::Result<()> {
    let rows: Vec<Vec<String>> = acls.iter().map(row).collect();
    if json {
        for row in &rows {
            output::json_line(&json!({
                "resource_type": row[0],
                "name": row[1],
                "pattern": row[2],
                "principal": row[3],
                "host": row[4],
                "operation": row[5],
                "permission": row[6],
            }))?;
        }
    } else if !rows.is_empty() {
        let header = ["TYPE", "NAME", "PATTERN", "PRINCIPAL", "HOST", "OPERATION", "PERMISSION"];
        output::table(&header, &rows)?;
    }
    Ok(())
}

fn row(acl: &Acl) -> Vec<String> {
    vec![
        acl.resource.kind.to_string(),
        acl.resource.name.clone(),
        acl.resource.pattern.to_string(),
        acl.principal.clone(),
        acl.host.clone(),
        acl.operation.to_string(),
        acl.permission.to_string(),
    ]
}
