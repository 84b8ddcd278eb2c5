//! A reversal on the former source: what becomes of its topics, and what it takes over from the promoted link.
//!
//! Invariant: a record that the other cluster lacks is deleted only with `discards_diverged`.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use jangbu_base::config::links::{is_internal, selects_group, selects_topic};
use jangbu_base::protocol::proto::links::{Cut, Handover, Request, State, TopicStatus};
use jangbu_base::protocol::version;
use jangbu_base::resources::quotas::Client;
use jangbu_broker::access::Access;
use jangbu_broker::copies::{self, TopicCopy};
use jangbu_broker::topics::quota::MutationQuota;
use jangbu_broker::topics::{Refusal, check_name, deletion};
use jangbu_broker::{Broker, now_ms};
use jangbu_controller::Topic;
use jangbu_controller::links::{self, Claim, Item, Link, Mirror, One, SetAside, Step, Tail};
use jangbu_engine::PartitionId;
use uuid::Uuid;

use super::{NAMED_MAX, not_yet, of_controller, refuse};
use crate::follow::acls::{self, take_over};
use crate::follow::groups::claim_of;
use crate::follow::topics::term_for;
use crate::layout::Layout;
use crate::runner::{Runner, replacement};

const FENCE_WAIT: Duration = Duration::from_secs(8);

/// What becomes of the topics that this cluster already has.
#[derive(Default)]
pub(super) struct Reversal {
    adopted: Vec<One>,
    pub(super) diverged: Vec<Diverged>,
    /// The topics of the source that it lacks.
    new: Vec<String>,
}

pub(super) struct Diverged {
    pub(super) topic: Arc<Topic>,
    /// How it differs.
    difference: String,
    tail: Tail,
}

impl Reversal {
    pub(super) async fn plan(
        broker: &Broker,
        request: &Request,
        layout: &Layout,
    ) -> Result<Self, Refusal> {
        let local = |asked: &TopicStatus| broker.topic_by_id(Uuid::from_slice(&asked.id).ok()?);
        let found = request.adoptions.iter().filter_map(|asked| Some((local(asked)?, asked)));
        // An earlier attempt may have fenced a topic that has diverged.
        let is_fenced = |topic: &Topic| {
            topic.mirror.as_ref().is_some_and(|it| it.link == request.name && it.has_diverged)
        };
        let is_open =
            |topic: &Topic| (!topic.is_mirror() || is_fenced(topic)) && !is_internal(&topic.name);
        let found: Vec<_> = found.filter(|(topic, _)| is_open(topic)).collect();
        let ids: BTreeSet<_> =
            found.iter().flat_map(|(it, _)| it.partitions.iter().map(|it| it.group)).collect();
        let (ends, mut reversal) = (broker.reported_high_watermarks(&ids).await, Self::default());
        if ends.len() < ids.len() {
            return Err(not_yet("a partition of the former source has no leader"));
        }
        let is_upgraded = broker.controller.image().metadata_version >= version::LINK_CLAIMS;
        for (topic, asked) in found {
            let Some(source) = layout.topics.get(&topic.name).filter(|it| it.id == topic.id) else {
                continue;
            };
            let mut cuts: Vec<_> = asked.partitions.iter().map_while(|it| it.cut.clone()).collect();
            let difference = difference(&topic, asked, &cuts, &ends);
            let has_diverged = difference.is_some();
            if let Some(difference) = difference {
                let tail = tail(&topic, if asked.has_diverged { &[] } else { &cuts }, &ends);
                reversal.diverged.push(Diverged { topic: Arc::clone(&topic), difference, tail });
                if topic.is_mirror() {
                    continue;
                }
                // Its adoption fences it, waits for its transactions to end, and then fails.
                cuts.clear();
            }
            let old = topic.mirror.clone().unwrap_or_default();
            let mirror = Mirror {
                link: request.name.clone(),
                state: State::Adopting.into(),
                generation: old.generation + 1,
                term: term_for(source).map_err(refuse)?.max(old.term),
                since_ms: now_ms(),
                has_source_id: true,
                has_diverged,
                cuts: cuts.iter().map(|cut| Cut { offset: cut.offset, ..Cut::default() }).collect(),
                first_id: old.first_id.clone(),
                cut_ms: asked.cut_ms,
                first_offsets: Vec::from_iter(is_upgraded.then_some(0)),
                ..Mirror::default()
            };
            reversal.adopted.push(replacement(&topic, mirror));
        }
        if let Some(spec) = request.spec.as_ref().filter(|_| is_reversal(request)) {
            let is_new = |name: &&String| selects_topic(spec, name) && broker.topic(name).is_none();
            reversal.new = layout.topics.keys().filter(is_new).cloned().collect();
        }
        reversal.check(request).map(|()| reversal)
    }

    fn check(&self, request: &Request) -> Result<(), Refusal> {
        let tiered = self.diverged.iter().find(|it| is_tiered(&it.topic));
        if let Some(tiered) = tiered.filter(|_| request.sets_aside && !request.discards_diverged) {
            return Err(refuse(format!(
                "{}, and a tiered topic cannot be set aside. Save its records, then add --discard-diverged to copy it again",
                tiered.difference
            )));
        } else if self.diverged.is_empty() || request.discards_diverged || request.sets_aside {
            return Ok(());
        }
        let named: Vec<_> =
            self.diverged.iter().take(NAMED_MAX).map(|it| it.difference.as_str()).collect();
        Err(refuse(format!(
            "{} of the former source's topics differ from what was mirrored: {}. Use --set-aside to keep their records under \
             other names, or --discard-diverged to delete these topics there and copy them again",
            self.diverged.len(),
            named.join("; ")
        )))
    }

    /// Returns warnings.
    pub(super) async fn carry_out(
        self,
        runner: &Runner,
        access: &Access,
        request: &Request,
        layout: &Layout,
    ) -> Result<Vec<String>, Refusal> {
        let (broker, mut warnings) = (runner.broker(), Vec::new());
        let is_clean = |one: &&One| one.mirror.as_ref().is_some_and(|it| !it.has_diverged);
        let clean: Vec<_> = self.adopted.iter().filter(is_clean).map(|it| it.id.clone()).collect();
        runner.set_mirrors(self.adopted).await.map_err(of_controller)?;
        // A marker is sent to a topic's name, so a transaction that is still open in a diverged topic could commit without its records.
        if let Some(topic) =
            runner.await_none(FENCE_WAIT, || runner.topics(&[State::Adopting]).pop()).await
        {
            let reason = "has an open transaction, or a partition without a leader";
            return Err(not_yet(format!("topic {} {reason}", topic.name)));
        }
        let failed = runner.topics(&[State::Failed]);
        if let Some(topic) = failed.iter().find(|it| clean.iter().any(|id| id == it.id.as_bytes()))
        {
            // The repetition finds that it has diverged.
            let name = &topic.name;
            return Err(not_yet(format!("topic {name} was written to during the reversal")));
        }
        for Diverged { topic, difference, tail } in self.diverged {
            if request.sets_aside && !is_tiered(&topic) {
                let name = free_name(broker, &topic, layout)?;
                let copy = TopicCopy { original: &topic.name, name: &name, former_acls: None };
                for acl in copies::protect(broker, access, copy).await?.iter().rev().take(NAMED_MAX)
                {
                    let old = &topic.name;
                    warnings.push(format!(
                        "added the ACL {acl}, because the ACLs of {old} do not protect that name"
                    ));
                }
                set_aside(runner, &topic, &name, tail, layout).await?;
                access.changed("set_aside_topic", &topic.name, &name);
                warnings.push(format!("moved the records that only the former source has to its topic {name}: {difference}"));
                continue;
            }
            let mut quota =
                MutationQuota::new(broker, Client { user: "", id: "jangbu-link" }, false);
            deletion::delete(broker, access, &topic, &mut quota).await?;
            warnings
                .push(format!("deleted topic {}, which is copied again: {difference}", topic.name));
        }
        if !self.new.is_empty() {
            let more = self.new.len().saturating_sub(NAMED_MAX);
            let more = if more == 0 { String::new() } else { format!(" and {more} more") };
            warnings.push(format!(
                "the former source lacks these topics, and copies them; delete any that was deleted there on purpose: {}{more}",
                self.new[..self.new.len().min(NAMED_MAX)].join(", ")
            ));
        }
        Ok(warnings)
    }
}

/// Gives a new link what the promoted one hands over.
pub(super) fn prepare(broker: &Broker, request: &Request, link: &mut Link) {
    let (spec, handover) =
        (link.spec.clone().unwrap_or_default(), request.handover.clone().unwrap_or_default());
    let topics = request.adoptions.iter().map(|topic| topic.name.clone()).collect();
    let local = broker.controller.image().acls.iter().cloned().collect();
    let (owned, revoked) = match spec.skips_acls {
        true => Default::default(),
        false => take_over(&spec, &topics, &local, &links::decode_acls(&handover.acls)),
    };
    let revoked = revoked.into_iter().map(Item::ReleasedAcl);
    link.acls = links::stored_acls(&Vec::from_iter(&owned));
    let subjects = handover.own_subjects.into_iter().map(Item::Subject);
    link.kept = subjects.chain(revoked).map(|item| item.to_proto()).collect();
    link.has_kept_subjects = handover.has_schemas;
    link.is_reversal = true;
    let groups =
        handover.groups.into_iter().filter(|id| link.has_owners && selects_group(&spec, id));
    link.groups =
        groups.take(links::GROUPS_MAX).map(|id| (id, claim_of(Claim::Mirrored))).collect();
}

fn is_tiered(topic: &Topic) -> bool {
    topic.configs.get("remote.storage.enable").is_some_and(|it| it == "true")
}

pub(super) fn is_reversal(request: &Request) -> bool {
    !request.adoptions.is_empty() || request.handover.is_some()
}

impl Runner {
    pub(super) fn handover(&self) -> Handover {
        let kept = self.kept_subjects();
        Handover {
            acls: links::encode_acls(&Vec::from_iter(&self.copied_acls())),
            has_schemas: kept.is_some(),
            groups: self.claims().into_keys().collect(),
            own_subjects: kept.into_iter().flatten().collect(),
        }
    }
}

/// A name that neither cluster has. Records that the other one has set aside are copied under theirs.
fn free_name(broker: &Broker, topic: &Topic, source: &Layout) -> Result<String, Refusal> {
    let mut names = (1..1000).map(|number| format!("{}{number}", acls::tail::prefix(&topic.name)));
    names
        .find(|name| !source.topics.contains_key(name) && check_name(broker, name).is_ok())
        .ok_or_else(|| refuse(format!("delete the earlier tails of {}", topic.name)))
}

/// The mirror gets the same replicas, whose disks have the space once the tail is trimmed.
async fn set_aside(
    runner: &Runner,
    topic: &Topic,
    name: &str,
    tail: Tail,
    layout: &Layout,
) -> Result<(), Refusal> {
    let source = &layout.topics[&topic.name];
    let placed = topic.partitions.iter().take(source.leaders.len()).map(|it| it.heading().to_vec());
    let mut mirror = runner
        .new_mirror(&topic.name, source, placed.collect(), topic.configs.clone())
        .map_err(refuse)?;
    let id = Uuid::new_v4().as_bytes().to_vec();
    if let Some(mirror) = &mut mirror.mirror {
        (mirror.set_aside_id, mirror.is_refill) = (id.clone(), true);
    }
    let aside = SetAside { mirror: Some(mirror), name: name.to_owned(), id, tail: Some(tail) };
    runner.change(Step::SetAside(aside)).await.map_err(of_controller)
}

/// A partition that does not reach its cut, or has none, is kept whole. So are the transactions that the failover aborted.
fn tail(topic: &Topic, cuts: &[Cut], ends: &HashMap<PartitionId, i64>) -> Tail {
    let bounds = topic.partitions.iter().enumerate().map(|(index, placed)| {
        let cut = cuts.get(index).filter(|cut| ends.get(&placed.group) >= Some(&cut.offset));
        cut.map_or((0, 0), |cut| {
            (cut.offset, cut.aborted.iter().map(|it| it.first_offset).fold(cut.offset, i64::min))
        })
    });
    let (cuts, starts) = bounds.unzip();
    Tail { cuts, starts }
}

/// Why a topic is not the beginning of the one that was promoted at `cuts`.
fn difference(
    topic: &Topic,
    asked: &TopicStatus,
    cuts: &[Cut],
    ends: &HashMap<PartitionId, i64>,
) -> Option<String> {
    let (name, count) = (&topic.name, topic.partitions.len());
    if asked.has_diverged {
        return Some(format!("{name} was truncated or rolled back after it was mirrored"));
    } else if cuts.len() != count {
        return Some(format!("{name} has {count} partitions, not {}", cuts.len()));
    }
    topic.partitions.iter().zip(cuts).enumerate().find_map(|(index, (placed, cut))| {
        let end = ends.get(&placed.group).copied().unwrap_or(-1);
        (end != cut.offset)
            .then(|| format!("{name}-{index} ends at offset {end}, but was cut at {}", cut.offset))
    })
}
