//! Pattern subscriptions in classic groups, where each member matches the topic names itself.

use std::collections::BTreeSet;

use crate::cluster::Cluster;
use crate::{Error, Result};

/// A regular expression for whole topic names.
#[derive(Debug, Clone)]
pub(super) struct Pattern(#[cfg(feature = "regex")] std::sync::Arc<regex_lite::Regex>);

#[cfg(feature = "regex")]
impl Pattern {
    pub(super) fn new(pattern: &str) -> Result<Self> {
        // Checked alone first, so that an unbalanced parenthesis cannot escape the anchors.
        let whole = |_| regex_lite::Regex::new(&format!("^(?:{pattern})$"));
        let compiled = regex_lite::Regex::new(pattern).and_then(whole);
        compiled
            .map(|regex| Self(regex.into()))
            .map_err(|error| Error::Invalid(format!("invalid topic pattern {pattern:?}: {error}")))
    }

    pub(super) fn matches(&self, topic: &str) -> bool {
        self.0.is_match(topic)
    }
}

#[cfg(not(feature = "regex"))]
impl Pattern {
    pub(super) fn new(_: &str) -> Result<Self> {
        let reason = "pattern subscriptions require the `regex` feature, or a group with `protocol: GroupProtocol::Consumer`";
        Err(Error::Invalid(reason.into()))
    }

    pub(super) fn matches(&self, _: &str) -> bool {
        false
    }
}

impl Pattern {
    /// The matching topics in the metadata cache, except internal ones.
    pub(super) fn topics(&self, cluster: &Cluster) -> BTreeSet<String> {
        let all = cluster.topics().into_iter();
        all.filter(|it| !it.internal && self.matches(&it.name)).map(|it| it.name.clone()).collect()
    }
}
