//! Subject names with a special meaning: aliases, and Confluent's contexts, which are refused.
//!
//! Invariants:
//! - An alias never names another alias.
//! - The leader does not follow an alias, because the node that received the request must authorize its target.
//! - What an earlier release stored under a name with a context stays usable.

use super::error::{Code, Error};
use super::request::{Change, Query, Request, Visibility};
use super::table::Table;

/// Fails if `request` names a context or must go to another subject.
pub(super) fn check(table: &Table, request: &mut Request) -> Result<(), Error> {
    if let Some(subject) = request.subject_mut() {
        return match table.target(subject) {
            Some(target) => Err(Code::Aliased.error(target)),
            None => check_context(table, subject),
        };
    }
    match request {
        Request::Change(Change::SetConfig { subject, .. } | Change::SetMode { subject, .. }) => {
            check_context(table, subject)
        }
        Request::Query(Query::Config { subject, .. } | Query::Mode { subject, .. })
            if table.own_config(subject).is_none() && table.own_mode(subject).is_none() =>
        {
            check_context(table, subject)
        }
        _ => Ok(()),
    }
}

fn check_context(table: &Table, subject: &str) -> Result<(), Error> {
    let has_context = subject.starts_with(":.") || subject.starts_with(":*:");
    if has_context && !table.has_subject(subject, Visibility::All) {
        return Err(Code::InvalidSubject.error(format!(
            "'{subject}' names a schema context, and only the default context is supported; \
             `jangbu schema import --context` copies another one into it"
        )));
    }
    Ok(())
}

/// Checks that `subject` may become an alias of `target`.
pub(super) fn check_alias(table: &Table, subject: &str, target: &str) -> Result<(), Error> {
    if table.target(target).is_some() || table.aliases(subject).next().is_some() {
        return Err(Code::NotPermitted.error(format!(
            "'{subject}' cannot be an alias of '{target}': an alias would name another alias"
        )));
    }
    check_context(table, target)
}

#[cfg(test)]
mod tests {
    use super::super::model::Version;
    use super::super::records::Record;
    use super::*;

    #[test]
    fn a_stored_subject_keeps_its_context_prefix() {
        let mut table = Table::default();
        table.apply(Record::Version(":.dev:a".into(), 1, Some(Version { id: 1, deleted: true })));
        assert_eq!(check_context(&table, ":.dev:a"), Ok(()));
        assert!(check_context(&table, ":.dev:b").is_err());
    }
}
