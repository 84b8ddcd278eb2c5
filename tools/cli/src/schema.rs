//! The arguments of `jangbu schema`.

use std::path::PathBuf;

use clap::{Args, Subcommand, value_parser};
use jangbu_client::schema::{Compatibility, Mode, SchemaType};

use super::Brokers;
use crate::RegistryArgs;

/// Manage the schema registry. See docs/reference/schemas.md for the reference.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  jangbu schema register flights-value flight.avsc
  jangbu schema check flights-value flight-v2.avsc
  jangbu schema list
  jangbu schema import --from http://old-registry:8081")]
pub enum SchemaCommand {
    /// List the subjects, or the versions of one subject.
    #[command(after_help = "\
Examples:
  jangbu schema list
  jangbu schema list flights-value --deleted
  jangbu schema list --registry http://old-registry:8081 --json")]
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Print a schema.
    #[command(after_help = "\
Examples:
  jangbu schema get flights-value
  jangbu schema get flights-value --version 1 > flight.avsc
  jangbu schema get --id 7 --json")]
    Get(GetArgs),
    /// Register a schema as the next version of a subject, unless the subject already has it.
    #[command(after_help = "\
Examples:
  jangbu schema register flights-value flight.avsc
  jangbu schema register trips-value trip.proto --reference airport.proto=airport:1
  jangbu schema register notes-value --type json < note.txt")]
    Register(Candidate),
    /// Check whether a schema could be registered. Exits with 1 and lists the reasons if it is incompatible.
    #[command(after_help = "\
Examples:
  jangbu schema check flights-value flight-v2.avsc
  jangbu schema check flights-value flight-v2.avsc --version 1 --json")]
    Check(CheckArgs),
    /// Show or change the compatibility level and the mode, globally or for one subject.
    #[command(after_help = "\
Examples:
  jangbu schema config
  jangbu schema config --compatibility full
  jangbu schema config flights-value --compatibility backward-transitive --mode readonly
  jangbu schema config flights-value --reset")]
    Config(ConfigArgs),
    /// Delete a subject or one version. Its records stay readable unless --permanent is given.
    #[command(after_help = "\
Examples:
  jangbu schema delete flights-value --version 2
  jangbu schema delete flights-value --permanent --yes")]
    Delete(DeleteArgs),
    /// Write all subjects as JSON, with their ids, versions, references, configs and modes.
    #[command(after_help = "\
Examples:
  jangbu schema export schemas.json
  jangbu schema export --registry http://old-registry:8081 | gzip > schemas.json.gz")]
    Export(ExportArgs),
    /// Copy an export or another registry, keeping its ids and versions.
    #[command(after_help = "\
Everything is checked first. If a schema or setting is invalid, or an id or version conflicts with an existing one, all
of them are listed and nothing is changed. Versions that are already present are skipped, so the command can be run
again. The registry is in IMPORT mode meanwhile, and refuses other registrations.

Examples:
  jangbu schema import schemas.json
  jangbu schema import schemas.json --context prod
  jangbu schema import --from https://KEY:SECRET@old-registry:8081 --dry-run")]
    Import(ImportArgs),
}

/// The registry that a command works on.
#[derive(Debug, Args)]
pub struct Target {
    #[command(flatten)]
    pub registry: RegistryArgs,
    #[command(flatten)]
    pub brokers: Brokers,
}

#[derive(Debug, Args)]
pub struct ListArgs {
    /// List the versions of this subject
    pub subject: Option<String>,
    /// Include soft-deleted subjects or versions
    #[arg(long)]
    pub deleted: bool,
    #[command(flatten)]
    pub target: Target,
}

#[derive(Debug, Args)]
pub struct GetArgs {
    /// Subject, such as TOPIC-value
    #[arg(required_unless_present = "id")]
    pub subject: Option<String>,
    /// Version number, or `latest`
    #[arg(long, default_value = "latest", value_parser = version)]
    pub version: Version,
    /// Look up a schema id instead of a subject
    #[arg(long, conflicts_with_all = ["subject", "version"], value_parser = value_parser!(i32).range(0..))]
    pub id: Option<i32>,
    #[command(flatten)]
    pub target: Target,
}

/// A schema that is proposed for a subject.
#[derive(Debug, Args)]
pub struct Candidate {
    /// Subject, such as TOPIC-value
    pub subject: String,
    /// Schema file, or - for standard input [default: standard input]
    pub file: Option<PathBuf>,
    /// Schema type: avro, json, protobuf or xml [default: inferred from the extension or the content]
    #[arg(long = "type", value_name = "TYPE")]
    pub schema_type: Option<SchemaType>,
    /// A registered schema that this one uses, in its latest version by default (repeatable). NAME is the Avro type
    /// name, $ref, import path or schemaLocation
    #[arg(long = "reference", value_name = "NAME=SUBJECT[:VERSION]", value_parser = reference)]
    pub references: Vec<ReferenceArg>,
    #[command(flatten)]
    pub target: Target,
}

#[derive(Debug, Args)]
pub struct CheckArgs {
    #[command(flatten)]
    pub candidate: Candidate,
    /// Compare with only this version, or `latest` [default: the versions that the compatibility level requires]
    #[arg(long, value_parser = version)]
    pub version: Option<Version>,
}

#[derive(Debug, Args)]
pub struct ConfigArgs {
    /// Subject, which need not exist yet [default: the global settings]
    pub subject: Option<String>,
    /// Set the level: none, backward, forward, full, or one of the last three with -transitive
    #[arg(long, value_name = "LEVEL")]
    pub compatibility: Option<Compatibility>,
    /// Set how JSON Schemas are compared; lenient allows adding properties to open objects
    #[arg(long, value_parser = ["strict", "lenient"], ignore_case = true)]
    pub policy: Option<String>,
    /// Set the mode: readwrite, readonly, readonly-override or import
    #[arg(long)]
    pub mode: Option<Mode>,
    /// Enter import mode even if schemas exist
    #[arg(long, requires = "mode")]
    pub force: bool,
    /// Remove the subject's overrides, or restore the global defaults
    #[arg(long, conflicts_with_all = ["compatibility", "policy", "mode"])]
    pub reset: bool,
    #[command(flatten)]
    pub target: Target,
}

#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Subject
    pub subject: String,
    /// Delete only this version, or `latest`
    #[arg(long, value_parser = version)]
    pub version: Option<Version>,
    /// Also remove the schemas, so that records written with them can no longer be decoded
    #[arg(long)]
    pub permanent: bool,
    /// Do not ask for confirmation of --permanent
    #[arg(long, short = 'y')]
    pub yes: bool,
    #[command(flatten)]
    pub target: Target,
}

#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Output file, or - for standard output [default: standard output]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub target: Target,
}

#[derive(Debug, Args)]
pub struct ImportArgs {
    /// File written by `jangbu schema export`, or - for standard input [default: standard input]
    pub file: Option<PathBuf>,
    /// Copy from the registry at this URL instead of a file; it gets only the credentials in the URL
    #[arg(long, value_name = "URL", conflicts_with = "file")]
    pub from: Option<String>,
    /// Copy only this schema context, without its prefix; `.` is the default context
    #[arg(long, value_name = "NAME")]
    pub context: Option<String>,
    /// Do not copy compatibility settings and subject modes
    #[arg(long)]
    pub schemas_only: bool,
    /// Check everything and count the changes without applying them
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub target: Target,
}

/// A version number, or `None` for the latest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Version(pub Option<i32>);

/// One `--reference`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReferenceArg {
    pub name: String,
    pub subject: String,
    pub version: Version,
}

fn version(text: &str) -> Result<Version, String> {
    match text.parse() {
        Ok(number) if number > 0 => Ok(Version(Some(number))),
        _ if text.eq_ignore_ascii_case("latest") => Ok(Version(None)),
        _ => Err("expected a version number from 1, or `latest`".into()),
    }
}

/// Names and subjects may be URLs, so only a number or `latest` after the last colon is a version.
fn reference(text: &str) -> Result<ReferenceArg, String> {
    let (name, rest) = text.split_once('=').unwrap_or_default();
    let (subject, version) = match rest.rsplit_once(':') {
        Some((subject, last)) if last.parse::<i64>().is_ok() || version(last).is_ok() => {
            (subject, version(last)?)
        }
        _ => (rest, Version(None)),
    };
    if name.is_empty() || subject.is_empty() {
        return Err("expected NAME=SUBJECT[:VERSION], for example air.Airport=airport:1".into());
    }
    Ok(ReferenceArg { name: name.to_owned(), subject: subject.to_owned(), version })
}

#[cfg(test)]
mod tests {
    use super::reference;

    #[test]
    fn only_a_number_after_the_last_colon_is_a_version() {
        let cases = [
            ("a=b", "a", "b", None),
            ("a=b:2", "a", "b", Some(2)),
            ("a=b:2:latest", "a", "b:2", None),
            ("http://x:1/a.json=http://x:1/a.json", "http://x:1/a.json", "http://x:1/a.json", None),
        ];
        for (text, name, subject, version) in cases {
            let parsed = reference(text).unwrap();
            assert_eq!(
                (&*parsed.name, &*parsed.subject, parsed.version.0),
                (name, subject, version)
            );
        }
        for text in ["a", "=b", "a=", "a=:1", "a=b:0", "a=b:-1", "a=b:99999999999"] {
            assert!(reference(text).is_err(), "{text}");
        }
    }
}
