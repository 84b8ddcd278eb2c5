//! `jangbu user`: SCRAM users and their passwords.
//!
//! Brokers change one credential of a user per request, so a command may take two. Repeating `password` or `delete` completes
//! one that was interrupted.
//!
//! Not here: the arguments (`tools/cli/src/user.rs`), reading the password (`tools/terminal/src/secret.rs`).

use anyhow::{Context, bail, ensure};
use futures_util::future::LocalBoxFuture;
use jangbu_base::protocol::version;
use jangbu_cli::user::{ChangeArgs, DeleteArgs, Mechanism, PasswordArgs, UserCommand};
use jangbu_client::{
    AclFilter, Client, ScramCredential, ScramMechanism, UserConnections, UserDescription,
};
use jangbu_connection::connect;
use jangbu_terminal::explain::{self, NotFound};
use jangbu_terminal::output::{self, say, visible};
use jangbu_terminal::secret;
use serde_json::{Value, json};

/// Runs one of the user commands.
pub fn run(command: &UserCommand, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(execute(command, json))
}

async fn execute(command: &UserCommand, json: bool) -> anyhow::Result<()> {
    match command {
        UserCommand::Create(args) => create(args, json).await,
        UserCommand::List(brokers) => list(&connect(brokers).await?, json).await,
        UserCommand::Password(args) => change_password(args, json).await,
        UserCommand::Delete(args) => delete(args, json).await,
    }
}

async fn create(args: &PasswordArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    let name = visible(&args.name);
    if client.describe_user(&args.name).await?.is_some() {
        bail!("user {name} already exists; change its password with `jangbu user password`");
    }
    let credentials = set_password(&client, args, &[]).await?;
    let text = format!("created user {name} ({})", mechanisms(&credentials));
    say(json, &text, json!({ "created": args.name, "credentials": to_json(&credentials) }))
}

async fn change_password(change: &ChangeArgs, json: bool) -> anyhow::Result<()> {
    let args = &change.password;
    let client = connect(&args.brokers).await?;
    let user = find(&client, &args.name).await?;
    ensure!(
        !change.disconnect
            || client.metadata_version().await?.map(i64::from) >= Some(version::CURRENT.into()),
        "--disconnect needs jangbu at metadata version {}, so the password was not changed; finish the \
         upgrade, or omit the flag and restart the brokers",
        version::CURRENT
    );
    let credentials = set_password(&client, args, &user.credentials).await?;
    let name = visible(&args.name);
    let mut text = format!("changed the password of {name} ({})", mechanisms(&credentials));
    let mut result = json!({ "changed": args.name, "credentials": to_json(&credentials) });
    if change.disconnect {
        let ended = client.disconnect_user(&args.name).await;
        ended.context("the password was changed, but the user's connections may remain open")?;
        text += " and ended its connections";
        result["open_connections"] = json!(0);
    } else if let Ok(Some(connections)) = client.user_connections(&args.name).await {
        text += &format!("; {}", describe(&connections));
        result["open_connections"] = json!(connections.open);
        result["uncounted_brokers"] = json!(connections.uncounted_brokers);
    } else {
        text += "; its connections stay open, and cannot be counted";
    }
    say(json, &text, result)
}

fn describe(UserConnections { open, uncounted_brokers, .. }: &UserConnections) -> String {
    let verb = if *open == 1 { "remains" } else { "remain" };
    let mut text = format!("{} {verb} open", output::plural(open, "connection"));
    if !uncounted_brokers.is_empty() {
        let ids: Vec<_> = uncounted_brokers.iter().map(i32::to_string).collect();
        text += &format!(", not counting those of broker {}", ids.join(", "));
    }
    if *open > 0 || !uncounted_brokers.is_empty() {
        text += "; to end them, repeat the command with --disconnect";
    }
    text
}

/// Replaces the `old` credentials, and returns the new ones.
async fn set_password(
    client: &Client,
    args: &PasswordArgs,
    old: &[ScramCredential],
) -> anyhow::Result<Vec<ScramCredential>> {
    let password = secret::new_password(&args.name, args.new_password_file.as_deref())?;
    let new = plan(&args.mechanisms, args.iterations, old);
    for (done, credential) in new.iter().enumerate() {
        let set = client.set_scram_credential(&args.name, *credential, &password).await;
        if done == 0 { set? } else { set.context(INCOMPLETE)? }
    }
    // Last, because a user ends with its last credential, and its super-user flag with it.
    for obsolete in old.iter().filter(|old| new.iter().all(|new| new.mechanism != old.mechanism)) {
        client.delete_scram_credential(&args.name, obsolete.mechanism).await.context(INCOMPLETE)?;
    }
    Ok(new)
}

const INCOMPLETE: &str =
    "the password was set for one mechanism only; complete it with `jangbu user password`";

/// The credentials to store. SCRAM-SHA-512 is last: it is the default login, and a user may be changing its own password.
fn plan(
    requested: &[Mechanism],
    iterations: Option<u32>,
    old: &[ScramCredential],
) -> Vec<ScramCredential> {
    let all =
        [(Mechanism::Sha256, ScramMechanism::Sha256), (Mechanism::Sha512, ScramMechanism::Sha512)];
    let planned = all.into_iter().filter_map(|(flag, mechanism)| {
        let existing = old.iter().find(|old| old.mechanism == mechanism).copied();
        let is_wanted = match requested {
            [] => existing.is_some() || old.is_empty(),
            _ => requested.contains(&flag),
        };
        let credential = existing.unwrap_or(ScramCredential::new(mechanism));
        is_wanted.then(|| credential.with_iterations(iterations.unwrap_or(credential.iterations)))
    });
    planned.collect()
}

async fn list(client: &Client, json: bool) -> anyhow::Result<()> {
    let users = client.list_users().await?;
    if json {
        for UserDescription { name, credentials, is_super, .. } in &users {
            let credentials = to_json(credentials);
            output::json_line(
                &json!({ "user": name, "super_user": is_super, "credentials": credentials }),
            )?;
        }
    } else if users.is_empty() {
        output::note("no users found; create one with `jangbu user create NAME`");
    } else {
        let row = |user: &UserDescription| {
            let is_super = if user.is_super { "yes" } else { "-" };
            vec![user.name.clone(), mechanisms(&user.credentials), is_super.to_owned()]
        };
        let rows: Vec<_> = users.iter().map(row).collect();
        output::table(&["USER", "MECHANISMS", "SUPER USER"], &rows)?;
    }
    Ok(())
}

async fn delete(args: &DeleteArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    let mut outcome = Ok(());
    for name in &args.names {
        explain::go_on(delete_one(&client, name, json).await, &mut outcome, json);
    }
    outcome
}

async fn delete_one(client: &Client, name: &str, json: bool) -> anyhow::Result<()> {
    client.delete_user(&find(client, name).await?).await?;
    let shown = visible(name);
    say(json, &format!("deleted user {shown}"), json!({ "deleted": name }))?;
    // A user that is created under the same name would inherit them. A broker without an authorizer refuses the request.
    let own = AclFilter::default().with_principal(format!("User:{name}"));
    if !json && client.describe_acls(&own).await.is_ok_and(|acls| !acls.is_empty()) {
        output::note(&format!(
            "the ACLs of User:{shown} remain; remove them with `jangbu acl remove --principal User:{shown}`"
        ));
    }
    Ok(())
}

async fn find(client: &Client, name: &str) -> anyhow::Result<UserDescription> {
    match client.describe_user(name).await? {
        Some(user) => Ok(user),
        None => bail!(NotFound(format!(
            "user {} does not exist; list users with `jangbu user list`",
            visible(name)
        ))),
    }
}

fn mechanisms(credentials: &[ScramCredential]) -> String {
    credentials.iter().map(|one| one.mechanism.to_string()).collect::<Vec<_>>().join(", ")
}

fn to_json(credentials: &[ScramCredential]) -> Value {
    let entry = |one: &ScramCredential| json!({ "mechanism": one.mechanism.to_string(), "iterations": one.iterations });
    credentials.iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_password_keeps_the_mechanisms_and_iterations_unless_flags_change_them() {
        let [sha256, sha512] =
            [ScramMechanism::Sha256, ScramMechanism::Sha512].map(ScramCredential::new);
        let old = [sha512.with_iterations(8192)];
        assert_eq!(plan(&[], None, &[]), [sha256, sha512]);
        assert_eq!(plan(&[], None, &old), old);
        assert_eq!(plan(&[], Some(4096), &old), [sha512]);
        assert_eq!(plan(&[Mechanism::Sha256], None, &old), [sha256]);
        assert_eq!(plan(&[Mechanism::Sha512, Mechanism::Sha256], None, &old), [sha256, old[0]]);
    }
}
