//! What a link was meant to select but does not see: filters that match nothing, and names that rights hide.
//!
//! A listing omits what the link's user may not describe, but a request by name is denied even if nothing has that name.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::try_join_all;
use jangbu_base::config::links::{matches, selects_topic};
use jangbu_base::protocol::link_findings::{Cause, Finding, finding};
use jangbu_base::security::acl::{Acl, PatternType, ResourceType};
use kafka_protocol::ResponseError;
use tokio::time::Instant;

use crate::layout::Layout;
use crate::runner::Runner;
use crate::source::{Group, Result};

/// The source logs each denial, so probes are rare while its ACLs do not change.
const PROBE_INTERVAL: Duration = Duration::from_secs(60);
/// Probes that were allowed are repeated sooner: a new login of the link may have other groups.
const ALLOWED_INTERVAL: Duration = Duration::from_secs(5);
const PARALLEL_MAX: usize = 16;
const PROBES_MAX: usize = 200;
/// What stands for `*` in a probe.
const ANY: &str = "jangbu-link-probe";

/// When the last probe began, and what it found; `None` while it runs.
pub(super) type Probe = Option<(Instant, Option<Vec<Finding>>)>;

/// A finding for each of `patterns` that selects none of `names`. `noun` is what they name.
pub(super) fn unmatched(noun: &str, patterns: &[String], names: &BTreeSet<&str>) -> Vec<Finding> {
    let is_unused = |pattern: &&String| match pattern.contains('*') {
        true => !names.iter().any(|name| matches(pattern, name)),
        false => !names.contains(pattern.as_str()),
    };
    let describe = |pattern: &String| {
        let is_regex = pattern.contains(".*") || pattern.contains(['^', '$', '|', '[', '\\', '+']);
        let remedy = match is_regex {
            true => "a filter is not a regular expression, and * stands for any text",
            false => "correct the filter",
        };
        let detail = format!("no {noun} that the link's user may describe matches {pattern}");
        finding(Cause::UnmatchedFilter, pattern, &detail, remedy)
    };
    patterns.iter().filter(is_unused).map(describe).collect()
}

fn hidden(pattern: &str) -> Finding {
    let which = if pattern == "*" { "some topics".to_owned() } else { format!("topic {pattern}") };
    let detail = format!("ACLs of the source may hide {which} from the link");
    let remedy = "grant its user Describe, or narrow the link's topics (--topic, --exclude-topic)";
    finding(Cause::HiddenTopic, pattern, &detail, remedy)
}

impl Runner {
    /// The next round probes again.
    pub(crate) fn forget_probes(&self) {
        *self.following.probe.lock() = None;
    }

    pub(crate) fn unmatched_groups(&self, listed: &[Group]) -> Vec<Finding> {
        unmatched("group", &self.link.spec.groups, &listed.iter().map(|it| &*it.id).collect())
    }

    pub(crate) async fn hidden_topics(&self, layout: &Layout) -> Result<Vec<Finding>> {
        let (begun, last) = (Instant::now(), self.following.probe.lock().clone());
        if let Some((at, Some(findings))) = last
            && at.elapsed() < if findings.is_empty() { ALLOWED_INTERVAL } else { PROBE_INTERVAL }
        {
            return Ok(findings);
        }
        *self.following.probe.lock() = Some((begun, None));
        let findings = self.probe(layout).await?;
        if let Some((_, found)) = self.following.probe.lock().as_mut().filter(|it| it.0 == begun) {
            *found = Some(findings.clone());
        }
        Ok(findings)
    }

    /// Probes the filter's patterns, and those of the source's ACLs that cover no visible topic.
    async fn probe(&self, layout: &Layout) -> Result<Vec<Finding>> {
        let (spec, mut findings) = (&self.link.spec, Vec::new());
        let acls = match spec.skips_acls || self.is_draft() {
            true => self.source().await?.acls().await,
            false => Ok(Some(Vec::from_iter(self.copied_acls()))),
        };
        // The right to read them also lists every group.
        if let Err(reason) = &acls {
            let detail = format!("cannot check whether ACLs hide topics or groups: {reason:.300}");
            let remedy = "grant the link's user Describe on the source's Cluster resource";
            findings.push(finding(Cause::UncheckedRights, "", &detail, remedy));
        }
        let acls = acls.into_iter().flatten().flatten();
        let pattern =
            |acl: Acl| acl.name + if acl.pattern_type == PatternType::Prefixed { "*" } else { "" };
        let named = acls.filter(|acl| acl.resource_type == ResourceType::Topic).map(pattern);
        let mut selected = BTreeSet::from_iter(spec.topics.iter().cloned());
        selected.extend(spec.topics.is_empty().then(|| "*".to_owned()));
        let named = &named.collect() - &selected;
        let is_unseen = |name: &String| {
            let is_promoted =
                self.broker().topic(name).is_some_and(|it| self.owns(&it) && !it.is_mirror());
            !is_promoted && !layout.topics.contains_key(name) && selects_topic(spec, name)
        };
        let probes = selected.iter().chain(&named).map(|it| (it, it.replace('*', ANY)));
        let probes: Vec<_> = probes.filter(|(_, name)| is_unseen(name)).take(PROBES_MAX).collect();
        for some in probes.chunks(PARALLEL_MAX) {
            let asked = some.iter().map(|(_, name)| self.metadata(Some(name)));
            for ((pattern, _), response) in some.iter().zip(try_join_all(asked).await?) {
                let code = response.topics.first().map(|it| it.error_code);
                if code == Some(ResponseError::TopicAuthorizationFailed.code()) {
                    findings.push(hidden(pattern));
                }
            }
        }
        Ok(findings)
    }
}
