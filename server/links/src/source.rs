//! What a link needs of its source. `source/client.rs` implements it, and the simulation replaces that with a model.
//!
//! An error is a text for the operator, and holds no secret.

mod access;
mod client;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

pub use async_trait::async_trait;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::links::GroupsClaims;
pub use jangbu_base::protocol::proto::links::Spec;
pub use jangbu_base::security::acl::Acl;
use jangbu_broker::Broker;
pub use jangbu_client_core::schema::Registry;
pub use jangbu_coordinator::groups::copies::{Place, Positions};
use kafka_protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};

pub type Result<T> = std::result::Result<T, String>;

/// The directory in the data directory that holds credentials unless `link_credentials_dir` is set.
const CREDENTIALS_DIR: &str = "link-credentials";

#[cfg(feature = "simulation")]
static MODEL: std::sync::OnceLock<Arc<dyn Source>> = std::sync::OnceLock::new();

/// Another cluster. Brokers are those of the last [`Source::metadata`].
#[async_trait]
pub trait Source: Send + Sync {
    /// What is weak about the connection's settings.
    fn warnings(&self) -> Vec<String>;

    /// According to `broker`, or to any. Of all topics, or of one, which is not created.
    async fn metadata(&self, broker: Option<i32>, topic: Option<&str>) -> Result<MetadataResponse>;

    async fn list_offsets(
        &self,
        broker: i32,
        request: &ListOffsetsRequest,
    ) -> Result<ListOffsetsResponse>;

    async fn epoch_ends(
        &self,
        broker: i32,
        request: &OffsetForLeaderEpochRequest,
    ) -> Result<OffsetForLeaderEpochResponse>;

    async fn open(&self, broker: i32) -> Result<Box<dyn Connection>>;

    /// The configs in effect, for each topic.
    async fn topic_configs(&self, topics: &[String]) -> Result<Vec<Result<Vec<Config>>>>;

    async fn groups(&self) -> Result<Vec<Group>>;

    /// Committed offsets, or the start offsets of a share group.
    async fn positions(&self, group: &Group) -> Result<Positions>;

    /// The committed offsets of these partitions. It fails while a transaction has one of them pending.
    async fn stable_positions(&self, group: &Group, places: &[Place]) -> Result<Positions>;

    /// Those of `places` in which every transaction that was committed before the call has its marker. A partition is left out
    /// if that is unknown, such as for a transactional id that the link's user may not describe.
    async fn marked(&self, places: &[Place]) -> Result<BTreeSet<Place>>;

    /// How many records a share group has parked. Only jangbu parks any.
    async fn parked(&self, _group: &Group) -> Result<u64> {
        Ok(0)
    }

    /// The partitions that a group's members are reading.
    async fn assignment(&self, group: &Group) -> Result<Vec<Place>>;

    /// What is set for groups, by group.
    async fn group_configs(&self) -> Result<BTreeMap<String, BTreeMap<String, String>>>;

    /// `None` without an authorizer.
    async fn acls(&self) -> Result<Option<Vec<Acl>>>;

    /// Whether it has an authorizer. This needs no permission.
    async fn enforces_acls(&self) -> Result<bool> {
        Ok(self.acls().await?.is_some())
    }

    /// Only jangbu has any.
    async fn groups_claims(&self) -> Result<Option<GroupsClaims>> {
        Ok(None)
    }

    /// Whether it reports `allow.everyone.if.no.acl.found=true`.
    async fn allows_if_no_acl(&self) -> Result<bool> {
        Ok(false)
    }

    /// Its topics that are mirrors themselves. Only jangbu has any.
    async fn mirrors(&self) -> Result<BTreeSet<String>> {
        Ok(BTreeSet::new())
    }

    /// The names of its SCRAM users.
    async fn users(&self) -> Result<Vec<String>>;

    /// Its schema registry as it was last found, if it has one.
    async fn registry(&self) -> Result<Option<Registry>>;

    /// The same, but an advertised address is looked up again, because it may have passed to another cluster.
    async fn find_registry(&self) -> Result<Option<Registry>>;
}

/// A connection for Fetch, which is not opened again once it fails.
#[async_trait]
pub trait Connection: Send + Sync {
    /// The request has each topic's name and id. The response has either.
    async fn fetch(&self, request: FetchRequest) -> Result<FetchResponse>;

    /// Also returns whether the broker enforced ACLs once it had responded. A model has none.
    async fn fetch_and_check(&self, request: FetchRequest) -> Result<(FetchResponse, bool)> {
        Ok((self.fetch(request).await?, false))
    }
}

#[derive(Debug, Clone)]
pub struct Config {
    pub name: String,
    pub value: String,
    /// It is set on the topic, not inherited.
    pub is_own: bool,
}

#[derive(Debug, Clone, Default)]
pub struct Group {
    pub id: String,
    pub is_share: bool,
    pub has_members: bool,
}

/// Makes `model` the source of every link in this process. Only the first call counts.
#[cfg(feature = "simulation")]
pub fn simulate(model: Arc<dyn Source>) {
    MODEL.get_or_init(|| model);
}

/// `learned` replaces the definition's brokers with those that the source has advertised.
pub(crate) async fn connect(
    broker: &Broker,
    spec: &Spec,
    learned: Option<String>,
) -> Result<Arc<dyn Source>> {
    #[cfg(feature = "simulation")]
    if let Some(model) = MODEL.get() {
        return Ok(Arc::clone(model));
    }
    Ok(Arc::new(client::Cluster::new(spec, credentials(broker, spec), learned).await?))
}

fn credentials(broker: &Broker, spec: &Spec) -> Option<PathBuf> {
    let dir = broker.security.config.link_credentials_dir.clone();
    let dir = dir.unwrap_or_else(|| broker.config.data.join(CREDENTIALS_DIR));
    (!spec.credentials.is_empty()).then(|| dir.join(&spec.credentials))
}

/// When a link's credentials file was last changed.
pub(crate) async fn credentials_modified(broker: &Broker, spec: &Spec) -> Option<SystemTime> {
    let file = credentials(broker, spec)?;
    spawn_blocking(move || file.metadata().ok()?.modified().ok()).await.ok()?
}
