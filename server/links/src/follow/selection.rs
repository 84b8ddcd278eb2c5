//! What a link was meant to select but does not see: filters that match nothing, and names that rights hide.
//!
//! A listing omits what the link's user may not describe, but a request by name is denied even if nothing has that name.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::try_join_all;
use jangbu_base::config::links::{matches, selects_topic};
use jangbu_base::protocol::link_status::finding;
use jangbu_base::protocol::proto::links::Finding;
use jangbu_base::protocol::proto::links::finding::{Kind, Severity};
use jangbu_base::security::acl::{Acl, PatternType, ResourceType};
use kafka_protocol::ResponseError;
use tokio::time::Instant;

use super::Part;
use crate::layout::Layout;
use crate::runner::Runner;
use crate::source::Result;

/// The source logs each denial, so probes are rare while its ACLs do not change.
const PROBE_INTERVAL: Duration = Duration::from_secs(60);
/// Probes that were allowed are repeated sooner: a new login of the link may have other groups.
const ALLOWED_INTERVAL: Duration = Duration::from_secs(5);
const PARALLEL_MAX: usize = 16;
const PROBES_MAX: usize = 200;
/// What stands for `*` in a probe.
const ANY: &str = "jangbu-link-probe";

/// What rights may hide.
#[derive(Default)]
pub(super) struct Probes {
    /// A probe that began in an earlier one is not kept.
    generation: u64,
    found: BTreeMap<Part, (Instant, Vec<Finding>)>,
}

/// A finding for each of `patterns` that selects none of `names`. `noun` is what they name.
pub(crate) fn unmatched(noun: &str, patterns: &[String], names: &BTreeSet<&str>) -> Vec<Finding> {
    let is_unused = |pattern: &&String| match pattern.contains('*') {
        true => !names.iter().any(|name| matches(pattern, name)),
        false => !names.contains(pattern.as_str()),
    };
    let describe = |pattern: &String| {
        let is_regex = pattern.contains(".*") || pattern.contains(['^', '$', '|', '[', '\\', '+']);
        let hint = if is_regex {
            "; a filter is not a regular expression, and * stands for any text"
        } else {
            ""
        };
        let detail = format!("no {noun} that the link's user may describe matches {pattern}{hint}");
        finding(Kind::Filter, Severity::Warning, pattern, &detail)
    };
    patterns.iter().filter(is_unused).map(describe).collect()
}

fn hidden(noun: &str, pattern: &str) -> Finding {
    let which = if pattern == "*" { format!("some {noun}s") } else { format!("{noun} {pattern}") };
    let detail = format!(
        "ACLs of the source may hide {which} from the link; grant its user Describe, or narrow the link with --{noun} or --exclude-{noun}"
    );
    finding(Kind::Rights, Severity::Warning, pattern, &detail)
}

fn or_all(patterns: &[String]) -> BTreeSet<String> {
    patterns.iter().cloned().chain(patterns.is_empty().then(|| "*".to_owned())).collect()
}

impl Runner {
    /// The next rounds probe again.
    pub(crate) fn forget_probes(&self) {
        let mut probes = self.following.probes.lock();
        probes.generation += 1;
        probes.found.clear();
    }

    /// `clean_interval` applies after a probe without findings.
    async fn probed(
        &self,
        part: Part,
        clean_interval: Duration,
        probe: impl Future<Output = Result<Vec<Finding>>>,
    ) -> Result<Vec<Finding>> {
        let (generation, known) = {
            let probes = self.following.probes.lock();
            (probes.generation, probes.found.get(&part).cloned())
        };
        if let Some((at, findings)) = known
            && at.elapsed() < if findings.is_empty() { clean_interval } else { PROBE_INTERVAL }
        {
            return Ok(findings);
        }
        let findings = probe.await?;
        let mut probes = self.following.probes.lock();
        if probes.generation == generation {
            probes.found.insert(part, (Instant::now(), findings.clone()));
        }
        Ok(findings)
    }

    /// Probes the filter's patterns, and those of the source's ACLs that cover no visible topic.
    pub(super) async fn hidden_topics(&self, layout: &Layout) -> Result<Vec<Finding>> {
        let probe = async {
            let mut findings = Vec::new();
            let acls = match self.link.spec.skips_acls {
                false => Vec::from_iter(self.copied_acls()),
                true => self.source().await?.acls().await.unwrap_or_else(|reason| {
                    let detail = format!(
                        "cannot check whether a Deny hides topics from the link, which needs Describe on the source's Cluster resource: {reason:.300}"
                    );
                    findings.push(finding(Kind::Rights, Severity::Notice, "", &detail));
                    None
                }).into_iter().flatten().collect(),
            };
            let pattern = |acl: Acl| {
                acl.name + if acl.pattern_type == PatternType::Prefixed { "*" } else { "" }
            };
            let named: BTreeSet<_> = acls
                .into_iter()
                .filter(|acl| acl.resource_type == ResourceType::Topic)
                .map(pattern)
                .collect();
            let selected = or_all(&self.link.spec.topics);
            let probes = selected.iter().chain(named.difference(&selected));
            let probes = probes.map(|pattern| (pattern, pattern.replace('*', ANY)));
            let is_unseen = |name: &String| {
                let is_promoted =
                    self.broker().topic(name).is_some_and(|it| self.owns(&it) && !it.is_mirror());
                !is_promoted
                    && !layout.topics.contains_key(name)
                    && selects_topic(&self.link.spec, name)
            };
            let probes: Vec<_> =
                probes.filter(|(_, name)| is_unseen(name)).take(PROBES_MAX).collect();
            for some in probes.chunks(PARALLEL_MAX) {
                let asked = some.iter().map(|(_, name)| self.metadata(Some(name)));
                for ((pattern, _), response) in some.iter().zip(try_join_all(asked).await?) {
                    let code = response.topics.first().map(|it| it.error_code);
                    if code == Some(ResponseError::TopicAuthorizationFailed.code()) {
                        findings.push(hidden("topic", pattern));
                    }
                }
            }
            Ok(findings)
        };
        self.probed(Part::Topics, ALLOWED_INTERVAL, probe).await
    }

    /// Describe on the cluster lists every group, and a link that copies ACLs has it or reports that.
    pub(super) async fn hidden_groups(&self) -> Result<Vec<Finding>> {
        let probe = async {
            let (source, mut findings) = (self.source().await?, Vec::new());
            if self.link.spec.skips_acls && source.acls().await.is_err() {
                for pattern in or_all(&self.link.spec.groups).into_iter().take(PROBES_MAX) {
                    if source.hides_group(&pattern.replace('*', ANY)).await? {
                        findings.push(hidden("group", &pattern));
                    }
                }
            }
            Ok(findings)
        };
        // Even a probe without findings can begin with a denial.
        self.probed(Part::Groups, PROBE_INTERVAL, probe).await
    }
}
