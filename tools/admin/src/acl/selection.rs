//! Turns the flags of `jangbu acl` into ACLs and filters. `--producer` and `--consumer` expand as in `kafka-acls`.

use anyhow::{anyhow, bail};
use jangbu_cli::acl::{AddArgs, ListArgs, Pattern, RemoveArgs, Resources, Rules};
use jangbu_client::AclOperation::{
    self, All, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs,
    IdempotentWrite, Read, TwoPhaseCommit, Write,
};
use jangbu_client::AclResourceType::{Group, Topic, TransactionalId};
use jangbu_client::{Acl, AclFilter, AclPattern, AclPermission, AclResource};
use jangbu_terminal::explain::BadUsage;

use super::slips::defect_in;

/// The ACLs of `acl add`. One that could never apply refuses them all.
pub(super) fn to_add(AddArgs { rules, resources, .. }: &AddArgs) -> anyhow::Result<Vec<Acl>> {
    if matches!(resources.pattern, Some(Pattern::Any | Pattern::Match)) {
        bail!(BadUsage("an ACL's --pattern is literal or prefixed"));
    }
    let mut acls = Vec::new();
    for resource in named(resources, rules.idempotent, Pattern::Literal) {
        check(&resource, rules)?;
        for operation in operations(&resource, rules)? {
            for (permission, principal, host) in subjects(rules) {
                let mut acl = Acl::allow(with_exact_type(principal), operation, resource.clone());
                acl.permission = permission;
                acls.push(acl.with_host(host.unwrap_or("*")));
            }
        }
    }
    if let Some(defect) = acls.iter().find_map(defect_in) {
        return Err(anyhow!(BadUsage("no ACL was added")).context(defect));
    }
    acls.sort();
    acls.dedup();
    Ok(acls)
}

/// Corrects `user:alice`. Filters are not corrected, so that they can select an ACL that is stored with that spelling.
fn with_exact_type(principal: &str) -> String {
    let (kind, name) = principal.split_once(':').unwrap_or(("User", principal));
    let exact = ["User", "Group"].into_iter().find(|it| kind.eq_ignore_ascii_case(it));
    format!("{}:{name}", exact.unwrap_or(kind))
}

/// The filters of `acl list`.
pub(super) fn to_list(ListArgs { principals, resources, .. }: &ListArgs) -> Vec<AclFilter> {
    let named = named(resources, false, Pattern::Match);
    let mut filters: Vec<_> = named.into_iter().map(AclFilter::from).collect();
    if filters.is_empty() {
        filters.push(any_resource(resources));
    }
    let for_each_principal = |filter| narrow(filter, principals, AclFilter::with_principal);
    filters.into_iter().flat_map(for_each_principal).collect()
}

/// The filters of `acl remove`.
pub(super) fn to_remove(args: &RemoveArgs) -> Result<Vec<AclFilter>, BadUsage> {
    let RemoveArgs { principals, rules, resources, .. } = args;
    let mut targets = Vec::new();
    for resource in named(resources, rules.idempotent, Pattern::Literal) {
        let operations = operations(&resource, rules)?;
        targets.extend(narrow(resource.into(), &operations, AclFilter::with_operation));
    }
    if targets.is_empty() {
        targets = narrow(any_resource(resources), &rules.operations, AclFilter::with_operation);
    }
    let mut filters = Vec::new();
    for mut target in targets {
        // The shortcuts stand for permissions, and must not lift a denial.
        if rules.producer || rules.consumer {
            target.permission = Some(AclPermission::Allow);
        }
        let subjects = subjects(rules);
        for (permission, principal, host) in &subjects {
            let mut filter = target.clone().with_permission(*permission).with_principal(*principal);
            filter.host = host.map(str::to_owned);
            filters.push(filter);
        }
        if subjects.is_empty() || !principals.is_empty() {
            filters.extend(narrow(target, principals, AclFilter::with_principal));
        }
    }
    Ok(filters)
}

/// One filter per value, or the filter itself if there are no values.
fn narrow<T: Clone>(
    filter: AclFilter,
    values: &[T],
    with: impl Fn(AclFilter, T) -> AclFilter,
) -> Vec<AclFilter> {
    if values.is_empty() {
        return vec![filter];
    }
    values.iter().map(|value| with(filter.clone(), value.clone())).collect()
}

fn any_resource(resources: &Resources) -> AclFilter {
    AclFilter::default().with_pattern(resources.pattern.unwrap_or(Pattern::Any))
}

/// The resources that the flags name. `--pattern` does not apply to the cluster, which has one name.
fn named(resources: &Resources, with_cluster: bool, default: Pattern) -> Vec<AclResource> {
    let pattern = AclPattern::from(resources.pattern.unwrap_or(default));
    let by_type = [
        (Topic, &resources.topics),
        (Group, &resources.groups),
        (TransactionalId, &resources.transactional_ids),
    ];
    let named = by_type.into_iter().flat_map(|(kind, names)| {
        names.iter().map(move |name| AclResource::new(kind, name).with_pattern(pattern))
    });
    named.chain((resources.cluster_resource || with_cluster).then(AclResource::cluster)).collect()
}

/// Each permission and principal, with each of its hosts or without one.
fn subjects(rules: &Rules) -> Vec<(AclPermission, &str, Option<&str>)> {
    let mut subjects = Vec::new();
    for (permission, principals, hosts) in [
        (AclPermission::Allow, &rules.allow_principals, &rules.allow_hosts),
        (AclPermission::Deny, &rules.deny_principals, &rules.deny_hosts),
    ] {
        for principal in principals.iter().map(String::as_str) {
            let hosts = hosts.iter().map(|host| Some(host.as_str()));
            let any = (hosts.len() == 0).then_some(None);
            subjects.extend(hosts.chain(any).map(|host| (permission, principal, host)));
        }
    }
    subjects
}

/// The operations on a resource; none if no flag names any.
fn operations(resource: &AclResource, rules: &Rules) -> Result<Vec<AclOperation>, BadUsage> {
    if !rules.producer && !rules.consumer {
        return Ok(rules.operations.iter().copied().map(AclOperation::from).collect());
    }
    let operations: &[AclOperation] = match resource.kind {
        Topic if rules.producer && rules.consumer => &[Read, Write, Create, Describe],
        Topic if rules.producer => &[Write, Create, Describe],
        Topic => &[Read, Describe],
        Group if rules.consumer => &[Read],
        Group => return Err(BadUsage("--group needs --consumer or --operation")),
        TransactionalId if rules.producer => &[Write, Describe],
        TransactionalId => {
            return Err(BadUsage("--transactional-id needs --producer or --operation"));
        }
        _ if rules.idempotent => &[IdempotentWrite],
        _ => return Err(BadUsage("--cluster-resource needs --operation")),
    };
    Ok(operations.to_vec())
}

/// Refuses an operation that the resource does not have, as `kafka-acls` does.
fn check(resource: &AclResource, rules: &Rules) -> Result<(), BadUsage> {
    let (valid, message): (&[AclOperation], _) = match resource.kind {
        Topic => (
            &[All, Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            "a topic's operations are all, read, write, create, delete, alter, describe, describe-configs and alter-configs",
        ),
        Group => (
            &[All, Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            "a group's operations are all, read, delete, describe, describe-configs and alter-configs",
        ),
        TransactionalId => (
            &[All, Write, Describe, TwoPhaseCommit],
            "a transactional id's operations are all, write, describe and two-phase-commit",
        ),
        _ => (
            &[
                All,
                Create,
                Alter,
                Describe,
                DescribeConfigs,
                AlterConfigs,
                ClusterAction,
                IdempotentWrite,
            ],
            "the cluster's operations are all, create, alter, describe, describe-configs, alter-configs, cluster-action and idempotent-write",
        ),
    };
    let is_valid = rules.operations.iter().all(|operation| valid.contains(&(*operation).into()));
    if is_valid { Ok(()) } else { Err(BadUsage(message)) }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use jangbu_cli::acl::AclCommand;
    use jangbu_cli::{Cli, Command};

    fn parse(line: &str) -> Result<AclCommand, String> {
        let words = ["jangbu", "acl"].into_iter().chain(line.split(' '));
        match Cli::try_parse_from(words).map_err(|error| error.to_string())?.command {
            Command::Acl(command) => Ok(command),
            other => panic!("{other:?}"),
        }
    }

    fn added(flags: &str) -> Result<Vec<String>, String> {
        let AclCommand::Add(args) = parse(&format!("add {flags}"))? else { panic!("{flags}") };
        Ok(to_add(&args).map_err(|error| error.to_string())?.iter().map(Acl::to_string).collect())
    }

    fn removed(flags: &str) -> Vec<AclFilter> {
        let Ok(AclCommand::Remove(args)) = parse(&format!("remove {flags}")) else {
            panic!("{flags}");
        };
        to_remove(&args).unwrap()
    }

    #[test]
    fn the_shortcuts_grant_what_those_of_kafka_acls_do() {
        let producer = "--allow-principal a --producer --idempotent --topic t --transactional-id x";
        let expected = [
            "WRITE on LITERAL TOPIC t",
            "CREATE on LITERAL TOPIC t",
            "DESCRIBE on LITERAL TOPIC t",
            "IDEMPOTENT_WRITE on LITERAL CLUSTER kafka-cluster",
            "WRITE on LITERAL TRANSACTIONAL_ID x",
            "DESCRIBE on LITERAL TRANSACTIONAL_ID x",
        ];
        assert_eq!(added(producer).unwrap(), expected.map(|e| format!("ALLOW User:a from * {e}")));
        let consumer = "--allow-principal a --consumer --topic t --group g --pattern prefixed";
        let expected = [
            "READ on PREFIXED TOPIC t",
            "DESCRIBE on PREFIXED TOPIC t",
            "READ on PREFIXED GROUP g",
        ];
        assert_eq!(added(consumer).unwrap(), expected.map(|e| format!("ALLOW User:a from * {e}")));
    }

    #[test]
    fn hosts_apply_only_to_the_principals_of_their_permission() {
        let flags = "--allow-principal * --deny-principal b --deny-host ::1 --operation DescribeConfigs --topic *";
        let expected = [
            "ALLOW User:* from * DESCRIBE_CONFIGS on LITERAL TOPIC *",
            "DENY User:b from ::1 DESCRIBE_CONFIGS on LITERAL TOPIC *",
        ];
        assert_eq!(added(flags).unwrap(), expected);
    }

    #[test]
    fn an_acl_that_is_incomplete_or_could_never_apply_is_refused() {
        for (flags, expected) in [
            ("--topic t", "--operation"),
            ("--operation read", "--topic"),
            ("--consumer --topic t", "--group"),
            ("--producer --topic t --group g", "--group needs"),
            ("--producer --topic t --deny-principal b", "cannot be used"),
            ("--operation write --group g", "a group's operations"),
            ("--operation read --topic t*", "pattern prefixed"),
            ("--operation read --topic t --pattern match", "literal or prefixed"),
            ("--operation read --topic t --allow-host localhost", "the IP address"),
            ("--operation read --topic t --deny-principal Users:b", "User: or Group:"),
            ("--operation read --topic a,b --deny-principal b", "matches no topic"),
            ("--operation read --topic t --deny-host ::1", "--deny-principal"),
        ] {
            let error = added(&format!("--allow-principal a {flags}")).unwrap_err();
            assert!(error.contains(expected), "{flags}: {error}");
        }
    }

    #[test]
    fn a_misspelt_type_is_corrected_in_a_new_acl_but_not_in_a_filter() {
        let flags = "--deny-principal user:a --operation read --topic t";
        assert_eq!(added(flags).unwrap(), ["DENY User:a from * READ on LITERAL TOPIC t"]);
        let filter = removed(&format!("{flags} --deny-host localhost")).remove(0);
        assert_eq!(filter.principal.as_deref(), Some("user:a"));
        assert_eq!(filter.host.as_deref(), Some("localhost"));
    }

    #[test]
    fn a_removal_needs_a_resource_or_a_principal_and_matches_only_what_it_names() {
        assert!(parse("remove --operation read").is_err());
        let any = AclFilter::default().with_pattern(AclPattern::Any);
        assert_eq!(removed("--principal a"), [any.clone().with_principal("User:a")]);
        let denial = any.with_principal("User:a").with_permission(AclPermission::Deny);
        assert_eq!(removed("--deny-principal a --operation read"), [denial.with_operation(Read)]);
        assert_eq!(removed("--topic t"), [AclFilter::from(AclResource::topic("t"))]);
        let shortcut = removed("--principal a --producer --topic t");
        let permissions: Vec<_> = shortcut.iter().map(|filter| filter.permission).collect();
        assert_eq!(permissions, [Some(AclPermission::Allow); 3]);
    }
}
