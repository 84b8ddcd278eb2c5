//! Which topics and groups are compared, and whether ACLs hide any of them or of the subjects.
//!
//! A listing silently omits what the principal may not describe, but a request by name is denied even if nothing has that
//! name. So one name is requested for each pattern of the selection and of the ACLs.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{bail, ensure};
use jangbu_client::schema::{self, Registry};
use jangbu_client::{
    Acl, AclFilter, AclPattern, AclResourceType, Client, Error, ErrorCode, GroupListing, Position,
    SecurityFailure, Topic, TopicPartition,
};
use jangbu_terminal::explain::NotFound;
use jangbu_terminal::progress::read_each;

use super::log::{Log, Reader};
use super::report::Kind;
use super::{Comparison, SIDES};

const ELECTION_SECONDS_MAX: u32 = 30;

/// Names, and prefixes that end in `*`. Without `include`, everything is included.
#[derive(Clone, Copy)]
pub(super) struct Selection<'a> {
    pub include: &'a [String],
    pub exclude: &'a [String],
}

impl Selection<'_> {
    pub(super) fn has(self, name: &str) -> bool {
        let any = |patterns: &[String]| patterns.iter().any(|pattern| matches(pattern, name));
        (self.include.is_empty() || any(self.include)) && !any(self.exclude)
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}

fn is_mirror_state(name: &str) -> bool {
    (name.starts_with("mm2-") && name.ends_with(".internal"))
        || name.ends_with(".checkpoints.internal")
}

/// Whether a topic has the name of MirrorMaker's heartbeats, and begins with one or is empty. Applications use such names too.
async fn is_heartbeats(client: &Client, topic: &Topic) -> bool {
    if topic.name.rsplit('.').next() != Some("heartbeats") || topic.partitions.len() != 1 {
        return false;
    }
    let first = async {
        let (place, progress) = (TopicPartition::new(topic.name.as_str(), 0), Cell::new(0));
        let offsets = client.offset(&topic.name, 0, Position::Earliest).await?
            ..client.stable_offset(&topic.name, 0).await?;
        let mut reader =
            Reader::new("", client, &place, (offsets, jangbu_client::Gaps::NONE), &progress);
        reader.rewind();
        reader.next().await
    };
    // A version of 0 and a timestamp.
    let is_heartbeat = |value: &[u8]| value.len() == 10 && value.starts_with(&[0; 4]);
    first.await.is_ok_and(|first| {
        first.is_none_or(|it| {
            it.record.key.is_some() && it.record.value.as_deref().is_some_and(is_heartbeat)
        })
    })
}

fn is_denied(error: &Error) -> bool {
    error.security_failure() == Some(SecurityFailure::Authorization)
}

impl<'a> Comparison<'a> {
    /// The selected topics that both clusters have, with the number of partitions that both have.
    pub(super) async fn select_topics(&mut self) -> anyhow::Result<Vec<(String, usize)>> {
        let selection = Selection { include: &self.args.topic, exclude: &self.args.exclude_topic };
        let listed = self.both(async |client| Ok(client.list_topics().await?)).await?;
        let names: BTreeSet<_> = listed.iter().flatten().map(|it| it.name.clone()).collect();
        self.check_listing(AclResourceType::Topic, selection, &names).await?;
        let is_mirrored = names.iter().any(|name| is_mirror_state(name));
        let (mut counts, mut own) = (BTreeMap::<_, [usize; 2]>::new(), BTreeSet::new());
        for (side, topics) in listed.iter().enumerate() {
            for topic in topics.iter().filter(|topic| selection.has(&topic.name)) {
                let is_named = selection.include.contains(&topic.name);
                if is_named || !topic.internal {
                    counts.entry(&topic.name).or_default()[side] = topic.partitions.len();
                    let is_mirror = is_mirror_state(&topic.name)
                        || (is_mirrored && is_heartbeats(&self.clients[side], topic).await);
                    own.extend((is_named || !is_mirror).then_some(&topic.name));
                }
            }
        }
        let mirrors = Vec::from_iter(
            counts.extract_if(.., |name, _| !own.contains(name)).map(|(name, _)| name.as_str()),
        );
        if !mirrors.is_empty() {
            self.report.skipped.push(format!("MirrorMaker's own topics {}", mirrors.join(", ")));
        }
        let mut shared = Vec::new();
        for (name, counts @ [source, target]) in counts {
            let resource = format!("topic {name}");
            if let Some(side) = counts.iter().position(|count| *count == 0) {
                self.report.add(Kind::Topic, resource, format!("not found on the {}", SIDES[side]));
                continue;
            }
            if source != target {
                let message = format!(
                    "the partition count is {source} on the source and {target} on the target"
                );
                self.report.add(Kind::Partitions, resource, message);
            }
            shared.push((name.clone(), source.min(target)));
        }
        self.report.topics = shared.len();
        Ok(shared)
    }

    pub(super) fn group_selection(&self) -> Selection<'a> {
        Selection { include: &self.args.group, exclude: &self.args.exclude_group }
    }

    /// The selected groups of either cluster.
    pub(super) async fn select_groups(&mut self) -> anyhow::Result<Vec<String>> {
        let selection = self.group_selection();
        let listed = self.both(async |client| all_groups(client).await).await?;
        let mut names: BTreeSet<_> = listed.iter().flatten().map(|it| it.id.clone()).collect();
        self.check_listing(AclResourceType::Group, selection, &names).await?;
        let (shares, others): (Vec<_>, Vec<_>) =
            listed.iter().flatten().partition(|it| it.protocol_type == "share");
        self.share_groups = shares.into_iter().map(|it| it.id.clone()).collect();
        for group in others
            .into_iter()
            .filter(|it| self.share_groups.contains(&it.id) && selection.has(&it.id))
        {
            names.remove(&group.id);
            self.report.add(
                Kind::Position,
                format!("group {}", group.id),
                "it is a share group on one side only",
            );
        }
        Ok(names.into_iter().filter(|name| selection.has(name)).collect())
    }

    /// Reports the patterns under which `listed` may be incomplete. Fails if one of the user's matches nothing.
    async fn check_listing(
        &mut self,
        kind: AclResourceType,
        selection: Selection<'_>,
        listed: &BTreeSet<String>,
    ) -> anyhow::Result<()> {
        let noun = if kind == AclResourceType::Topic { "topic" } else { "group" };
        let found = self.both(async |client| hidden(client, kind, selection, listed).await).await?;
        for (side, Hidden { patterns, is_complete }) in SIDES.iter().zip(&found) {
            for pattern in patterns {
                let reason = format!(
                    "Describe is denied on the {side}; grant it, or use --{noun} or --exclude-{noun}"
                );
                self.report.unchecked(format!("{noun} {pattern}"), reason);
            }
            if !is_complete {
                let reason = format!(
                    "ACLs on the {side} may hide some; grant Describe on the cluster, or name each with --{noun}"
                );
                self.report.unchecked(format!("{noun}s"), reason);
            }
        }
        for pattern in selection.include {
            let is_hidden = found.iter().any(|hidden| hidden.patterns.contains(pattern));
            ensure!(
                is_hidden || listed.iter().any(|name| matches(pattern, name)),
                NotFound(format!("neither cluster has a {noun} {pattern:?}"))
            );
        }
        Ok(())
    }
}

/// Waits until every coordinator has a leader, because no broker lists the groups of one that has none.
async fn all_groups(client: &Client) -> anyhow::Result<Vec<GroupListing>> {
    for _ in 0..ELECTION_SECONDS_MAX {
        let topics = client.list_topics().await?;
        let offsets = topics.iter().filter(|topic| topic.name == "__consumer_offsets");
        if offsets.flat_map(|topic| &topic.partitions).all(|it| it.leader.is_some()) {
            return Ok(client.list_groups().await?);
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    bail!("cannot list all groups: a partition of __consumer_offsets has no leader")
}

/// What the principal may not describe.
struct Hidden {
    patterns: Vec<String>,
    /// False if the selection has a prefix and the ACLs cannot be read.
    is_complete: bool,
}

async fn hidden(
    client: &Client,
    kind: AclResourceType,
    selection: Selection<'_>,
    listed: &BTreeSet<String>,
) -> anyhow::Result<Hidden> {
    let mut patterns: BTreeSet<String> = selection.include.iter().cloned().collect();
    patterns.extend(selection.include.is_empty().then(|| "*".to_owned()));
    let mut is_complete = true;
    match client.describe_acls(&AclFilter::default()).await {
        // Describe on the cluster, which this took, also lists every group.
        Ok(_) if kind == AclResourceType::Group => patterns.clear(),
        Ok(acls) => patterns.extend(patterns_of(acls, kind)),
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => patterns.clear(),
        Err(error) if is_denied(&error) => {
            is_complete = !patterns.iter().any(|it| it.ends_with('*'))
        }
        Err(error) => return Err(error.into()),
    }
    patterns.retain(|pattern| selection.has(pattern) && !listed.contains(pattern));
    let patterns = Vec::from_iter(patterns);
    let denied = read_each(&patterns, "permissions checked", async |pattern| {
        let name = sample(pattern);
        let error = match kind {
            AclResourceType::Topic => client.topic(&name).await.err(),
            _ => client.committed(&name).await.err(),
        };
        match error {
            Some(error) if error.is_retriable() => Err(error.into()),
            error => Ok(error.filter(is_denied).map(|_| pattern.clone())),
        }
    });
    Ok(Hidden { patterns: denied.await?.into_iter().flatten().collect(), is_complete })
}

/// The topic patterns whose subjects the principal may not read.
pub(super) async fn hidden_subjects(
    client: &Client,
    registry: &Registry,
) -> anyhow::Result<Vec<String>> {
    // The listing of topics has already reported ACLs that cannot be read.
    let acls = client.describe_acls(&AclFilter::default()).await.unwrap_or_default();
    let patterns = patterns_of(acls, AclResourceType::Topic).chain(["*".to_owned()]);
    let patterns = Vec::from_iter(BTreeSet::from_iter(patterns));
    let denied = read_each(&patterns, "permissions checked", async |pattern| {
        match registry.version(&format!("{}-value", sample(pattern)), None).await {
            Err(schema::Error::Rejected { status: 403, .. }) => Ok(Some(pattern.clone())),
            Ok(_)
            | Err(
                schema::Error::Rejected { status: 404, .. } | schema::Error::BadResponse { .. },
            ) => Ok(None),
            Err(error) => Err(error.into()),
        }
    });
    Ok(denied.await?.into_iter().flatten().collect())
}

fn patterns_of(acls: Vec<Acl>, kind: AclResourceType) -> impl Iterator<Item = String> {
    let resources = acls.into_iter().map(|acl| acl.resource).filter(move |it| it.kind == kind);
    resources.map(|it| it.name + if it.pattern == AclPattern::Prefixed { "*" } else { "" })
}

/// A name that the pattern matches.
fn sample(pattern: &str) -> String {
    pattern
        .strip_suffix('*')
        .map_or_else(|| pattern.to_owned(), |it| format!("{it}-jangbu-compare"))
}
