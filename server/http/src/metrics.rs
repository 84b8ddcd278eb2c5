//! The `/metrics` page: the node's counters and the engine's statistics in Prometheus' text format.
//!
//! Names, types and descriptions: `metrics/families.rs` and the files it lists. The format: `metrics/page.rs`.

mod backup;
mod clients;
mod errors;
mod families;
mod groups;
mod health;
mod links;
mod page;
mod process;
mod repair;
mod security;
mod shares;
mod space;
mod tables;
mod topics;
mod transactions;

use std::sync::Arc;

use jangbu_engine::{EngineSpace, EngineStats, StoreStats};
use tokio::task::JoinError;

use clients::Clients;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::health::{Backup, Damage, Space};
use jangbu_base::protocol::proto::links::Summary;
use jangbu_base::resources::metrics::Metrics;
use jangbu_broker::{Broker, survey};
use jangbu_coordinator::Coordinators;
use jangbu_coordinator::groups::LagReport;
use jangbu_diagnostics::table::TableStatus;
use page::Page;
use process::Process;
use shares::Shares;
use topics::Topics;
use transactions::Transactions;

/// Where the page's numbers come from.
struct Sources<'a> {
    broker: &'a Broker,
    metrics: &'a Metrics,
    engine: EngineStats,
    /// Nothing once the engine is closed.
    store: Option<StoreStats>,
    space: EngineSpace,
    usage: Space,
    damage: Damage,
    backup: Backup,
    links: Vec<Summary>,
    tables: Vec<TableStatus>,
    process: Process,
    /// The limit on the series of each of `topics`, `lag`, `shares`, `transactions` and `clients`.
    series_max: usize,
    topics: Topics,
    lag: LagReport,
    shares: Shares,
    transactions: Transactions,
    clients: Clients,
}

/// All metrics in Prometheus' text format. Waits at most a second for other nodes.
///
/// # Errors
/// If the thread that renders the page fails.
pub(crate) async fn scrape(
    broker: Arc<Broker>,
    coordinators: Option<Arc<Coordinators>>,
) -> Result<String, JoinError> {
    let series_max = broker.controller.image().own_configs().series_max();
    let ongoing = coordinators.as_ref().map_or((0, None), |all| all.transactions.ongoing());
    let (lag, shares) = match coordinators {
        Some(all) => {
            tokio::join!(all.lag(&broker, series_max), Shares::read(&broker, &all, series_max))
        }
        None => (LagReport::default(), Shares::default()),
    };
    spawn_blocking(move || render(&broker, series_max, lag, shares, ongoing)).await
}

/// Queries RocksDB and the file system, so it may block.
fn render(
    broker: &Broker,
    series_max: usize,
    lag: LagReport,
    shares: Shares,
    ongoing: (usize, Option<i64>),
) -> String {
    let sources = Sources {
        broker,
        metrics: &broker.metrics,
        engine: broker.engine.stats(),
        store: broker.engine.store_stats().ok(),
        space: broker.engine.space().unwrap_or_default(),
        usage: broker.space(),
        damage: survey::damage(broker),
        backup: survey::backup(broker),
        links: broker.surveys.link_summaries(),
        tables: jangbu_broker::tables::own(broker),
        process: Process::read(),
        series_max,
        topics: Topics::read(broker, series_max),
        lag,
        shares,
        transactions: Transactions::read(broker, series_max, ongoing),
        clients: Clients::read(broker, series_max),
    };
    let mut page = Page::default();
    for family in families::all() {
        page.begin(family.name, family.kind, family.help, family.labels);
        (family.collect)(&sources, &mut page);
    }
    page.finish()
}
