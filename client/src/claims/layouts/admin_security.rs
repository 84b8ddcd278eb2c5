//! The layouts of the responses about ACLs and SCRAM credentials.

use super::{INT8, INT16, INT32, Kind, Layout, Response, field, layout, response};

pub(crate) static DESCRIBE_ACLS: Response = response(
    2,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("error_message", Kind::Text),
        field("resources", Kind::Array(&ACL_RESOURCE)),
    ],
);

static ACL_RESOURCE: Layout = layout(&[
    field("resource_type", INT8),
    field("resource_name", Kind::Text),
    field("pattern_type", INT8),
    field("acls", Kind::Array(&ACL_ENTRY)),
]);

static ACL_ENTRY: Layout = layout(&[
    field("principal", Kind::Text),
    field("host", Kind::Text),
    field("operation", INT8),
    field("permission_type", INT8),
]);

pub(crate) static CREATE_ACLS: Response = response(
    2,
    &[field("throttle_time_ms", INT32), field("results", Kind::Array(&CREATION_RESULT))],
);

static CREATION_RESULT: Layout =
    layout(&[field("error_code", INT16), field("error_message", Kind::Text)]);

pub(crate) static DELETE_ACLS: Response = response(
    2,
    &[field("throttle_time_ms", INT32), field("filter_results", Kind::Array(&FILTER_RESULT))],
);

static FILTER_RESULT: Layout = layout(&[
    field("error_code", INT16),
    field("error_message", Kind::Text),
    field("matching_acls", Kind::Array(&MATCHING_ACL)),
]);

static MATCHING_ACL: Layout = layout(&[
    field("error_code", INT16),
    field("error_message", Kind::Text),
    field("resource_type", INT8),
    field("resource_name", Kind::Text),
    field("pattern_type", INT8),
    field("principal", Kind::Text),
    field("host", Kind::Text),
    field("operation", INT8),
    field("permission_type", INT8),
]);

pub(crate) static DESCRIBE_USERS: Response = response(
    0,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("error_message", Kind::Text),
        field("results", Kind::Array(&DESCRIBED_USER)),
    ],
);

static DESCRIBED_USER: Layout = layout(&[
    field("user", Kind::Text),
    field("error_code", INT16),
    field("error_message", Kind::Text),
    field("credential_infos", Kind::Array(&CREDENTIAL_INFO)),
]);

static CREDENTIAL_INFO: Layout = layout(&[field("mechanism", INT8), field("iterations", INT32)]);

pub(crate) static ALTER_USERS: Response =
    response(0, &[field("throttle_time_ms", INT32), field("results", Kind::Array(&ALTERED_USER))]);

static ALTERED_USER: Layout = layout(&[
    field("user", Kind::Text),
    field("error_code", INT16),
    field("error_message", Kind::Text),
]);
