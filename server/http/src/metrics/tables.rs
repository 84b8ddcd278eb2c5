//! The Iceberg tables that this node keeps.

use jangbu_diagnostics::table::{TableState, TableStatus};

use super::Sources;
use super::families::{Family, gauge};
use super::page::Page;

pub(super) static FAMILIES: &[Family] = &[
    gauge(
        "jangbu_table_state",
        "1 for the state of each table that this node keeps, and 0 for its other states.",
        |from, page| {
            for table in &from.tables {
                for state in TableState::ALL {
                    page.labelled(&[&table.topic, state.label()], u8::from(table.state == state));
                }
            }
        },
    )
    .labels(&["topic", "state"]),
    gauge("jangbu_table_lag_records", "Offsets that are not in the table yet.", |from, page| {
        each(from, page, |table| table.lag_records);
    })
    .labels(&["topic"]),
    gauge(
        "jangbu_table_lag_seconds",
        "How long the oldest record that is not in the table has waited.",
        |from, page| each(from, page, |table| table.lag_seconds),
    )
    .labels(&["topic"]),
    gauge(
        "jangbu_table_undecodable_rows",
        "Rows that hold a record's bytes and an error instead of its fields.",
        |from, page| each(from, page, |table| table.undecodable),
    )
    .labels(&["topic"]),
];

fn each(from: &Sources<'_>, page: &mut Page, value: fn(&TableStatus) -> u64) {
    for table in &from.tables {
        page.labelled(&[&table.topic], value(table));
    }
}
