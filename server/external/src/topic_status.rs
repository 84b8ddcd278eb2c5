//! The state of a topic that DescribeConfigs returns only if it is asked for by name. None of it is a config.

/// The Unix time in ms until which a restore or a link's promotion holds back retention and compaction; 0 if none does.
pub const HELD_UNTIL: &str = "jangbu.status.held.until.ms";
/// The hosts from which cluster links have read the topic's configs at this broker since it started, as
/// `HOST=UNIX_MS` separated by commas.
pub const LINKED_FROM: &str = "jangbu.status.linked.from";
/// The client id of every cluster link at its source.
pub const LINK_CLIENT_ID: &str = "jangbu-link";
