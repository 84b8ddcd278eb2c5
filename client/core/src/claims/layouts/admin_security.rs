//! The layouts of the responses about ACLs and SCRAM credentials.

use super::{Array, INT8, INT16, INT32, Layout, Response, Struct, TEXT, field, layout, response};

pub(crate) static DESCRIBE_ACLS: Response = response(
    2,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("error_message", TEXT),
        field("resources", Array(&Struct(&ACL_RESOURCE))),
    ],
);

static ACL_RESOURCE: Layout = layout(&[
    field("resource_type", INT8),
    field("resource_name", TEXT),
    field("pattern_type", INT8),
    field("acls", Array(&Struct(&ACL_ENTRY))),
]);

static ACL_ENTRY: Layout = layout(&[
    field("principal", TEXT),
    field("host", TEXT),
    field("operation", INT8),
    field("permission_type", INT8),
]);

pub(crate) static CREATE_ACLS: Response = response(
    2,
    &[field("throttle_time_ms", INT32), field("results", Array(&Struct(&CREATION_RESULT)))],
);

static CREATION_RESULT: Layout =
    layout(&[field("error_code", INT16), field("error_message", TEXT)]);

pub(crate) static DELETE_ACLS: Response = response(
    2,
    &[field("throttle_time_ms", INT32), field("filter_results", Array(&Struct(&FILTER_RESULT)))],
);

static FILTER_RESULT: Layout = layout(&[
    field("error_code", INT16),
    field("error_message", TEXT),
    field("matching_acls", Array(&Struct(&MATCHING_ACL))),
]);

static MATCHING_ACL: Layout = layout(&[
    field("error_code", INT16),
    field("error_message", TEXT),
    field("resource_type", INT8),
    field("resource_name", TEXT),
    field("pattern_type", INT8),
    field("principal", TEXT),
    field("host", TEXT),
    field("operation", INT8),
    field("permission_type", INT8),
]);

pub(crate) static DESCRIBE_USERS: Response = response(
    0,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("error_message", TEXT),
        field("results", Array(&Struct(&DESCRIBED_USER))),
    ],
);

static DESCRIBED_USER: Layout = layout(&[
    field("user", TEXT),
    field("error_code", INT16),
    field("error_message", TEXT),
    field("credential_infos", Array(&Struct(&CREDENTIAL_INFO))),
]);

static CREDENTIAL_INFO: Layout = layout(&[field("mechanism", INT8), field("iterations", INT32)]);

pub(crate) static ALTER_USERS: Response = response(
    0,
    &[field("throttle_time_ms", INT32), field("results", Array(&Struct(&ALTERED_USER)))],
);

static ALTERED_USER: Layout =
    layout(&[field("user", TEXT), field("error_code", INT16), field("error_message", TEXT)]);
