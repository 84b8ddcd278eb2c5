//! The layouts of the responses about client quotas.

use super::{Array, INT16, INT32, Kind, Layout, Response, Struct, TEXT, field, layout, response};

const FLOAT64: Kind = Kind::Fixed(8);

pub(crate) static DESCRIBE: Response = response(
    1,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("error_message", TEXT),
        field("entries", Array(&Struct(&DESCRIBED))),
    ],
);

static DESCRIBED: Layout =
    layout(&[field("entity", Array(&Struct(&ENTITY))), field("values", Array(&Struct(&VALUE)))]);

static ENTITY: Layout = layout(&[field("entity_type", TEXT), field("entity_name", TEXT)]);

static VALUE: Layout = layout(&[field("key", TEXT), field("value", FLOAT64)]);

pub(crate) static ALTER: Response =
    response(1, &[field("throttle_time_ms", INT32), field("entries", Array(&Struct(&ALTERED)))]);

static ALTERED: Layout = layout(&[
    field("error_code", INT16),
    field("error_message", TEXT),
    field("entity", Array(&Struct(&ENTITY))),
]);
