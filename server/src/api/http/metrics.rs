//! The `/metrics` page: the node's counters and the engine's statistics in Prometheus' text format.
//!
//! Names, types and descriptions: `metrics/families.rs`. The format: `metrics/page.rs`.

mod families;
mod page;
mod process;

use jangbu_engine::{EngineSpace, EngineStats, StoreStats};

use crate::broker::Broker;
use crate::resources::metrics::Metrics;
use page::Page;
use process::Process;

/// Where the page's numbers come from.
struct Sources<'a> {
    broker: &'a Broker,
    metrics: &'a Metrics,
    engine: EngineStats,
    /// Nothing once the engine is closed.
    store: Option<StoreStats>,
    space: EngineSpace,
    process: Process,
}

/// All metrics in Prometheus' text format. Asks RocksDB and the file system, so it may block.
pub(crate) fn render(broker: &Broker) -> String {
    let sources = Sources {
        broker,
        metrics: &broker.metrics,
        engine: broker.engine.stats(),
        store: broker.engine.store_stats().ok(),
        space: broker.engine.space().unwrap_or_default(),
        process: Process::read(),
    };
    let mut page = Page::default();
    for family in families::FAMILIES {
        page.begin(family.name, family.kind, family.help);
        (family.collect)(&sources, &mut page);
    }
    page.finish()
}
