//! The commands that handle records one by one: `produce`, `consume`, `get`, `key`, `compare` and `group redrive`.
//!
//! Each returns a boxed future, so that its code is compiled here and not in the binary.

pub mod compare;
pub mod consume;
pub mod get;
pub mod key;
pub mod produce;
pub mod redrive;
mod resolver;
