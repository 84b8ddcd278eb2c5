//! The layouts of the SASL, ACL and SCRAM credential requests.

use kafka_protocol::messages::ApiKey;

use super::super::layout::{INT8, INT32, Kind, Layout, Request, field, layout};

/// These requests.
pub(super) static REQUESTS: &[Request] = &[
    Request {
        key: ApiKey::SaslHandshake,
        versions: 0..=1,
        flexible: i16::MAX,
        body: layout(&[field("mechanism", Kind::String)]),
    },
    Request {
        key: ApiKey::SaslAuthenticate,
        versions: 0..=2,
        flexible: 2,
        body: layout(&[field("auth_bytes", Kind::Bytes)]),
    },
    Request { key: ApiKey::DescribeAcls, versions: 1..=3, flexible: 2, body: ACL_FILTER },
    Request {
        key: ApiKey::CreateAcls,
        versions: 1..=3,
        flexible: 2,
        body: layout(&[field("creations", Kind::Array(&Kind::Struct(&ACL_CREATION)))]),
    },
    Request {
        key: ApiKey::DeleteAcls,
        versions: 1..=3,
        flexible: 2,
        body: layout(&[field("filters", Kind::Array(&Kind::Struct(&ACL_FILTER)))]),
    },
    Request {
        key: ApiKey::DescribeUserScramCredentials,
        versions: 0..=0,
        flexible: 0,
        body: layout(&[field("users", Kind::NullableArray(&Kind::Struct(&USER)))]),
    },
    Request {
        key: ApiKey::AlterUserScramCredentials,
        versions: 0..=0,
        flexible: 0,
        body: layout(&[
            field("deletions", Kind::Array(&Kind::Struct(&SCRAM_DELETION))),
            field("upsertions", Kind::Array(&Kind::Struct(&SCRAM_UPSERTION))),
        ]),
    },
];

const ACL_FILTER: Layout = layout(&[
    field("resource_type_filter", INT8),
    field("resource_name_filter", Kind::NullableString),
    field("pattern_type_filter", INT8),
    field("principal_filter", Kind::NullableString),
    field("host_filter", Kind::NullableString),
    field("operation", INT8),
    field("permission_type", INT8),
]);

static ACL_CREATION: Layout = layout(&[
    field("resource_type", INT8),
    field("resource_name", Kind::String),
    field("resource_pattern_type", INT8),
    field("principal", Kind::String),
    field("host", Kind::String),
    field("operation", INT8),
    field("permission_type", INT8),
]);

static USER: Layout = layout(&[field("name", Kind::String)]);

static SCRAM_DELETION: Layout = layout(&[field("name", Kind::String), field("mechanism", INT8)]);

static SCRAM_UPSERTION: Layout = layout(&[
    field("name", Kind::String),
    field("mechanism", INT8),
    field("iterations", INT32),
    field("salt", Kind::Bytes),
    field("salted_password", Kind::Bytes),
]);
