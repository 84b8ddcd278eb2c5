//! Finds and caches partition leaders and coordinators.

use std::fmt;
use std::net::SocketAddr;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{FindCoordinatorRequest, MetadataRequest, MetadataResponse};

use super::{Api, Client, Error, api, text};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Partition {
    pub topic: String,
    pub index: i32,
}

impl Partition {
    pub(crate) fn new(topic: &str, index: i32) -> Self {
        Self { topic: topic.to_owned(), index }
    }

    pub(crate) fn leader(&self) -> Route {
        Route::Leader(self.clone())
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.topic, self.index)
    }
}

/// Where a request goes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Route {
    /// A bootstrap broker; the next one after an error.
    Any,
    Broker(SocketAddr),
    Leader(Partition),
    /// The coordinator of a group.
    Group(String),
    /// The coordinator of a transactional id.
    Transaction(String),
}

/// A cached route.
#[derive(Clone, Copy)]
pub(super) struct Known {
    address: SocketAddr,
    /// -1 for a coordinator.
    epoch: i32,
    /// A request has succeeded since the lookup.
    worked: bool,
    failed: bool,
}

impl Known {
    fn new(host: &str, port: i32, epoch: i32) -> Self {
        let address = format!("{host}:{port}").parse().expect("brokers advertise IP addresses");
        Self { address, epoch, worked: false, failed: false }
    }
}

impl Client {
    pub(crate) async fn metadata(
        &mut self,
        route: &Route,
        topic: &str,
    ) -> Result<MetadataResponse, Error> {
        self.call(route, &metadata_request(topic)).await
    }

    pub(super) async fn leader_epoch(&mut self, route: &Route) -> Result<i32, Error> {
        self.resolve(route).await?;
        Ok(self.routes[route].epoch)
    }

    pub(crate) async fn resolve(&mut self, route: &Route) -> Result<SocketAddr, Error> {
        let old = self.routes.get(route).copied();
        if let Some(known) = old.filter(|known| !known.failed) {
            return Ok(known.address);
        }
        let found = match route {
            Route::Any => return Ok(self.bootstrap[0]),
            Route::Broker(address) => return Ok(*address),
            Route::Leader(partition) => self.find_leader(partition).await,
            Route::Group(key) => self.find_coordinator(0, key).await,
            Route::Transaction(key) => self.find_coordinator(1, key).await,
        };
        let found = found.and_then(|found| match old {
            Some(old) if found.epoch < old.epoch => {
                Err(Error::Broker(ResponseError::FencedLeaderEpoch))
            }
            _ => Ok(found),
        });
        if let Ok(found) = found {
            self.routes.insert(route.clone(), found);
        } else {
            self.bootstrap.rotate_left(1);
            self.back_off().await;
        }
        found.map(|found| found.address)
    }

    pub(super) fn update_route(&mut self, route: &Route, succeeded: bool) {
        let mut is_suspect = *route == Route::Any;
        if let Some(known) = self.routes.get_mut(route) {
            known.worked |= succeeded;
            known.failed = !succeeded;
            is_suspect = !known.worked;
        }
        if is_suspect && !succeeded {
            self.bootstrap.rotate_left(1);
        }
    }

    async fn find_leader(&mut self, partition: &Partition) -> Result<Known, Error> {
        let metadata = self.ask_bootstrap(&metadata_request(&partition.topic)).await?;
        let found = metadata.topics[0]
            .partitions
            .iter()
            .find(|found| found.partition_index == partition.index);
        let found = found.ok_or(Error::Broker(ResponseError::UnknownTopicOrPartition))?;
        self.trail.route(format!(
            "Metadata from {}: {partition} has leader {}, epoch {}, replicas {:?}, ISR {:?}",
            self.bootstrap[0].ip(),
            found.leader_id.0,
            found.leader_epoch,
            found.replica_nodes,
            found.isr_nodes,
        ));
        Error::check(found.error_code)?;
        let leader = metadata.brokers.iter().find(|broker| broker.node_id == found.leader_id);
        let leader = leader.expect("Metadata lists every broker that it names as a leader");
        Ok(Known::new(&leader.host, leader.port, found.leader_epoch))
    }

    async fn find_coordinator(&mut self, key_type: i8, key: &str) -> Result<Known, Error> {
        let request = FindCoordinatorRequest::default().with_key_type(key_type).with_key(text(key));
        let found = self.ask_bootstrap(&request).await?;
        let (source, node) = (self.bootstrap[0].ip(), found.node_id.0);
        self.trail.route(format!("FindCoordinator from {source}: {key} is on node {node}"));
        Ok(Known::new(&found.host, found.port, -1))
    }

    async fn ask_bootstrap<R: Api>(&mut self, request: &R) -> Result<R::Response, Error> {
        let (frames, mut responses) = ([api::encode(request, R::VERSION)], Vec::new());
        let decode = |body| api::decode::<R>(body, R::VERSION);
        self.exchange(self.bootstrap[0], &frames, &mut responses, decode).await?;
        Ok(responses.remove(0))
    }
}

fn metadata_request(topic: &str) -> MetadataRequest {
    let topic = MetadataRequestTopic::default().with_name(Some(text(topic)));
    MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false)
}
