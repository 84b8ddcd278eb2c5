//! Keeps a topic as an Iceberg table. It is a consumer: it needs no local state, and works against Kafka too.
//!
//! ```text
//! source ─► rows ─► sync ─► head (files, columns, position) ─► catalog (one conditional commit)
//!            keys ──┘  └─► maintenance (merge, expire, delete)
//! ```
//!
//! Invariant: every committed record is exactly one row. The position is part of the commit that adds the rows, and a
//! commit succeeds only on top of the snapshot that its records were read after.
//!
//! The `iceberg` crate is not used: it reapplies a commit to whatever it finds, and cannot replace or delete files.

mod catalog;
mod deletes;
mod error;
mod format;
mod head;
mod held;
mod history;
mod keys;
mod layout;
mod maintenance;
mod position;
mod rows;
mod settings;
mod source;
mod status;
mod sync;
mod table;

pub use catalog::{Destination, OpenStore, Rest, RestAuth, RestSettings, Secret};
pub use error::{Error, Result};
pub use settings::{Mode, Settings};
pub use table::{Table, Until};
