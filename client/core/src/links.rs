//! Cluster links: ManageLinks, and the undecoded requests with which a node reads a link's source.
//!
//! For the broker and the `jangbu` binary; not part of the stable API.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use jangbu_wire::protobuf::{self, links};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{
    DescribeAclsRequest, DescribeConfigsRequest, FetchRequest, FetchResponse, ListOffsetsRequest,
    ListOffsetsResponse, MetadataResponse, OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
};
use kafka_protocol::protocol::StrBytes;
use prost::Message;

use crate::cluster::Scope;
use crate::connection::{Connection, Pending};
use crate::{
    BrokerId, Client, Committed, Config, Error, ErrorCode, Result, Security, TopicPartition,
};

const KEY: i16 = 10_005;
const NAME: &str = "ManageLinks";
/// Links, topics, partitions, transactions and texts in a response.
const ELEMENTS_MAX: usize = 1 << 20;
#[rustfmt::skip]
const REPEATED: [&[u32]; 22] = [
    &[4], &[5], &[6, 1], &[6, 3], &[6, 4], &[8], &[8, 8], &[9], &[9, 8],
    &[3], &[3, 7], &[3, 7, 8], &[3, 7, 8, 8, 4], &[3, 8], &[3, 8, 8], &[3, 9],
    &[11, 7], &[11, 7, 8], &[11, 7, 8, 8, 4], &[11, 8], &[11, 8, 8], &[11, 9],
];
const GROUP_LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);
/// The first version of Fetch that names topics by id, so that a new topic is not taken for a deleted one.
const FETCH_BY_ID: i16 = 13;

/// A client that has not connected yet, so that its first request reports a wrong address without retries.
pub fn client(config: Config, security: Security) -> Client {
    Client::unconnected(config, security)
}

/// Sends one request to any broker. A response with `obstacles` or `reversed` is returned despite its error code.
///
/// # Errors
/// [`Error::Broker`] with the reason, [`Error::Unsupported`], and those of the connection.
pub fn manage<'a>(
    client: &'a Client,
    request: &'a links::Request,
) -> BoxFuture<'a, Result<links::Response>> {
    Box::pin(async move {
        let connection = client.cluster().any().await?;
        let body = connection.call_own(KEY, NAME, &request.encode_to_vec()).await?;
        let malformed = |reason: String| Error::malformed("the ManageLinks response", reason);
        if protobuf::count(&body, &REPEATED).is_none_or(|count| count > ELEMENTS_MAX) {
            return Err(malformed("invalid message, or too many elements".to_owned()));
        }
        let response =
            links::Response::decode(body).map_err(|error| malformed(error.to_string()))?;
        if !response.obstacles.is_empty() || response.reversed.is_some() {
            return Ok(response);
        }
        let code = i16::try_from(response.error_code).unwrap_or(-1);
        let about = || {
            if request.name.is_empty() {
                "links".to_owned()
            } else {
                format!("link {}", request.name)
            }
        };
        Error::check(code, response.error_message.as_deref(), about).map(|()| response)
    })
}

/// The link that makes `group` read-only. Also `None` if the broker does not say.
pub fn group_link<'a>(client: &'a Client, group: &'a str) -> BoxFuture<'a, Option<String>> {
    Box::pin(async move {
        let action = links::request::Action::DescribeGroup.into();
        let request = links::Request { action, name: group.to_owned(), ..Default::default() };
        let response = tokio::time::timeout(GROUP_LOOKUP_TIMEOUT, manage(client, &request)).await;
        Some(response.ok()?.ok()?.group_link).filter(|link| !link.is_empty())
    })
}

/// Precedes a change of `group`, which would be retried until its timeout if the group is mirrored.
///
/// # Errors
/// POLICY_VIOLATION, with the name of the link.
pub async fn check_group(client: &Client, group: &str) -> Result<()> {
    let Some(link) = group_link(client, group).await else { return Ok(()) };
    let text =
        format!("it is mirrored by link {link}, and read-only until a promotion or failover");
    Error::check(ErrorCode::PolicyViolation.code(), Some(&text), || format!("group {group}"))
}

/// The metadata of all topics or of one, from `broker` or any, without retries.
///
/// # Errors
/// Those of the connection.
pub fn metadata<'a>(
    client: &'a Client,
    broker: Option<BrokerId>,
    topic: Option<&'a str>,
) -> BoxFuture<'a, Result<MetadataResponse>> {
    Box::pin(client.cluster().raw_metadata(broker, topic.map_or(Scope::All, Scope::Existing)))
}

/// The entries of a topic that `broker` describes only if they are asked for by name. It leaves out those that it does not know.
///
/// # Errors
/// The broker's reason if it refuses, and those of the connection.
pub fn topic_status<'a>(
    client: &'a Client,
    broker: BrokerId,
    topic: &'a str,
    names: &'static [&'static str],
) -> BoxFuture<'a, Result<BTreeMap<String, String>>> {
    const TOPIC: i8 = 2;
    let names = names.iter().copied().map(StrBytes::from_static_str).collect();
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(StrBytes::from_string(topic.to_owned()))
        .with_configuration_keys(Some(names));
    Box::pin(async move {
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let response = client.cluster().connection(broker).await?.call(&request).await?;
        let mut entries = BTreeMap::new();
        for result in response.results {
            let about = || format!("configs of topic {topic}");
            Error::check(result.error_code, result.error_message.as_deref(), about)?;
            let known = result.configs.into_iter().filter_map(|it| Some((it.name, it.value?)));
            entries.extend(known.map(|(name, value)| (name.to_string(), value.to_string())));
        }
        Ok(entries)
    })
}

/// Sends ListOffsets once.
///
/// # Errors
/// Those of the connection.
pub fn list_offsets<'a>(
    client: &'a Client,
    broker: BrokerId,
    request: &'a ListOffsetsRequest,
) -> BoxFuture<'a, Result<ListOffsetsResponse>> {
    Box::pin(async move { client.cluster().connection(broker).await?.call(request).await })
}

/// Sends OffsetForLeaderEpoch once.
///
/// # Errors
/// Those of the connection.
pub fn epoch_ends<'a>(
    client: &'a Client,
    broker: BrokerId,
    request: &'a OffsetForLeaderEpochRequest,
) -> BoxFuture<'a, Result<OffsetForLeaderEpochResponse>> {
    Box::pin(async move { client.cluster().connection(broker).await?.call(request).await })
}

/// As [`Client::committed`] for these partitions, but it fails while a transaction has an offset pending for one of them.
///
/// # Errors
/// As [`Client::committed`].
pub fn stable_commits<'a>(
    client: &'a Client,
    group: &'a str,
    partitions: &'a [TopicPartition],
) -> BoxFuture<'a, Result<BTreeMap<TopicPartition, Committed>>> {
    Box::pin(client.committed_with(group, Some(partitions)))
}

/// An unshared connection for Fetch.
#[derive(Debug)]
pub struct Fetching {
    connection: Connection,
    timeout: Duration,
}

impl Fetching {
    /// Connects and logs in.
    ///
    /// # Errors
    /// Those of the connection.
    pub fn open(client: &Client, broker: BrokerId) -> BoxFuture<'_, Result<Self>> {
        Box::pin(async move {
            let connection = client.cluster().open_broker(broker).await?;
            Ok(Self { connection, timeout: client.cluster().config.request_timeout })
        })
    }

    /// Sends a request that has both the name and the id of each topic.
    ///
    /// # Errors
    /// Those of the connection.
    pub fn fetch(&self, request: FetchRequest) -> BoxFuture<'_, Result<FetchResponse>> {
        Box::pin(async move { self.submit(&request)?.response().await })
    }

    /// Also returns whether the broker enforced ACLs once it had responded. A broker handles the requests of a connection in order,
    /// so the DescribeAcls behind the Fetch costs no round trip.
    ///
    /// # Errors
    /// Those of the connection, and an unexpected error of DescribeAcls.
    pub fn fetch_and_check(
        &self,
        request: FetchRequest,
    ) -> BoxFuture<'_, Result<(FetchResponse, bool)>> {
        const ANY: i8 = 1;
        // The principal keeps the response short.
        let check = DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_pattern_type_filter(ANY)
            .with_principal_filter(Some(StrBytes::from_static_str("User:jangbu-link")))
            .with_operation(ANY)
            .with_permission_type(ANY);
        Box::pin(async move {
            let version = self.connection.version::<DescribeAclsRequest>()?;
            let fetching = self.submit(&request)?;
            let checking = self.connection.submit_version(&check, version, self.timeout)?;
            let (fetched, checked) = (fetching.response().await?, checking.response().await?);
            let about = || "describe ACLs";
            match Error::check(checked.error_code, checked.error_message.as_deref(), about) {
                Ok(()) => Ok((fetched, true)),
                Err(error) => match error.code() {
                    Some(ErrorCode::SecurityDisabled) => Ok((fetched, false)),
                    Some(ErrorCode::ClusterAuthorizationFailed) => Ok((fetched, true)),
                    _ => Err(error),
                },
            }
        })
    }

    fn submit(&self, request: &FetchRequest) -> Result<Pending<FetchRequest>> {
        let has_ids = request.topics.iter().all(|topic| !topic.topic_id.is_nil());
        let version = match has_ids && self.connection.supports::<FetchRequest>(FETCH_BY_ID) {
            true => FETCH_BY_ID,
            false => self.connection.version::<FetchRequest>()?,
        };
        self.connection.submit_version(request, version, self.timeout)
    }
}
