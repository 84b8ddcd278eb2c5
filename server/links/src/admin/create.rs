//! Creates a link once every node can reach its source, and adopts the topics of a reversal.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use jangbu_base::config::links;
use jangbu_base::protocol::proto::links::peer_request::Kind;
use jangbu_base::protocol::proto::links::request::Action;
use jangbu_base::protocol::proto::links::{Cut, Request, Spec, State, TopicStatus};
use jangbu_base::protocol::version;
use jangbu_base::resources::quotas::Client;
use jangbu_base::security::acl::Operation;
use jangbu_broker::access::Access;
use jangbu_broker::now_ms;
use jangbu_broker::topics::quota::MutationQuota;
use jangbu_broker::topics::{self, Refusal, deletion};
use jangbu_controller::links::{Create, LINKS_MAX, Link, Mirror, One, Step};
use jangbu_controller::{Error, Topic};
use jangbu_engine::PartitionId;
use tokio::time::timeout;
use uuid::Uuid;

use super::{not_yet, of_controller, refuse};
use crate::follow::Part;
use crate::follow::topics::term_for;
use crate::layout::Layout;
use crate::runner::{Runner, replacement};
use crate::{Links, peer};

/// How long a request waits for the first round of following. The controller continues it.
const FIRST_ROUND: Duration = Duration::from_secs(10);
/// Diverged topics that a refusal names.
const NAMED_MAX: usize = 20;

/// What becomes of the topics that this cluster already has.
#[derive(Default)]
struct Reversal {
    adopted: Vec<One>,
    /// Each with how it differs.
    diverged: Vec<(Arc<Topic>, String)>,
}

impl Links {
    /// Returns warnings.
    pub(super) async fn create(
        &self,
        access: &Access,
        request: &Request,
    ) -> Result<Vec<String>, Refusal> {
        let (broker, name) = (&self.node.broker, &request.name);
        let spec = request.spec.clone().unwrap_or_default();
        links::check(name, &spec).map_err(refuse)?;
        broker.controller.wait_for_version(version::LINKS).await?;
        let existing = self.runner(name);
        if let Some(existing) = &existing {
            if request.action() == Action::Create && existing.link.spec != spec {
                return Err(refuse(
                    "it exists with another definition; use --replace to change it",
                ));
            }
            if existing.is_ended()
                && (request.action() == Action::Create || !request.adoptions.is_empty())
            {
                return Err(refuse("a promoted link has this name; delete it first"));
            }
        }
        let layout = self.check_source(&spec, existing.as_deref()).await?;
        let reversal = self.plan_reversal(request, &layout).await?;
        for (topic, _) in &reversal.diverged {
            deletion::authorize(access, Operation::Delete, &topic.name).map_err(Refusal::denied)?;
        }
        let mut warnings = unmatched(&spec, &layout);
        if request.validates_only {
            return Ok(warnings);
        }
        let detail = format!("source={}, credentials={}", spec.source, spec.credentials);
        // Until its topics are adopted, the link would report them as conflicts.
        let is_reversal = !request.adoptions.is_empty();
        let stored = match existing {
            Some(existing) => existing.change(Step::Define(spec)).await,
            None => self.store(name, spec, &layout, is_reversal).await,
        };
        stored.map_err(|error| match error {
            Error::Exhausted => refuse(format!("a cluster can have at most {LINKS_MAX} links")),
            error => of_controller(error),
        })?;
        access.changed("create_link", name, &detail);
        let runner = self.find(name)?;
        runner.set_mirrors(reversal.adopted).await.map_err(of_controller)?;
        for (topic, difference) in reversal.diverged {
            let mut quota =
                MutationQuota::new(broker, Client { user: "", id: "jangbu-link" }, false);
            deletion::delete(broker, access, &topic, &mut quota).await?;
            warnings
                .push(format!("deleted topic {}, which is copied again: {difference}", topic.name));
        }
        if is_reversal {
            runner.change(Step::Pause(false)).await.map_err(of_controller)?;
        }
        if !runner.is_paused() {
            let _ = timeout(FIRST_ROUND, first_round(&runner, &mut warnings)).await;
        }
        Ok(warnings)
    }

    async fn check_source(
        &self,
        spec: &Spec,
        existing: Option<&Runner>,
    ) -> Result<Layout, Refusal> {
        let broker = &self.node.broker;
        let others = peer::call_others(broker, Kind::Check(spec.clone()), peer::CHECK_TIMEOUT * 2);
        let (own, others) = tokio::join!(peer::check(broker, spec), others);
        let unusable = |reason| refuse(format!("cannot use the source: {reason}"));
        let (_, layout) = own.map_err(unusable)?;
        others.into_iter().try_for_each(|checked| checked.map(drop)).map_err(unusable)?;
        if layout.cluster_id == broker.controller.image().cluster_id {
            return Err(refuse(format!("{} is this cluster", spec.source)));
        }
        existing.map_or(Ok(()), |existing| existing.check_cluster(&layout)).map_err(refuse)?;
        if spec.replication_factor > 0 {
            topics::assign(broker, spec.replication_factor as usize, &[], 1)?;
        }
        Ok(layout)
    }

    async fn store(
        &self,
        name: &str,
        spec: Spec,
        layout: &Layout,
        is_paused: bool,
    ) -> Result<(), Error> {
        let (high, low) = Uuid::new_v4().as_u64_pair();
        let source_cluster_id = layout.cluster_id.clone();
        let link =
            Link { id: high, spec: Some(spec), source_cluster_id, is_paused, ..Link::default() };
        let producer_gap = ((16 + low % 4096) << 32).cast_signed();
        let step = Step::Create(Create { link: Some(link), producer_gap });
        self.node.broker.controller.change_link(name, high, step).await
    }

    async fn plan_reversal(&self, request: &Request, layout: &Layout) -> Result<Reversal, Refusal> {
        let broker = &self.node.broker;
        let local = |asked: &TopicStatus| broker.topic_by_id(Uuid::from_slice(&asked.id).ok()?);
        let found = request.adoptions.iter().filter_map(|asked| Some((local(asked)?, asked)));
        let found: Vec<_> = found
            .filter(|(topic, _)| !topic.is_mirror() && !links::is_internal(&topic.name))
            .collect();
        let ids: BTreeSet<_> =
            found.iter().flat_map(|(it, _)| it.partitions.iter().map(|it| it.group)).collect();
        let (ends, mut reversal) =
            (broker.reported_high_watermarks(&ids).await, Reversal::default());
        if ends.len() < ids.len() {
            return Err(not_yet("a partition of the former source has no leader"));
        }
        for (topic, asked) in found {
            let Some(source) = layout.topics.get(&topic.name).filter(|it| it.id == topic.id) else {
                continue;
            };
            let cuts: Vec<_> = asked.partitions.iter().map_while(|it| it.cut.clone()).collect();
            if let Some(difference) = difference(&topic, asked, &cuts, &ends) {
                reversal.diverged.push((topic, difference));
                continue;
            }
            let old = topic.mirror.clone().unwrap_or_default();
            let mirror = Mirror {
                link: request.name.clone(),
                state: State::Adopting.into(),
                generation: old.generation + 1,
                term: term_for(source).map_err(refuse)?.max(old.term),
                since_ms: now_ms(),
                has_source_id: true,
                cuts: cuts.iter().map(|cut| Cut { offset: cut.offset, ..Cut::default() }).collect(),
                ..Mirror::default()
            };
            reversal.adopted.push(replacement(&topic, mirror));
        }
        if reversal.diverged.is_empty() || request.discards_diverged {
            return Ok(reversal);
        }
        let named: Vec<_> =
            reversal.diverged.iter().take(NAMED_MAX).map(|(_, how)| how.as_str()).collect();
        Err(refuse(format!(
            "{} of the former source's topics differ from what was mirrored: {}. Save their records, then use --discard-diverged to \
             delete these topics there and copy them again",
            reversal.diverged.len(),
            named.join("; ")
        )))
    }
}

/// Why a topic is not the beginning of the one that was promoted at `cuts`.
fn difference(
    topic: &Topic,
    asked: &TopicStatus,
    cuts: &[Cut],
    ends: &HashMap<PartitionId, i64>,
) -> Option<String> {
    let name = &topic.name;
    if asked.has_diverged {
        return Some(format!("{name} was truncated after it was mirrored"));
    } else if cuts.len() != topic.partitions.len() {
        return Some(format!(
            "{name} has {} partitions, not {}",
            topic.partitions.len(),
            cuts.len()
        ));
    }
    topic.partitions.iter().zip(cuts).enumerate().find_map(|(index, (placed, cut))| {
        let end = ends.get(&placed.group).copied().unwrap_or(-1);
        (end != cut.offset)
            .then(|| format!("{name}-{index} ends at offset {end}, but was cut at {}", cut.offset))
    })
}

fn unmatched(spec: &Spec, layout: &Layout) -> Vec<String> {
    let is_unused =
        |pattern: &&String| !layout.topics.keys().any(|name| links::matches(pattern, name));
    let unused = spec.topics.iter().filter(is_unused).take(NAMED_MAX);
    unused
        .map(|pattern| format!("no topic that the link's user may describe matches {pattern}"))
        .collect()
}

/// Missing permissions and conflicts show at once this way.
async fn first_round(runner: &Runner, warnings: &mut Vec<String>) {
    for part in [Part::Topics, Part::Acls, Part::Schemas, Part::Groups] {
        warnings.extend(runner.follow_part(part).await.err());
    }
    warnings.extend(runner.follow_configs().await.unwrap_or_else(|problem| vec![problem]));
    warnings.extend(runner.access_warnings(&[]).await);
}
