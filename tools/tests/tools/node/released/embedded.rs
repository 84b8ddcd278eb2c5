//! A killed embedded store of each release from 0.5.0 on opens whole. `engine/examples/release_fixture.rs` has written it.

use std::time::{Duration, SystemTime};

use jangbu_engine::embedded::{Log, LogOptions, Record, Store};

use super::{Fixture, assert_verifies};

const CENTURY: Duration = Duration::from_secs(100 * 365 * 86_400);

fn records(log: &Log) -> Vec<Record> {
    log.read(log.start()).map(Result::unwrap).collect()
}

fn assert_orders_are_whole(orders: &Log) {
    let found =
        records(orders).into_iter().map(|record| (record.offset(), record.value().to_vec()));
    let written = (10..=100).map(|offset| (offset, format!("order {offset}").into_bytes()));
    assert_eq!(found.collect::<Vec<_>>(), written.collect::<Vec<_>>());
    assert_eq!(orders.offset_at(SystemTime::UNIX_EPOCH + Duration::from_secs(51)), Ok(50));
}

fn assert_table_is_whole(table: &Log) {
    assert_eq!(table.options(), LogOptions::new().compacted(true).tombstone_retention(CENTURY));
    let found = records(table).into_iter().map(|record| (record.offset(), record.is_tombstone()));
    let kept = [(95, false), (96, false), (97, false), (99, false), (100, true), (101, false)];
    assert_eq!(found.collect::<Vec<_>>(), kept);
    for (key, value) in [("key-0", Some("value 95")), ("key-3", None), ("key-5", Some("value 101"))]
    {
        let record = table.get(key).unwrap();
        assert_eq!(record.as_ref().map(Record::value), value.map(str::as_bytes), "{key}");
    }
}

#[test]
fn the_embedded_store_of_0_5_0_opens_whole() {
    let fixture = Fixture::unpack(&["release-0.5.0-embedded"]);
    let data = fixture.path("data");
    let store = Store::open(&data).unwrap();
    assert_eq!(store.logs(), ["large", "orders", "table", "장부/empty"]);
    let log = |name| store.log(name).unwrap();
    assert_orders_are_whole(&log("orders"));
    assert_table_is_whole(&log("table"));
    let large = records(&log("large"));
    assert!(large.iter().map(Record::value).eq([0_u8, 1].map(|byte| vec![byte; 40_000])));
    let limits = LogOptions::new().retention_time(CENTURY).retention_bytes(1 << 30);
    assert_eq!((log("장부/empty").options(), log("장부/empty").end()), (limits, 0));

    assert_eq!(log("orders").append("after the upgrade"), Ok(101));
    store.close().unwrap();
    assert_verifies(&data);
}
