//! The rules for the definition of a cluster link, which the server and `jangbu apply` share.

use crate::protocol::link_findings::check_waivers;
pub use crate::protocol::pattern::matches;
use crate::protocol::proto::links::Spec;

const NAME_BYTES_MAX: usize = 64;
const TEXT_BYTES_MAX: usize = 4096;
/// Of one filter.
const PATTERNS_MAX: usize = 10_000;
const PATTERN_BYTES_MAX: usize = 255;

/// Topics in which brokers keep their own state. Not all brokers mark them as internal.
const INTERNAL: [&str; 7] = [
    "__cluster_metadata",
    "__consumer_offsets",
    "__jangbu_schemas",
    "__redpanda*",
    "__remote_log_metadata",
    "__share_group_state",
    "__transaction_state",
];

fn selects(include: &[String], exclude: &[String], name: &str) -> bool {
    let is_in = |patterns: &[String]| patterns.iter().any(|pattern| matches(pattern, name));
    (include.is_empty() || is_in(include)) && !is_in(exclude)
}

/// Whether brokers keep their own state in a topic of this name.
pub fn is_internal(topic: &str) -> bool {
    INTERNAL.iter().any(|pattern| matches(pattern, topic))
}

/// Whether the link mirrors this topic.
pub fn selects_topic(spec: &Spec, topic: &str) -> bool {
    !is_internal(topic) && selects(&spec.topics, &spec.exclude_topics, topic)
}

/// Whether the link copies this group.
pub fn selects_group(spec: &Spec, group: &str) -> bool {
    !spec.skips_groups && !group.is_empty() && selects(&spec.groups, &spec.exclude_groups, group)
}

fn is_plain(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"._-".contains(&byte)
}

/// Checks what needs no connection. An error never repeats a text that may be a secret.
///
/// # Errors
/// What is wrong, and what is allowed.
pub fn check(name: &str, spec: &Spec) -> Result<(), String> {
    let is_name = |name: &str, bytes_max: usize| {
        (1..=bytes_max).contains(&name.len())
            && name.bytes().all(is_plain)
            && !name.starts_with('.')
    };
    let is_address = |address: &str| {
        let (host, port) = address.trim().rsplit_once(':').unwrap_or_default();
        let is_host = host.bytes().all(|byte| is_plain(byte) || b"[]:%".contains(&byte));
        is_host && !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0)
    };
    let filters = [&spec.topics, &spec.exclude_topics, &spec.groups, &spec.exclude_groups];
    let is_bounded = |patterns: &&Vec<String>| {
        let fits = |pattern: &String| (1..=PATTERN_BYTES_MAX).contains(&pattern.len());
        patterns.len() <= PATTERNS_MAX && patterns.iter().all(fits)
    };
    let mut topics = spec.topics.iter().chain(&spec.exclude_topics).flat_map(|it| it.bytes());
    let rules = [
        (
            is_name(name, NAME_BYTES_MAX),
            "a link name has 1 to 64 letters, digits, dots, hyphens and underscores, and no leading dot",
        ),
        (
            spec.source.len() <= TEXT_BYTES_MAX && spec.source.split(',').all(is_address),
            "the source must be HOST:PORT, or several separated by commas",
        ),
        (
            spec.credentials.is_empty() || is_name(&spec.credentials, PATTERN_BYTES_MAX),
            "the credentials must be the name of a file in each node's link_credentials_dir, without a directory",
        ),
        (
            spec.registry.len() <= TEXT_BYTES_MAX && !spec.registry.contains(['@', '?']),
            "the registry's URL must not hold credentials; put basic.auth.user.info into the credentials file",
        ),
        (filters.iter().all(is_bounded), "a filter has at most 10,000 names of 1 to 255 bytes"),
        (
            topics.all(|byte| is_plain(byte) || byte == b'*'),
            "a topic filter is a name in which * stands for any text, not a regular expression",
        ),
    ];
    match rules.into_iter().find(|(holds, _)| !holds) {
        Some((_, rule)) => Err(rule.to_owned()),
        None => check_waivers(&spec.waivers),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_pattern_matches_as_its_regular_expression(pattern in "[aé*]{0,6}", name in "[aé]{0,6}") {
            let regex = regex::Regex::new(&format!("^{}$", pattern.replace('*', ".*"))).unwrap();
            prop_assert_eq!(matches(&pattern, &name), regex.is_match(&name));
        }
    }

    #[test]
    fn a_definition_names_no_path_and_holds_no_secret() {
        let valid = Spec { source: "a:9092, [::1]:9".to_owned(), ..Spec::default() };
        assert_eq!(check("old", &valid), Ok(()));
        for wrong in [
            Spec { credentials: "../secret".to_owned(), ..valid.clone() },
            Spec { credentials: "/secret".to_owned(), ..valid.clone() },
            Spec { registry: "http://ada:secret@a".to_owned(), ..valid.clone() },
            Spec { source: "ada:secret@a:9092".to_owned(), ..valid.clone() },
            Spec { source: "a".to_owned(), ..valid.clone() },
            Spec { topics: vec!["^a|b".to_owned()], ..valid.clone() },
        ] {
            assert!(check("old", &wrong).is_err_and(|text| !text.contains("secret")), "{wrong:?}");
        }
    }

    #[test]
    fn every_user_topic_is_selected_by_default() {
        let selected = |name| selects_topic(&Spec::default(), name);
        assert!(
            ["devices.heartbeats", "_schemas", "__debezium-heartbeat.a"].into_iter().all(selected)
        );
        assert!(!selected("__share_group_state"));
    }
}
