//! Chooses the idle transactional ids that expire early when a partition's memory budget is nearly used up.
//!
//! Invariant: only the client with the most ids loses any, so no client can keep another from getting an id.
//!
//! Creators are not stored. The ids from before a failover count as those of one client.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use super::state::{Table, entry_bytes};

/// To be evicted for its own client, an id that came alone on its connection must have been idle for this long.
const IDLE_MS_MIN: i64 = 60_000;

/// Who has asked for an id.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Creator {
    client: u64,
    connection: u64,
}

impl Creator {
    /// `client` stands for a principal on a host. A producer has a `connection` of its own.
    pub fn new(client: impl Hash, connection: impl Hash) -> Self {
        Self { client: hash(client), connection: hash(connection) }
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// The creators of the ids that were added in this leader epoch.
#[derive(Debug, Default)]
pub(super) struct Creators(pub(super) HashMap<Arc<str>, Creator>);

impl Creators {
    /// About `bytes` of ids, to free memory for one of `asking`. `idle_ms` takes an id's last update, and is `None` if it is active.
    pub(super) fn victims(
        &self,
        table: &Table,
        asking: Creator,
        bytes: usize,
        idle_ms: impl Fn(&str, i64) -> Option<i64>,
    ) -> Vec<Arc<str>> {
        let creator = |id: &str| self.0.get(id).copied().unwrap_or_default();
        let (mut clients, mut connections) = (HashMap::new(), HashMap::new());
        for (id, transaction) in table.iter() {
            *clients.entry(creator(id).client).or_insert(0) += entry_bytes(id, transaction);
        }
        for creator in self.0.values() {
            *connections.entry(creator.connection).or_insert(0_usize) += 1;
        }
        let largest = clients.into_iter().map(|(client, bytes)| (bytes, client)).max();
        let mut idle = Vec::new();
        for (id, transaction) in table.iter() {
            let Some(idle_ms) = idle_ms(id, transaction.updated_ms) else { continue };
            let Creator { client, connection } = creator(id);
            let beside = connections.get(&connection).map_or(0, |count| count - 1);
            // The ids of an unknown client may be those of the one that asks.
            let is_other = ![asking.client, Creator::default().client].contains(&client);
            let may_go = beside > 0 || is_other || idle_ms >= IDLE_MS_MIN;
            if may_go && largest.is_some_and(|(_, largest)| largest == client) {
                idle.push((Reverse((beside, idle_ms)), id, entry_bytes(id, transaction)));
            }
        }
        idle.sort_unstable();
        let mut freed = 0;
        let needed = idle.into_iter().take_while(|(.., size)| {
            freed += size;
            freed - size < bytes
        });
        needed.map(|(_, id, _)| Arc::clone(id)).collect()
    }
}
