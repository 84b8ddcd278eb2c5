//! The HTTP API and the console's files, against nodes in this process.

#[path = "http_api/admin.rs"]
mod admin;
#[path = "http_api/backups.rs"]
mod backups;
#[path = "http_api/client.rs"]
pub(crate) mod client;
#[path = "http_api/conditions.rs"]
mod conditions;
#[path = "http_api/filter.rs"]
mod filter;
#[path = "http_api/groups.rs"]
mod groups;
#[path = "http_api/links.rs"]
mod links;
#[path = "http_api/losses.rs"]
mod losses;
#[path = "http_api/memberships.rs"]
mod memberships;
#[path = "http_api/port.rs"]
mod port;
#[path = "http_api/produce.rs"]
mod produce;
#[path = "http_api/read.rs"]
mod read;
#[path = "http_api/search.rs"]
mod search;
#[path = "http_api/security.rs"]
mod security;
#[path = "http_api/sessions.rs"]
mod sessions;
#[path = "http_api/streams.rs"]
mod streams;
#[path = "http_api/transactions.rs"]
mod transactions;
#[path = "http_api/trim.rs"]
mod trim;
