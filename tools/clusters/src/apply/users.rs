//! Plans and makes the changes to SCRAM users.
//!
//! Brokers do not reveal password hashes, so a password is compared by logging in with it.
//! Invariant: neither the bootstrap user nor the caller is pruned.

use std::collections::BTreeMap;

use jangbu_cli::apply::Kind;
use jangbu_client::{Client, ScramCredential, ScramMechanism, UserDescription};
use jangbu_terminal::progress::read_each;

use super::file::access::{MECHANISMS, User};
use super::review::{Action, Field, Review};
use super::target::in_steps;

#[derive(Default)]
pub(super) struct Plan<'a> {
    /// A user, a credential and its password.
    set: Vec<(&'a str, ScramCredential, &'a str)>,
    delete: Vec<(String, ScramMechanism)>,
    prune: Vec<UserDescription>,
}

impl<'a> Plan<'a> {
    pub(super) async fn new(
        users: Option<&'a [User]>,
        client: &Client,
        review: &mut Review,
    ) -> anyhow::Result<Self> {
        let mut plan = Self::default();
        let Some(users) = users else { return Ok(plan) };
        let mut existing: BTreeMap<_, _> =
            client.list_users().await?.into_iter().map(|it| (it.name.clone(), it)).collect();
        let verdicts = read_each(users, "users compared", async |user| {
            match (existing.get(&user.name), &user.password) {
                (Some(_), Some(_)) if review.options.reset_passwords => Ok(Some(false)),
                (Some(has), Some(Ok(password))) => {
                    verify(client, &user.name, &has.credentials, password).await
                }
                _ => Ok(None),
            }
        })
        .await?;
        for (user, is_current) in users.iter().zip(verdicts) {
            let has = existing.remove(&user.name).map(|it| it.credentials).unwrap_or_default();
            plan.update(user, &has, is_current, review);
        }
        for (name, user) in existing {
            if !user.is_super && client.login_name() != Some(&name) && review.prunes(Kind::Users) {
                plan.prune.push(user);
                review.change(Action::Delete, "user", name, Vec::new());
            }
        }
        Ok(plan)
    }

    /// `is_current` is whether the user has the file's password, if that is known.
    fn update(
        &mut self,
        user: &'a User,
        has: &[ScramCredential],
        is_current: Option<bool>,
        review: &mut Review,
    ) {
        let (name, mut fields, mut credentials) = (&user.name, Vec::new(), Vec::new());
        for mechanism in MECHANISMS {
            let old = has.iter().find(|it| it.mechanism == mechanism).map(|it| it.iterations);
            let is_listed = user.mechanisms.as_ref().map(|all| all.contains(&mechanism));
            let new = match is_listed.unwrap_or(has.is_empty() || old.is_some()) {
                true => user.iterations.or(old).or(Some(ScramCredential::ITERATIONS_MIN)),
                false => old.filter(|_| !review.prunes(Kind::Users)),
            };
            if new != old {
                fields.push(Field::new(&format!("{mechanism} iterations"), old, new));
            }
            match new {
                Some(count) => {
                    credentials.push(ScramCredential::new(mechanism).with_iterations(count))
                }
                None => self.delete.extend(old.map(|_| (name.clone(), mechanism))),
            }
        }
        if is_current == Some(false) {
            fields.push(Field::new::<&str>("password", None, None));
        }
        let needs_password =
            is_current == Some(false) || credentials.iter().any(|it| !has.contains(it));
        match (&user.password, needs_password) {
            (Some(Ok(password)), true) => self
                .set
                .extend(credentials.iter().map(|it| (name.as_str(), *it, password.as_str()))),
            (Some(Err(missing)), true) => review.mistakes.push(missing.clone()),
            (None, true) => {
                review.refuse(user.line, format!("user {name} needs password_env or password_file"))
            }
            (Some(Err(missing)), false) => review
                .warn(missing.line, format!("{}; the password stays as it is", missing.message)),
            (Some(Ok(_)), false) if is_current.is_none() => {
                let message = format!(
                    "the password of {name} cannot be compared without a SCRAM listener; --reset-passwords sets it"
                );
                review.unchecked.push(super::document::mistake(user.line, message));
            }
            (_, false) => {}
        }
        review.change(
            if has.is_empty() { Action::Create } else { Action::Update },
            "user",
            name,
            fields,
        );
    }

    pub(super) async fn set(&self, client: &Client) -> anyhow::Result<()> {
        in_steps(&self.set, "credentials set", async |some| {
            for (user, credential, password) in some {
                client.set_scram_credential(user, *credential, password).await?;
            }
            Ok(Vec::<()>::new())
        })
        .await?;
        Ok(())
    }

    pub(super) async fn delete(&self, client: &Client) -> anyhow::Result<()> {
        for user in &self.prune {
            client.delete_user(user).await?;
        }
        for (user, mechanism) in &self.delete {
            client.delete_scram_credential(user, *mechanism).await?;
        }
        Ok(())
    }
}

/// Whether every credential that can be checked has this password; `None` if there is none.
async fn verify(
    client: &Client,
    user: &str,
    credentials: &[ScramCredential],
    password: &str,
) -> anyhow::Result<Option<bool>> {
    let mut verdict = None;
    for credential in credentials {
        verdict = client.verify_password(user, credential.mechanism, password).await?.or(verdict);
        if verdict == Some(false) {
            break;
        }
    }
    Ok(verdict)
}
