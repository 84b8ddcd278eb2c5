//! The number of an API: Kafka's, and jangbu's own.

use std::fmt;

use kafka_protocol::messages::ApiKey;

/// The number of [`Key::GetKeys`]. Kafka counts from 0 on and has come to about a hundred.
const GET_KEYS: i16 = 10_000;
/// The number of [`Key::DescribeHealth`].
const DESCRIBE_HEALTH: i16 = 10_001;
/// The number of [`Key::DiscardLost`].
const DISCARD_LOST: i16 = 10_002;
/// The number of [`Key::ManageBackup`].
const MANAGE_BACKUP: i16 = 10_003;
/// The number of [`Key::ManageConflict`].
const MANAGE_CONFLICT: i16 = 10_004;
/// The number of [`Key::ManageLinks`].
const MANAGE_LINKS: i16 = 10_005;
const REQUEUE_RECORDS: i16 = 10_006;
const DIAGNOSE: i16 = 10_007;

/// An API.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Key {
    /// One of Kafka's that has no variant of its own.
    Kafka(ApiKey),
    /// Asking for keys; every version is flexible.
    GetKeys,
    /// The state of the cluster; every version is flexible.
    DescribeHealth,
    /// Gives up records without an intact copy; every version is flexible.
    DiscardLost,
    /// Writes, lists and verifies restore points, and restores topics; every version is flexible.
    ManageBackup,
    /// Reads or discards records that were set aside; every version is flexible.
    ManageConflict,
    /// Describes and changes cluster links; every version is flexible.
    ManageLinks,
    /// Has a share group receive finished records again; every version is flexible.
    RequeueRecords,
    /// Reports on lag and load; every version is flexible.
    Diagnose,
    /// Kafka's, with the types of `jangbu_wire::messages`; every version is flexible.
    StreamsGroupHeartbeat,
    /// Likewise.
    StreamsGroupDescribe,
}

impl Key {
    /// The API with this number, if there is one.
    pub fn find(number: i16) -> Option<Self> {
        match number {
            GET_KEYS => Some(Self::GetKeys),
            DESCRIBE_HEALTH => Some(Self::DescribeHealth),
            DISCARD_LOST => Some(Self::DiscardLost),
            MANAGE_BACKUP => Some(Self::ManageBackup),
            MANAGE_CONFLICT => Some(Self::ManageConflict),
            MANAGE_LINKS => Some(Self::ManageLinks),
            REQUEUE_RECORDS => Some(Self::RequeueRecords),
            DIAGNOSE => Some(Self::Diagnose),
            number => ApiKey::try_from(number).ok().map(Self::from),
        }
    }

    /// Its number on the wire.
    pub fn number(self) -> i16 {
        match self {
            Self::Kafka(key) => key as i16,
            Self::GetKeys => GET_KEYS,
            Self::DescribeHealth => DESCRIBE_HEALTH,
            Self::DiscardLost => DISCARD_LOST,
            Self::ManageBackup => MANAGE_BACKUP,
            Self::ManageConflict => MANAGE_CONFLICT,
            Self::ManageLinks => MANAGE_LINKS,
            Self::RequeueRecords => REQUEUE_RECORDS,
            Self::Diagnose => DIAGNOSE,
            Self::StreamsGroupHeartbeat => ApiKey::StreamsGroupHeartbeat as i16,
            Self::StreamsGroupDescribe => ApiKey::StreamsGroupDescribe as i16,
        }
    }

    /// The version of the header of its requests.
    pub fn request_header_version(self, version: i16) -> i16 {
        match self {
            Self::Kafka(key) => key.request_header_version(version),
            _ => 2,
        }
    }

    /// The version of the header of its responses.
    pub fn response_header_version(self, version: i16) -> i16 {
        match self {
            Self::Kafka(key) => key.response_header_version(version),
            _ => 1,
        }
    }
}

impl From<ApiKey> for Key {
    fn from(key: ApiKey) -> Self {
        match key {
            ApiKey::StreamsGroupHeartbeat => Self::StreamsGroupHeartbeat,
            ApiKey::StreamsGroupDescribe => Self::StreamsGroupDescribe,
            key => Self::Kafka(key),
        }
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kafka(key) => key.fmt(f),
            Self::GetKeys => f.write_str("GetKeys"),
            Self::DescribeHealth => f.write_str("DescribeHealth"),
            Self::DiscardLost => f.write_str("DiscardLost"),
            Self::ManageBackup => f.write_str("ManageBackup"),
            Self::ManageConflict => f.write_str("ManageConflict"),
            Self::ManageLinks => f.write_str("ManageLinks"),
            Self::RequeueRecords => f.write_str("RequeueRecords"),
            Self::Diagnose => f.write_str("Diagnose"),
            Self::StreamsGroupHeartbeat => f.write_str("StreamsGroupHeartbeat"),
            Self::StreamsGroupDescribe => f.write_str("StreamsGroupDescribe"),
        }
    }
}
