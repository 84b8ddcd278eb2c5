//! Turns an error into what a user needs: what happened, what to do next, and an exit code.

use std::process::ExitCode;

use anyhow::ensure;
use jangbu_client::schema::{self, code};
use jangbu_client::{Error, ErrorCode, GroupDescription, SecurityFailure, TransactionError};

use crate::{incomplete, output};

/// A broker refused, or something failed.
const FAILED: u8 = 1;
/// The command line is wrong.
const BAD_USAGE: u8 = 2;
/// No broker responds.
const UNREACHABLE: u8 = 3;
/// The input has a bad row, or is not a valid schema.
const BAD_INPUT: u8 = 4;
/// What was named does not exist.
const NOT_FOUND: u8 = 5;
/// A broker did not respond or acknowledge in time.
const LATE: u8 = 6;

/// How the reason for an unreachable registry begins if TLS failed.
const TLS_FAILURE: &str = "TLS handshake failed";
const TLS_HINT: &str = "use --tls for a TLS listener, --tls-ca FILE to trust its CA, and --tls-cert FILE for a client \
    certificate; the host name must be in the server's certificate";

/// The command line is wrong in a way that only shows when it is acted on.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct BadUsage(pub &'static str);

/// What was named does not exist; the text says what, and where to look.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NotFound(pub String);

/// A time limit of the command has passed; the text says which, and what to do.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Late(pub String);

/// A schema or an export cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct BadInput(pub String);

/// Input that cannot be sent, with its location. The exit code is 4.
#[derive(Debug)]
pub struct BadRow {
    file: String,
    /// 0 if the fault concerns the whole file.
    line: u64,
    reason: String,
}

impl BadRow {
    /// A fault at `line` of `file`.
    pub fn new(file: &str, line: u64, reason: impl Into<String>) -> Self {
        Self { file: file.to_owned(), line, reason: reason.into() }
    }
}

impl std::error::Error for BadRow {}

impl std::fmt::Display for BadRow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Both quote the input, whose control characters a terminal would obey.
        let [file, reason] = [&self.file, &self.reason].map(|text| output::visible(text));
        match self.line {
            0 => write!(f, "{file}: {reason}"),
            line => write!(f, "{file}:{line}: {reason}"),
        }
    }
}

/// The exit code of a command that has run to its end.
pub fn finished() -> ExitCode {
    if incomplete::is_reported() { ExitCode::from(FAILED) } else { ExitCode::SUCCESS }
}

/// Prints the error and returns the exit code. A closed standard output is no error: whoever read
/// it, `head` for instance, has had enough.
pub fn report(error: &anyhow::Error, json: bool) -> ExitCode {
    if is_closed_output(error) {
        return finished();
    }
    let mut text = with_causes(error);
    // A registry's messages quote subjects and schemas that others chose.
    if !json && registry_error(error).is_some() {
        text = output::visible(&text);
    }
    output::error(&text, hint(error), json);
    ExitCode::from(code(error))
}

/// The error and its causes in one line, without a cause that the error before it quotes.
pub fn with_causes(error: &anyhow::Error) -> String {
    let texts: Vec<_> = error.chain().map(ToString::to_string).collect();
    let new = texts.windows(2).filter(|pair| !pair[0].contains(&format!(": {}", pair[1])));
    new.fold(error.to_string(), |text, pair| format!("{text}: {}", pair[1]))
}

/// Refuses `--share` for an existing group of another type.
pub fn ensure_share(group: &GroupDescription) -> anyhow::Result<()> {
    ensure!(
        group.is_share() || group.is_missing(),
        "group {} is a {} group, not a share group; omit --share or use another name",
        group.id,
        group.kind
    );
    Ok(())
}

/// Goes on though something failed, if it did: the last error is left to be reported, earlier ones are printed.
pub fn go_on(after: anyhow::Result<()>, outcome: &mut anyhow::Result<()>, json: bool) {
    if after.is_err()
        && let Err(earlier) = std::mem::replace(outcome, after)
    {
        let _ = report(&earlier, json);
    }
}

fn is_closed_output(error: &anyhow::Error) -> bool {
    let io = error.downcast_ref::<std::io::Error>();
    io.is_some_and(|io| io.kind() == std::io::ErrorKind::BrokenPipe)
}

/// The client's error among the causes.
pub fn client_error(error: &anyhow::Error) -> Option<&Error> {
    error.chain().find_map(|cause| {
        cause.downcast_ref().or_else(|| cause.downcast_ref().map(TransactionError::cause))
    })
}

fn registry_error(error: &anyhow::Error) -> Option<&schema::Error> {
    error.chain().find_map(|cause| cause.downcast_ref())
}

fn registry_code(error: &schema::Error) -> u8 {
    match error {
        schema::Error::InvalidArgument(_) => BAD_USAGE,
        schema::Error::Unreachable { reason, .. } if reason.starts_with(TLS_FAILURE) => FAILED,
        schema::Error::Unreachable { .. } => UNREACHABLE,
        schema::Error::Timeout { .. } => LATE,
        schema::Error::Rejected { code: code::INVALID_SCHEMA, .. } => BAD_INPUT,
        _ if error.is_not_found() => NOT_FOUND,
        _ => FAILED,
    }
}

fn registry_hint(error: &schema::Error) -> Option<&'static str> {
    Some(match error {
        schema::Error::Unreachable { reason, .. } if reason.starts_with(TLS_FAILURE) => TLS_HINT,
        schema::Error::Unreachable { .. } => {
            "check that the registry is running, or specify another with --registry URL"
        }
        schema::Error::Rejected { code: 404, .. } => {
            "check the URL; jangbu serves its registry at http://HOST:9600/registry"
        }
        schema::Error::Rejected { status: 401, .. } => {
            "check --user or --token-file, or put the credentials in the URL: https://USER:PASSWORD@HOST; a named \
             cluster's are not sent to --registry, and those used with TLS not to http:// URLs"
        }
        schema::Error::Rejected { status: 403, .. } => {
            "the subjects T-key and T-value follow the ACLs of topic T; an administrator can check them with `jangbu acl list`"
        }
        schema::Error::Rejected { status: 409, .. } => {
            "change the schema, or the subject's level with `jangbu schema config SUBJECT --compatibility LEVEL`"
        }
        schema::Error::Rejected { code: code::SUBJECT_NOT_FOUND, .. } => {
            "list subjects with `jangbu schema list`"
        }
        schema::Error::Rejected { code: code::VERSION_NOT_FOUND, .. } => {
            "list versions with `jangbu schema list SUBJECT`"
        }
        schema::Error::Rejected { code: code::REFERENCE_EXISTS, .. } => {
            "first delete the schemas that refer to it"
        }
        _ => return None,
    })
}

fn code(error: &anyhow::Error) -> u8 {
    if error.chain().any(|cause| cause.is::<BadRow>() || cause.is::<BadInput>()) {
        return BAD_INPUT;
    }
    if error.is::<BadUsage>() {
        return BAD_USAGE;
    }
    if error.is::<Late>() {
        return LATE;
    }
    // A context is found by asking the error itself, a cause in its chain.
    if error.is::<NotFound>() || error.chain().any(|cause| cause.is::<NotFound>()) {
        return NOT_FOUND;
    }
    if let Some(error) = registry_error(error) {
        return registry_code(error);
    }
    match client_error(error) {
        Some(error) if error.security_failure().is_some() => FAILED,
        Some(Error::Unreachable { .. }) => UNREACHABLE,
        Some(Error::UnknownTopic { .. } | Error::UnknownPartition { .. }) => NOT_FOUND,
        Some(Error::Timeout { .. } | Error::Undelivered { .. }) => LATE,
        Some(Error::Broker { code, .. }) => match code {
            ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::TransactionalIdNotFound
            | ErrorCode::GroupIdNotFound => NOT_FOUND,
            ErrorCode::RequestTimedOut => LATE,
            _ => FAILED,
        },
        _ => FAILED,
    }
}

fn security_hint(failure: SecurityFailure, code: Option<ErrorCode>) -> &'static str {
    match (failure, code) {
        (SecurityFailure::Tls, _) => TLS_HINT,
        (_, Some(ErrorCode::UnsupportedSaslMechanism)) => "choose one with --sasl-mechanism",
        (_, Some(ErrorCode::IllegalSaslState)) => {
            "check the port, or connect without a user or token"
        }
        (SecurityFailure::Authentication, _) => {
            "check --user, its password and --sasl-mechanism, or --token-file; a named cluster's credentials are not \
             used with --brokers"
        }
        _ => {
            "no ACL allows this for your user and its groups, or one denies it; an administrator can check with `jangbu acl list`"
        }
    }
}

/// What to do next, where that is known.
fn hint(error: &anyhow::Error) -> Option<&'static str> {
    if let Some(error) = registry_error(error) {
        return registry_hint(error);
    }
    let error = client_error(error)?;
    if let Some(failure) = error.security_failure() {
        return Some(security_hint(failure, error.code()));
    }
    match error {
        Error::Unreachable { reason, .. } if reason.contains("may not use TLS") => {
            Some("check the port, or connect without --tls, --tls-ca and --tls-cert")
        }
        Error::Unreachable { reason, .. } if reason.contains("responds with HTTP") => {
            Some("specify the broker's Kafka port, which is 9092 by default")
        }
        Error::Unreachable { .. } => Some(
            "start a node with `jangbu serve`, or specify a running broker with --brokers HOST:PORT",
        ),
        Error::UnknownTopic { .. } => Some(
            "list topics with `jangbu topic list`, or create one with `jangbu topic create NAME`",
        ),
        Error::OffsetOutOfRange { .. } => {
            Some("run `jangbu topic describe NAME` to see the available offsets")
        }
        Error::Malformed { .. } => {
            Some("check that the address is a Kafka listener, not an HTTP port")
        }
        Error::Undelivered { .. } => {
            Some("check that the broker is running, and look in its log for the cause")
        }
        Error::Disconnected { .. } => Some(
            "if this persists, check whether the listener requires --tls or --user, and look in the broker's log",
        ),
        Error::Unsupported { api: "GetKeys", .. } => Some(
            "key lookups require a jangbu broker; with other brokers, read the topic with `jangbu consume`",
        ),
        Error::Unsupported { api: "ManageBackup", .. } => Some("backups require a jangbu broker"),
        Error::Unsupported { api: "ManageLinks", .. } => Some(
            "the broker is not jangbu; links are managed on the jangbu cluster that holds the copy",
        ),
        Error::Unsupported { api: "jangbu.draining", .. } => {
            Some("only jangbu brokers have a draining state, so there is nothing to cancel")
        }
        Error::RecordTooLarge { .. } => Some("split the record, or store large values elsewhere"),
        _ => refusal_hint(error),
    }
}

fn refusal_hint(error: &Error) -> Option<&'static str> {
    match error {
        Error::Broker { code: ErrorCode::MessageTooLarge, message: Some(message), .. }
            if message.contains("request_bytes_max") =>
        {
            Some("raise the node setting request_bytes_max on every broker, or split the record")
        }
        Error::Broker { code: ErrorCode::MessageTooLarge, .. } => {
            Some("the record exceeds the topic's max.message.bytes; raise that config")
        }
        Error::Broker { code: ErrorCode::InvalidRecord, message: Some(message), .. }
            if message.contains("without key") =>
        {
            Some(
                "a compacted topic needs a key in every record; use --key-separator SEP for lines, or --key COLUMN for \
                 CSV, JSON and other tables",
            )
        }
        Error::Broker { code: ErrorCode::InvalidRecord, .. } => Some(
            "the whole batch was refused; if the topic enforces a schema, add --schema SUBJECT to encode and check each row",
        ),
        Error::Broker { code: ErrorCode::TopicAlreadyExists, .. } => Some(
            "choose another name; `jangbu topic create` accepts an existing topic with --if-not-exists",
        ),
        Error::Broker { code: ErrorCode::TransactionalIdNotFound, .. } => {
            Some("list transactional ids with `jangbu txn list`")
        }
        Error::Broker { code: ErrorCode::InvalidTransactionTimeout, .. } => Some(
            "the timeout exceeds the brokers' limit; lower it, or run `jangbu config set broker every transaction.max.timeout.ms=MS`",
        ),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use jangbu_client::Error;

    use super::{NotFound, code, hint};

    #[test]
    fn scripts_can_tell_what_is_missing_from_what_is_late() {
        let late = Error::Timeout { about: None, what: "Metadata", after: Duration::from_secs(1) };
        let cases: [(anyhow::Error, u8); 5] = [
            (Error::UnknownTopic { topic: "t".into() }.into(), 5),
            (NotFound("no cluster x".into()).into(), 5),
            (anyhow::Error::msg("refused").context(NotFound("no group g".into())), 5),
            (late.into(), 6),
            (anyhow::anyhow!("else"), 1),
        ];
        for (error, expected) in cases {
            assert_eq!(code(&error), expected, "{error}");
        }
    }

    #[test]
    fn an_unreachable_broker_tells_how_to_start_one() {
        let error =
            Error::Unreachable { about: None, brokers: "a:1".into(), reason: "refused".into() };
        let error = anyhow::Error::from(error).context("listing topics");
        assert_eq!(code(&error), 3);
        assert!(hint(&error).unwrap().contains("jangbu serve"));
    }
}
