//! Layer 9: the ports that clients use. Requests are decoded here and served by the layers below.

pub(crate) mod http;
pub(crate) mod kafka;
mod produce;
pub(crate) mod status;
