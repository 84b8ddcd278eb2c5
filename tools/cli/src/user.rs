//! The arguments of `jangbu user`.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand, ValueEnum};
use jangbu_client::ScramCredential;

use super::Brokers;

/// Create, list and delete users, and change their passwords.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  jangbu user create alice
  jangbu user list
  jangbu user password alice
  jangbu user delete alice")]
pub enum UserCommand {
    /// Create a user with a password.
    #[command(after_help = CREATE_HELP)]
    Create(PasswordArgs),
    /// List users and their SCRAM mechanisms.
    #[command(after_help = "Examples:\n  jangbu user list\n  jangbu user list --json")]
    #[command(visible_alias = "ls")]
    List(Brokers),
    /// Change a user's password.
    #[command(after_help = PASSWORD_HELP)]
    Password(ChangeArgs),
    /// Delete users and end their connections. Their ACLs remain.
    #[command(after_help = "\
Examples:
  jangbu user delete alice
  jangbu user delete alice bob --json")]
    Delete(DeleteArgs),
}

const CREATE_HELP: &str = "\
The password comes from --new-password-file, JANGBU_NEW_PASSWORD or a prompt. It is hashed before it is sent. If the cluster
enforces ACLs, grant the user access with `jangbu acl add`.

Examples:
  jangbu user create alice
  jangbu user create billing --new-password-file billing.password
  jangbu user create alice --mechanism SCRAM-SHA-512 --iterations 8192";

const PASSWORD_HELP: &str = "\
The password comes from --new-password-file, JANGBU_NEW_PASSWORD or a prompt. The old password stops working for every
mechanism: with --mechanism, the credential of any other mechanism is deleted. Kafka connections stay open without
--disconnect, and the command says how many there are.

Examples:
  jangbu user password alice
  jangbu user password alice --disconnect
  pass show kafka/alice | jangbu user password alice --new-password-file -";

/// A user and its new password.
#[derive(Debug, Args)]
pub struct PasswordArgs {
    /// User name, without `User:`
    #[arg(value_name = "NAME", value_parser = user_name)]
    pub name: String,
    /// File that contains the new password; `-` is standard input [default: JANGBU_NEW_PASSWORD, otherwise a prompt]
    #[arg(long, value_name = "FILE")]
    pub new_password_file: Option<PathBuf>,
    /// Store a credential only for this mechanism; may be repeated [default: the user's mechanisms; both for a new user]
    #[arg(long = "mechanism", value_name = "MECHANISM", value_delimiter = ',', ignore_case = true)]
    pub mechanisms: Vec<Mechanism>,
    /// Rounds of password hashing, from 4096 to 16384 [default: unchanged; 4096 for a new credential]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32)
        .range(i64::from(ScramCredential::ITERATIONS_MIN)..=i64::from(ScramCredential::ITERATIONS_MAX)))]
    pub iterations: Option<u32>,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// A password change.
#[derive(Debug, Args)]
pub struct ChangeArgs {
    /// End the connections that logged in with the user's password, on every broker
    #[arg(long)]
    pub disconnect: bool,
    #[command(flatten)]
    pub password: PasswordArgs,
}

/// Which users to delete.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// User names
    #[arg(value_name = "NAME", required = true, value_parser = NonEmptyStringValueParser::new())]
    pub names: Vec<String>,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// A SCRAM mechanism.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Mechanism {
    #[value(name = "SCRAM-SHA-256")]
    Sha256,
    #[value(name = "SCRAM-SHA-512")]
    Sha512,
}

fn user_name(text: &str) -> Result<String, String> {
    match text.strip_prefix("User:") {
        Some(name) => Err(format!("`User:` belongs only in ACLs; the user's name is {name}")),
        None if text.is_empty() => Err("the name is empty".to_owned()),
        None => Ok(text.to_owned()),
    }
}
