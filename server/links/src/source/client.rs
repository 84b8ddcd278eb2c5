//! A link's source as a real cluster, jangbu or Kafka, read through the client crate.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use async_trait::async_trait;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::security::acl::Codes;
use jangbu_client_core::links::{self, Fetching};
use jangbu_client_core::schema::Registry;
use jangbu_client_core::{
    AclFilter, BrokerId, Client, Committed, Config as ClientConfig, ConfigEntry, ConfigResource,
    ConfigSource, Error, ErrorCode, ProducerState, SecurityFailure, TopicPartition,
};
use jangbu_external::{queues, registry};
use jangbu_wire::protobuf::links::request::Action;
use jangbu_wire::protobuf::links::{Request, Response, State};
use kafka_protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};
use tokio::sync::Mutex;

use super::access::{Access, access};
use super::{Acl, Config, Connection, Group, GroupsClaims, Place, Positions, Result, Source, Spec};

pub(super) struct Cluster {
    client: Client,
    access: Access,
    /// As it was last found.
    registry: Mutex<Option<Option<Registry>>>,
}

/// Adds what to change in the link's credentials.
fn explain(error: Error) -> String {
    let advice = match (error.security_failure(), &error) {
        (Some(SecurityFailure::Tls), _) => {
            "; check security.protocol and the trust store in the link's credentials"
        }
        (Some(SecurityFailure::Authentication), _) => "; check the login in the link's credentials",
        (Some(_), _) => "; the link's user needs that permission on the source",
        (None, Error::Disconnected { .. }) => {
            "; the source may be down, or need credentials (--credentials) for TLS or SASL"
        }
        _ => "",
    };
    format!("{error}{advice}")
}

fn chain(error: anyhow::Error) -> String {
    format!("{error:#}")
}

impl Cluster {
    /// Kafka has no links.
    async fn describe_links(&self) -> Result<Response> {
        let request = Request { action: Action::Describe.into(), ..Request::default() };
        match links::manage(&self.client, &request).await {
            Err(Error::Unsupported { .. }) => Ok(Response::default()),
            described => described.map_err(explain),
        }
    }

    /// Reads `credentials`, a Kafka `client.properties`. The first request connects.
    pub(super) async fn new(
        spec: &Spec,
        credentials: Option<PathBuf>,
        learned: Option<String>,
    ) -> Result<Self> {
        let (source, registry) = (spec.source.clone(), spec.registry.clone());
        let read = spawn_blocking(move || access(&source, &registry, credentials.as_deref()));
        let access = read.await.map_err(|error| error.to_string())?.map_err(chain)?;
        let config = ClientConfig::for_brokers(learned.as_ref().unwrap_or(&spec.source))
            .with_client_id(jangbu_external::topic_status::LINK_CLIENT_ID);
        let client = links::client(config, access.security.clone());
        Ok(Self { client, access, registry: Mutex::default() })
    }

    async fn configs(&self, of: &[ConfigResource]) -> Result<Vec<Result<Vec<Config>>>> {
        let config = |ConfigEntry { name, value, source, .. }| {
            Some(Config { name, value: value?, is_own: source == ConfigSource::Own })
        };
        let found = self.client.configs_of(of).await.map_err(explain)?.into_iter();
        Ok(found
            .map(|it| Ok(it.map_err(explain)?.into_iter().filter_map(config).collect()))
            .collect())
    }
}

#[async_trait]
impl Source for Cluster {
    fn warnings(&self) -> Vec<String> {
        self.access.warnings.clone()
    }

    async fn metadata(&self, broker: Option<i32>, topic: Option<&str>) -> Result<MetadataResponse> {
        links::metadata(&self.client, broker.map(BrokerId), topic).await.map_err(explain)
    }

    async fn list_offsets(
        &self,
        broker: i32,
        request: &ListOffsetsRequest,
    ) -> Result<ListOffsetsResponse> {
        links::list_offsets(&self.client, BrokerId(broker), request).await.map_err(explain)
    }

    async fn epoch_ends(
        &self,
        broker: i32,
        request: &OffsetForLeaderEpochRequest,
    ) -> Result<OffsetForLeaderEpochResponse> {
        links::epoch_ends(&self.client, BrokerId(broker), request).await.map_err(explain)
    }

    async fn open(&self, broker: i32) -> Result<Box<dyn Connection>> {
        let opened = Fetching::open(&self.client, BrokerId(broker)).await;
        Ok(Box::new(opened.map_err(explain)?))
    }

    async fn topic_configs(&self, topics: &[String]) -> Result<Vec<Result<Vec<Config>>>> {
        self.configs(&Vec::from_iter(topics.iter().cloned().map(ConfigResource::Topic))).await
    }

    async fn groups(&self) -> Result<Vec<Group>> {
        let groups =
            self.client.list_groups().await.map_err(explain)?.into_iter().map(|group| Group {
                is_share: group.protocol_type == "share",
                has_members: group.state.is_some_and(|state| state != "Empty" && state != "Dead"),
                id: group.id,
            });
        Ok(groups.collect())
    }

    async fn positions(&self, group: &Group) -> Result<Positions> {
        if group.is_share {
            let found =
                queues::finished(&self.client, &group.id).await.map_err(explain)?.into_iter();
            return Ok(found
                .map(|(at, it)| ((at.topic.to_string(), at.partition), (it, String::new())))
                .collect());
        }
        self.client.committed(&group.id).await.map(positions).map_err(explain)
    }

    async fn stable_positions(&self, group: &Group, places: &[Place]) -> Result<Positions> {
        links::stable_commits(&self.client, &group.id, &partitions(places))
            .await
            .map(positions)
            .map_err(explain)
    }

    async fn marked(&self, places: &[Place]) -> Result<BTreeSet<Place>> {
        let found = self.client.describe_producers(&partitions(places)).await.map_err(explain)?;
        let listed = self.client.list_transactions().await.map_err(explain)?;
        let states = listed.iter().map(|it| (it.producer_id, &*it.state)).collect();
        let is_marked = |it: &ProducerState| {
            let is_transactional = it.transaction_start.is_some() || it.coordinator_epoch >= 0;
            !is_transactional || owes_no_marker(&states, it.producer_id)
        };
        let marked = found.into_iter().filter(|(_, producers)| producers.iter().all(is_marked));
        Ok(marked.map(|(at, _)| (at.topic.to_string(), at.partition)).collect())
    }

    async fn parked(&self, group: &Group) -> Result<u64> {
        let offsets = self.client.share_offsets(&group.id).await.map_err(explain)?;
        Ok(offsets.values().map(|it| it.parked).sum())
    }

    async fn assignment(&self, group: &Group) -> Result<Vec<Place>> {
        let members = self.client.describe_group(&group.id).await.map_err(explain)?.members;
        let assigned = members.into_iter().flat_map(|member| member.assigned);
        Ok(assigned.map(|at| (at.topic.to_string(), at.partition)).collect())
    }

    async fn group_configs(&self) -> Result<BTreeMap<String, BTreeMap<String, String>>> {
        let groups = match self.client.configured_groups().await {
            Err(Error::Unsupported { .. }) => Vec::new(),
            listed => listed.map_err(explain)?,
        };
        let found = self
            .configs(&Vec::from_iter(groups.iter().cloned().map(ConfigResource::Group)))
            .await?;
        let own = |all: Vec<Config>| {
            all.into_iter().filter(|it| it.is_own).map(|it| (it.name, it.value)).collect()
        };
        groups.into_iter().zip(found).map(|(group, found)| Ok((group, own(found?)))).collect()
    }

    async fn acls(&self) -> Result<Option<Vec<Acl>>> {
        let found = match self.client.describe_acls(&AclFilter::default()).await {
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => return Ok(None),
            found => found.map_err(explain)?,
        };
        let stored = found.iter().map(|acl| {
            let codes = Codes {
                resource_type: acl.resource.kind.code(),
                name: &*acl.resource.name,
                pattern_type: acl.resource.pattern.code(),
                principal: &*acl.principal,
                host: &*acl.host,
                operation: acl.operation.code(),
                permission: acl.permission.code(),
            };
            Acl::new(codes).map_err(|reason| format!("{acl} is not valid here: {reason}"))
        });
        stored.collect::<Result<_>>().map(Some)
    }

    async fn enforces_acls(&self) -> Result<bool> {
        // A filter that keeps the response short.
        let mut filter = AclFilter::default();
        filter.principal = Some("User:jangbu-link".to_owned());
        match self.client.describe_acls(&filter).await {
            Ok(_) => Ok(true),
            Err(error) => match error.code() {
                Some(ErrorCode::SecurityDisabled) => Ok(false),
                Some(ErrorCode::ClusterAuthorizationFailed) => Ok(true),
                _ => Err(explain(error)),
            },
        }
    }

    async fn groups_claims(&self) -> Result<Option<GroupsClaims>> {
        Ok(self.describe_links().await?.groups_claims)
    }

    async fn allows_if_no_acl(&self) -> Result<bool> {
        let brokers = self.client.describe_cluster().await.map_err(explain)?.brokers;
        let Some(broker) = brokers.iter().find(|it| it.alive) else { return Ok(false) };
        let found = self.client.configs(&ConfigResource::Broker(broker.id)).await;
        let is_set = |it: &ConfigEntry| {
            it.name == "allow.everyone.if.no.acl.found" && it.value.as_deref() == Some("true")
        };
        Ok(found.map_err(explain)?.iter().any(is_set))
    }

    async fn mirrors(&self) -> Result<BTreeSet<String>> {
        let topics = self.describe_links().await?.links.into_iter().flat_map(|link| link.topics);
        Ok(topics.filter(|it| it.state() != State::Promoted).map(|it| it.name).collect())
    }

    async fn users(&self) -> Result<Vec<String>> {
        let users = self.client.list_users().await.map_err(explain)?;
        Ok(users.into_iter().map(|user| user.name).collect())
    }

    async fn registry(&self) -> Result<Option<Registry>> {
        if let Some(fault) = &self.access.registry_fault {
            return Err(fault.clone());
        }
        let (urls, security) = match &self.access.registry {
            Some((urls, security)) => (Some(urls.as_str()), security),
            None => (None, &self.access.security),
        };
        let mut known = self.registry.lock().await;
        if let Some(registry) = &*known {
            return Ok(registry.clone());
        }
        let found = registry::of_cluster(&self.client, urls, security, "--registry").await;
        Ok(known.insert(found.map_err(chain)?).clone())
    }

    async fn find_registry(&self) -> Result<Option<Registry>> {
        self.registry
            .lock()
            .await
            .take_if(|found| found.is_some() && self.access.registry.is_none());
        self.registry().await
    }
}

/// A coordinator leaves PrepareCommit only once every marker is replicated.
fn owes_no_marker(states: &BTreeMap<i64, &str>, producer_id: i64) -> bool {
    states.get(&producer_id).is_some_and(|state| *state != "PrepareCommit")
}

fn partitions(places: &[Place]) -> Vec<TopicPartition> {
    places.iter().map(|(topic, index)| TopicPartition::new(topic.clone(), *index)).collect()
}

fn positions(committed: BTreeMap<TopicPartition, Committed>) -> Positions {
    let position = |(at, it): (TopicPartition, Committed)| {
        ((at.topic.to_string(), at.partition), (it.offset, it.metadata))
    };
    committed.into_iter().map(position).collect()
}

#[async_trait]
impl Connection for Fetching {
    async fn fetch(&self, request: FetchRequest) -> Result<FetchResponse> {
        Fetching::fetch(self, request).await.map_err(explain)
    }

    async fn fetch_and_check(&self, request: FetchRequest) -> Result<(FetchResponse, bool)> {
        Fetching::fetch_and_check(self, request).await.map_err(explain)
    }
}
